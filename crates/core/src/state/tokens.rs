//! Queries about the tokens of the portal.

use super::State;
use crate::model::token::{StoredToken, Token};
use crate::model::{Name, Timestamp};

impl State {
    /// The tokens that are valid at a time of the wall clock, sorted by name.
    pub fn tokens(&self, now: Timestamp) -> impl Iterator<Item = (&Name, &Token)> {
        self.records.tokens.iter().map(|(name, StoredToken::V1(token))| (name, token)).filter(move |(_, token)| token.until > now)
    }

    /// A token, if it is valid at a time of the wall clock.
    #[must_use]
    pub fn token(&self, name: &Name, now: Timestamp) -> Option<&Token> {
        self.records.tokens.get(name).map(|StoredToken::V1(token)| token).filter(|token| token.until > now)
    }
}
