//! Sends the same requests through nginx and through the gate. The application and the client must see the same.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::string::bytes_regex;
use proptest::test_runner::{RngSeed, TestRunner};

use crate::Limits;

/// The headers that each proxy writes for its own connections.
const OWN_HEADERS: [&str; 5] = ["connection", "content-length", "transfer-encoding", "date", "server"];
const HUNG_AFTER: Duration = Duration::from_secs(120);

/// A request or an answer.
#[derive(Clone, Debug, PartialEq)]
struct Message {
    line: Vec<u8>,
    /// Sorted by name.
    headers: Vec<(String, Vec<u8>)>,
    body: Vec<u8>,
}

#[derive(Clone, Debug)]
struct Sent {
    message: Message,
    /// Without a size of chunks, the body has a length.
    chunk: Option<usize>,
}

impl Sent {
    fn bytes(&self) -> Vec<u8> {
        let Message { line, headers, body } = &self.message;
        let mut bytes = [line, &b"\r\n"[..]].concat();
        bytes.extend(headers.iter().flat_map(|(name, value)| [name.as_bytes(), b": ", value, b"\r\n"].concat()));
        let Some(size) = self.chunk else { return [&bytes, format!("Content-Length: {}\r\n\r\n", body.len()).as_bytes(), body].concat() };
        bytes.extend(b"Transfer-Encoding: chunked\r\n\r\n");
        bytes.extend(
            body.chunks(size).chain([&[][..]]).flat_map(|it| [format!("{:x};a=\"b\"\r\n", it.len()).as_bytes(), it, b"\r\n"].concat()),
        );
        bytes
    }
}

fn read_line(from: &mut impl BufRead) -> Option<Vec<u8>> {
    let mut line = Vec::new();
    from.read_until(b'\n', &mut line).ok()?;
    line.strip_suffix(b"\r\n").map(<[u8]>::to_vec)
}

fn read_message(from: &mut impl BufRead) -> Option<Message> {
    let (line, mut headers, mut body) = (read_line(from)?, Vec::new(), Vec::new());
    while let header @ [_, ..] = &read_line(from)?[..] {
        let (name, value) = header.split_at(header.iter().position(|byte| *byte == b':')?);
        headers.push((String::from_utf8_lossy(name).into_owned(), value[1..].trim_ascii().to_vec()));
    }
    let header = |wanted| headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value);
    let number = |text: &[u8], radix| u64::from_str_radix(str::from_utf8(text).ok()?.split(';').next()?, radix).ok();
    if let Some(length) = header("content-length") {
        from.take(number(length, 10)?).read_to_end(&mut body).ok()?;
    }
    while header("transfer-encoding").is_some() {
        let size = number(&read_line(from)?, 16)?;
        from.take(size).read_to_end(&mut body).ok().and(read_line(from))?;
        if size == 0 {
            break;
        }
    }
    headers.retain(|(name, _)| !OWN_HEADERS.contains(&name.to_ascii_lowercase().as_str()));
    headers.sort_by_key(|(name, _)| name.to_ascii_lowercase());
    Some(Message { line, headers, body })
}

