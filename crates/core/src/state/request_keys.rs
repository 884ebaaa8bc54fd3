//! The first answers to requests whose ids are callers' own keys.
//!
//! A key contains no time, so its window begins with its first use, and a retry after the window counts as a new request. For the same
//! reason no key is dropped early: while the table is full, new keys are refused.

use super::history::PrincipalNumber;
use super::{State, Verdict};
use crate::model::{FeatureLevel, KeyedAnswer, Outcome, Principal, Retry, Shape, Timestamp};

/// The maximum number of keys that one entry drops, in addition to one for each of its commands.
const DROPS_PER_ENTRY: usize = 64;

impl State {
    pub(super) fn is_own_key(&self, retry: &Retry) -> bool {
        retry.id.is_key() && self.level >= FeatureLevel::BACKENDS
    }

    /// Stores the first answer to a request, in the table for its kind of id.
    pub(crate) fn remember_answer(&mut self, principal: &Principal, retry: &Retry, outcome: &Outcome) {
        let number = self.principals.enter(principal);
        if self.is_own_key(retry) { self.remember_key(number, retry, outcome) } else { self.requests.remember(retry, number, outcome) }
    }

    /// `principal` is `None` for a principal that never sent a request.
    pub(super) fn check_key(&self, principal: Option<PrincipalNumber>, retry: &Retry, now: Timestamp) -> Verdict {
        let (window, max) = (self.policy.spec.request_window, self.policy.spec.max_requests);
        let is_recent = |first_used: &Timestamp| first_used.after(window) >= now;
        match principal.and_then(|principal| self.records.request_keys.get(&(principal, retry.id))) {
            Some(KeyedAnswer::V1 { first_used, fingerprint, outcome }) if is_recent(first_used) => {
                if *fingerprint == retry.fingerprint {
                    Verdict::Known(outcome.clone())
                } else {
                    Verdict::Reused
                }
            }
            Some(_) | None => {
                // The entry of a new key drops an expired key, and so makes room.
                let is_oldest_recent = || self.records.request_key_ages.iter().next().is_some_and(|((time, ..), _)| is_recent(time));
                if self.records.request_keys.len() >= max as usize && is_oldest_recent() { Verdict::Full(max) } else { Verdict::New }
            }
        }
    }

    fn remember_key(&mut self, principal: PrincipalNumber, retry: &Retry, outcome: &Outcome) {
        let records = &mut self.records;
        if let Some(&KeyedAnswer::V1 { first_used, .. }) = records.request_keys.get(&(principal, retry.id)) {
            records.request_key_ages.remove(&(first_used, principal, retry.id));
        }
        let answer = KeyedAnswer::V1 { first_used: self.time, fingerprint: retry.fingerprint, outcome: outcome.clone() };
        records.request_keys.insert((principal, retry.id), answer);
        records.request_key_ages.insert((self.time, principal, retry.id), Shape::V1);
    }

    /// Drops a limited number of the keys whose window has passed.
    pub(crate) fn expire_request_keys(&mut self, commands: usize) {
        let (window, now) = (self.policy.spec.request_window, self.time);
        let expired = self.records.request_key_ages.iter().map(|(key, _)| *key).take_while(|(time, ..)| time.after(window) < now);
        for (time, principal, id) in expired.take(commands + DROPS_PER_ENTRY).collect::<Vec<_>>() {
            self.records.request_key_ages.remove(&(time, principal, id));
            self.records.request_keys.remove(&(principal, id));
        }
    }
}
