//! Checks at the end of a drain or plan that the moved tenants still run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_client::Client;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::output::print_note;
use crate::verbs::settling::read_tenants;
use crate::verbs::waiting::Waiting;

/// How long a moved tenant may take to become ready again. The service counts it as down after 20 s.
pub(super) const TIME_TO_RECOVER: Duration = Duration::from_secs(25);
/// Pause between reads of the tenants.
const READ_EVERY: Duration = Duration::from_secs(1);

/// Gives moved tenants that have a trouble, or whose cluster is silent, [`TIME_TO_RECOVER`]. `sources` has the cluster that each has left.
///
/// # Errors
/// One of them returns, or has not recovered and still has its old volumes, or the time limit is over.
pub(crate) async fn check_moved_run(client: &Client, sources: BTreeMap<String, String>, waiting: Waiting) -> Result<(), Failure> {
    let (begun, doubtful) = (Instant::now(), in_doubt(client, &sources.keys().cloned().collect()).await?);
    if doubtful.is_empty() {
        return Ok(());
    }
    let mut left = doubtful.clone();
    while let Some(name) = left.first().filter(|_| begun.elapsed() < TIME_TO_RECOVER) {
        waiting.check(&format!("tenant/{name} is not ready after its move"), &format!("`roadstead describe tenant {name}` shows why"))?;
        tokio::time::sleep(READ_EVERY).await;
        left = in_doubt(client, &left).await?;
    }
    for it in client.migrations("", false).await?.iter().filter(|it| doubtful.contains(&it.tenant)) {
        let (name, source) = (&it.tenant, &sources[&it.tenant]);
        let message = match left.contains(name) {
            _ if it.target == *source && it.stage() != v1::MigrationStage::RollBack => format!("tenant/{name} returns to {source}"),
            true => format!("tenant/{name} is not ready after its move"),
            false => continue,
        };
        return Err(Failure::failed(message).hint(format!("keep its old cluster; `roadstead describe migration {name}` shows what to do")));
    }
    if let Some(name) = left.first() {
        print_note!("warning: moved tenants in trouble: {}, such as {name}; `roadstead get tenants --in-trouble` lists them", left.len());
    }
    Ok(())
}

/// Those of these tenants that have a trouble, or whose cluster is silent.
async fn in_doubt(client: &Client, names: &BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
    let is_doubtful = |tenant: &Option<v1::Tenant>| {
        let status = tenant.as_ref().and_then(|tenant| tenant.status.as_ref());
        status.is_some_and(|it| it.cluster_silent || it.trouble.as_ref().is_some_and(|it| it.kind() != v1::trouble::Kind::Warning))
    };
    Ok(read_tenants(client, names).await?.into_iter().filter(|(_, tenant)| is_doubtful(tenant)).map(|(name, _)| name).collect())
}
