//! Checks at the end of a drain or plan that the moved tenants still run.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_api::v1;
use tokio::time::Instant;

use crate::client::Client;
use crate::failure::Failure;
use crate::verbs::wait::read_tenants;

/// How long a moved tenant may take to become ready again. The service counts it as down after 20 s.
pub(super) const TIME_TO_RECOVER: Duration = Duration::from_secs(25);
/// Pause between reads of the tenants.
const READ_EVERY: Duration = Duration::from_secs(1);

/// Gives moved tenants that have a trouble, or whose cluster is silent, [`TIME_TO_RECOVER`].
///
/// # Errors
/// One of them has not recovered, and no change since its move explains that.
pub(crate) async fn check_moved_run(client: &Client, mut names: BTreeSet<String>) -> Result<(), Failure> {
    let is_doubtful = |tenant: &Option<v1::Tenant>| {
        let status = tenant.as_ref().and_then(|tenant| tenant.status.as_ref());
        status.is_some_and(|it| it.cluster_silent || it.trouble.as_ref().is_some_and(|it| it.kind() != v1::trouble::Kind::Warning))
    };
    let begun = Instant::now();
    while begun.elapsed() < TIME_TO_RECOVER {
        names = read_tenants(client, &names).await?.into_iter().filter(|(_, tenant)| is_doubtful(tenant)).map(|(name, _)| name).collect();
        if names.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(READ_EVERY).await;
    }
    let all = client.migrations("", false).await?;
    let Some(down) = all.iter().find(|it| (it.in_trouble || it.unready || it.reverse) && names.contains(&it.tenant)) else { return Ok(()) };
    let hint = format!("keep its old cluster; `roadstead describe migration {}` shows what to do", down.tenant);
    Err(Failure::failed(format!("tenant/{} is not ready after its move", down.tenant)).hint(hint))
}
