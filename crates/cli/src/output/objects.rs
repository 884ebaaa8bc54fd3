//! Converts the server's objects to documents and to table rows.

use roadstead_api::v1;
use roadstead_documents::backup::StoreSpec;
use roadstead_documents::class::ClassSpec;
use roadstead_documents::cluster::ClusterSpec;
use roadstead_documents::document::{Envelope, Kind, Metadata, POLICY_NAME};
use roadstead_documents::object::Object;
use roadstead_documents::policy::PolicySpec;
use roadstead_documents::pool::{PoolKind, PoolPolicy, PoolSpec};
use roadstead_documents::quantity::{Bytes, Cpu, Label, Span, duration_from_wire};
use roadstead_documents::tenant::{TenantSpec, timestamp_from_wire};
use roadstead_documents::window::WindowSpec;
use serde::Serialize;

use super::amounts::rounded;
use super::listing::json_list;
use super::table::{Cells, Table};
use super::{sleep, status};
use crate::failure::Failure;
use crate::output::{Format, dash_or, json, yaml};

/// A document of any kind. It is serialized without the name of the variant.
#[derive(Serialize)]
#[serde(untagged)]
pub enum AnyDocument {
    Policy(Envelope<PolicySpec>),
    Pool(Envelope<PoolSpec>),
    Store(Envelope<StoreSpec>),
    /// A class version.
    Class(Box<Envelope<ClassSpec>>),
    Cluster(Box<Envelope<ClusterSpec>>),
    /// A maintenance window.
    Window(Envelope<WindowSpec>),
    Tenant(Box<Envelope<TenantSpec>>),
}

fn metadata(name: &str, revision: Option<&v1::Revision>) -> Metadata {
    Metadata { name: Label(name.to_owned()), revision: revision.map(|r| status::revision(Some(r))), ..Metadata::default() }
}

/// The object as a document that `apply` accepts. The document contains `status` if `with_status` is true.
#[must_use]
pub fn document(object: &Object, with_status: bool) -> AnyDocument {
    let with_status = |value: serde_json::Value| with_status.then_some(value);
    match object {
        Object::Policy(policy) => {
            let spec = policy.spec.as_ref().map(Into::into).unwrap_or_default();
            AnyDocument::Policy(Envelope::new(object.kind(), metadata(POLICY_NAME, policy.revision.as_ref()), spec, None))
        }
        Object::Pool(pool) => {
            let spec = pool.spec.clone().unwrap_or_default();
            let status = sleep::of_pool(pool).and_then(with_status);
            AnyDocument::Pool(Envelope::new(object.kind(), metadata(&pool.name, pool.revision.as_ref()), (&spec).into(), status))
        }
        Object::Store(store) => {
            let spec = store.spec.clone().unwrap_or_default().into();
            AnyDocument::Store(Envelope::new(object.kind(), metadata(&store.name, store.revision.as_ref()), spec, None))
        }
        Object::Window(window) => {
            let spec = window.spec.as_ref().map(Into::into).unwrap_or_default();
            AnyDocument::Window(Envelope::new(object.kind(), metadata(&window.name, window.revision.as_ref()), spec, None))
        }
        Object::Class(class) => {
            let metadata = metadata(&class.name, class.revision.as_ref());
            AnyDocument::Class(Box::new(Envelope::new(object.kind(), metadata, (&**class).into(), with_status(status::class(class)))))
        }
        Object::Cluster(cluster) => {
            let spec = cluster.spec.as_ref().map(Into::into).unwrap_or_default();
            let metadata = metadata(&cluster.name, cluster.revision.as_ref());
            let status = cluster.status.as_ref().map(status::cluster).and_then(with_status);
            AnyDocument::Cluster(Box::new(Envelope::new(object.kind(), metadata, spec, status)))
        }
        Object::Tenant(tenant) => {
            let spec = tenant.spec.clone().unwrap_or_default();
            let metadata = Metadata {
                labels: Some(spec.labels.clone()).filter(|labels| !labels.is_empty()),
                uid: Some(tenant.uid.clone()).filter(|uid| !uid.is_empty()),
                created: tenant.create_time.as_ref().map(timestamp_from_wire),
                ..metadata(&tenant.name, tenant.revision.as_ref())
            };
            let status = status::tenant(tenant).and_then(with_status);
            AnyDocument::Tenant(Box::new(Envelope::new(object.kind(), metadata, (&spec).into(), status)))
        }
    }
}

