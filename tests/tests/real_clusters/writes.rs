//! A client that keeps writing lines to a tenant's log, and expects every request to succeed.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);

/// The lines that a tenant has acknowledged.
#[derive(Default)]
pub(crate) struct Writes(RefCell<Vec<String>>);

impl Writes {
    /// Sends one line after the other until `work` is done and a further line is acknowledged. Fails with the first request that fails.
    pub(crate) async fn during<T>(&self, send: impl AsyncFn(&str) -> Result<String>, work: impl Future<Output = Result<T>>) -> Result<T> {
        let result = RefCell::new(None);
        let write = async {
            loop {
                let (is_last, line) = (result.borrow().is_some(), format!("write {}\n", self.0.borrow().len()));
                send(&line).await.with_context(|| format!("the request with {line:?} has failed"))?;
                self.0.borrow_mut().push(line);
                if is_last {
                    return Ok(());
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::try_join!(write, async { work.await.map(|done| result.replace(Some(done))) })?;
        result.into_inner().context("the work has no result")
    }

    /// Checks that a log has each line exactly once.
    pub(crate) fn check(&self, log: &str) -> Result<()> {
        let found: Vec<&str> = log.split_inclusive('\n').filter(|line| line.starts_with("write ")).collect();
        ensure!(found == *self.0.borrow(), "{} lines were acknowledged, and the log has {found:?}", self.0.borrow().len());
        Ok(())
    }
}
