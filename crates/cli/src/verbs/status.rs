//! `status`: the health of the fleet on one screen, and the next step for each finding.

use std::collections::BTreeMap;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::leader::LeaderLookup;
use roadstead_client::{Client, send};
use roadstead_documents::document::API_VERSION;
use roadstead_wire::health::{self, Fleet, MAX_OBJECTS};
use serde::Serialize;

use super::rollout;
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::{Paint, backups, colour, paint};

/// The most objects that a finding names in the text.
const MAX_NAMED: usize = 3;

/// Arguments of `roadstead status`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead status
  roadstead status -o json | jq -e .healthy   # fails if there is a finding

The exit code is 0 if the service answers, whatever the findings. At most 1000 objects are named for each finding.")]
pub struct Status {
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

impl Status {
    /// # Errors
    /// There is no leader, or a call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        // Without a leader, this fails at once, and the read only after the time limit.
        leader_status(&client).await?;
        let health = Health::from(read(&client).await?);
        self.output.text(&health.text());
        self.output.document(&health)
    }
}

/// The health of the fleet, as the service judges it.
///
/// # Errors
/// A call fails.
pub(crate) async fn read(client: &Client) -> Result<v1::GetHealthResponse, Failure> {
    match send!(client, "read the health of the fleet", admin, get_health, v1::GetHealthRequest {}) {
        Err(roadstead_client::Error::Call { status, .. }) if status.code() == tonic::Code::Unimplemented => {
            Ok(health::of(&list_fleet(client).await?))
        }
        answer => Ok(answer?),
    }
}

async fn leader_status(client: &Client) -> Result<v1::GetStatusResponse, Failure> {
    match client.look_up_leader().await? {
        LeaderLookup::Found(_, status) | LeaderLookup::Unreachable(status, _) => Ok(status),
        LeaderLookup::NotFound(_, why) => Err(roadstead_client::Error::NoLeader(why).into()),
    }
}

/// Lists the objects of an older service. It counts at most [`MAX_OBJECTS`] tenants for each finding.
async fn list_fleet(client: &Client) -> Result<Fleet, Failure> {
    let service = leader_status(client).await?;
    let tenants = |filter: &'static str| async move {
        let found = client.tenants(filter, false, MAX_OBJECTS).await;
        found.map(|found| Vec::from_iter(found.into_iter().map(|tenant| tenant.name)))
    };
    let (clusters, pending, in_trouble, misplaced, migrations, plans) = tokio::try_join!(
        client.clusters(false),
        tenants("phase = PENDING"),
        tenants("trouble = true"),
        tenants("misplaced = true"),
        client.migrations("", false),
        client.plans(false),
    )?;
    let rollouts = rollout::read::read_all(client, false).await?;
    // The oldest services lack stores and spares.
    let backups = send!(client, "list stores", backup, list_backup_stores, v1::ListBackupStoresRequest::default()).unwrap_or_default();
    let blocked_spares = tenants("spare = true AND trouble = Blocked").await.unwrap_or_default();
    let mut drains = Vec::new();
    for cluster in &clusters {
        if cluster.spec.as_ref().is_some_and(|spec| spec.draining) {
            drains.push(super::moves::drains::read(client, &cluster.name, None).await?);
        }
    }
    Ok(Fleet {
        service,
        clusters,
        pending,
        in_trouble,
        misplaced,
        blocked_spares,
        migrations,
        drains,
        plans,
        rollouts,
        backups,
        late_service_backup: None,
    })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Health {
    api_version: &'static str,
    kind: &'static str,
    /// Whether there is no finding.
    healthy: bool,
    version: String,
    replicas: Counts,
    clusters: Counts,
    tenants: Counts,
    migrations: Counts,
    plans: Counts,
    rollouts: Counts,
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_backup: Option<OldestBackup>,
    /// Tenants that have volumes and no backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    without_backup: Option<CountedTenants>,
    /// Tenants whose newest backup is `Live`.
    #[serde(skip_serializing_if = "Option::is_none")]
    with_live_backup: Option<CountedTenants>,
    findings: Vec<Finding>,
}

#[derive(Serialize)]
struct CountedTenants {
    count: u64,
    first: Vec<String>,
}

impl CountedTenants {
    fn of(wire: Option<&v1::CountedTenants>) -> Option<Self> {
        wire.filter(|it| it.count > 0).map(|it| Self { count: it.count, first: it.first.clone() })
    }

    /// `what` follows the verb, as in `1 tenant has WHAT`.
    fn text(&self, what: &str) -> String {
        let more = if self.count > self.first.len() as u64 { ", ..." } else { "" };
        format!("{} {} {what} ({}{more})", self.count, if self.count == 1 { "tenant has" } else { "tenants have" }, self.first.join(", "))
    }
}