/// Cells of a row in the table of this kind.
#[must_use]
pub fn cells(object: &Object, wide: bool) -> Cells {
    match object {
        Object::Policy(policy) => policy_cells(policy),
        Object::Pool(pool) => pool_cells(pool, wide),
        Object::Store(store) => {
            let spec = store.spec.clone().unwrap_or_default();
            let credentials = match store.status.clone().unwrap_or_default() {
                status if status.needs_credentials => "(needed)".to_owned(),
                status if !status.clusters_without.is_empty() => format!("(given, not yet in {})", status.clusters_without.join(",")),
                status if !status.credential_keys.is_empty() => "(given)".to_owned(),
                _ => spec.credentials,
            };
            [&store.name, &spec.location, &credentials, &spec.residency].map(|it| dash_or(it).to_owned()).into()
        }
        Object::Window(window) => window_cells(window),
        Object::Class(class) => class_cells(class, wide),
        Object::Cluster(cluster) => cluster_cells(cluster, wide),
        Object::Tenant(tenant) => tenant_cells(tenant, wide),
    }
}

/// Headings of the table of a kind.
#[must_use]
pub fn headings(kind: Kind, wide: bool) -> Vec<&'static str> {
    let (narrow, more): (&[&str], &[&str]) = match kind {
        Kind::Policy => (&["NAME", "QUOTAS", "MAX PENDING", "SILENT AFTER"], &[]),
        Kind::Pool => {
            (&["NAME", "KIND", "ORDER", "PRICE", "POLICY", "SLEEP SHARE", "RECOMMENDED"], &["ASLEEP", "CPU SAVED", "MEMORY SAVED"])
        }
        Kind::Store => (&["NAME", "LOCATION", "CREDENTIALS", "RESIDENCY"], &[]),
        Kind::Window => (&["NAME", "OPENS", "CLUSTERS", "CLASSES", "TENANTS", "TIMES"], &[]),
        Kind::Class => (&["NAME", "VERSION", "CPU", "MEMORY", "PODS", "VOLUMES", "TENANTS"], &["LARGEST POD", "RETAIN"]),
        Kind::Cluster => (
            &["NAME", "STATE", "POOL", "PROVIDER", "REGION", "TENANTS", "CAP", "SHARDS", "FULLEST", "LAST CONTACT"],
            &["CPU FREE", "MEMORY FREE", "STORAGE FREE", "VERSION", "NODES", "AGENT", "RESIDENCY", "ZONES", "REVISION"],
        ),
        Kind::Tenant => (
            &["NAME", "PHASE", "OWNER", "CLASS", "CLUSTER", "SHARD"],
            &["CPU", "MEMORY", "EPOCH", "UID", "NAMESPACE", "REVISION", "BACKUP", "REASON"],
        ),
    };
    narrow.iter().chain(more.iter().filter(|_| wide)).copied().collect()
}

fn policy_cells(policy: &v1::Policy) -> Cells {
    let spec: PolicySpec = policy.spec.as_ref().map(Into::into).unwrap_or_default();
    vec![
        POLICY_NAME.to_owned(),
        spec.quotas.len().to_string(),
        spec.max_pending.map_or_else(|| "-".to_owned(), |max| max.to_string()),
        spec.silent_after.map_or_else(|| "-".to_owned(), |span| span.to_string()),
    ]
}

fn pool_cells(pool: &v1::Pool, wide: bool) -> Cells {
    let spec: PoolSpec = (&pool.spec.clone().unwrap_or_default()).into();
    let kind = match spec.kind {
        PoolKind::Home => "home",
        PoolKind::Burst => "burst",
    };
    let policy = match spec.policy {
        PoolPolicy::Spread => "spread",
        PoolPolicy::Pack => "pack",
    };
    let cells = [pool.name.clone(), kind.to_owned(), spec.order.to_string(), spec.price.to_string(), policy.to_owned()];
    cells.into_iter().chain(sleep::share_cells(pool)).chain(sleep::saved_cells(pool).into_iter().filter(|_| wide)).collect()
}

fn window_cells(window: &v1::MaintenanceWindow) -> Cells {
    let spec = window.spec.clone().unwrap_or_default();
    let opens = window.opens_in.as_ref().map(duration_from_wire).filter(|wait| wait.0 > 0);
    let [clusters, classes, tenants] = [&spec.clusters, &spec.classes, &spec.tenants].map(|names| match names.len() {
        0 => "-".to_owned(),
        1..=3 => names.join(","),
        count => format!("{},+{}", names[..2].join(","), count - 2),
    });
    let opens = opens.map_or_else(|| "open".to_owned(), |wait| format!("in {wait}"));
    vec![window.name.clone(), opens, clusters, classes, tenants, spec.times.join("; ")]
}

