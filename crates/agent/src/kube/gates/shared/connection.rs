//! Sends the sites to one pod of the shared gate, and receives which of them are used.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::{sleep, timeout};

use super::state::Board;
use crate::kube::gates::control::open;

/// The gate answers each update, so this is also how often uses are reported.
const UPDATE_EVERY: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const CONNECT_EVERY: Duration = Duration::from_millis(500);
/// A gate faces the internet, so the agent does not trust the length of its answers. This is enough for a site on each port.
const MAX_ANSWER_BYTES: u64 = 1 << 20;

/// Runs until it is aborted.
pub(super) async fn attend(pods: Api<Pod>, name: String, board: Arc<Board>) {
    loop {
        let problem = match open(&pods, &name).await {
            Ok(stream) => {
                let (from_gate, to_gate) = tokio::io::split(stream);
                let _ended = tokio::try_join!(send(to_gate, &board), receive(from_gate, &name, &board));
                format!("Pod/{name} does not answer")
            }
            Err(failed) => failed.to_string(),
        };
        {
            let mut state = board.lock();
            state.pods.as_mut().and_then(|pods| pods.get_mut(&name)).map(|pod| pod.usage.take());
            state.problem = Some(problem);
        }
        sleep(CONNECT_EVERY).await;
    }
}

async fn send(mut to_gate: impl AsyncWrite + Unpin, board: &Board) -> io::Result<()> {
    let (mut sent, mut changes) = (BTreeMap::new(), board.sites_changed.subscribe());
    loop {
        let update = board.lock().update(&mut sent);
        to_gate.write_all(format!("{}\n", serde_json::to_string(&update)?).as_bytes()).await?;
        let _changed_or_due = timeout(UPDATE_EVERY, changes.changed()).await;
    }
}

async fn receive(from_gate: impl AsyncRead + Unpin, pod: &str, board: &Board) -> io::Result<()> {
    let mut from_gate = BufReader::new(from_gate);
    loop {
        let mut line = String::new();
        timeout(ANSWER_WITHIN, (&mut from_gate).take(MAX_ANSWER_BYTES).read_line(&mut line)).await??;
        if board.lock().receive(pod, serde_json::from_str(&line)?) {
            board.requested.send_replace(());
        }
    }
}
