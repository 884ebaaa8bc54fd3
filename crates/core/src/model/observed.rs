//! What agents report about tenants and clusters, in addition to phases and capacity.
//!
//! These facts are stored separately from tenants and clusters, because they affect no placement, and many tenants have no such facts.
//! Requires [`super::FeatureLevel::OBSERVED_FACTS`].

use serde::{Deserialize, Serialize};

use super::{Bytes, Epoch, MAX_QUANTITY, Millicores, Name, PodSize, TenantId, Timestamp, VolumeUid};

/// The maximum length of the message about a tenant's trouble, in bytes: enough for a failed pull of an image, which names the image
/// several times. Below [`super::FeatureLevel::LONG_TROUBLES`], the limit is [`MAX_WHY_BYTES`].
pub const MAX_TROUBLE_BYTES: usize = 720;
/// The maximum length of other messages of agents, in bytes.
pub const MAX_WHY_BYTES: usize = 240;
/// The maximum number of volumes per tenant whose UIDs are stored.
pub const MAX_VOLUMES: usize = 64;
/// The maximum length of the version of a cluster or an agent, in bytes.
pub const MAX_VERSION_BYTES: usize = 64;

/// The maximum number of node groups, of zones, and of taints in a report about a cluster. The first entries by name are kept.
pub const MAX_DETAILS: usize = 64;
/// The maximum length of the name of a group, zone or taint, in bytes.
pub const MAX_DETAIL_BYTES: usize = 256;

/// The kind of a [`Trouble`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TroubleKind {
    /// The tenant waits for something that may still happen by itself, for example for a pod that is not ready.
    Waits,
    /// The tenant cannot continue until a person changes something.
    Blocked,
    /// A volume that existed is gone. The tenant stays stopped until an operator decides what to do.
    VolumeLost,
    /// A generated secret is gone.
    SecretLost,
    /// The tenant's removal waits for an operator's approval, because the agent's removal limit is reached. Requires
    /// [`super::FeatureLevel::REMOVAL_APPROVALS`].
    HeldBack,
    /// A volume is being deleted, and its data exists only as long as the tenant's pods run. Requires
    /// [`super::FeatureLevel::SAFE_STOPS`].
    VolumeDeleting,
    /// The tenant runs as desired, but an operator should correct something. Requires [`super::FeatureLevel::MIGRATION`].
    Warning,
}

/// The reason why a tenant is not in its desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    pub kind: TroubleKind,
    /// The cause, as a message for people. At most [`MAX_TROUBLE_BYTES`].
    pub why: String,
    /// When the trouble of this kind began.
    pub since: Timestamp,
}

/// What agents have reported about a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantFacts {
    /// The UIDs of the tenant's volumes. A recorded UID never changes.
    pub volumes: Vec<(Name, VolumeUid)>,
    /// The tenant's trouble, if any.
    pub trouble: Option<Trouble>,
}

impl TenantFacts {
    /// The recorded UID of a volume, if there is one.
    #[must_use]
    pub fn volume(&self, name: &Name) -> Option<VolumeUid> {
        self.volumes.iter().find(|(known, _)| known == name).map(|(_, uid)| *uid)
    }
}

/// Versions and nodes of a cluster, from the agent's last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterInfo {
    /// Version of Kubernetes, for example `v1.34.4`; `local` if tenants are processes on one machine.
    pub version: String,
    /// Version of the agent.
    pub agent: String,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of ready nodes.
    pub ready_nodes: u32,
    /// Number of orphans: namespaces with a tenant's label that the intent does not name. The agent does not change these namespaces.
    pub orphans: u32,
    /// Number of tenants whose removal waits for an operator's approval.
    pub held_back: u32,
}

/// Whether the cluster's network enforces NetworkPolicies in one direction. Agents write this value as JSON, so the names of the variants
/// must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Enforced {
    /// Not probed yet, or the probe had no result.
    #[default]
    Unknown,
    /// Traffic that a policy denies is blocked.
    Yes,
    /// Traffic that a policy denies gets through.
    No,
}

/// Whether a cluster's network enforces NetworkPolicies, according to its agent's probe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkPolicies {
    /// For traffic to pods.
    pub ingress: Enforced,
    /// For traffic from pods.
    pub egress: Enforced,
    /// The reason if a direction is `Unknown`, as a message for people; otherwise empty. At most [`MAX_WHY_BYTES`].
    pub why: String,
}

/// An autoscaled group of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrowthGroup {
    pub name: String,
    /// How many nodes may still be added, if the group has such a limit.
    pub nodes: Option<u32>,
    /// The total that these nodes can allocate, if it is known.
    pub room: Option<PodSize>,
    /// Whether the group cannot grow at the moment.
    pub held_back: bool,
}

/// Nodes that autoscaled groups may still add, as information for people. Placement uses [`super::GrowthRoom`] instead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// Sum over the groups that can grow and whose `room` is known.
    pub room: PodSize,
    /// The groups, sorted by name. At most [`MAX_DETAILS`].
    pub groups: Vec<GrowthGroup>,
}

