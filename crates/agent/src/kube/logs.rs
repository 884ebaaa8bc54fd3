//! Reads the logs of the pods in a tenant's own namespace.
//!
//! A position is the time of the last line that was sent, in nanoseconds since 1970. Kubernetes can only begin at a whole second, so each
//! read begins earlier, and drops the lines up to that one.

use std::time::Duration;

use futures::AsyncReadExt;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::api::{ListParams, LogParams};
use kube::{Api, ResourceExt};
use roadstead_api::v1;
use roadstead_api::v1::instance_answer::Refusal;

use super::actions::TenantWork;
use super::errors::api_error;
use super::requests::call;
use crate::instance::Unanswered;
use crate::instance::logs::{self, Chunk, Container, Line, MAX_LINE_BYTES, MAX_READ_BYTES, Position};

/// Time limit for one log. The node of a pod may be unreachable.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
const SECOND_NS: u64 = 1_000_000_000;
/// How much older a line may be than the line before it. Runtimes date the lines of stdout and stderr separately.
const DISORDER_NS: u64 = 10_000_000;

pub(super) fn no_right() -> Unanswered {
    Unanswered::new(Refusal::NoRight, "the agent may not read logs")
}

impl TenantWork<'_> {
    pub(super) async fn logs(&self, request: &v1::GetLogsRequest) -> Result<v1::GetLogsResponse, Unanswered> {
        let api: Api<Pod> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let pods =
            if self.has_own_namespace() { call("the tenant's pods", api.list(&ListParams::default())).await?.items } else { Vec::new() };
        let (containers, last_ends): (Vec<_>, Vec<_>) = pods.iter().flat_map(|pod| selected(pod, request)).unzip();
        let reader = Reader { api, request };
        logs::answer(request, containers.clone(), |index, from| reader.read(&containers[index].source, last_ends[index], from)).await
    }
}

/// The selected containers of a pod, init containers first. Each has the time at which the run before the one with its log has ended.
fn selected(pod: &Pod, request: &v1::GetLogsRequest) -> Vec<(Container, Option<Timestamp>)> {
    let (name, status) = (pod.name_any(), pod.status.clone().unwrap_or_default());
    let has_ended = matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"));
    let all = status.init_container_statuses.into_iter().flatten().map(|it| (it, true));
    let all = all.chain(status.container_statuses.into_iter().flatten().map(|it| (it, false)));
    let container = |(it, is_init): (ContainerStatus, bool)| {
        let (state, last) = (it.state.unwrap_or_default(), it.last_state.and_then(|state| state.terminated));
        let is_selected = name.starts_with(&request.pod) && (request.container.is_empty() || request.container == it.name);
        if !is_selected || request.previous && last.is_none() {
            return None;
        }
        let waits = state.waiting.as_ref().filter(|_| last.is_none());
        let waits_for = waits.map(|waits| waits.reason.clone().unwrap_or_else(|| "it waits".to_owned())).unwrap_or_default();
        let ended = has_ended || request.previous || is_init && state.terminated.is_some_and(|end| end.exit_code == 0);
        // While a container waits for its restart, its log is that of its last run.
        let last_end = last.and_then(|last| last.finished_at).filter(|_| state.waiting.is_none() && !request.previous);
        let (key, source) = (format!("{name}/{}", it.name), v1::LogSource { pod: name.clone(), container: it.name, waits_for, ended });
        Some((Container { key, source }, last_end.and_then(|time| Timestamp::from_nanosecond(time.0.as_nanosecond()).ok())))
    };
    all.filter_map(container).collect()
}

struct Reader<'a> {
    api: Api<Pod>,
    request: &'a v1::GetLogsRequest,
}

impl Reader<'_> {
    async fn read(&self, source: &v1::LogSource, last_end: Option<Timestamp>, from: Option<Position>) -> Result<Chunk, Unanswered> {
        let Some(from) = from else { return self.read_first(source).await };
        let mut chunk = Chunk { begin: from, ..Chunk::default() };
        // The container has restarted since `from`. The node may have deleted the earlier log, which must not block the present one.
        if last_end.is_some_and(|end| position(end).saturating_add(SECOND_NS) > from)
            && let Ok(bytes) = self.fetch(source, true, from, None).await
        {
            chunk = after(source, &bytes, from);
            if chunk.more {
                return Ok(chunk);
            }
        }
        let from = chunk.lines.last().map_or(from, |line| line.end);
        let mut next = after(source, &self.fetch(source, self.request.previous, from, None).await?, from);
        if !chunk.lines.is_empty() {
            chunk.lines.append(&mut next.lines);
            return Ok(Chunk { more: next.more, ..chunk });
        }
        Ok(next)
    }

    async fn read_first(&self, source: &v1::LogSource) -> Result<Chunk, Unanswered> {
        let age_ns = |since: Duration| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        let since = self.request.since.and_then(|since| Duration::try_from(since).ok());
        let from = since.map_or(0, |since| position(Timestamp::now()).saturating_sub(age_ns(since)));
        // Even a tail of no lines needs the position of the last one.
        let bytes = self.fetch(source, self.request.previous, from, self.request.tail.map(|tail| tail.max(1))).await?;
        let mut chunk = after(source, &bytes, from);
        if self.request.tail == Some(0) {
            chunk.begin = std::mem::take(&mut chunk.lines).last().map_or(chunk.begin, |line| line.end);
        }
        Ok(chunk)
    }

    async fn fetch(&self, source: &v1::LogSource, previous: bool, from: Position, tail: Option<u32>) -> Result<Vec<u8>, Unanswered> {
        let second = i64::try_from(from.saturating_sub(DISORDER_NS) / SECOND_NS).ok().filter(|second| *second > 0);
        let params = LogParams {
            container: Some(source.container.clone()),
            previous,
            since_time: second.and_then(|second| k8s_openapi::jiff::Timestamp::from_second(second).ok()),
            tail_lines: tail.map(i64::from),
            limit_bytes: i64::try_from(MAX_READ_BYTES).ok(),
            timestamps: true,
            ..LogParams::default()
        };
        let what = format!("the log of {}/{}", source.pod, source.container);
        let failed = |why: String| Unanswered::new(Refusal::Failed, format!("{what}: {why}"));
        let read = async {
            let log = self.api.log_stream(&source.pod, &params).await.map_err(|error| match error {
                kube::Error::Api(status) if status.code == 403 => no_right(),
                error => api_error(error, &what).into(),
            })?;
            let (mut log, mut bytes) = (std::pin::pin!(log), Vec::new());
            log.read_to_end(&mut bytes).await.map_err(|error| failed(error.to_string()))?;
            Ok::<_, Unanswered>(bytes)
        };
        tokio::time::timeout(READ_TIMEOUT, read).await.map_err(|_| failed(format!("no answer within {} s", READ_TIMEOUT.as_secs())))?
    }
}

