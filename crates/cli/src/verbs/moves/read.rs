//! `get migrations` and `describe migration`.

use roadstead_api::v1;
use roadstead_client::{Client, send};

use super::document::{MigrationDocument, describe, is_held};
use crate::failure::Failure;
use crate::output::listing::{Found, Listing, Style};
use crate::verbs::events;

/// The migration of one tenant.
///
/// # Errors
/// The tenant does not move, or the call fails.
pub async fn read(client: &Client, name: &str) -> Result<v1::Migration, Failure> {
    let request = v1::GetMigrationRequest { name: name.to_owned() };
    let answer = send!(client, &format!("read the migration of tenant/{name}"), migration, get_migration, request)?;
    Ok(answer.migration.unwrap_or_default())
}

/// Whether the beginning of a return is recorded. After a restore, the service also takes a move into an old copy for a return, because the
/// clusters report the same for both.
pub(super) async fn is_recorded_return(client: &Client, migration: &v1::Migration) -> Result<bool, Failure> {
    let events = events::since(client, &migration.tenant, migration.id).await?;
    Ok(events.iter().any(|event| event.revision == migration.id && matches!(event.kind.as_str(), "moving" | "switched")))
}

/// The migrations of these tenants. If `names` is empty: all migrations, or those from and to `cluster`.
///
/// # Errors
/// A call fails.
pub async fn list(client: &Client, names: &[String], cluster: &str, stale: bool, style: Style) -> Result<Listing, Failure> {
    let found = match names {
        [] => Found::all(client.migrations(cluster, stale).await?),
        _ => Found::each(names, async |name| read(client, name).await).await?,
    };
    found.listing(style, |migrations| style.documents(migrations, |migration| MigrationDocument::from(migration), true))
}

/// Everything that is known about the migration of a tenant, and next steps.
///
/// # Errors
/// The tenant does not move, or the call fails.
pub async fn described(client: &Client, name: &str) -> Result<String, Failure> {
    let migration = read(client, name).await?;
    Ok(describe(&migration) + &next_step(&migration))
}

/// What an operator can do about a migration that waits for a decision; empty for any other migration.
fn next_step(migration: &v1::Migration) -> String {
    let (name, is_held) = (&migration.tenant, is_held(migration));
    let next = match migration.stage() {
        v1::MigrationStage::PreCopy if migration.paused => format!("roadstead migration resume {name}"),
        v1::MigrationStage::PreCopy if !migration.troubles.is_empty() => format!(
            "remove the cause of the trouble, or run one of these:\n  \
             roadstead migration pause {name}    # keeps the copy, however long the repair takes\n  \
             roadstead migration abort {name}    # deletes the copy"
        ),
        v1::MigrationStage::PreCopy if is_held && migration.verified_round.is_some() => format!("roadstead migration switch {name}"),
        // In trouble, either command may be refused. The reason for the wait names the command that helps.
        // `migration back` does not reverse a return, and after a revert the source has lost a volume.
        v1::MigrationStage::Soak if !migration.in_trouble && migration.reverse => {
            format!("wait for the end of the soak time, or delete the old volumes now:\n  roadstead migration finish {name}")
        }
        v1::MigrationStage::Soak if !migration.in_trouble => format!(
            "wait for the end of the soak time, or run one of these:\n  \
             roadstead migration finish {name}    # deletes them now\n  \
             roadstead migration back {name}      # returns the tenant with its new data"
        ),
        v1::MigrationStage::Unspecified
        | v1::MigrationStage::Queued
        | v1::MigrationStage::Reserve
        | v1::MigrationStage::PreCopy
        | v1::MigrationStage::Quiesce
        | v1::MigrationStage::FinalCopy
        | v1::MigrationStage::Activate
        | v1::MigrationStage::Soak
        | v1::MigrationStage::Cleanup
        | v1::MigrationStage::RollBack => return String::new(),
    };
    format!("\nNext: {next}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_has_returned_is_not_offered_the_way_back() {
        let next = |reverse| next_step(&v1::Migration { stage: v1::MigrationStage::Soak.into(), reverse, ..Default::default() });
        assert!(next(false).contains("migration back") && !next(true).contains("migration back"));
    }
}