fn message(line: &str, header: (&'static str, &'static str)) -> impl Strategy<Value = Sent> + use<> {
    let bytes = |pattern: &str| bytes_regex(pattern).unwrap();
    let one = || ("X-[A-Za-z0-9_-]{1,12}|Set-Cookie", bytes(r"(?-u)[!-~\x80-\xff]([ -~\x80-\xff]{0,40}[!-~])?"));
    let headers = prop_oneof![4 => vec(one(), 0..5), 1 => vec(one(), 100..300)];
    let body = prop_oneof![bytes(r#"(GET /"<é HTTP/1\.1\r\n|\r\n|0| ){0,9}"#), vec(any::<u8>(), 0..300)];
    (bytes(line), headers, body, proptest::option::of(1..200_usize)).prop_map(move |(line, mut headers, body, chunk)| {
        headers.insert(0, (header.0.to_owned(), header.1.into()));
        Sent { message: Message { line, headers, body }, chunk }
    })
}

/// Gives each request to the test, and takes the answer from it.
fn serve(listener: TcpListener, calls: Sender<(Message, Sender<Vec<u8>>)>) {
    for stream in listener.incoming().flatten() {
        let (mut stream, calls) = (BufReader::new(stream), calls.clone());
        std::thread::spawn(move || -> Option<()> {
            loop {
                let (sender, answer) = channel();
                calls.send((read_message(&mut stream)?, sender)).ok()?;
                stream.get_mut().write_all(&answer.recv().ok()?).ok()?;
            }
        });
    }
}

/// What the application and the client see of exchanges on one connection. Requests are written in pieces.
fn exchange(port: u16, calls: &Receiver<(Message, Sender<Vec<u8>>)>, all: &[(Sent, Sent)], piece: usize) -> Vec<Message> {
    let (mut client, mut seen) = (BufReader::new(TcpStream::connect(("127.0.0.1", port)).unwrap()), Vec::new());
    client.get_ref().set_nodelay(true).and(client.get_ref().set_read_timeout(Some(HUNG_AFTER))).unwrap();
    for (request, answer) in all {
        request.bytes().chunks(piece).for_each(|piece| drop(client.get_mut().write_all(piece)));
        let answered = std::thread::scope(|scope| {
            let reader = scope.spawn(|| read_message(&mut client));
            while !reader.is_finished() {
                if let Ok((request, reply)) = calls.recv_timeout(Duration::from_millis(1)) {
                    seen.push(request);
                    reply.send(answer.bytes()).unwrap();
                }
            }
            reader.join().unwrap()
        });
        seen.extend(answered);
    }
    seen
}

struct Nginx(Child);

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn start_nginx(folder: &std::path::Path, application: u16) -> std::io::Result<(Nginx, u16)> {
    let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};")).concat();
    let configuration = format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}} http {{ access_log off; {paths} underscores_in_headers on; \
         large_client_header_buffers 4 64k; proxy_buffer_size 64k; proxy_buffers 4 64k; proxy_http_version 1.1; \
         server {{ listen 127.0.0.1:{port}; location / {{ proxy_set_header Host $http_host; proxy_pass http://127.0.0.1:{application}; }} }} }}"
    );
    std::fs::write(folder.join("nginx.conf"), configuration)?;
    let mut nginx = Nginx(Command::new("nginx").arg("-p").arg(folder).args(["-c", "nginx.conf"]).stdin(Stdio::null()).spawn()?);
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(nginx.0.try_wait()?.is_none(), "nginx has ended");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok((nginx, port))
}

#[test]
fn the_gate_passes_what_nginx_passes() {
    let (listener, folder, (sender, calls)) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap(), channel());
    let application = listener.local_addr().unwrap();
    std::thread::spawn(move || serve(listener, sender));
    let Ok((_nginx, reference)) = start_nginx(folder.path(), application.port()) else {
        return writeln!(std::io::stdout(), "\nnot run: the comparison of the gate with nginx: nginx is not installed").unwrap();
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (gate, port) = runtime.block_on(super::start_gate(Limits::default()));
    runtime.block_on(async { gate.pass(application) });

    // nginx refuses a path with a wrong `%`, or with `..` at its top.
    let line = r#"(?-u)(GET|POST|PUT|DELETE|OPTIONS|PROPFIND) /a([!-$&-\-/->@-~\x80-\xff]|%41){0,9}(\?[!-~\x80-\xff]{0,20})? HTTP/1\.1"#;
    let exchanges =
        vec((message(line, ("Host", "shop.example")), message(r"HTTP/1\.1 (200 OK|404 Not Found|599 Own)", ("Via", "a"))), 1..4);
    let config = ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(200) };
    let compared = TestRunner::new(config).run(&(exchanges, 7..2000_usize), |(all, piece)| {
        let (expected, seen) = (exchange(reference, &calls, &all, piece), exchange(port, &calls, &all, piece));
        prop_assert_eq!(expected.len(), 2 * all.len(), "nginx has refused a request");
        prop_assert_eq!(seen, expected);
        Ok(())
    });
    compared.unwrap();
}
