//! Runs the parts of a test whose clusters take too long to start for each part. A part that fails does not hide the parts after it.

use std::panic::AssertUnwindSafe;
use std::sync::Mutex;

use anyhow::{Result, anyhow, ensure};
use futures::FutureExt;

/// The failures of the parts that have run.
#[derive(Default)]
pub(super) struct Parts(Mutex<Vec<String>>);

impl Parts {
    /// Returns whether the part has passed.
    pub(super) async fn run(&self, name: &str, part: impl Future<Output = Result<()>>) -> bool {
        let result = AssertUnwindSafe(part).catch_unwind().await.unwrap_or_else(|_| Err(anyhow!("it panicked")));
        let Err(error) = result else { return true };
        println!("the part {name} has failed: {error:#}");
        self.0.lock().expect("no thread panics with this lock").push(format!("{name}: {error:#}"));
        false
    }

    /// Fails with all failures, first to last. A later failure may be a consequence of an earlier one.
    pub(super) fn finish(self) -> Result<()> {
        let failures = self.0.into_inner()?;
        ensure!(failures.is_empty(), "failed parts: {}\n{}", failures.len(), failures.join("\n"));
        Ok(())
    }
}

#[tokio::test]
async fn an_error_or_a_panic_of_one_part_does_not_hide_the_next() {
    let parts = Parts::default();
    assert!(!parts.run("first", async { Err(anyhow!("broken")) }).await);
    assert!(!parts.run("second", async { panic!("on purpose") }).await);
    assert!(parts.run("third", async { Ok(()) }).await);
    assert_eq!(parts.finish().expect_err("two parts failed").to_string(), "failed parts: 2\nfirst: broken\nsecond: it panicked");
}
