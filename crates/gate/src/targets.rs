//! Lets the targets of HTTP/1.1 pass hyper byte for byte. hyper refuses some bytes that browsers send and servers accept, as in `?q=a>b`.
//!
//! [`Escaping`] replaces such a byte by a character from U+0100 on before hyper reads it, and [`Unescaping`] restores the byte for the
//! backend. To find the targets, the first must know where each request ends. It refuses a request whose end two parsers could see
//! differently.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::{Request, Version};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes of a line that are examined. A longer line that decides the end of a request is refused.
const LINE_BYTES: usize = 128;
/// hyper fails on these bytes at the end of any line: in a head, after the size of a chunk, and in trailers.
const REFUSAL: &[u8] = b"\0\n\0\r\n\r\n";
/// The first byte of U+0100 in UTF-8.
const ESCAPE: u8 = 0xc4;

fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`' | 0x80..)
}

/// The byte for which the first character stands. No character stands for a space or the end of a line.
fn unescaped(text: &[u8]) -> Option<u8> {
    let [first @ ESCAPE..=0xc7, second, ..] = *text else { return None };
    Some((first - ESCAPE) << 6 | second & 0x3f).filter(|byte| needs_escape(*byte))
}

/// Whether the request needs a connection with [`Unescaping`].
pub(crate) fn is_escaped<B>(request: &Request<B>) -> bool {
    request.version() != Version::HTTP_2 && request.uri().path_and_query().is_some_and(|target| !target.as_str().is_ascii())
}

/// The part of a request to which the next byte belongs.
#[derive(Clone, Copy, Debug, Default)]
enum Part {
    #[default]
    Method,
    Target,
    Line(Line),
    /// With the number of bytes that are left.
    Body(u64),
    Chunk(u64),
    /// The connection has another protocol, may get one, or is refused.
    Other,
}

#[derive(Clone, Copy, Debug)]
enum Line {
    Version,
    Header,
    ChunkSize,
    Trailer,
}

/// Follows the requests of one connection.
#[derive(Debug, Default)]
struct Requests {
    part: Part,
    /// The start of the present line, and its last byte.
    line: Vec<u8>,
    last: u8,
    length: Option<u64>,
    is_chunked: bool,
    asks_for_upgrade: bool,
}

impl Requests {
    /// Reads the next bytes. Returns what hyper gets in their place, if that differs.
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut changed, mut copied, mut at) = (Vec::new(), 0, 0);
        while let rest @ [byte, ..] = &bytes[at..] {
            let mut taken = 1;
            match self.part {
                Part::Other => break,
                Part::Method if *byte == b' ' => self.part = Part::Target,
                Part::Target if *byte == b' ' => self.part = Part::Line(Line::Version),
                Part::Target if needs_escape(*byte) => {
                    changed.extend(bytes[copied..at].iter().chain(&[ESCAPE + (byte >> 6), 0x80 | byte & 0x3f]));
                    copied = at + 1;
                }
                Part::Method | Part::Target => {}
                Part::Line(line) if *byte == b'\n' => {
                    self.part = self.after(line).unwrap_or_else(|| {
                        changed.extend(bytes[copied..at].iter().chain(REFUSAL));
                        copied = at + 1;
                        Part::Other
                    });
                    self.line.clear();
                    self.last = 0;
                }
                Part::Line(_) => {
                    taken = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                    self.line.extend_from_slice(&rest[..taken.min(LINE_BYTES - self.line.len())]);
                    self.last = rest[taken - 1];
                }
                Part::Body(left) | Part::Chunk(left) => {
                    taken = rest.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                    self.part = match (self.part, left - taken as u64) {
                        (Part::Chunk(_), 0) => Part::Line(Line::ChunkSize),
                        (Part::Chunk(_), left) => Part::Chunk(left),
                        (_, left) => self.body(left),
                    };
                }
            }
            at += taken;
        }
        (copied > 0).then(|| [&changed, &bytes[copied..]].concat())
    }

    /// The part after a complete line; `None` if the request is refused.
    fn after(&mut self, line: Line) -> Option<Part> {
        let (text, is_whole) = (self.line.strip_suffix(b"\r").unwrap_or(&self.line), self.line.len() < LINE_BYTES);
        Some(match line {
            Line::Version if text.starts_with(b"HTTP/2") => Part::Other,
            Line::Version => Part::Line(Line::Header),
            Line::Header if text.is_empty() => match (self.length, self.is_chunked) {
                (Some(_), true) => return None,
                (None, true) => Part::Line(Line::ChunkSize),
                (length, false) => self.body(length.unwrap_or(0)),
            },
            Line::Header => {
                let value =
                    |name: &[u8]| Some(text.split_at_checked(name.len()).filter(|it| it.0.eq_ignore_ascii_case(name))?.1.trim_ascii());
                if let Some(length) = value(b"content-length:") {
                    let length = str::from_utf8(length).ok()?.parse().ok().filter(|_| is_whole)?;
                    (*self.length.get_or_insert(length) == length).then_some(())?;
                } else if let Some(coding) = value(b"transfer-encoding:") {
                    (is_whole && coding.eq_ignore_ascii_case(b"chunked") && !self.is_chunked).then_some(())?;
                    self.is_chunked = true;
                } else if let Some(protocol) = value(b"upgrade:") {
                    self.asks_for_upgrade |= protocol != b"h2c" || !is_whole;
                }
                Part::Line(Line::Header)
            }
            Line::ChunkSize | Line::Trailer if self.last != b'\r' => return None,
            Line::ChunkSize => {
                let digits = text.iter().position(|byte| !byte.is_ascii_hexdigit()).or(is_whole.then_some(text.len()))?;
                match u64::from_str_radix(str::from_utf8(&text[..digits]).ok()?, 16).ok()? {
                    0 => Part::Line(Line::Trailer),
                    size => Part::Chunk(size.checked_add(2)?),
                }
            }
            Line::Trailer if text.is_empty() => self.body(0),
            Line::Trailer => Part::Line(Line::Trailer),
        })
    }

    /// The part that comes while this many bytes of the body are left.
    fn body(&mut self, left: u64) -> Part {
        (self.length, self.is_chunked) = (None, false);
        match left {
            0 if self.asks_for_upgrade => Part::Other,
            0 => Part::Method,
            left => Part::Body(left),
        }
    }
}

/// What hyper reads of a client's bytes if they arrive in pieces of this size, for fuzzers.
#[must_use]
pub fn escape_targets(bytes: &[u8], piece: usize) -> Vec<u8> {
    let mut requests = Requests::default();
    bytes.chunks(piece.max(1)).flat_map(|piece| requests.read(piece).unwrap_or_else(|| piece.to_vec())).collect()
}

/// The bytes from a client.
pub(crate) struct Escaping<R> {
    from: R,
    requests: Requests,
    /// Changed bytes that hyper has not read yet.
    waiting: VecDeque<u8>,
}

impl<R> Escaping<R> {
    pub(crate) fn new(from: R) -> Self {
        Self { from, requests: Requests::default(), waiting: VecDeque::new() }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Escaping<R> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.waiting.is_empty() {
            let start = into.filled().len();
            ready!(Pin::new(&mut self.from).poll_read(context, into))?;
            let Some(changed) = self.requests.read(&into.filled()[start..]) else { return Poll::Ready(Ok(())) };
            self.waiting = changed.into();
            into.set_filled(start);
        }
        let count = self.waiting.len().min(into.remaining());
        into.put_slice(&Vec::from_iter(self.waiting.drain(..count)));
        Poll::Ready(Ok(()))
    }
}

/// A connection to a backend that carries one request.
pub(crate) struct Unescaping<S> {
    stream: S,
    is_in_first_line: bool,
}

impl<S> Unescaping<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, is_in_first_line: true }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unescaping<S> {
    /// hyper offers the whole head at once, so `bytes` never ends within a character.
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.is_in_first_line &= !bytes.starts_with(b"\r");
        if !self.is_in_first_line {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        }
        if let Some(byte) = unescaped(bytes) {
            return Pin::new(&mut self.stream).poll_write(context, &[byte]).map_ok(|count| 2 * count);
        }
        let end = (1..bytes.len()).find(|at| bytes[*at] == b'\r' || unescaped(&bytes[*at..]).is_some());
        Pin::new(&mut self.stream).poll_write(context, &bytes[..end.unwrap_or(bytes.len())])
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Unescaping<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TEXT: &str = concat!(
        r#"((GET /[a"<é]{0,3} HTTP/1\.1\r\n)?(content-length: [0-9]\r\n|transfer-encoding: chunked\r\n|upgrade: h2c?\r\n){0,2}"#,
        r#"\r?\n([0-3](;")?\r?\n[ "]{0,3}\r\n){0,2}){0,4}"#
    );

    proptest! {
        #[test]
        fn the_sizes_of_packets_change_nothing(text in TEXT, piece in 1..9_usize) {
            prop_assert_eq!(escape_targets(text.as_bytes(), piece), escape_targets(text.as_bytes(), usize::MAX));
        }
    }

    #[test]
    fn no_character_becomes_a_space_or_a_new_line() {
        assert_eq!(["\u{10a}", "\u{10d}", "\u{120}", "\u{122}"].map(|text| unescaped(text.as_bytes())), [None, None, None, Some(b'"')]);
    }
}