/// The tenant that would lose most if its cluster were lost now.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OldestBackup {
    tenant: String,
    age_seconds: i64,
}

/// A number of objects, and how many of them are in each state that occurs.
#[derive(Serialize)]
struct Counts {
    total: u32,
    states: BTreeMap<String, u32>,
}

impl Counts {
    fn of(wire: Option<v1::StateCounts>) -> Self {
        let v1::StateCounts { total, states } = wire.unwrap_or_default();
        Self { total, states }
    }

    fn text(&self) -> String {
        let states: Vec<String> = self.states.iter().map(|(state, count)| format!("{count} {state}")).collect();
        match self.total {
            0 => "none".to_owned(),
            total if states.is_empty() => total.to_string(),
            total => format!("{total}: {}", states.join(", ")),
        }
    }
}

/// Something that needs an operator's attention.
#[derive(Serialize)]
struct Finding {
    /// A word for programs.
    reason: String,
    message: String,
    /// The number of objects, of which `objects` names the first.
    count: usize,
    objects: Vec<String>,
    /// The command that shows more, or that helps.
    next: String,
}

impl From<v1::GetHealthResponse> for Health {
    fn from(wire: v1::GetHealthResponse) -> Self {
        let finding = |it: v1::Finding| Finding {
            reason: health::word(it.reason()),
            message: it.message,
            count: it.count as usize,
            objects: it.objects,
            next: it.next,
        };
        let tenant = wire.oldest_backup_tenant;
        Self {
            api_version: API_VERSION,
            kind: "Status",
            healthy: wire.healthy,
            version: wire.version,
            replicas: Counts::of(wire.replicas),
            clusters: Counts::of(wire.clusters),
            tenants: Counts::of(wire.tenants),
            migrations: Counts::of(wire.migrations),
            plans: Counts::of(wire.plans),
            rollouts: Counts::of(wire.rollouts),
            oldest_backup: wire.oldest_backup_age.map(|age| OldestBackup { tenant, age_seconds: age.seconds }),
            without_backup: CountedTenants::of(wire.without_backup.as_ref()),
            with_live_backup: CountedTenants::of(wire.with_live_backup.as_ref()),
            findings: wire.findings.into_iter().map(finding).collect(),
        }
    }
}

impl Health {
    fn text(&self) -> String {
        let rows = [
            ("Replicas", &self.replicas),
            ("Clusters", &self.clusters),
            ("Tenants", &self.tenants),
            ("Migrations", &self.migrations),
            ("Plans", &self.plans),
            ("Roll-outs", &self.rollouts),
        ];
        let mut text: String = rows.map(|(heading, counts)| format!("{heading:<12}{}\n", counts.text())).concat();
        let others = if self.without_backup.is_some() { "where backups are made, " } else { "" };
        let age = |it: &OldestBackup| format!("{others}at most {} of writes have no backup ({})", backups::span(it.age_seconds), it.tenant);
        let about_backups = [
            self.without_backup.as_ref().map(|it| it.text("volumes and no backup")),
            self.oldest_backup.as_ref().map(age),
            self.with_live_backup.as_ref().map(|it| it.text("a Live newest backup, whose databases may be unusable")),
        ];
        for (index, line) in about_backups.into_iter().flatten().enumerate() {
            text += &format!("{:<12}{line}\n", if index == 0 { "Backups" } else { "" });
        }
        let (verdict, tint) = if self.healthy { ("Nothing needs attention.", Paint::Green) } else { ("Needs attention:", Paint::Red) };
        text += &format!("\n{}\n", paint(verdict, tint, colour()));
        for Finding { message, count, objects, next, .. } in &self.findings {
            let named = objects[..objects.len().min(MAX_NAMED)].join(", ");
            let named = match *count {
                0 => named,
                1..=MAX_NAMED => format!(": {named}"),
                count => format!(": {named} and {} more", count - MAX_NAMED),
            };
            text += &format!("  {message}{named}\n    next: {next}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_names_its_first_objects_and_a_command_for_the_first() {
        let silent = |name: &str| v1::Cluster {
            name: name.to_owned(),
            status: Some(v1::ClusterStatus { silent: true, ..Default::default() }),
            ..Default::default()
        };
        let health = Health::from(health::of(&Fleet { clusters: ["a", "b", "c", "d", "e"].map(silent).into(), ..Fleet::default() }));
        let expected = "  clusters whose agents are silent: a, b, c and 2 more\n    next: roadstead describe cluster a\n";
        assert!(!health.healthy && health.text().ends_with(expected), "{}", health.text());
        assert_eq!(health.findings[0].reason, "ClusterSilent");
    }
}
