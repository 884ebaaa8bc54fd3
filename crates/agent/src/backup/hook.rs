//! Follows the command of a class's `quiesce.backup`.
//!
//! A command that writes a dump just ends. A command that holds writes back prints `ready`, and waits for a line or the end of its input.
//! Its input also ends if the agent dies, so no crash leaves a database locked.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, select};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::failed::Failed;

/// The time for a dump, or until the line `ready`.
const READY_WITHIN: Duration = Duration::from_secs(3600);
const ENDS_WITHIN: Duration = Duration::from_secs(60);
/// How long the output is read after the command has ended.
const OUTPUT_WITHIN: Duration = Duration::from_secs(2);
/// Longer lines of the output are read in pieces.
const MAX_LINE_BYTES: u64 = 4096;

/// A command that holds writes back.
pub(crate) struct Hook {
    input: Box<dyn AsyncWrite + Send + Sync + Unpin>,
    ended: JoinSet<Result<(), Failed>>,
}

fn failed(what: &str) -> Failed {
    Failed::Refused(format!("the command of `quiesce.backup` {what}"))
}

/// Waits for the end of a command while `read` takes its output. A child of the command may keep that output open for good.
pub(crate) async fn with_output<T>(ended: impl Future<Output = T>, read: impl Future<Output = ()>) -> T {
    match select(pin!(ended), pin!(read)).await {
        Either::Left((result, read)) => {
            let _kept_open = timeout(OUTPUT_WITHIN, read).await;
            result
        }
        Either::Right(((), ended)) => ended.await,
    }
}

impl Hook {
    /// Waits until the files may be read. `None` if the command has ended.
    pub(crate) async fn begin(
        pipes: Option<(impl AsyncWrite + Send + Sync + Unpin + 'static, impl AsyncRead + Send + Unpin + 'static)>,
        result: impl Future<Output = Result<(), Failed>> + Send + 'static,
    ) -> Result<Option<Self>, Failed> {
        let ((input, output), (sender, mut ready)) = (pipes.ok_or_else(|| failed("has no input"))?, watch::channel(false));
        let read = async move {
            let (mut output, mut line) = (BufReader::new(output), Vec::new());
            while (&mut output).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await.is_ok_and(|bytes| bytes > 0) {
                sender.send_modify(|is_ready| *is_ready |= line.trim_ascii() == b"ready");
                line.clear();
            }
        };
        let mut hook = Self { input: Box::new(input), ended: JoinSet::new() };
        hook.ended.spawn(with_output(result, read));
        let begun = async {
            let holds = ready.wait_for(|is_ready| *is_ready).await.is_ok();
            if holds { Ok(Some(hook)) } else { result_of(&mut hook.ended).await.map(|()| None) }
        };
        timeout(READY_WITHIN, begun).await.map_err(|_| failed("has neither ended nor printed `ready` within an hour"))?
    }

    /// Lets all commands end. Fails if one of them has not held until now.
    pub(crate) async fn end_all(hooks: &mut Vec<Self>) -> Result<(), Failed> {
        futures::future::try_join_all(hooks.drain(..).map(Self::end)).await.map(drop)
    }

    async fn end(self) -> Result<(), Failed> {
        let Self { mut input, mut ended } = self;
        if ended.try_join_next().is_some() || input.write_all(b"\n").await.is_err() {
            return Err(failed("has ended before the files were read: after `ready`, it must wait for a line of input"));
        }
        timeout(ENDS_WITHIN, result_of(&mut ended)).await.map_err(|_| failed("does not end after a line of input"))?
    }
}

async fn result_of(task: &mut JoinSet<Result<(), Failed>>) -> Result<(), Failed> {
    task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(failed("was interrupted")))
}
