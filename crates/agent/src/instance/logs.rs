//! Divides the logs of a tenant's containers into answers, each of which continues the last one without a gap or a duplicate.
//!
//! The agent keeps nothing between two calls. The cursor has a position for each container, whose meaning the kind of cluster chooses.

use std::collections::BTreeMap;

use futures::StreamExt;
use roadstead_api::v1;
use roadstead_api::v1::instance_answer::Refusal;

use super::Unanswered;

/// An answer ends at the next position after this many bytes.
const MAX_ANSWER_BYTES: usize = 512 << 10;
/// The rest of a longer line is left out.
pub(crate) const MAX_LINE_BYTES: usize = 16 << 10;
/// The most bytes that are read of one log at a time. More than an answer holds, because a read may begin with lines that were sent before.
pub(crate) const MAX_READ_BYTES: usize = 2 << 20;
/// What the time and the encoding add to a line.
const LINE_OVERHEAD_BYTES: usize = 32;
/// The most containers in one call. It bounds the size of the cursor.
const MAX_CONTAINERS: usize = 256;
/// How many logs are read at a time, so that a silent node does not hold the others back.
const PARALLEL_READS: usize = 4;

/// A place in one log. 0 is its beginning.
pub(crate) type Position = u64;

/// By the key of each container. `None` means that `tail` and `since` have not been applied yet. A container without an entry is new.
type Cursor = BTreeMap<String, Option<Position>>;

/// A selected container.
#[derive(Clone, Debug)]
pub(crate) struct Container {
    /// Identifies its log in the cursor.
    pub(crate) key: String,
    pub(crate) source: v1::LogSource,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Line {
    /// Where the next read begins after this line. An answer never ends between lines with the same position.
    pub(crate) end: Position,
    pub(crate) time: Option<jiff::Timestamp>,
    pub(crate) text: String,
}

/// The result of one read.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Chunk {
    /// Where the next read begins if there are no `lines`.
    pub(crate) begin: Position,
    pub(crate) lines: Vec<Line>,
    /// Whether the read has ended before the log.
    pub(crate) more: bool,
    /// Why lines before `begin` were skipped.
    pub(crate) gap: Option<String>,
}

/// The text of a line, without its end.
pub(crate) fn text(line: &[u8]) -> String {
    let mut text = String::from_utf8_lossy(&line[..line.len().min(MAX_LINE_BYTES)]).trim_end_matches(['\r', '\n']).to_owned();
    // A replaced byte becomes three bytes.
    while text.len() > MAX_LINE_BYTES {
        text.pop();
    }
    text
}

/// Builds the answer that follows `request.cursor`. `read` gets the index of a container, and its position; `None` asks for the lines
/// that `tail` and `since` select.
pub(crate) async fn answer<F: Future<Output = Result<Chunk, Unanswered>>>(
    request: &v1::GetLogsRequest,
    containers: Vec<Container>,
    read: impl Fn(usize, Option<Position>) -> F,
) -> Result<v1::GetLogsResponse, Unanswered> {
    if containers.len() > MAX_CONTAINERS {
        let why = format!("the tenant has {} containers, and one call reads at most {MAX_CONTAINERS}: select some", containers.len());
        return Err(Unanswered::new(Refusal::Failed, why));
    }
    let before = (!request.cursor.is_empty()).then(|| serde_json::from_str::<Cursor>(&request.cursor)).transpose();
    let before = before.map_err(|_| Unanswered::new(Refusal::BadCursor, "is not the cursor of an earlier answer"))?;
    let start = |key: &str| before.as_ref().and_then(|cursor| cursor.get(key).copied().unwrap_or(Some(0)));
    let started = Vec::from_iter((0..containers.len()).filter(|index| containers[*index].source.waits_for.is_empty()));
    let mut cursor: Cursor = started.iter().map(|index| &containers[*index].key).map(|key| (key.clone(), start(key))).collect();
    let reads = Vec::from_iter(started.iter().map(|index| read(*index, start(&containers[*index].key))));
    let mut chunks = std::pin::pin!(futures::stream::iter(reads).buffered(PARALLEL_READS));
    let (mut response, mut bytes) = (v1::GetLogsResponse::default(), 0);
    for index in started {
        if bytes >= MAX_ANSWER_BYTES {
            response.more = true;
            break;
        }
        let Container { key, source } = &containers[index];
        let chunk = match chunks.next().await {
            Some(Ok(chunk)) => chunk,
            Some(Err(Unanswered { cause: Refusal::Failed, why })) => {
                response.errors.push(why);
                continue;
            }
            Some(Err(refusal)) => return Err(refusal),
            None => break,
        };
        let mut position = chunk.begin;
        response.errors.extend(chunk.gap);
        response.more = chunk.more;
        for Line { end, time, text } in chunk.lines {
            if bytes >= MAX_ANSWER_BYTES && end != position {
                response.more = true;
                break;
            }
            (position, bytes) = (end, bytes + source.pod.len() + source.container.len() + text.len() + LINE_OVERHEAD_BYTES);
            let time = time.and_then(|time| std::time::SystemTime::try_from(time).ok()).map(Into::into);
            response.lines.push(v1::LogLine { pod: source.pod.clone(), container: source.container.clone(), time, text });
        }
        cursor.insert(key.clone(), Some(position));
        if response.more {
            break;
        }
    }
    response.cursor = serde_json::json!(cursor).to_string();
    response.containers = containers.iter().map(|container| container.source.clone()).collect();
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads logs whose lines are their numbers, padded to 1,000 bytes. `lengths` has the number of lines of each container.
    async fn next(request: &mut v1::GetLogsRequest, lengths: &[u64]) -> Result<(Vec<(String, u64)>, bool), Unanswered> {
        let container = |index: usize| Container {
            key: index.to_string(),
            source: v1::LogSource { container: index.to_string(), ..Default::default() },
        };
        let tail = request.tail.map_or(u64::MAX, u64::from);
        let read = |index: usize, from: Option<Position>| {
            let begin = from.unwrap_or(lengths[index].saturating_sub(tail));
            let lines = (begin..lengths[index]).map(|number| Line { end: number + 1, time: None, text: format!("{number:1000}") });
            std::future::ready(Ok(Chunk { begin, lines: lines.collect(), ..Chunk::default() }))
        };
        let response = answer(request, (0..lengths.len()).map(container).collect(), read).await?;
        request.cursor = response.cursor;
        Ok((response.lines.into_iter().map(|line| (line.container, line.text.trim().parse().unwrap())).collect(), response.more))
    }

    #[tokio::test]
    async fn answers_continue_each_other_and_only_a_new_container_ignores_the_tail() {
        let mut request = v1::GetLogsRequest { tail: Some(700), ..Default::default() };
        let (mut all, more) = next(&mut request, &[1000, 800]).await.unwrap();
        assert!(more && all.len() < 700);
        loop {
            let (lines, more) = next(&mut request, &[1001, 800, 900]).await.unwrap();
            all.extend(lines);
            if !more {
                break;
            }
        }
        let of = |container: &str, numbers: std::ops::Range<u64>| Vec::from_iter(numbers.map(|number| (container.to_owned(), number)));
        assert_eq!(all, [of("0", 300..1001), of("1", 100..800), of("2", 0..900)].concat());
    }

    #[tokio::test]
    async fn a_malformed_cursor_is_refused() {
        let mut request = v1::GetLogsRequest { cursor: "7".to_owned(), ..Default::default() };
        assert_eq!(next(&mut request, &[1]).await.unwrap_err().cause, Refusal::BadCursor);
    }
}
