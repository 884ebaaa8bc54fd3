//! The gate that all sleepers of the cluster share. A tenant's Services reach it through EndpointSlices that the agent writes, and each of
//! their ports has a port of the gate to itself.
//!
//! Modules in reading order: `blocks` (the choice of ports), `state` (what is wanted and what exists), `objects`, `connection` (to one pod), `keeper` (the pods and the
//! slices), this module (what the tasks of tenants call).

mod blocks;
mod state;
mod objects;
mod connection;
mod keeper;

use std::sync::{Arc, OnceLock};

use kube::Client;
use roadstead_class::GatePlan;
use roadstead_core::model::TenantId;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::blocks::PORTS;
pub(crate) use self::objects::SLICE_MANAGER;
pub(super) use self::objects::{apply, delete, gate_policies, tenant_policy};
use self::state::Board;
pub(super) use self::state::{Proof, State};
use crate::kube::actions::Writer;

pub(super) struct SharedGate {
    writer: Arc<Writer>,
    board: Arc<Board>,
    /// Most clusters have no sleepers, and need no watches for them.
    keeper: OnceLock<JoinSet<()>>,
}

impl SharedGate {
    pub(super) fn new(writer: Arc<Writer>) -> Self {
        Self { writer, board: Arc::default(), keeper: OnceLock::new() }
    }

    pub(super) fn client(&self) -> &Client {
        &self.writer.client
    }

    pub(super) fn is_started(&self) -> bool {
        self.keeper.get().is_some()
    }

    /// Begins to look after the gate's pods and the existing slices.
    pub(super) fn start(&self) {
        self.keeper.get_or_init(|| JoinSet::from_iter([keeper::run(self.writer.clone(), self.board.clone())]));
    }

    /// Lets the gate's pods run, with the image and the user of the gates in this plan.
    pub(super) fn provide(&self, plan: &GatePlan) {
        self.start();
        if self.board.lock().workload.is_empty() {
            self.board.lock().workload = objects::workload(plan);
            self.board.objects_changed.notify_one();
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.board.lock())
    }

    /// Changes what is wanted. The pods and the slices follow.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.board.lock();
        let before = (state.number, state.publications);
        let result = change(&mut state);
        if state.number != before.0 {
            self.board.sites_changed.send_replace(());
        }
        if state.publications != before.1 {
            self.board.objects_changed.notify_one();
        }
        result
    }

    /// Records a use that a tenant's own gate has seen.
    pub(super) fn note_use(&self, id: TenantId, is_asleep: bool) {
        if self.board.lock().used.insert(id) && is_asleep {
            self.board.requested.send_replace(());
        }
    }

    pub(super) fn take_use(&self, id: TenantId) -> bool {
        self.board.lock().used.remove(&id)
    }

    /// Changes when a sleeping tenant gets a request.
    pub(super) fn requests(&self) -> watch::Receiver<()> {
        self.board.requested.subscribe()
    }
}