/// How many nodes are short of a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pressure {
    /// Nodes that are short of memory.
    pub memory: u32,
    /// Nodes that are short of disk space.
    pub disk: u32,
    /// Nodes that are short of process ids.
    pub pids: u32,
}

/// Details of a cluster for people, and for programs that add capacity. They do not affect placement. Requires
/// [`super::FeatureLevel::CLUSTER_DETAILS`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterDetails {
    /// Whether the cluster's network enforces NetworkPolicies.
    pub policies: NetworkPolicies,
    /// Nodes that autoscaled groups may still add.
    pub growth: Growth,
    /// Number of open nodes, which can take pods of tenants. Open nodes are ready, not cordoned, and have no taint that tenants do not
    /// tolerate.
    pub open_nodes: u32,
    /// Numbers of open nodes by zone. Nodes without a zone count for the empty name. At most [`MAX_DETAILS`].
    pub zones: Vec<(String, u32)>,
    /// Taints as `key=value:Effect`, and the number of nodes with each taint. At most [`MAX_DETAILS`].
    pub taints: Vec<(String, u32)>,
    /// Numbers of nodes that are short of a resource.
    pub pressure: Pressure,
}

impl ClusterDetails {
    /// Shortens texts and lists to the limits of this module. Agents call this before they report details, and the placement service before
    /// it stores them. Entries whose shortened names are equal are merged.
    #[must_use]
    pub fn bounded(self) -> Self {
        let Self { policies, growth, open_nodes, zones, taints, pressure } = self;
        let policies = NetworkPolicies { why: one_line(&policies.why, MAX_WHY_BYTES), ..policies };
        let growth = Growth { groups: merged_groups(growth.groups), ..growth };
        Self { policies, growth, open_nodes, zones: merged_counts(zones), taints: merged_counts(taints), pressure }
    }
}

fn merged_counts(counts: Vec<(String, u32)>) -> Vec<(String, u32)> {
    let mut kept = Vec::<(String, u32)>::new();
    for (name, nodes) in counts {
        let name = shorten_name(&name, MAX_DETAIL_BYTES);
        if let Some((_, sum)) = kept.iter_mut().find(|(known, _)| *known == name) {
            *sum = sum.saturating_add(nodes);
        } else if kept.len() < MAX_DETAILS {
            kept.push((name, nodes));
        }
    }
    kept
}

/// Merges groups with the same name and adds their numbers. Groups stay separate if only one of them can grow, or if different fields are
/// known. Otherwise, the sum would promise room for a group that cannot grow.
fn merged_groups(groups: Vec<GrowthGroup>) -> Vec<GrowthGroup> {
    let likeness = |group: &GrowthGroup| (group.held_back, group.nodes.is_some(), group.room.is_some());
    let sum = |a: PodSize, b: PodSize| PodSize {
        cpu: Millicores(a.cpu.0.saturating_add(b.cpu.0).min(MAX_QUANTITY)),
        memory: Bytes(a.memory.0.saturating_add(b.memory.0).min(MAX_QUANTITY)),
    };
    let mut kept = Vec::<GrowthGroup>::new();
    for group in groups {
        let group = GrowthGroup { name: shorten_name(&group.name, MAX_DETAIL_BYTES), ..group };
        if let Some(known) = kept.iter_mut().find(|known| known.name == group.name && likeness(known) == likeness(&group)) {
            known.nodes = known.nodes.zip(group.nodes).map(|(a, b)| a.saturating_add(b));
            known.room = known.room.zip(group.room).map(|(a, b)| sum(a, b));
        } else if kept.len() < MAX_DETAILS {
            kept.push(group);
        }
    }
    kept
}

/// Turns a message for people into one line without control characters. Shortens the line with [`without_middle`].
#[must_use]
pub fn one_line(text: &str, max_bytes: usize) -> String {
    without_middle(&words(text).collect::<Vec<_>>().join(" "), max_bytes)
}

/// Cuts out the middle of a message that is longer than `max_bytes`. Both ends are kept, because messages name their object first and their
/// innermost cause last.
#[must_use]
pub fn without_middle(text: &str, max_bytes: usize) -> String {
    const ELLIPSIS: &str = " ... ";
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let kept = max_bytes.saturating_sub(ELLIPSIS.len());
    let head = &text[..text.floor_char_boundary(kept / 2)];
    let tail = &text[text.ceil_char_boundary(text.len() - kept.div_ceil(2))..];
    format!("{}{ELLIPSIS}{}", head.trim_end(), tail.trim_start())
}

/// Like [`one_line`], but cuts off the beginning, because long names such as paths differ at the end.
#[must_use]
pub fn shorten_name(name: &str, max_bytes: usize) -> String {
    const ELLIPSIS: &str = "...";
    let line = words(name).collect::<Vec<_>>().join(" ");
    if line.len() <= max_bytes {
        return line;
    }
    let start = line.ceil_char_boundary(line.len() - max_bytes.saturating_sub(ELLIPSIS.len()));
    format!("{ELLIPSIS}{}", &line[start..])
}

