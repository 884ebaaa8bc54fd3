//! `--wait` and `--watch`: follow a roll-out until it ends or stops.

use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::rollout::State;
use roadstead_client::Client;

use super::document::{headline, left_with};
use super::read::{print, read};
use crate::failure::Failure;
use crate::output::{Format, print_line, print_note, status};
use crate::verbs::settling::{should_stop, until_reported, until_unfenced};
use crate::verbs::waiting::Waiting;

/// How often the roll-out is read.
const READ_EVERY: Duration = Duration::from_secs(1);

/// Follows a roll-out until it ends or stops, and prints it.
///
/// # Errors
/// The roll-out has not changed all its tenants, the time limit is over, or a call fails.
pub async fn until_done(client: &Client, rollout: v1::Rollout, format: Format, waiting: Waiting) -> Result<(), Failure> {
    let rollout = until_halted(client, rollout, !format.is_for_people(), waiting).await?;
    print(&rollout, format)?;
    verdict(&rollout)
}

/// Like [`until_done`], for a roll-out that another command has begun. If it has ended already, its tenants may have broken since.
///
/// # Errors
/// As for [`until_done`], or a tenant with the roll-out's version is in trouble now, or its state stays unknown.
pub async fn until_holds(client: &Client, class: &str, format: Format, waiting: Waiting) -> Result<(), Failure> {
    until_unfenced(client, waiting).await?;
    let rollout = read(client, class).await?;
    let version = Some(rollout.version.as_str()).filter(|_| !rollout.undo);
    let members = if rollout.state() == State::Done { members(client, class, version, waiting).await? } else { Vec::new() };
    until_done(client, rollout, format, waiting).await?;
    let is_in_trouble = |tenant: &&v1::Tenant| {
        tenant.status.as_ref().and_then(|status| status.trouble.as_ref()).is_some_and(|it| it.kind() != v1::trouble::Kind::Warning)
    };
    let Some(tenant) = members.iter().find(is_in_trouble) else { return Ok(()) };
    Err(Failure::failed(format!("rollout/{class} has ended, but tenant/{} is in trouble now", tenant.name))
        .hint(format!("`roadstead get tenants --in-trouble --class {class} -o wide` lists all such tenants")))
}

/// The tenants with a class and version that should run, as soon as their clusters have reported them.
pub(super) async fn members(client: &Client, class: &str, version: Option<&str>, waiting: Waiting) -> Result<Vec<v1::Tenant>, Failure> {
    let filter = format!("class = \"{class}\"");
    let is_member = |tenant: &v1::Tenant| {
        let has_version = tenant.spec.as_ref().is_some_and(|spec| version.is_none_or(|version| spec.version == version));
        has_version && !should_stop(tenant) && status::deletion(tenant).is_none()
    };
    let found = client.tenants_wanted(&filter, false, usize::MAX, is_member).await?;
    until_reported(client, &Vec::from_iter(found.into_iter().map(|tenant| tenant.name)), waiting).await?;
    Ok(client.tenants_wanted(&filter, false, usize::MAX, is_member).await?)
}

/// Prints a line for each change of a roll-out while it runs or is paused, and returns its last state. If `to_stderr`, stdout is left for
/// a document.
async fn until_halted(client: &Client, mut rollout: v1::Rollout, to_stderr: bool, waiting: Waiting) -> Result<v1::Rollout, Failure> {
    let mut printed = (String::new(), 0);
    while matches!(rollout.state(), State::Running | State::Paused) {
        let line = headline(&rollout);
        // A wait is printed again each time that its minutes have doubled.
        let minutes = rollout.waited.map_or(0, |waited| waited.seconds / 60);
        let news = (headline(&v1::Rollout { waited: None, ..rollout.clone() }), minutes.checked_ilog2().map_or(0, |log| log + 1));
        match (news == printed, to_stderr) {
            (true, _) => {}
            (false, true) => print_note!("{line}"),
            (false, false) => print_line!("{line}"),
        }
        printed = news;
        waiting.check(&line, &format!("the roll-out goes on; follow it with `roadstead rollout status {} --watch`", rollout.class))?;
        tokio::time::sleep(READ_EVERY).await;
        let next = read(client, &rollout.class).await?;
        if next.id != rollout.id {
            return Err(Failure::failed(format!("another roll-out has replaced this one: {}", headline(&next))));
        }
        rollout = next;
    }
    Ok(rollout)
}

/// Fails unless a roll-out has changed all its tenants without a failure.
pub(super) fn verdict(rollout: &v1::Rollout) -> Result<(), Failure> {
    let (counts, class) = (rollout.counts.unwrap_or_default(), &rollout.class);
    match rollout.state() {
        State::Done if counts.failed + counts.skipped + rollout.left_behind == 0 => Ok(()),
        State::Done if counts.failed + counts.skipped == 0 => {
            Err(Failure::failed(format!("rollout/{class} is done, but tenants keep {}: {}", left_with(rollout), rollout.left_behind))
                .hint(format!("`roadstead rollout status {class}` lists each of them with its next step")))
        }
        State::Done => {
            let message =
                format!("rollout/{class} is done, but tenants have problems: {} failed, {} skipped", counts.failed, counts.skipped);
            let hint = match counts.skipped {
                0 => format!("`roadstead rollout status {class}` shows why the tenants have failed"),
                _ => "remove the causes; the same command then changes the skipped tenants".to_owned(),
            };
            Err(Failure::failed(message).hint(hint))
        }
        State::Aborted => Err(Failure::failed(format!("rollout/{class} was aborted"))),
        State::Paused => Err(Failure::failed(format!("rollout/{class} is paused: {}", rollout.why))),
        State::Unspecified | State::Running | State::Stopped => {
            Err(Failure::failed(format!("rollout/{class} has stopped: {}", rollout.why)))
        }
    }
}
