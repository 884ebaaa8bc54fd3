//! Page tokens. All pages of a listing show the same revision: a token pins the frozen state that the first page was read from.
//!
//! A token contains a version, the numbers of the server process and of the pin, a fingerprint of the request, the last name, and a checksum. A token
//! is valid for [`PIN_LIFE`], and only on the replica that created the token. After that, the caller must start the listing again.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;
use tonic::Code;

/// How long a page token is valid.
pub const PIN_LIFE: Duration = Duration::from_secs(60);
/// The most pinned states: each keeps the old versions of changed objects in memory.
pub const MAX_PINS: usize = 64;

const VERSION: u8 = 1;
/// The size of a token in bytes before the name: version, server, pin, query.
const HEAD: usize = 1 + 8 + 8 + 8;

/// The pinned states of one server.
#[derive(Debug)]
pub struct Pins {
    /// A random number that distinguishes this process from other replicas, and from earlier runs.
    server: u64,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    next: u64,
    pins: VecDeque<Pin>,
}

#[derive(Debug)]
struct Pin {
    number: u64,
    until: Instant,
    state: Arc<State>,
}

/// The position at which a listing continues.
#[derive(Debug)]
pub struct Continued {
    /// The state that the first page was read from.
    pub state: Arc<State>,
    /// The last name of the previous page.
    pub after: String,
    pin: u64,
}

impl Pins {
    /// Creates an empty set of pins. `server` is a number that no other server process has.
    #[must_use]
    pub fn new(server: u64) -> Self {
        Self { server, inner: Mutex::default() }
    }

    /// Creates a token for the page after the name `after`. `query` is a fingerprint of the request fields that must be the same for all pages.
    #[must_use]
    pub fn token(&self, state: &Arc<State>, from: Option<&Continued>, query: u64, after: &str, now: Instant) -> String {
        let pin = self.pin(state, from.map(|from| from.pin), now);
        let mut bytes = Vec::with_capacity(HEAD + after.len() + 4);
        bytes.push(VERSION);
        for number in [self.server, pin, query] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(after.as_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        hex(&bytes)
    }

    /// Parses a token, and returns the position at which the listing continues.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the token is invalid or belongs to another listing; `OUT_OF_RANGE` with the reason `PAGE_TOKEN_EXPIRED` if the token has
    /// expired or comes from another replica.
    pub fn resume(&self, token: &str, query: u64, now: Instant) -> Result<Continued, ApiError> {
        let broken = || ApiError::invalid("page_token", "is not a valid token; start the listing again without a token");
        let bytes = unhex(token).ok_or_else(broken)?;
        let (body, sum) = bytes.split_last_chunk::<4>().ok_or_else(broken)?;
        if body.len() < HEAD || body[0] != VERSION || crc32fast::hash(body) != u32::from_le_bytes(*sum) {
            return Err(broken());
        }
        let number = |at: usize| u64::from_le_bytes(body[at..at + 8].try_into().expect("the length was checked"));
        let (server, pin, found) = (number(1), number(9), number(17));
        let after = String::from_utf8(body[HEAD..].to_vec()).map_err(|_| broken())?;
        if found != query {
            return Err(ApiError::invalid(
                "page_token",
                "belongs to another listing: filter and consistency must be the same for all pages",
            ));
        }
        if server != self.server {
            return Err(expired("comes from another replica, or from before this replica was restarted"));
        }
        let state = self.pinned(pin, now).ok_or_else(|| expired("is older than 60 s, or too many listings have begun since"))?;
        Ok(Continued { state, after, pin })
    }

    fn pin(&self, state: &Arc<State>, known: Option<u64>, now: Instant) -> u64 {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.pins.retain(|pin| pin.until > now);
        if let Some(pin) = inner.pins.iter_mut().find(|pin| Some(pin.number) == known || Arc::ptr_eq(&pin.state, state)) {
            pin.until = now + PIN_LIFE;
            return pin.number;
        }
        let number = inner.next;
        inner.next += 1;
        inner.pins.push_back(Pin { number, until: now + PIN_LIFE, state: Arc::clone(state) });
        if inner.pins.len() > MAX_PINS {
            inner.pins.pop_front();
        }
        number
    }

    fn pinned(&self, number: u64, now: Instant) -> Option<Arc<State>> {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        inner.pins.retain(|pin| pin.until > now);
        inner.pins.iter().find(|pin| pin.number == number).map(|pin| Arc::clone(&pin.state))
    }

    /// The number of pinned states.
    #[must_use]
    pub fn count(&self) -> usize {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).pins.len()
    }
}

fn expired(why: &str) -> ApiError {
    ApiError::new(Code::OutOfRange, "PAGE_TOKEN_EXPIRED", format!("the page token {why}; start the listing again without a token"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    if !rest.is_empty() {
        return None;
    }
    pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_returns_the_same_state_until_it_expires() {
        let (pins, start) = (Pins::new(7), Instant::now());
        let state = Arc::new(State::default());
        let token = pins.token(&state, None, 1, "acme", start);
        let continued = pins.resume(&token, 1, start + PIN_LIFE / 2).unwrap();
        assert!(Arc::ptr_eq(&continued.state, &state));
        assert_eq!(continued.after, "acme");
        let error = pins.resume(&token, 1, start + PIN_LIFE).unwrap_err();
        assert_eq!((error.code(), error.reason()), (Code::OutOfRange, "PAGE_TOKEN_EXPIRED"));
        assert_eq!(pins.count(), 0, "an expired state is dropped");
    }

    #[test]
    fn token_of_another_listing_or_server_and_damaged_tokens_are_refused() {
        let (pins, now) = (Pins::new(7), Instant::now());
        let token = pins.token(&Arc::new(State::default()), None, 1, "acme", now);
        assert_eq!(pins.resume(&token, 2, now).unwrap_err().code(), Code::InvalidArgument);
        assert_eq!(Pins::new(8).resume(&token, 1, now).unwrap_err().code(), Code::OutOfRange);
        let mut changed = token.clone().into_bytes();
        changed[60] ^= 1;
        for bad in [String::from_utf8(changed).unwrap(), token[2..].to_owned(), "zz".into(), "0".into(), "é".into()] {
            assert_eq!(pins.resume(&bad, 1, now).unwrap_err().code(), Code::InvalidArgument, "{bad}");
        }
    }

    #[test]
    fn number_of_pinned_states_is_limited() {
        let (pins, now) = (Pins::new(7), Instant::now());
        let first = pins.token(&Arc::new(State::default()), None, 1, "a", now);
        for _ in 0..2 * MAX_PINS {
            let _ = pins.token(&Arc::new(State::default()), None, 1, "a", now);
        }
        assert_eq!(pins.count(), MAX_PINS);
        assert_eq!(pins.resume(&first, 1, now).unwrap_err().reason(), "PAGE_TOKEN_EXPIRED");
    }
}