/// Splits a text at white space and control characters. Some messages of Kubernetes have several lines.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| letter.is_whitespace() || letter.is_control()).filter(|word| !word.is_empty())
}

/// The stored details of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDetails {
    /// The details from the last report.
    pub details: ClusterDetails,
    /// When the result about NetworkPolicies changed last.
    pub policies_since: Timestamp,
}

/// Volumes and trouble of one tenant, as its cluster's agent observed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedFacts {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's binding has another epoch.
    pub epoch: Epoch,
    /// The UIDs of the tenant's volumes.
    pub volumes: Vec<(Name, VolumeUid)>,
    /// Kind and message of the tenant's trouble, if any.
    pub trouble: Option<(TroubleKind, String)>,
}

/// The phase of one tenant, as its cluster's agent observed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedTenant {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the tenant's binding has another epoch.
    pub epoch: Epoch,
    /// What the agent observed.
    pub phase: ObservedPhase,
}

/// What exists of a tenant in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObservedPhase {
    /// All objects of the tenant are ready.
    Running,
    /// No pod and no volume attachment is left; the volumes still exist.
    Stopped,
    /// No object and no volume of the tenant is left.
    Absent,
    /// Volumes may exist, but are incomplete: they receive data from another cluster. The tenant never ran with them. This variant and the next
    /// variant require [`super::FeatureLevel::MIGRATION`].
    Receiving,
    /// The tenant is stopped, and its namespace records a handover to another cluster. The tenant does not restart here automatically.
    HandedOver,
}

impl ObservedPhase {
    /// Whether the reporting cluster regards its volumes as the tenant's latest data: they are complete, and were not handed over.
    #[must_use]
    pub fn has_latest_data(self) -> bool {
        match self {
            Self::Running | Self::Stopped => true,
            Self::Absent | Self::Receiving | Self::HandedOver => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_keeps_the_object_and_the_cause() {
        let denial =
            "admission webhook \"validate.kyverno.svc-fail\" denied the request: \n\nresource Pod/a was blocked\r\n\tlatest:\u{1b}[0m no\n";
        let line = "admission webhook \"validate.kyverno.svc-fail\" denied the request: resource Pod/a was blocked latest: [0m no";
        assert_eq!(one_line(denial, MAX_WHY_BYTES), line);
        assert_eq!(one_line(&"ü".repeat(200), MAX_WHY_BYTES), format!("{} ... {}", "ü".repeat(58), "ü".repeat(59)));
        assert_eq!(one_line("Pod/db-0: failed to pull and unpack the image: not found", 23), "Pod/db-0: ... not found");
        assert_eq!(one_line(&"x \n".repeat(1000), 9), "x ... x");
        assert_eq!([one_line("", 9), one_line(" \n", 9), one_line("a\0", 9)], ["", "", "a"]);
    }

    #[test]
    fn shorten_name_cuts_off_the_beginning() {
        assert_eq!(shorten_name("projects/p/zones/b", 18), "projects/p/zones/b");
        assert_eq!(shorten_name("projects/p/zones/b", 10), "...zones/b");
        assert_eq!(shorten_name("üüüüü", 8), "...üü", "whole letters");
        assert_eq!(shorten_name("a\nb", 8), "a b");
    }

    #[test]
    fn bounded_details_add_up_equal_names_and_keep_the_first() {
        let long = |start: &str| format!("{start}{}", "x".repeat(MAX_DETAIL_BYTES));
        let size = |cpu| PodSize { cpu: Millicores(cpu), memory: Bytes(cpu) };
        let group = |name: &str, nodes, room, held_back| GrowthGroup { name: name.to_owned(), nodes: Some(nodes), room, held_back };
        let several = vec![
            group(&long("a"), 3, Some(size(10)), false),
            group(&long("b"), 3, Some(size(20)), false),
            group(&long("c"), 9, Some(size(MAX_QUANTITY)), true),
            group("d", 1, None, false),
        ];
        let numbered = (0..2 * MAX_DETAILS).map(|number| (number.to_string(), 1));
        let details = ClusterDetails {
            policies: NetworkPolicies { why: "two\nlines".to_owned(), ..NetworkPolicies::default() },
            growth: Growth { room: size(30), groups: several },
            zones: numbered.collect(),
            taints: vec![(long("a"), 1), (long("b"), u32::MAX), ("c".to_owned(), 1)],
            ..ClusterDetails::default()
        };
        let kept = details.bounded();
        let name = format!("...{}", "x".repeat(MAX_DETAIL_BYTES - 3));
        let groups = [group(&name, 6, Some(size(30)), false), group(&name, 9, Some(size(MAX_QUANTITY)), true), group("d", 1, None, false)];
        assert_eq!((kept.policies.why.as_str(), &kept.growth.groups[..]), ("two lines", &groups[..]));
        assert_eq!(kept.taints, [(name, u32::MAX), ("c".to_owned(), 1)]);
        assert_eq!((kept.zones.len(), &kept.zones[63]), (MAX_DETAILS, &("63".to_owned(), 1)));
        assert_eq!(kept.clone().bounded(), kept);
    }
}
