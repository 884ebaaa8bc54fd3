//! Numbers for all principals that ever sent a request. Histories and request ids store the short number instead of the name.

use imbl::Vector;

use super::digest::{self, Tag};
use super::digest_map::{DigestMap, Digested};
use super::history::PrincipalNumber;
use crate::model::Principal;

impl Digested<Principal> for PrincipalNumber {
    fn digest(&self, principal: &Principal) -> u64 {
        digest::of(Tag::Principal, &(self, principal))
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Principals {
    numbers: DigestMap<Principal, PrincipalNumber>,
    /// The position of each principal is its number.
    names: Vector<Principal>,
}

impl Principals {
    /// The number of a principal, if it has one.
    pub(crate) fn number(&self, principal: &Principal) -> Option<PrincipalNumber> {
        self.numbers.get(principal).copied()
    }

    /// The number of a principal. A new principal gets the next number.
    pub(crate) fn enter(&mut self, principal: &Principal) -> PrincipalNumber {
        if let Some(number) = self.number(principal) {
            return number;
        }
        let number = PrincipalNumber(u32::try_from(self.names.len()).expect("fewer principals than 2^32 certificates"));
        self.names.push_back(principal.clone());
        self.numbers.insert(principal.clone(), number);
        number
    }

    pub(crate) fn name(&self, number: PrincipalNumber) -> Option<&Principal> {
        self.names.get(number.0 as usize)
    }

    /// All principals, in the order of their numbers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Principal> {
        self.names.iter()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.numbers.digest()
    }

    /// Whether the stored digest equals the digest that is computed again from all entries.
    pub(crate) fn has_right_digest(&self) -> bool {
        self.numbers.has_right_digest()
    }
}
