//! What the portal keeps for one valid token or JWT: its connections, its limits, and the signal that ends its calls.

use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use roadstead_api::v1;
use roadstead_core::model::Owner;
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::identity::{Caller, LOGIN_PREFIX, TOKEN_PREFIX, login_of_creator};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::methods::TOKEN_ROLES;
use crate::replicas::Links;

/// The most calls and streams of one token at a time: 10,000 waits and other calls, but not all of the portal's connections.
const MAX_CALLS: usize = 12_000;
/// A body counts as a further call for each of this many bytes, so that the bodies of one token need less than 200 MiB.
const BYTES_PER_CALL: usize = 16 << 10;
/// A token that was idle may make the calls of this time at once.
const BURST: Duration = Duration::from_secs(5);

/// Why the calls of a token end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The token is unknown, was revoked, or has expired.
    Invalid,
    /// The portal does not know which tokens are valid.
    OutOfTouch,
    /// The portal must check the JWT again, because its settings have changed or it needs the room.
    Forgotten,
    Stopping,
}

impl From<End> for ApiError {
    fn from(end: End) -> Self {
        match end {
            End::Invalid => Self::new(
                Code::Unauthenticated,
                "BAD_TOKEN",
                "the token is unknown, was revoked, or has expired; `roadstead token create` creates a new token",
            ),
            End::OutOfTouch => Self::new(
                Code::Unavailable,
                "OUT_OF_TOUCH",
                "the portal cannot check tokens, because the placement service does not answer",
            )
            .retry_after(RETRY_SOON),
            End::Forgotten => Self::unavailable("the portal must check the JWT again; retry with the same request id"),
            End::Stopping => Self::unavailable("this portal is stopping; retry with the same request id"),
        }
    }
}

/// A valid token.
pub(crate) struct Session {
    /// Empty for a JWT.
    pub(crate) token: v1::Token,
    pub(crate) links: Links,
    pub(crate) expires: SystemTime,
    rate: Mutex<Rate>,
    calls: Arc<Semaphore>,
    end: OnceLock<End>,
    ended: CancellationToken,
}

impl Session {
    /// `None` if this portal does not understand the token's role, owners or expiry. To skip an owner would be wrong: a client without
    /// owners has access to all owners.
    pub(crate) fn new(token: v1::Token, rate: NonZeroU32) -> Option<Self> {
        let role = TOKEN_ROLES.into_iter().find(|role| role.as_str() == token.role)?;
        let owners = token.owners.iter().map(|owner| Owner::new(owner).ok()).collect::<Option<Vec<_>>>()?;
        let name = login_of_creator(&token.creator).map_or_else(|| format!("{TOKEN_PREFIX}{}", token.name), str::to_owned);
        let (caller, expires) = (Caller::new(role, &name, owners).ok()?, token.expire_time?.try_into().ok()?);
        Some(Self { token, ..Self::without_token(caller, expires, rate) })
    }

    pub(crate) fn without_token(caller: Caller, expires: SystemTime, rate: NonZeroU32) -> Self {
        Self {
            token: v1::Token::default(),
            links: Links::new(caller),
            expires,
            rate: Mutex::new(Rate { per_second: rate, paid_until: Instant::now() }),
            calls: Arc::new(Semaphore::new(MAX_CALLS)),
            end: OnceLock::new(),
            ended: CancellationToken::new(),
        }
    }

    /// Whether a provider of logins has vouched for the caller.
    pub(crate) fn is_login(&self) -> bool {
        self.links.caller.name.starts_with(LOGIN_PREFIX)
    }

    pub(crate) fn has_expired(&self) -> bool {
        self.expires <= SystemTime::now()
    }

    /// Counts a call against the token's limits. The call is in progress until the permit is dropped.
    pub(crate) fn admit(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        self.rate.lock().unwrap_or_else(PoisonError::into_inner).take(Instant::now())?;
        self.take_call()
    }

    /// Enlarges the permit of a call whose body has reached this size.
    pub(crate) fn admit_body(&self, permit: &mut OwnedSemaphorePermit, bytes: usize) -> Result<(), ApiError> {
        while permit.num_permits() * BYTES_PER_CALL < bytes {
            permit.merge(self.take_call()?);
        }
        Ok(())
    }

    fn take_call(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let full = |_| ApiError::overloaded("this token has too many calls, or too large ones, in progress", RETRY_SOON);
        Arc::clone(&self.calls).try_acquire_owned().map_err(full)
    }

    /// Ends all calls and streams of this token.
    pub(crate) fn end(&self, end: End) {
        self.end.get_or_init(|| end);
        self.ended.cancel();
    }

    /// Returns the error for the token's calls, once they must end.
    pub(crate) async fn ended(&self) -> ApiError {
        self.ended.cancelled().await;
        (*self.end.get().expect("the cause is set before the signal")).into()
    }
}

/// Limits the rate of calls. Each call uses up a share of a second, and a token may use up [`BURST`] in advance.
struct Rate {
    per_second: NonZeroU32,
    paid_until: Instant,
}

impl Rate {
    fn take(&mut self, now: Instant) -> Result<(), ApiError> {
        let until = self.paid_until.max(now) + Duration::from_secs(1) / self.per_second.get();
        if until > now + BURST {
            let message = format!("a token may make {} calls a second; wait, or raise the portal's --rate", self.per_second);
            return Err(ApiError::new(Code::ResourceExhausted, "RATE_LIMITED", message).retry_after(until - now - BURST));
        }
        self.paid_until = until;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN: NonZeroU32 = NonZeroU32::new(10).unwrap();

    #[test]
    fn a_token_gets_its_burst_and_then_its_rate() {
        let start = Instant::now();
        let mut rate = Rate { per_second: TEN, paid_until: start };
        let mut admitted = |seconds| (0..1000).filter(|_| rate.take(start + Duration::from_secs(seconds)).is_ok()).count();
        assert_eq!([0, 0, 1, 3, 3600].map(&mut admitted), [50, 0, 10, 20, 50]);
    }

    #[test]
    fn a_token_that_the_portal_does_not_understand_is_refused() {
        let expire_time = Some(SystemTime::now().into());
        let token =
            v1::Token { name: "shop".into(), role: "client".into(), owners: vec!["acme".into()], expire_time, ..Default::default() };
        assert_eq!(Session::new(token.clone(), TEN).unwrap().links.caller.principal.as_str(), "client:token.shop");
        for wrong in [
            v1::Token { owners: vec![String::new()], ..token.clone() },
            v1::Token { role: "admin".into(), ..token.clone() },
            v1::Token { expire_time: None, ..token },
        ] {
            assert!(Session::new(wrong, TEN).is_none());
        }
    }
}
