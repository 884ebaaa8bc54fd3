//! `export cluster-profiles`: writes the fleet's clusters in a form that other programs can read.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_controllers::export::plan::{Step, plan};
use roadstead_controllers::export::profile::{ClusterProfile, ProfileOwner};
use roadstead_controllers::export::write::{carry_out, line, profiles};

use crate::connection::{Connection, Management, parse_span};
use crate::failure::{BatchResult, Exit, Failure};
use crate::output::{ManifestFormat, out, print_note};

/// Changes within this time are written together.
const BATCH_WINDOW: Duration = Duration::from_secs(1);

/// Arguments of `roadstead export cluster-profiles`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead export cluster-profiles --once --dry-run --kube-context hub
  roadstead export cluster-profiles --once --dry-run -o yaml
  roadstead export cluster-profiles --kube-context hub   # until Ctrl-C

Profiles are multicluster.x-k8s.io/v1alpha1, with the label x-k8s.io/cluster-manager: roadstead. The
export does not change profiles of the same name that belong to another manager or placement service. It
deletes a profile only if this service wrote the profile and the cluster was removed from the service.
While the service does not answer, nothing is deleted.
Required rights, and a Deployment: deploy/kubernetes/cluster-profiles.yaml.")]
pub struct ClusterProfiles {
    /// Namespace for the profiles. It must exist.
    #[arg(short, long, default_value = "roadstead-clusters")]
    namespace: String,
    /// Name of the manager in the profiles. Placement services that write to the same namespace need different names.
    #[arg(long, default_value = "roadstead")]
    manager: String,
    /// Write the profiles once, then exit.
    #[arg(long)]
    once: bool,
    /// Print what would change, but change nothing.
    #[arg(long, requires = "once")]
    dry_run: bool,
    /// Print the profiles instead of the changes.
    #[arg(short, long, value_enum, requires = "dry_run")]
    output: Option<ManifestFormat>,
    /// Interval between complete checks. Changes of clusters are written at once.
    #[arg(long, default_value = "1m", value_parser = parse_span)]
    every: Duration,
    #[command(flatten)]
    management: Management,
    #[command(flatten)]
    connection: Connection,
}

