//! Runs rsync and tar through TLS on loopback, for comparison with the mover.
//!
//! rsync starts this program in place of `ssh`. The program starts the other rsync itself, and passes everything between the two through
//! TLS connections on loopback, one for each direction.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use crate::data::sync;

/// First argument with which rsync starts this program.
pub(crate) const SHELL: &str = "remote-shell";

pub(crate) struct Rsync {
    pub(crate) time: Duration,
    pub(crate) sent: u64,
}

/// Copies with all metadata that the mover copies too, and waits until everything is on the disk.
pub(crate) fn rsync(from: &Path, to: &Path, options: &[&str]) -> Result<Rsync> {
    let start = Instant::now();
    let shell = format!("{} {SHELL}", std::env::current_exe()?.display());
    let output = Command::new("rsync")
        .args(["-aHAX", "--numeric-ids", "--delete", "--stats", "--blocking-io", "-e", &shell])
        .args(options)
        .arg(format!("{}/", from.display()))
        .arg(format!("loopback:{}/", to.display()))
        .stderr(Stdio::inherit())
        .output()
        .context("rsync is not installed")?;
    ensure!(output.status.success(), "rsync failed");
    sync(to)?;
    let time = start.elapsed();
    let stats = String::from_utf8_lossy(&output.stdout).into_owned();
    let sent = stats.lines().find_map(|line| line.strip_prefix("Total bytes sent: ")).context("rsync printed no statistics")?;
    let sent = sent.replace(',', "").parse()?;
    eprintln!("rsync: {time:.2?}, {sent} bytes sent");
    Ok(Rsync { time, sent })
}

/// Stands in for `ssh HOST COMMAND...`.
pub(crate) fn shell(arguments: &[String]) -> Result<()> {
    let (_, command) = arguments.split_first().context("no host")?;
    let (program, arguments) = command.split_first().context("no command")?;
    ensure!(program == "rsync", "only rsync can be started");
    let mut child = Command::new(program).args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (to, from) = (child.stdin.take().context("no input")?, child.stdout.take().context("no output")?);
    // Wait only for the output of the other rsync, because the input may stay open after the work is done.
    thread::spawn(move || relay(io::stdin(), to));
    relay(from, io::stdout())?;
    ensure!(child.wait()?.success(), "the other rsync failed");
    Ok(())
}

/// Copies with tar on both sides, and waits until everything is on the disk.
pub(crate) fn tar(from: &Path, to: &Path) -> Result<Duration> {
    let start = Instant::now();
    let options = ["--xattrs", "--acls", "--numeric-owner"];
    let pack = Command::new("tar").arg("-C").arg(from).args(options).args(["-cf", "-", "."]).stdout(Stdio::piped()).spawn();
    let unpack = Command::new("tar").arg("-C").arg(to).args(options).args(["-xpf", "-"]).stdin(Stdio::piped()).spawn();
    let (mut pack, mut unpack) = (pack?, unpack?);
    relay(pack.stdout.take().context("no output")?, unpack.stdin.take().context("no input")?)?;
    ensure!(pack.wait()?.success() && unpack.wait()?.success(), "tar failed");
    sync(to)?;
    let time = start.elapsed();
    eprintln!("tar: {time:.2?}");
    Ok(time)
}

/// Measures TLS without a disk: sends bytes from memory over one connection per core, and discards them.
pub(crate) fn tls_alone(bytes: u64) -> Result<Duration> {
    let streams = thread::available_parallelism()?.get() as u64;
    let start = Instant::now();
    let threads: Vec<_> = (0..streams).map(|_| thread::spawn(move || relay(io::repeat(7).take(bytes / streams), io::sink()))).collect();
    for thread in threads {
        thread.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??;
    }
    Ok(start.elapsed())
}

/// Passes everything from one end to the other through TLS on loopback.
#[expect(deprecated, reason = "ring is the only TLS provider: see deny.toml")]
fn relay(mut from: impl Read + Send, mut to: impl Write + Send) -> Result<()> {
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(vec!["loopback".to_owned()])?.self_signed(&key)?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone())?;
    let client = ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
    let client = client.with_root_certificates(roots).with_no_client_auth();
    let server = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?.with_no_client_auth();
    let key = PrivateKeyDer::try_from(key.serialize_der()).map_err(anyhow::Error::msg)?;
    let server = server.with_single_cert(vec![certificate.der().clone()], key)?;

    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::scope(|scope| {
        let receiver = scope.spawn(move || -> Result<()> {
            let mut stream = StreamOwned::new(ServerConnection::new(Arc::new(server))?, listener.accept()?.0);
            let mut buffer = vec![0; 128 << 10];
            loop {
                match stream.read(&mut buffer)? {
                    0 => return Ok(to.flush()?),
                    length => to.write_all(&buffer[..length])?,
                }
                // Flush at once, because an interactive protocol waits for each answer.
                to.flush()?;
            }
        });
        let tcp = TcpStream::connect(address)?;
        tcp.set_nodelay(true)?;
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::new(client), ServerName::try_from("loopback")?)?, tcp);
        let mut buffer = vec![0; 128 << 10];
        loop {
            match from.read(&mut buffer)? {
                0 => break,
                length => stream.write_all(&buffer[..length])?,
            }
        }
        stream.conn.send_close_notify();
        stream.flush()?;
        receiver.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?
    })
}
