//! A real S3 server, SeaweedFS, which this machine and the pods of all clusters reach.
//!
//! SeaweedFS opens fixed ports without authentication, and sockets in `/tmp`. So it has its own network and its own `/tmp`, and this process
//! passes connections to its socket for S3.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::task::JoinSet;

use super::machine::{Claim, run};
use super::parts::{bound, part, start};
use crate::process::{Process, until};

const PROGRAM: &str = "weed";
const BUCKET: &str = "tenants";
const ACCESS_KEY: &str = "testbed";
const SECRET_KEY: &str = "testbed-secret";
/// Opens the program first, because the program may be in `/tmp`.
const SCRIPT: &str = r#"exec 3<"$0"; ip link set lo up; mount -t tmpfs tmpfs /tmp
exec /proc/self/fd/3 server -dir . -ip 127.0.0.1 -master.volumeSizeLimitMB 200 -volume.max 100 -volume.minFreeSpace 0 \
    -s3 -s3.config s3.json -s3.localSocket s3.sock -s3.port.iceberg 0"#;

/// A server with one bucket. Its address belongs to no cluster. Dropping this value ends the server and removes its data.
#[derive(Debug)]
pub struct S3Server {
    address: SocketAddr,
    _task: JoinSet<()>,
    _process: Process,
    _claim: Claim,
}

impl S3Server {
    /// The variables that clients need.
    pub const CREDENTIALS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)];

    /// Whether `cargo xtask setup` has installed the program.
    #[must_use]
    pub fn is_installed() -> bool {
        part(PROGRAM).is_ok()
    }

    /// Starts the server, and creates the bucket. A caller that blocks needs a runtime with several threads.
    ///
    /// # Errors
    /// If the program is missing, or does not become ready.
    pub async fn start() -> Result<Self> {
        let claim = Claim::take()?;
        let (folder, keys) = (claim.folder(), json!({"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}));
        let user = json!({"name": "testbed", "credentials": [keys], "actions": ["Admin", "Read", "Write", "List"]});
        std::fs::write(folder.join("s3.json"), json!({"identities": [user]}).to_string())?;
        let mut command = bound(Path::new("unshare"));
        command.args(["--net", "--mount", "sh", "-ec", SCRIPT]).arg(part(PROGRAM)?).current_dir(&folder);
        let (process, socket) = (start(PROGRAM, command, &folder)?, folder.join("s3.sock"));
        until("the bucket is created", || async { create_bucket(&socket) }).await.with_context(|| process.log_tail())?;

        let (listener, mut task) = (TcpListener::bind((claim.address(), 0)).await?, JoinSet::new());
        let address = listener.local_addr()?;
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(pass(client, socket.clone()));
            }
        });
        Ok(Self { address, _task: task, _process: process, _claim: claim })
    }

    /// The bucket, as restic and a `BackupStore` name it.
    #[must_use]
    pub fn location(&self) -> String {
        format!("s3:http://{}/{BUCKET}", self.address)
    }
}

fn create_bucket(socket: &Path) -> Result<()> {
    let (user, url) = (format!("{ACCESS_KEY}:{SECRET_KEY}"), format!("http://localhost/{BUCKET}"));
    let signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user, "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"];
    run("curl", &[signature, ["-fsSXPUT", "--max-time", "120", "--unix-socket", &socket.display().to_string(), &url]].concat())
}

async fn pass(mut client: TcpStream, socket: PathBuf) -> Result<()> {
    client.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut UnixStream::connect(socket).await?).await?;
    Ok(())
}