fn class_cells(class: &v1::Class, wide: bool) -> Cells {
    let spec: ClassSpec = class.into();
    let volumes: u64 = class.volumes.iter().map(|volume| volume.size_bytes).fold(0, u64::saturating_add);
    let mut cells = vec![
        class.name.clone(),
        class.version.clone(),
        spec.requests.cpu.to_string(),
        spec.requests.memory.to_string(),
        spec.requests.pods.to_string(),
        Bytes(volumes).to_string(),
        class.tenants.to_string(),
    ];
    if wide {
        cells.push(format!("{}/{}", spec.requests.largest_pod.cpu, spec.requests.largest_pod.memory));
        cells.push(class.retain.as_ref().map(duration_from_wire).unwrap_or(Span(0)).to_string());
    }
    // A client gets only the name and the version.
    if class.requests.is_none() {
        cells[2..].fill("-".to_owned());
    }
    cells
}

fn cluster_cells(cluster: &v1::Cluster, wide: bool) -> Cells {
    let spec = cluster.spec.clone().unwrap_or_default();
    let status = cluster.status.clone().unwrap_or_default();
    let mut cells = vec![
        cluster.name.clone(),
        status::state_column(&status),
        spec.pool.clone(),
        spec.provider.clone(),
        spec.region.clone(),
        status.tenants.to_string(),
        spec.tenant_cap.to_string(),
        status.shards.to_string(),
        status::fullest_column(&status),
        status::contact(&status),
    ];
    if wide {
        let free = status.free.unwrap_or_default();
        cells.push(Cpu(free.cpu_millicores).to_string());
        cells.push(rounded(free.memory_bytes));
        cells.push(rounded(free.storage_bytes));
        cells.extend(status::versions_and_nodes(&status));
        cells.push(dash_or(&spec.residency).to_owned());
        cells.push(dash_or(&spec.zones.join(",")).to_owned());
        cells.push(status::revision(cluster.revision.as_ref()));
    }
    cells
}

fn tenant_cells(tenant: &v1::Tenant, wide: bool) -> Cells {
    let spec = tenant.spec.clone().unwrap_or_default();
    let status = tenant.status.clone().unwrap_or_default();
    let binding = status.binding.as_ref();
    let mut cells = vec![
        tenant.name.clone(),
        status::phase_column(tenant),
        spec.owner,
        format!("{}@{}", spec.class, spec.version),
        binding.map_or_else(|| "-".to_owned(), |binding| binding.cluster.clone()),
        binding.map_or_else(|| "-".to_owned(), |binding| binding.shard.to_string()),
    ];
    if wide {
        let total = status.requests.as_ref().and_then(|requests| requests.total).unwrap_or_default();
        cells.push(Cpu(total.cpu_millicores).to_string());
        cells.push(Bytes(total.memory_bytes).to_string());
        cells.push(status::revision(binding.and_then(|binding| binding.epoch.as_ref())));
        cells.push(tenant.uid.clone());
        cells.push(status::namespace(tenant).unwrap_or_else(|| "-".to_owned()));
        cells.push(status::revision(tenant.revision.as_ref()));
        cells.push(status.backup.as_ref().and_then(|it| it.newest.as_ref()).map_or_else(|| "-".to_owned(), super::backups::age));
        // If the tenant has a trouble, show the trouble instead of the reason for the placement.
        cells.push(dash_or(status.trouble.as_ref().map_or(&status.reason, |trouble| &trouble.why)).to_owned());
    }
    cells
}

/// Objects as text in the given format. In JSON, a single object is not wrapped in a list.
///
/// # Errors
/// Serializer errors.
pub fn render(objects: &[Object], format: Format, headings_too: bool, colour: bool) -> Result<String, Failure> {
    match format {
        Format::Name => Ok(objects.iter().map(|object| object.identity() + "\n").collect()),
        Format::Yaml => yaml(&documents(objects)),
        Format::Json => match objects {
            [one] => json(&document(one, true)),
            _ => json_list(&documents(objects)),
        },
        Format::Table | Format::Wide => {
            let wide = format == Format::Wide;
            let mut tables = Vec::new();
            for kind in Kind::ALL {
                let mut table = Table::new(&headings(kind, wide)).without_headings(!headings_too);
                objects.iter().filter(|object| object.kind() == kind).for_each(|object| table.row(cells(object, wide)));
                if !table.is_empty() {
                    tables.push(table.render(colour));
                }
            }
            Ok(tables.join("\n"))
        }
    }
}

fn documents(objects: &[Object]) -> Vec<AnyDocument> {
    objects.iter().map(|object| document(object, true)).collect()
}