fn position(time: Timestamp) -> Position {
    Position::try_from(time.as_nanosecond()).unwrap_or_default()
}

/// The lines of a read that follow the line with the time `from`. Without such a line, those that are newer.
fn after(source: &v1::LogSource, bytes: &[u8], from: Position) -> Chunk {
    let more = bytes.len() >= MAX_READ_BYTES;
    let parse = |line: &[u8]| {
        let (time, text) = line.split_at(line.iter().position(|byte| *byte == b' ')?);
        let time: Timestamp = str::from_utf8(time).ok()?.parse().ok()?;
        let is_complete = !more || text.ends_with(b"\n") || text.len() > MAX_LINE_BYTES;
        is_complete.then(|| Line { end: position(time), time: Some(time), text: logs::text(&text[1..]) })
    };
    let mut lines: Vec<Line> = bytes.split_inclusive(|byte| *byte == b'\n').filter_map(parse).collect();
    match lines.iter().rposition(|line| line.end == from) {
        Some(last_sent) => drop(lines.drain(..=last_sent)),
        None => lines.retain(|line| line.end > from),
    }
    if !more || !lines.is_empty() {
        return Chunk { begin: from, lines, more, gap: None };
    }
    // The read holds only lines that were sent before, and so would every further read from this second.
    let gap =
        format!("{}/{} has logged more than {} MiB in a second: lines are left out", source.pod, source.container, MAX_READ_BYTES >> 20);
    let begin = (from.saturating_sub(DISORDER_NS) / SECOND_NS + 1).saturating_mul(SECOND_NS).saturating_add(DISORDER_NS);
    Chunk { begin, lines, more, gap: Some(gap) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn texts_after(log: &str, from: Position) -> Vec<String> {
        after(&v1::LogSource::default(), log.as_bytes(), from).lines.into_iter().map(|line| line.text).collect()
    }

    #[test]
    fn a_read_continues_after_the_last_sent_line_even_if_times_are_out_of_order() {
        let line = |(nanos, text): (u8, &str)| format!("1970-01-01T00:00:00.00000000{nanos}Z {text}\n");
        let log = [(6, "early"), (5, "sent"), (5, "sent too"), (4, "late"), (7, "")].map(line).concat();
        assert_eq!(texts_after(&log, 5), ["late", ""]);
        assert_eq!(texts_after(&log, 0).len(), 5);
        assert_eq!(texts_after("unable to retrieve container logs", 0), [""; 0]);
    }

    #[test]
    fn a_second_that_fills_a_read_is_skipped_and_reported() {
        let log = format!("1970-01-01T00:00:01.5Z {}", "x".repeat(MAX_READ_BYTES));
        let first = after(&v1::LogSource::default(), log.as_bytes(), 0);
        assert_eq!((first.lines[0].text.len(), first.more), (MAX_LINE_BYTES, true));
        let second = after(&v1::LogSource::default(), log.as_bytes(), first.lines[0].end);
        assert_eq!((second.begin, second.gap.is_some()), (2 * SECOND_NS + DISORDER_NS, true));
    }

    #[test]
    fn a_container_has_a_log_once_it_has_run_and_an_earlier_log_once_it_has_restarted() {
        let container = |name: &str, state: &str, has_run: bool| {
            let last = has_run.then(|| json!({"terminated": {"exitCode": 1, "finishedAt": "2027-01-01T00:00:00Z"}}));
            json!({"name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {state: {}}, "lastState": last})
        };
        let statuses =
            [container("new", "waiting", false), container("crashing", "waiting", true), container("restarted", "running", true)];
        let pod = serde_json::from_value(json!({"metadata": {"name": "web-0"}, "status": {"containerStatuses": statuses}})).unwrap();
        let found = selected(&pod, &v1::GetLogsRequest::default());
        let logs = Vec::from_iter(found.iter().map(|(it, last_end)| (it.source.waits_for.is_empty(), last_end.is_some())));
        assert_eq!(logs, [(false, false), (true, false), (true, true)]);
    }
}
