//! Stands in for the mover: each round passes the number of a tenant's writes from the source to the target.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use roadstead_agent::copier::{Copier, CopyError, CopyPart, Monitor};
use roadstead_agent::interpreter::{DesiredTenant, Failed};
use roadstead_core::model::TenantId;
use roadstead_core::model::migration::Side;
use roadstead_mover::{CopyKey, Progress, Root, Round, RoundReport};
use tokio::sync::watch;

use super::namespace::Namespace;
use super::witness::lock;

/// The size that a tenant's files are said to have, in bytes.
const BYTES: u64 = 64 << 20;
/// The time that each round takes.
const ROUND: Duration = Duration::from_millis(100);

/// The last round of a source, and the writes that it has read.
type Link = watch::Sender<Option<(Round, u64)>>;
/// The namespaces of one cluster.
pub(super) type Namespaces = Arc<Mutex<HashMap<TenantId, Namespace>>>;

/// Joins the two sides of each copy. Clones share their links.
#[derive(Clone, Debug, Default)]
pub(super) struct Links(Arc<Mutex<HashMap<CopyKey, Weak<Link>>>>);

impl Links {
    pub(super) fn join(&self, part: &CopyPart, namespaces: Namespaces) -> PlayedCopier {
        let mut links = lock(&self.0);
        links.retain(|_, link| link.strong_count() > 0);
        let link = links.get(&part.key).and_then(Weak::upgrade).unwrap_or_default();
        links.insert(part.key, Arc::downgrade(&link));
        let mut received = link.subscribe();
        // The source may have begun first.
        received.mark_changed();
        PlayedCopier { side: part.side, link, received, namespaces }
    }
}

/// One side of a copy.
#[derive(Debug)]
pub struct PlayedCopier {
    side: Side,
    link: Arc<Link>,
    received: watch::Receiver<Option<(Round, u64)>>,
    namespaces: Namespaces,
}

impl PlayedCopier {
    async fn send(&self, id: TenantId, round: Round) -> Option<(Round, u64)> {
        tokio::time::sleep(ROUND).await;
        let sent = Some((round, lock(&self.namespaces).get(&id)?.writes));
        self.link.send_replace(sent);
        sent
    }

    async fn receive(&mut self, id: TenantId) -> Option<(Round, u64)> {
        loop {
            self.received.changed().await.ok()?;
            let Some((round, writes)) = *self.received.borrow_and_update() else { continue };
            lock(&self.namespaces).get_mut(&id).filter(|namespace| namespace.is_receiving)?.writes = writes;
            return Some((round, writes));
        }
    }
}

impl Copier for PlayedCopier {
    fn monitor(&self) -> Monitor {
        Monitor { progress: watch::channel(Progress::default()).1, limit: Box::new(|_| {}) }
    }

    async fn round(&mut self, tenant: &DesiredTenant, round: Round) -> Result<RoundReport, CopyError> {
        let copied = match self.side {
            Side::Source => self.send(tenant.intent.id, round).await,
            Side::Target => self.receive(tenant.intent.id).await,
        };
        let lacks = || Failed::Transient { why: "its volume does not exist, or receives no data".to_owned(), retry_after: None };
        let (Round { number, is_final }, writes) = copied.ok_or_else(lacks)?;
        let mut root = Root([0; 32]);
        root.0[..8].copy_from_slice(&writes.to_be_bytes());
        let changed = if number == 1 { BYTES } else { 0 };
        Ok(RoundReport {
            round: number,
            is_final,
            root,
            files: 1,
            files_changed: u64::from(changed > 0),
            bytes: BYTES,
            bytes_changed: changed,
            bytes_sent: changed,
            duration: ROUND,
            dirty_rate: (self.side == Side::Source && number > 1).then_some(0),
            differences: Vec::new(),
        })
    }
}
