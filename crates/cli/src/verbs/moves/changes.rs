//! Asks the service to change one migration, and describes the result.

use roadstead_api::v1;
use roadstead_api::v1::MigrationStage as Stage;
use roadstead_api::v1::control_migration_request::Action;
use roadstead_client::{Client, request_id, send};
use roadstead_documents::tenant::timestamp_from_wire;

use super::document::sentence;
use super::read;
use super::troubles::hold_up;
use super::ways::{are_all_handed_over, is_any_handed_over};
use crate::failure::Failure;
use crate::output::print_note;

/// Changes a tenant's migration. Returns the migration afterwards, unless it has ended, and a line about the change. If
/// `joins_abort`, an abort in progress counts as this one: the abort of a group ends the moves of all its tenants.
pub(super) async fn change(
    client: &Client,
    name: &str,
    action: Action,
    i_know: bool,
    joins_abort: bool,
) -> Result<(Option<v1::Migration>, String), Failure> {
    let before = if matches!(action, Action::Back | Action::Abort) { read::read(client, name).await.ok() } else { None };
    match before {
        // A second return would send the tenant to the cluster that it has just left. So a repeated command only reports the first return.
        Some(found) if action == Action::Back && (found.reverse || found.reverses_return) && !i_know => {
            return earlier_return(client, found).await;
        }
        Some(found) if action == Action::Abort && found.stage() == Stage::RollBack && joins_abort => {
            let line = outcome(name, action, Some(&found));
            return Ok((Some(found), line));
        }
        // The service's refusal names the way back, which is closed in this stage.
        Some(found) if action == Action::Abort && found.stage() == Stage::Cleanup => {
            let failure = Failure::failed(format!("tenant/{name} was switched already, and {}", sentence(&found)));
            return Err(failure.hint(format!("`roadstead move {name} --to {}` moves it again", found.source)));
        }
        _ => {}
    }
    let request = v1::ControlMigrationRequest { request_id: request_id(), name: name.to_owned(), action: action.into(), i_know };
    let answer = send!(client, &format!("change the migration of tenant/{name}"), migration, control_migration, request)?;
    for warning in &answer.warnings {
        print_note!("warning: tenant/{name}: {warning}");
    }
    let line = outcome(name, action, answer.migration.as_ref());
    Ok((answer.migration, line))
}

async fn earlier_return(client: &Client, found: v1::Migration) -> Result<(Option<v1::Migration>, String), Failure> {
    let (name, state) = (&found.tenant, sentence(&found));
    if !read::is_recorded_return(client, &found).await? {
        let v1::Migration { source, target, .. } = &found;
        let why = format!("tenant/{name} went from {source} to {target}, and its events do not show whether that was a return already");
        return Err(Failure::failed(format!("nothing was changed: {why}")).hint(format!("to send it to {source}, add --i-know")));
    }
    if found.reverses_return {
        let hint = format!("`roadstead events {name}` shows why; to try the return again, add --i-know");
        return Err(Failure::failed(format!("tenant/{name} did not become ready in {}, and {state}", found.source)).hint(hint));
    }
    let line = format!("tenant/{name} was sent back already, and {state}; --i-know reverses this return\n");
    if found.in_trouble && found.stage() == Stage::Soak {
        let hint = format!("`roadstead describe migration {name}` shows the trouble; to move the tenant again, add --i-know");
        return Err(Failure::failed(format!("{line}nothing was changed, and tenant/{name} is in trouble")).hint(hint));
    }
    Ok((Some(found), line))
}

fn outcome(name: &str, action: Action, migration: Option<&v1::Migration>) -> String {
    match migration {
        Some(migration) if action == Action::Finish && migration.old_copies.iter().any(|copy| copy.cluster != migration.source) => {
            let clusters: Vec<&str> = migration.old_copies.iter().map(|copy| copy.cluster.as_str()).collect();
            format!("tenant/{name}: the soak time has ended for the old copies in {}\n", clusters.join(", "))
        }
        None if action == Action::Finish => format!("tenant/{name}: the soak time has ended; the other clusters delete its old copies\n"),
        Some(migration) if action == Action::Finish && are_all_handed_over(&migration.volumes) => {
            format!("tenant/{name}: the soak time has ended; {} deletes its namespace, and leaves the disks alone\n", migration.source)
        }
        Some(migration) if action == Action::Finish => {
            let v1::Migration { source, target, .. } = migration;
            format!("tenant/{name}: the soak time has ended; {source} deletes the old volumes once {target} has reported no loss\n")
        }
        Some(migration) if matches!(action, Action::Switch | Action::Pause | Action::Resume) => {
            format!("tenant/{name}{}\n", effect(action, migration))
        }
        Some(migration) => format!("tenant/{name} {}\n", sentence(migration)),
        None => format!("tenant/{name} does not move\n"),
    }
}

/// What a tenant loses if it starts in its target without another round.
pub(super) fn possible_loss(migration: &v1::Migration) -> String {
    let v1::Migration { tenant, source, target, .. } = migration;
    let loss = match migration.copied_until.as_ref().map(timestamp_from_wire) {
        None => format!("{target} has no complete copy of tenant/{tenant}\n"),
        Some(_) if are_all_handed_over(&migration.volumes) => format!("{target} gets the disks of tenant/{tenant} with all their data\n"),
        Some(_) if migration.verified_round.as_ref().is_some_and(|round| round.last) => {
            format!("{target} has all data of tenant/{tenant}\n")
        }
        Some(time) => format!(
            "tenant/{tenant} may lose everything that it wrote in {source} since about {time}\n\
             {target} has files that were copied while the tenant ran, so a database may need a repair\n"
        ),
    };
    if !is_any_handed_over(&migration.volumes) {
        return loss;
    }
    format!("{loss}detach the handed-over disks from the nodes of {source}; a disk that both clusters write to is destroyed\n")
}

/// What follows from a switch, a pause or its end. Callers put the tenant's name before this text.
fn effect(action: Action, migration: &v1::Migration) -> String {
    let (resume, target) = (format!("`roadstead migration resume {}`", migration.tenant), &migration.target);
    let trouble = if migration.in_trouble { format!("; it is held up at present: {}", hold_up(migration)) } else { String::new() };
    match (action == Action::Switch, migration.paused) {
        (true, true) => format!(": the switch is requested, but the migration is paused; it switches to {target} after {resume}"),
        (true, false) => format!(" switches to {target} as soon as a round is verified{trouble}"),
        (false, true) => format!(": the migration is paused; copying goes on, and the tenant is not stopped until {resume}"),
        (false, false) => format!(": the migration is resumed{trouble}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answers_to_pause_and_switch_name_a_pause() {
        let paused = v1::Migration { tenant: "shop".to_owned(), paused: true, ..v1::Migration::default() };
        for action in [Action::Pause, Action::Switch] {
            assert!(effect(action, &paused).contains("`roadstead migration resume shop`"));
            assert!(!effect(action, &v1::Migration::default()).contains("paused"));
        }
    }

    #[test]
    fn the_possible_loss_begins_with_the_latest_verified_round() {
        let copied_until = Some(prost_types::Timestamp { seconds: 60, nanos: 0 });
        let mut migration = v1::Migration { copied_until, ..v1::Migration::default() };
        assert!(possible_loss(&migration).contains("since about 1970-01-01T00:01:00"));
        migration.verified_round = Some(v1::CopyRound { last: true, ..v1::CopyRound::default() });
        assert!(possible_loss(&migration).contains("has all data"));
    }
}
