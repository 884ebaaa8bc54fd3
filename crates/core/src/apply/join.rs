//! Commands about join tokens: create, exchange.

use super::applier::{Applier, CommandResult};
use crate::model::join::{JoinToken, TokenExchange};
use crate::model::{Done, Name};
use crate::rules::{check_exchange, check_token};

impl Applier<'_> {
    pub(super) fn put_token(&mut self, name: &Name, token: &JoinToken) -> CommandResult {
        let cluster = check_token(self.state, name, token)?;
        let (id, changed) = (cluster.id, cluster.changed);
        if self.state.token_of(id).is_some_and(|known| known.digest == token.digest) {
            // The same token was stored before, so this command is a retry. Keep `used_by`.
            return Ok(Done::Changed { revision: changed });
        }
        self.state.records.join_tokens.insert(id, token.clone());
        Ok(self.done())
    }

    pub(super) fn exchange_token(&mut self, exchange: &TokenExchange) -> CommandResult {
        let (cluster, token) = check_exchange(self.state, exchange, self.time())?;
        if token.used_by.is_some() {
            return Ok(Done::Changed { revision: cluster.changed });
        }
        let (cluster, mut token) = (cluster.clone(), token.clone());
        token.used_by = Some(exchange.by.clone());
        self.state.records.join_tokens.insert(cluster.id, token);
        if cluster.spec.uid.is_empty() {
            let mut after = cluster;
            after.spec.uid.clone_from(&exchange.by.uid);
            after.changed = self.revision();
            self.keep_cluster(after);
        }
        Ok(self.done())
    }
}
