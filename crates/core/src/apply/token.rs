//! Creates and revokes the tokens of the portal.

use std::collections::BTreeMap;

use super::applier::{Applier, CommandResult};
use crate::model::Name;
use crate::model::token::{StoredToken, TokenCommand};
use crate::rules::token::check_change;

impl Applier<'_> {
    /// Each change also removes the expired tokens, so a token's parent is never a later token with the same name.
    pub(super) fn change_token(&mut self, TokenCommand::V1(change): &TokenCommand) -> CommandResult {
        let created = check_change(self.state, change)?;
        let tokens = &mut self.state.records.tokens;
        let mut ended = Vec::from_iter(created.is_none().then(|| change.name.clone()));
        let mut children: BTreeMap<Name, Vec<Name>> = BTreeMap::new();
        for (name, StoredToken::V1(token)) in tokens.iter() {
            if token.until <= change.now {
                ended.push(name.clone());
            } else if let Some(parent) = &token.parent {
                children.entry(parent.clone()).or_default().push(name.clone());
            }
        }
        while let Some(name) = ended.pop() {
            tokens.remove(&name);
            ended.extend(children.remove(&name).unwrap_or_default());
        }
        tokens.set(change.name.clone(), created.map(StoredToken::V1));
        Ok(self.done())
    }
}