impl ClusterProfiles {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let service = self.connection.connect()?;
        let cluster = self.management.connect().await?;
        if self.once {
            return self.once(&service, &cluster).await;
        }
        tokio::select! {
            never = self.keep(&service, &cluster) => never,
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = crate::signals::terminated() => Ok(()),
        }
    }

    async fn steps(&self, service: &Client, cluster: &kube::Client) -> Result<Vec<Step>, Failure> {
        // Read the profiles first, then the clusters. In the other order, a cluster and its profile could be created between the two reads,
        // and the new profile would be deleted.
        let there = profiles(cluster, Some(&self.namespace)).await?;
        let owner = ProfileOwner { manager: self.manager.clone(), group: service.status().await?.group_id };
        let clusters = service.clusters(false).await?;
        let now = jiff::Timestamp::now().round(jiff::Unit::Second).unwrap_or_default().to_string();
        Ok(plan(&clusters, &there, &self.namespace, &owner, &now))
    }

    async fn once(&self, service: &Client, cluster: &kube::Client) -> Result<(), Failure> {
        let steps = self.steps(service, cluster).await?;
        if let Some(output) = self.output {
            return print(&steps, output);
        }
        let mut several = BatchResult::default();
        for step in &steps {
            if self.dry_run {
                out(&format!("{}\n", line(step, dry_run_result(step))));
                continue;
            }
            let done = carry_out(cluster, &self.namespace, step).await.map_err(Failure::from);
            several.add(done.map(|word| out(&format!("{}\n", line(step, word)))))?;
        }
        several.finish()?;
        match steps.iter().any(|step| matches!(step, Step::Foreign { .. })) {
            true => Err(Failure::new(
                Exit::Conflict,
                "some ClusterProfiles were not updated: profiles with these names exist and belong to another manager",
            )
            .hint("write to another namespace with --namespace")),
            false => Ok(()),
        }
    }

    /// Writes the profiles after each change of a cluster, and at least once in each interval. Retries after failures, and never returns.
    async fn keep(&self, service: &Client, cluster: &kube::Client) -> Result<(), Failure> {
        let mut reported = BTreeMap::new();
        loop {
            let mut follow = Follow::new(service.clone(), watch());
            loop {
                self.round(service, cluster, &mut reported).await;
                tokio::select! {
                    change = next_change(&mut follow) => if change.is_err() { break },
                    () = tokio::time::sleep(self.every) => {}
                }
                // Wait for further changes, so that the next round writes all of them together.
                let _ = tokio::time::timeout(BATCH_WINDOW, async { while next_change(&mut follow).await.is_ok() {} }).await;
            }
            tokio::time::sleep(self.every).await;
        }
    }

    /// Writes all profiles once. Prints all changes. Prints a problem only if it is new or different from the last round.
    async fn round(&self, service: &Client, cluster: &kube::Client, reported: &mut BTreeMap<String, String>) {
        let mut report_once = |what: String, text: String| {
            let before = reported.insert(what, text.clone());
            if before.unwrap_or_default() != text {
                print_note!("{text}");
            }
        };
        let steps = match self.steps(service, cluster).await {
            Ok(steps) => steps,
            Err(failure) => return report_once(String::new(), format!("nothing was changed: {failure}")),
        };
        report_once(String::new(), format!("checking {} clusters and profiles", steps.len()));
        for step in &steps {
            match (carry_out(cluster, &self.namespace, step).await.map_err(Failure::from), step) {
                (Err(failure), _) => report_once(name(step), failure.to_string()),
                (Ok(word), Step::Foreign { .. }) => report_once(name(step), line(step, word)),
                (Ok(_), Step::Keep(_)) => {}
                (Ok(word), Step::Create(_) | Step::Change(_) | Step::Delete { .. }) => out(&format!("{}\n", line(step, word))),
            }
        }
    }
}

/// The result of a step, for a dry run.
fn dry_run_result(step: &Step) -> &'static str {
    match step {
        Step::Create(_) => "created (dry run)",
        Step::Change(_) => "configured (dry run)",
        Step::Keep(_) => "unchanged (dry run)",
        Step::Foreign { .. } => "not changed (dry run)",
        Step::Delete { .. } => "deleted (dry run)",
    }
}

fn name(step: &Step) -> String {
    match step {
        Step::Create(profile) | Step::Change(profile) | Step::Keep(profile) => profile.metadata.name.clone().unwrap_or_default(),
        Step::Foreign { name, .. } | Step::Delete { name, .. } => name.clone(),
    }
}

fn print(steps: &[Step], output: ManifestFormat) -> Result<(), Failure> {
    let profile = |step: &Step| match step {
        Step::Create(profile) | Step::Change(profile) | Step::Keep(profile) => Some(ClusterProfile::clone(profile)),
        Step::Foreign { .. } | Step::Delete { .. } => None,
    };
    let mut profiles: Vec<ClusterProfile> = steps.iter().filter_map(profile).collect();
    profiles.iter_mut().for_each(|profile| profile.metadata.resource_version = None);
    crate::verbs::manifests::print(&profiles, output)
}

/// The request for a watch of all clusters. The watch begins with the present state, so that it also covers changes made before it started.
fn watch() -> v1::WatchRequest {
    v1::WatchRequest { kinds: vec![v1::WatchKind::Cluster.into()], with_initial_state: true, ..v1::WatchRequest::default() }
}

/// Waits for the next change of a cluster.
async fn next_change(follow: &mut Follow) -> Result<(), Failure> {
    loop {
        if let WatchUpdate::Event(..) = follow.next().await? {
            return Ok(());
        }
    }
}
