//! Lets the stops of moves end before a restore. A tenant whose class version the restore undoes is left as it is, so a stop of some seconds
//! would last until an operator acts.

use std::time::Duration;

use roadstead_api::v1::MigrationStage::{Activate, FinalCopy, Quiesce, RollBack};
use roadstead_client::Client;
use tokio::time::Instant;

use crate::output::{print_note, status};

/// Most stops end within this time. A restore may be urgent, so it does not wait longer.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time limit for one list. A restore must also work if the service cannot answer it.
const LIST_WITHIN: Duration = Duration::from_secs(5);
/// Pause between two lists.
const POLL: Duration = Duration::from_millis(250);

/// Waits until no move keeps a tenant stopped. Warns of the tenants that are still stopped after [`PATIENCE`].
pub(in crate::verbs) async fn until_none_is_stopped(client: &Client) {
    let (began, mut names) = (Instant::now(), stopped(client).await);
    if !names.is_empty() {
        print_note!("waiting up to {} s for the moves that have stopped these tenants: {names}", PATIENCE.as_secs());
    }
    while !names.is_empty() && began.elapsed() < PATIENCE {
        tokio::time::sleep(POLL).await;
        names = stopped(client).await;
    }
    if !names.is_empty() {
        print_note!(
            "warning: moves keep these tenants stopped: {names}. A tenant that got another class version after the backup stays stopped \
             until you give it that version again; `roadstead get tenants --in-trouble` lists them after the restore"
        );
    }
}

/// The names of the tenants that moves may keep stopped, separated by commas.
async fn stopped(client: &Client) -> String {
    let mut names = Vec::new();
    let list = async {
        for migration in client.migrations("", false).await.unwrap_or_default() {
            let is_stopping = !migration.hibernated && matches!(migration.stage(), Quiesce | FinalCopy | Activate | RollBack);
            if is_stopping && !client.tenant(&migration.tenant, false).await.is_ok_and(|tenant| status::deletion(&tenant).is_some()) {
                names.push(migration.tenant);
            }
        }
    };
    let _names_so_far = tokio::time::timeout(LIST_WITHIN, list).await;
    names.join(", ")
}
