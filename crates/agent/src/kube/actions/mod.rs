//! Carries out the actions that [`roadstead_core::reconcile`] decides on, for one tenant at a time.
//!
//! Modules in reading order; each module uses only earlier modules: `stop_timers`, `writer` (writes objects), `pull_secret`, `work` (a tenant with
//! everything that its actions need), `custom_resources`, `outside` (resources whose deletion reaches beyond the cluster),
//! `lock` (against pods), `shared_disks` and `reattach` (disks that two clusters reach), `certificates` (keeps their Secrets),
//! `record` (what was created), `hooks`, `operators` (their resources and claims), `prune` (deletes objects that are no longer rendered),
//! `failed_steps` and `exec` (the steps of a stop), `personalise`,
//! `diff` (what `put` would change), `jobs`, `before_stop` (ceded values that a stop overwrites), `stop`, `successors`, `start_order`, `put` (a part's
//! objects), `namespace`, `first_mount`, `given_secrets`, `secrets`, `volumes`, `receive` (from another cluster), `ceded` (values that move
//! with a tenant), `unchangeable`, `created_secrets`, `kept_secrets`, `hand_over` (to another cluster), and this module (which method
//! carries out an action).

mod stop_timers;
mod writer;
mod pull_secret;
mod work;
mod custom_resources;
mod outside;
mod lock;
mod shared_disks;
mod reattach;
mod certificates;
mod record;
mod hooks;
mod operators;
mod prune;
mod failed_steps;
mod exec;
mod personalise;
mod diff;
mod jobs;
mod before_stop;
mod stop;
mod successors;
mod start_order;
mod put;
mod namespace;
mod first_mount;
mod given_secrets;
mod secrets;
mod volumes;
mod receive;
mod ceded;
mod unchangeable;
mod created_secrets;
mod kept_secrets;
mod hand_over;

use roadstead_core::reconcile::{Action, NamespaceSeen, Part, may_bind_disks};

pub(crate) use self::first_mount::end_waits_for_holders;
pub(crate) use self::outside::guard_orphan;
pub use self::pull_secret::PULL_SECRET_TYPE;
pub(crate) use self::stop::is_stop_over;
pub(crate) use self::stop_timers::StopTimers;
pub(crate) use self::work::TenantWork;
pub(crate) use self::writer::Writer;
use super::errors;
use super::observe::namespace::observe_namespace;
use crate::interpreter::Failed;

impl TenantWork<'_> {
    pub(crate) async fn act(&self, action: &Action) -> Result<(), Failed> {
        match action {
            Action::Claim => return self.claim().await,
            Action::Delete => return self.delete_namespace().await,
            Action::Put(_)
            | Action::MakeVolume(_)
            | Action::GrowVolume(_)
            | Action::Unroute
            | Action::Stop
            | Action::SettleDisks
            | Action::Personalise
            | Action::DeleteVolumes => {}
        }
        // For all other actions, the namespace must still be claimed in the epoch of the intent. Another agent with a newer intent may have
        // claimed the namespace in the meantime.
        let namespace = self.read(|cluster| observe_namespace(cluster.namespaces.get(&self.namespace), self.desired.intent.id));
        if namespace == NamespaceSeen::None && *action == Action::SettleDisks {
            return self.settle_disks(false).await;
        }
        if namespace != NamespaceSeen::Ours(self.desired.intent.epoch) {
            return Err(errors::retry(format!("namespace {} is not claimed in epoch {}", self.namespace, self.desired.intent.epoch)));
        }
        match action {
            Action::Put(Part::Bounds) | Action::Stop => self.lock().await?,
            Action::Put(Part::Workloads) => self.unlock().await?,
            _ => {}
        }
        match action {
            Action::Put(Part::Secrets) => self.put_secrets().await,
            Action::Put(Part::Workloads) if self.are_hooks_undecided() => self.update_record(true).await,
            Action::Put(Part::Workloads) => {
                Box::pin(self.check_successors()).await?;
                if !self.awaits_hook() && self.stop_outgoing().await? || self.replace_outdated_workloads().await? {
                    return Ok(());
                }
                self.clear_way_for_first_mount().await?;
                self.put_or_replace(Part::Workloads).await
            }
            Action::Put(Part::Routes) if self.rendered()?.part(Part::Routes).any(|it| it.id.kind == "Deployment") => {
                // A forwarder that cannot start must not hold the change of the routes back.
                let copied = self.writer.copy_pull_secret(&self.namespace).await;
                self.put_or_replace(Part::Routes).await.and(copied.map(drop))
            }
            Action::Put(part) => self.put_or_replace(*part).await,
            Action::MakeVolume(name) if self.desired.intent.role.is_receiver() => self.wait_for_volume(name).await,
            Action::MakeVolume(name) => self.make_volume(name).await,
            Action::GrowVolume(name) => self.grow_volume(name).await,
            Action::Unroute => self.unroute().await,
            Action::Stop => {
                self.forget_command();
                self.stop().await
            }
            Action::Personalise => self.personalise().await,
            Action::DeleteVolumes => self.delete_claims().await,
            Action::SettleDisks if may_bind_disks(&self.desired.intent) => {
                self.settle_disks(true).await?;
                self.bind_waiting_claims().await
            }
            Action::SettleDisks => self.settle_disks(true).await,
            Action::Claim | Action::Delete => Ok(()),
        }
    }
}
