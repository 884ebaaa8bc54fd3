//! Request ids, which are UUIDv7s or callers' own keys, and the fingerprint that distinguishes a retry from another request with the same id.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prost::Message;
use roadstead_core::model::{Owner, RequestId, Retry};
use uuid::{Uuid, Variant, Version};

use crate::check::{At, Check, excerpt};
use crate::policy::MAX_WINDOW;

/// The maximum length of a caller's own key.
const MAX_KEY_LEN: usize = 128;

/// The retry identity of a request. If the caller sent no id, a new id is generated. `owners` are those that the caller is limited to.
pub fn retry(check: &mut Check, at: At<'_>, id: &str, owners: &[Owner], fingerprint: u64) -> Option<Retry> {
    if id.is_empty() {
        return Some(Retry { id: RequestId(Uuid::now_v7().as_u128()), fingerprint });
    }
    match parse(id) {
        Some(id) if is_too_new(id, SystemTime::now()) => {
            check.refuse(at, "the id's time stamp is more than a day ahead of this server's clock; use a UUIDv7 and check both clocks")
        }
        Some(id) => Some(Retry { id, fingerprint }),
        None if id.len() <= MAX_KEY_LEN && id.bytes().all(|byte| matches!(byte, b' '..=b'~')) => {
            Some(Retry { id: of_key(id, owners), fingerprint })
        }
        None => check
            .refuse(at, format_args!("{:?} is neither a UUID nor a key of at most {MAX_KEY_LEN} printable ASCII characters", excerpt(id))),
    }
}

/// The identity of a further attempt that a replica makes for a request. It keeps the time and the kind of the id, and never changes.
#[must_use]
pub fn of_attempt(first: Retry, attempt: u8) -> Retry {
    // Callers' ids may count upwards, so the lowest 56 bits change by a large odd factor.
    let change = u64::from(attempt).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8;
    Retry { id: RequestId(first.id.0 ^ u128::from(change)), ..first }
}

/// The id for a caller's own key. Replicas store it, so the hash never changes.
///
/// Another owner's token may get the name of a revoked one, and then has the same principal. So the owners are part of the id.
fn of_key(key: &str, owners: &[Owner]) -> RequestId {
    let mut hasher = blake3::Hasher::new();
    hasher.update(key.as_bytes());
    for owner in BTreeSet::from_iter(owners) {
        hasher.update(&[0]).update(owner.as_str().as_bytes());
    }
    let hash = hasher.finalize();
    RequestId::of_key(u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")))
}

/// Parses a UUIDv7. Only the canonical form (36 characters, lower case) counts as one; every other text is a key.
fn parse(text: &str) -> Option<RequestId> {
    let canonical = text.len() == 36 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-'));
    let id = Uuid::try_parse(text).ok().filter(|_| canonical)?;
    (id.get_version() == Some(Version::SortRand) && id.get_variant() == Variant::RFC4122).then(|| RequestId(id.as_u128()))
}

/// Whether the id's time stamp is too far ahead. Ids are dropped in the order of their time stamps, so such an id would be stored for too
/// long.
fn is_too_new(RequestId(id): RequestId, now: SystemTime) -> bool {
    let time = Duration::from_millis(u64::try_from(id >> 80).unwrap_or(u64::MAX));
    now.duration_since(UNIX_EPOCH).is_ok_and(|now| time > now + Duration::from_millis(MAX_WINDOW.0))
}

/// The first 8 bytes of a hash of `method` and the encoded `body`. The caller must have removed the request id from `body`.
///
/// Equal messages have equal encodings: fields are in the order of their numbers, and maps in the order of their keys.
#[must_use]
pub fn fingerprint(method: &str, body: &impl Message) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(method.as_bytes());
    hasher.update(&[0]);
    hasher.update(&body.encode_to_vec());
    let hash = hasher.finalize();
    u64::from_le_bytes(hash.as_bytes()[..8].try_into().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_but_a_canonical_uuid_v7_is_a_key() {
        let is_key = |text: &str| retry(&mut Check::default(), At::Top("request_id"), text, &[], 0).map(|retry| retry.id.is_key());
        let good = Uuid::now_v7().to_string();
        assert_eq!([good.as_str(), ""].map(is_key), [Some(false); 2]);
        assert_eq!(["x".repeat(MAX_KEY_LEN + 1).as_str(), "a\nb", "é"].map(is_key), [None; 3]);
        let [acme, bolt] = ["acme", "bolt"].map(|owner| [Owner::new(owner).unwrap()]);
        assert_ne!(of_key("order 1", &acme), of_key("order 2", &acme));
        assert_ne!(of_key("order 1", &acme), of_key("order 1", &bolt));
        let v4 = Uuid::new_v4().to_string();
        for key in [good.to_uppercase(), good.replace('-', ""), format!("{{{good}}}"), v4, Uuid::nil().to_string(), "x".repeat(MAX_KEY_LEN)]
        {
            assert_eq!(is_key(&key), Some(true), "{key}");
        }
    }

    #[test]
    fn request_id_may_be_a_day_ahead_of_the_clock() {
        let id = RequestId(Uuid::now_v7().as_u128());
        let earlier = |hours: u64| SystemTime::now() - Duration::from_secs(hours * 3600);
        assert!(!is_too_new(id, earlier(0)));
        assert!(!is_too_new(id, earlier(23)));
        assert!(is_too_new(id, earlier(25)));
        assert!(!is_too_new(id, UNIX_EPOCH - Duration::from_secs(1)), "a clock before 1970 proves nothing");
    }

    #[test]
    fn fingerprints_of_different_rpcs_and_bodies_differ() {
        let body = |name: &str| roadstead_api::v1::UndeleteTenantRequest { request_id: String::new(), name: name.into() };
        assert_eq!(fingerprint("a", &body("x")), fingerprint("a", &body("x")));
        assert_ne!(fingerprint("a", &body("x")), fingerprint("b", &body("x")));
        assert_ne!(fingerprint("a", &body("x")), fingerprint("a", &body("y")));
    }
}
