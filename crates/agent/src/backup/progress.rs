//! Notices that a restic command has stalled. restic itself waits for a failing store for a quarter of an hour and more.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

/// The last line of the output, without the fields that change with time alone.
#[derive(Default)]
pub(super) struct Progress(watch::Sender<Vec<u8>>);

impl Progress {
    pub(super) fn note(&self, line: &[u8]) {
        let fields = line.split(|byte| *byte == b',').filter(|field| !field.starts_with(br#""seconds_"#));
        let state = Vec::from_iter(fields.flatten().copied());
        self.0.send_if_modified(|last| std::mem::replace(last, state) != *last);
    }

    pub(super) async fn stalls_for(&self, time: Duration) {
        let mut changes = self.0.subscribe();
        while timeout(time, changes.changed()).await.is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_command_stalls_when_only_its_times_change() {
        let (progress, began, second) = (Progress::default(), Instant::now(), Duration::from_secs(1));
        let print = async {
            for seconds in 0..u64::MAX {
                let bytes = (seconds / 100).min(10);
                let line = format!(
                    r#"{{"message_type":"status","seconds_elapsed":{seconds},"seconds_remaining":{seconds},"bytes_done":{bytes}}}"#
                );
                progress.note(line.as_bytes());
                sleep(second).await;
            }
        };
        tokio::select! {
            () = print => unreachable!("it prints for good"),
            () = progress.stalls_for(second * 180) => assert_eq!(began.elapsed(), second * 1180),
        }
    }
}
