//! Applies documents to the service of a replay.

use roadstead_api::v1;
use roadstead_core::model::{Ask, Bytes, Capacity, Millicores, Resources, SUPPORTED_LEVEL};
use roadstead_documents::change::Change;
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use roadstead_documents::object::Object;
use roadstead_documents::read::from_node;
use roadstead_replay::{Error, Service};
use roadstead_wire::check::Check;
use roadstead_wire::errors::ApiError;
use roadstead_wire::values::refused;
use roadstead_wire::{class, fleet_requests, report};

/// The capacity of a cluster whose document names none. No fleet uses it up.
const AMPLE: Resources =
    Resources { cpu: Millicores(1 << 32), memory: Bytes(1 << 52), pods: 1 << 32, storage: Bytes(1 << 52), attachments: 1 << 32 };

/// Removes from documents what ties them to a running fleet. Returns notes about what a replay ignores or assumes.
pub(super) fn prepare(loaded: &mut Vec<Loaded>) -> Vec<String> {
    let renting = loaded.iter().filter(|item| matches!(&item.document.spec, Spec::Pool(pool) if pool.cloud.is_some()));
    let (renting, mut notes): (Vec<String>, _) = (renting.map(|item| item.document.name.clone()).collect(), Vec::new());
    loaded.retain_mut(|item| {
        let (name, status) = (item.document.identity(), item.node.get("status"));
        let (is_kept, note) = match &mut item.document.spec {
            Spec::Tenant(_) => (false, Some("documents of tenants are left out: the trace has the tenants".to_owned())),
            Spec::Cluster(cluster) if status.is_some() && renting.contains(&cluster.pool.0) => {
                (false, Some(format!("{name} is left out: its pool rents its own clusters")))
            }
            Spec::Cluster(cluster) => {
                (cluster.uid, cluster.shared_storage) = (Some(item.document.name.clone()), Vec::new());
                cluster.capacity = cluster.capacity.take().or_else(|| from_node(status?.get("capacity")?).ok());
                let is_closed = [cluster.cordoned, cluster.draining].contains(&Some(true));
                notes.extend(is_closed.then(|| format!("{name} is cordoned or draining, so it takes no new tenants")));
                (true, cluster.capacity.is_none().then(|| format!("{name} has no `capacity`, so only its `tenantCap` limits it")))
            }
            Spec::Pool(pool) => {
                let was_idle = pool.cloud.as_mut().is_some_and(|cloud| std::mem::take(&mut cloud.forecast_only));
                (true, was_idle.then(|| format!("{name} buys in the replay, although it has `forecastOnly`")))
            }
            Spec::Class(class) => (
                true,
                class
                    .sleep
                    .is_some()
                    .then(|| format!("{name} has `sleep`: its tenants count with `sleepShare`, and no request wakes them")),
            ),
            Spec::Policy(_) | Spec::Window(_) | Spec::Store(_) => (true, None),
        };
        notes.extend(note);
        is_kept
    });
    notes.dedup();
    notes
}

pub(super) fn declare(loaded: &[Loaded], service: &mut Service) -> Result<(), Error> {
    loaded.iter().try_for_each(|item| {
        put(item, service).map_err(|error| Error::Refused(format!("{}: {}: {}", item.place(), item.document.identity(), error.message())))
    })
}

fn put(item: &Loaded, service: &mut Service) -> Result<(), ApiError> {
    let Change { desired, report: capacity, .. } = Change::between(&item.document, None);
    let (name, is_cluster) = (&item.document.name, matches!(desired, Object::Cluster(_)));
    let ask = Check::all(|check| match desired {
        Object::Policy(it) => {
            fleet_requests::put_policy(check, &v1::PutPolicyRequest { policy: Some(it), ..Default::default() }, SUPPORTED_LEVEL)
        }
        Object::Pool(it) => {
            Some(fleet_requests::put_pool(check, &v1::PutPoolRequest { pool: Some(it), ..Default::default() }, service.state())?.1)
        }
        Object::Class(it) => Some(Ask::PutClass { class: Box::new(class::class(check, Some(&it))?) }),
        Object::Cluster(it) => Some(
            fleet_requests::put_cluster(check, &v1::PutClusterRequest { cluster: Some(*it), ..Default::default() }, SUPPORTED_LEVEL)?.1,
        ),
        Object::Store(it) => roadstead_wire::backup::put_store(check, &v1::PutBackupStoreRequest { store: Some(it), ..Default::default() }),
        Object::Window(it) => {
            Some(fleet_requests::put_window(check, &v1::PutMaintenanceWindowRequest { window: Some(it), ..Default::default() })?.1)
        }
        Object::Tenant(_) => unreachable!("`prepare` has removed the tenants"),
    })?;
    service.ask(ask).map_err(|rejection| refused(service.state(), &rejection))?;
    if !is_cluster {
        return Ok(());
    }
    let message = v1::ReportCapacityRequest { cluster: name.clone(), uid: name.clone(), capacity, ..Default::default() };
    let capacity = Check::all(|check| report::report(check, &message, true))?.capacity;
    let capacity = capacity.unwrap_or(Capacity { allocatable: AMPLE, ..Capacity::default() });
    service.report(name, capacity).map_err(|rejection| refused(service.state(), &rejection))
}
