//! Failed attempts of a call, by replica. The client reports them while it retries the call, and adds them to the call's error.

use std::time::Duration;

/// If a call takes longer, the client reports the failed attempts.
pub(crate) const NOTICE_AFTER: Duration = Duration::from_secs(2);

/// The attempts at one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    server: String,
    /// Why the last attempt failed; `None` during the first attempt.
    reason: Option<String>,
    /// Whether the reason is the replica's answer, not an error of the connection.
    answered: bool,
}

/// The tried replicas in the order of their first attempts, each with its last reason.
#[derive(Clone, Debug, Default)]
pub struct Attempts(Vec<Entry>);

impl Attempts {
    /// Records that an attempt starts.
    pub(crate) fn asking(&mut self, server: &str) {
        if !self.0.iter().any(|entry| entry.server == server) {
            self.0.push(Entry { server: server.to_owned(), reason: None, answered: false });
        }
    }

    /// Records a failed attempt. `answered` is true if the reason is the replica's answer, not an error of the connection.
    pub(crate) fn failed(&mut self, server: &str, reason: String, answered: bool) {
        self.asking(server);
        for entry in self.0.iter_mut().filter(|entry| entry.server == server) {
            (entry.reason, entry.answered) = (Some(reason.clone()), answered);
        }
    }

    /// Records a cancelled attempt. If the replica answered an earlier attempt, that answer stays, because it is a better reason.
    pub(crate) fn cancelled(&mut self, server: &str, reason: String) {
        if !self.0.iter().any(|entry| entry.server == server && entry.answered) {
            self.failed(server, reason, false);
        }
    }

    /// Addresses of the tried replicas.
    #[must_use]
    pub fn servers(&self) -> Vec<String> {
        self.0.iter().map(|entry| entry.server.clone()).collect()
    }

    pub(crate) fn any_failed(&self) -> bool {
        self.0.iter().any(|entry| entry.reason.is_some())
    }

    /// Whether any replica answered.
    #[must_use]
    pub fn any_answered(&self) -> bool {
        self.0.iter().any(|entry| entry.answered)
    }

    /// One line for each replica, with the reason of its last failure.
    #[must_use]
    pub fn lines(&self) -> String {
        let line = |entry: &Entry| {
            let has_port = entry.server.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
            let port = if has_port { "" } else { " (port 443, because the address names no port; replicas usually listen on 7420)" };
            format!("\n  {}{port}: {}", entry.server, entry.reason.as_deref().unwrap_or("no answer yet"))
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_replica_is_listed_once_with_its_last_reason() {
        let mut attempts = Attempts::default();
        attempts.asking("r1:7420");
        attempts.failed("r1:7420", "refused".to_owned(), false);
        attempts.failed("r2:7420", "reset".to_owned(), false);
        attempts.failed("r1:7420", "timed out".to_owned(), false);
        attempts.asking("r3:7420");
        assert_eq!(attempts.lines(), "\n  r1:7420: timed out\n  r2:7420: reset\n  r3:7420: no answer yet");
        assert!(!attempts.any_answered());
    }

    #[test]
    fn an_address_without_a_port_is_listed_with_the_port_that_was_used() {
        for (server, has_port) in [("r1", false), ("[::1]", false), ("r1:443", true), ("[::1]:7420", true)] {
            let mut attempts = Attempts::default();
            attempts.asking(server);
            assert_eq!(attempts.lines().contains("port 443, because the address names no port"), !has_port, "{server}");
        }
    }

    #[test]
    fn a_cancelled_attempt_does_not_replace_a_replicas_answer() {
        let mut attempts = Attempts::default();
        attempts.failed("r1:7420", "no leader".to_owned(), true);
        attempts.cancelled("r1:7420", "no answer within 0.7 s".to_owned());
        attempts.cancelled("r2:7420", "no answer within 0.7 s".to_owned());
        assert_eq!(attempts.lines(), "\n  r1:7420: no leader\n  r2:7420: no answer within 0.7 s");
        assert!(attempts.any_answered());
    }
}
