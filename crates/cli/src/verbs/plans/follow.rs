//! `--wait` and `--watch`: follow a plan until it has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_wire::cluster::orphan_warning;

use super::read::print;
use super::text::{kind_of, state_of, status_line, tenants};
use crate::failure::{Exit, Failure};
use crate::output::{Format, bars, out, print_note, status};
use crate::verbs::moves::recovery::check_moved_run;
use crate::verbs::moves::stage_name;
use crate::verbs::settling::{SETTLE_TIME, Unmet, check_state, read_tenants, until, until_unfenced};
use crate::verbs::waiting::Waiting;

/// How often the plan is read. The service checks all waiting moves each time.
const READ_EVERY: Duration = Duration::from_secs(1);
/// Width of the progress bar in characters.
const BAR_WIDTH: usize = 30;
/// The maximum number of moves in progress below the progress bar, and of staying tenants in a message.
const MAX_LINES: usize = 10;
/// A move that has waited for the same thing for this time gets a line.
const DETAIL_IS_NEWS_AFTER: Duration = Duration::from_secs(30);

/// Follows a plan that was applied until it has ended, and checks that its purpose holds.
///
/// # Errors
/// The plan is not applied or has not done its work, the time limit is over, or a call fails.
pub async fn until_done(client: &Client, name: &str, format: Format, waiting: Waiting, require_empty: bool) -> Result<(), Failure> {
    until_unfenced(client, waiting).await?;
    let mut ended = follow(client, name, !format.is_for_people(), waiting).await?;
    ended = until_started(client, ended, waiting).await?;
    if require_empty {
        ended = until_stopped(client, ended, waiting).await?;
    }
    if !format.is_for_people() {
        print(&ended, format)?;
    }
    let moved = check_moved(client, &ended, waiting).await;
    verdict(&ended)?;
    check_emptiness(&ended, require_empty).and(moved)
}

/// Waits until the tenants whose moves an aborted plan has begun stay in one cluster, and have their desired state or are deleted.
pub(super) async fn until_tenants_stay(client: &Client, plan: &v1::Plan, waiting: Waiting) -> Result<(), Failure> {
    let moving: BTreeSet<String> = client.migrations("", false).await?.into_iter().map(|migration| migration.tenant).collect();
    let has_begun =
        |it: &&v1::PlanMove| moving.contains(&it.tenant) || !matches!(it.state(), v1::PlanMoveState::Waiting | v1::PlanMoveState::Skipped);
    let names: Vec<String> = plan.moves.iter().filter(has_begun).map(|planned| planned.tenant.clone()).collect();
    until(client, &names, waiting, "ready in one cluster", |name, found| {
        let Some(tenant) = found.filter(|tenant| status::deletion(tenant).is_none()) else { return Ok(()) };
        match tenant.status.as_ref().and_then(|status| status.r#move.as_ref()).map(v1::TenantMove::stage) {
            None | Some(v1::MigrationStage::Soak | v1::MigrationStage::Cleanup) => check_state(name, found),
            Some(stage) => Err(Unmet::Yet(format!("{name} has a migration in stage {}", stage_name(stage)))),
        }
    })
    .await
}

/// Reads a plan until it has ended. Unless `is_silent`, prints a line for each change.
async fn follow(client: &Client, name: &str, is_silent: bool, waiting: Waiting) -> Result<v1::Plan, Failure> {
    let bar = if is_silent { None } else { waiting.progress_bar() };
    let mut news = News::default();
    let go_on = format!("the plan goes on; follow it with `roadstead plan status {name} --watch`");
    let ended = loop {
        let plan = match client.plan(name).await.map_err(Failure::from) {
            Ok(plan) => plan,
            Err(failure) if failure.exit == Exit::Unavailable => break Err(failure.hint(go_on)),
            Err(failure) => break Err(failure),
        };
        if state_of(&plan) == v1::PlanState::Proposed {
            break Err(Failure::failed(format!("plan/{name} is not applied")).hint(format!("`roadstead plan apply {name}` carries it out")));
        }
        let is_first = news.status.is_none();
        let lines = news.since_last_time(&plan, Instant::now());
        match &bar {
            _ if is_silent => {}
            Some(bar) => {
                bar.suspend(|| out(&lines));
                bar.set_message(progress(&plan));
            }
            None => out(&lines),
        }
        if matches!(state_of(&plan), v1::PlanState::Done | v1::PlanState::Aborted) {
            break check_departures(client, &plan, !is_first).await.map(|()| plan);
        }
        if let Err(failure) = waiting.check(&status_line(&plan), &go_on) {
            break Err(failure);
        }
        tokio::time::sleep(READ_EVERY).await;
    };
    if let Some(bar) = bar {
        bar.finish_and_clear();
    }
    ended
}

/// Reads a plan that is done until no deleted tenant may run in the place that it empties. Does not wait if other tenants stay there.
async fn until_stopped(client: &Client, mut plan: v1::Plan, waiting: Waiting) -> Result<v1::Plan, Failure> {
    let mut printed = 0;
    while let Some(&v1::PlanStatus { stopping: stopping @ 1.., remaining: Some(0), .. }) = plan.status.as_ref() {
        let wait = format!("plan/{} is done; deleted tenants that are not reported as stopped yet: {stopping}", plan.name);
        waiting.check(&wait, "`roadstead get tenants --phase releasing` lists them; run this command again to go on waiting")?;
        if std::mem::replace(&mut printed, stopping) != stopping {
            print_note!("{wait}");
        }
        tokio::time::sleep(READ_EVERY).await;
        plan = client.plan(&plan.name).await?;
    }
    Ok(plan)
}

/// Reads a failover that is done until each of its tenants cannot start, or has run for [`SETTLE_TIME`]: a tenant may crash just after its
/// start.
async fn until_started(client: &Client, mut plan: v1::Plan, waiting: Waiting) -> Result<v1::Plan, Failure> {
    let (mut printed, mut started_at) = (0, Instant::now());
    while kind_of(&plan) == v1::PlanKind::Failover && state_of(&plan) == v1::PlanState::Done {
        let v1::PlanStatus { starting, unforeseen, .. } = plan.status.clone().unwrap_or_default();
        let is_late = waiting.is_over();
        if starting > 0 {
            started_at = Instant::now();
            let wait = format!("plan/{} is done; tenants that are not ready yet: {starting}", plan.name);
            if std::mem::replace(&mut printed, starting) != starting {
                print_note!("{wait}; `roadstead get tenants` shows their states");
            }
            waiting.check(&wait, "run this command again to go on waiting")?;
        }
        if is_late || (starting == 0 && (unforeseen > 0 || started_at.elapsed() >= SETTLE_TIME)) {
            if printed > 0 && starting + unforeseen == 0 {
                print_note!("the tenants are ready");
            }
            break;
        }
        tokio::time::sleep(READ_EVERY).await;
        plan = client.plan(&plan.name).await?;
    }
    Ok(plan)
}

/// Names the moved tenants that have left their targets again. Fails if a tenant is back where it came from, and the command
/// `has_watched` the plan or the way back has not ended. [`check_emptiness`] decides that for a plan that empties a place.
async fn check_departures(client: &Client, plan: &v1::Plan, has_watched: bool) -> Result<(), Failure> {
    let done = plan.moves.iter().filter(|planned| planned.state() == v1::PlanMoveState::Done);
    let moves: BTreeMap<&String, &v1::PlanMove> = done.map(|planned| (&planned.tenant, planned)).collect();
    let found = read_tenants(client, &moves.keys().map(|name| (*name).clone()).collect()).await.unwrap_or_default();
    let places = found.into_iter().filter_map(|(name, tenant)| {
        let (planned, status) = (moves[&name], tenant?.status?);
        let returns = status.r#move.is_some_and(|it| it.target == planned.source && it.stage() != v1::MigrationStage::RollBack);
        Some((planned, if returns { planned.source.clone() } else { status.binding?.cluster }, returns))
    });
    let departed: Vec<_> = places.filter(|(planned, cluster, _)| planned.target != *cluster).collect();
    for (v1::PlanMove { tenant, target, .. }, cluster, _) in departed.iter().take(MAX_LINES) {
        print_note!("warning: tenant/{tenant} does not stay in {target}: its place is {cluster} now");
    }
    let decides = state_of(plan) == v1::PlanState::Done && plan.status.as_ref().is_some_and(|it| it.remaining.is_none());
    match departed.iter().find(|(planned, cluster, returns)| decides && (has_watched || *returns) && planned.source == *cluster) {
        Some((v1::PlanMove { tenant, .. }, cluster, _)) => {
            Err(Failure::failed(format!("tenant/{tenant} returns to {cluster}")).hint(format!("see why: roadstead events {tenant}")))
        }
        None => Ok(()),
    }
}

/// Names the moved tenants that are not ready in their targets, and fails if one stays down.
async fn check_moved(client: &Client, plan: &v1::Plan, waiting: Waiting) -> Result<(), Failure> {
    let done = || plan.moves.iter().filter(|planned| planned.state() == v1::PlanMoveState::Done);
    for v1::PlanMove { tenant, target, detail, .. } in done().filter(|planned| !planned.detail.is_empty()).take(MAX_LINES) {
        print_note!(
            "warning: tenant/{tenant} is not ready in {target}: {detail}; `roadstead describe migration {tenant}` shows what to do"
        );
    }
    check_moved_run(client, done().map(|planned| (planned.tenant.clone(), planned.source.clone())).collect(), waiting).await
}

/// Fails unless the plan has carried out all its moves. A failover may skip moves, because tenants with data stay on purpose.
fn verdict(plan: &v1::Plan) -> Result<(), Failure> {
    let (name, status) = (&plan.name, plan.status.clone().unwrap_or_default());
    let is_failover = kind_of(plan) == v1::PlanKind::Failover;
    let is_meant_to_stay = |planned: &v1::PlanMove| is_failover && plan.staying.iter().any(|staying| staying.tenant == planned.tenant);
    let missed = plan.moves.iter().filter(|planned| planned.state() != v1::PlanMoveState::Done && !is_meant_to_stay(planned)).count();
    let message = match status.state() {
        v1::PlanState::Aborted => format!("plan/{name} was aborted: {}", status.detail),
        _ if missed > 0 => format!("{missed} of the {} moves of plan/{name} did not happen", plan.moves.len()),
        _ => return Ok(()),
    };
    Err(Failure::failed(message).hint(format!("`roadstead plan status {name}` has the reasons; a new plan starts from the present state")))
}

/// Fails if a plan that is done has left tenants that it did not foresee, or with `require_empty` any orphan or tenant that is not deleted.
fn check_emptiness(plan: &v1::Plan, require_empty: bool) -> Result<(), Failure> {
    let (name, cluster, status) = (&plan.name, plan.spec.clone().unwrap_or_default().cluster, plan.status.clone().unwrap_or_default());
    if require_empty && status.remaining.is_none() {
        let hint = format!("upgrade the service, or check with `roadstead get tenants --cluster {cluster}`");
        return Err(Failure::failed(format!("the service does not report which tenants plan/{name} has left")).hint(hint));
    }
    match orphan_warning(&cluster, status.orphans) {
        Some(warning) if require_empty && status.remaining == Some(0) => return Err(Failure::failed(warning)),
        Some(warning) => print_note!("warning: {warning}"),
        None => {}
    }
    let Some(left) = status.remaining.filter(|left| *left > 0) else { return Ok(()) };
    let place = if kind_of(plan) == v1::PlanKind::Failover { format!("of {cluster} stopped") } else { format!("in {cluster}") };
    let message = format!("plan/{name} leaves {} {place}", tenants(left as usize));
    if status.unforeseen == 0 && !require_empty {
        print_note!("warning: {message}; with --require-empty, this ends with exit code 1");
        return Ok(());
    }
    // The list of a failover also names the tenants that it has started.
    if kind_of(plan) == v1::PlanKind::Failover {
        return Err(
            Failure::failed(message).hint(format!("`roadstead get tenants` shows them as pending, in {cluster}, or with a trouble"))
        );
    }
    let unforeseen = if status.unforeseen > 0 { format!(", {} of them unforeseen", status.unforeseen) } else { String::new() };
    let listed: String = plan.staying.iter().take(MAX_LINES).map(|stays| format!("\n  tenant/{}: {}", stays.tenant, stays.why)).collect();
    let hint = format!("`roadstead plan status {name}` lists them all; a new plan starts from the present state");
    Err(Failure::failed(format!("{message}{unforeseen}:{listed}")).hint(hint))
}

/// What was printed already.
#[derive(Default)]
struct News {
    /// Number and state of moves.
    moves: BTreeSet<(u32, v1::PlanMoveState)>,
    /// State and detail of the plan.
    status: Option<(v1::PlanState, String)>,
    /// Whether the reason was printed why no move is in progress.
    has_explained_wait: bool,
    /// Since when each move in progress has had its detail, whatever numbers it contains; `None` once that detail was printed.
    details: BTreeMap<(u32, String), Option<Instant>>,
}

impl News {
    fn since_last_time(&mut self, plan: &v1::Plan, time: Instant) -> String {
        let mut lines = String::new();
        for planned in plan.moves.iter().filter(|planned| self.moves.insert((planned.number, planned.state()))) {
            let v1::PlanMove { tenant, source, target, detail, .. } = planned;
            lines += &match planned.state() {
                v1::PlanMoveState::Unspecified | v1::PlanMoveState::Waiting => continue,
                v1::PlanMoveState::Moving => format!("tenant/{tenant} moves from {source} to {target}\n"),
                v1::PlanMoveState::Done => format!("tenant/{tenant} is in {target}\n"),
                v1::PlanMoveState::Skipped => format!("tenant/{tenant} is skipped: {detail}\n"),
                v1::PlanMoveState::Failed => format!("tenant/{tenant} did not move: {detail}\n"),
            };
        }
        for planned in plan.moves.iter().filter(|planned| planned.state() == v1::PlanMoveState::Moving && !planned.detail.is_empty()) {
            let since = self.details.entry((planned.number, planned.detail.replace(char::is_numeric, ""))).or_insert(Some(time));
            if since.take_if(|since| time - *since >= DETAIL_IS_NEWS_AFTER).is_some() {
                lines += &format!("tenant/{} still moves: {}\n", planned.tenant, planned.detail);
            }
        }
        let status = plan.status.clone().unwrap_or_default();
        let now = Some((status.state(), status.detail));
        if self.status != now {
            self.status = now;
            lines += &format!("{}\n", status_line(plan));
        }
        let first = plan.moves.iter().find(|planned| planned.state() == v1::PlanMoveState::Waiting).filter(|_| status.moving == 0);
        match first.filter(|planned| is_long_wait(&planned.detail)) {
            Some(planned) if !std::mem::replace(&mut self.has_explained_wait, true) => {
                lines += &format!("tenant/{} has not begun to move: {}\n", planned.tenant, planned.detail);
            }
            Some(_) => {}
            None => self.has_explained_wait = false,
        }
        lines
    }
}

/// Whether the detail of a waiting move names a cause. Otherwise the move begins within a second.
fn is_long_wait(detail: &str) -> bool {
    !detail.is_empty() && !roadstead_core::model::waits_for_turn(detail)
}

/// The progress bar, and below it the moves in progress.
fn progress(plan: &v1::Plan) -> String {
    let status = plan.status.clone().unwrap_or_default();
    let bar = bars::bar((status.done + status.skipped + status.failed).into(), plan.moves.len() as u64, BAR_WIDTH);
    let moving = plan.moves.iter().filter(|planned| planned.state() == v1::PlanMoveState::Moving).take(MAX_LINES);
    let lines = moving.map(|planned| format!("\n  {} to {}: {}", planned.tenant, planned.target, planned.detail));
    format!("{bar}  {}{}", status_line(plan), lines.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_that_is_held_up_is_explained_once() {
        let (state, detail) = (v1::PlanMoveState::Moving.into(), "a secret was edited".to_owned());
        let plan = v1::Plan { moves: vec![v1::PlanMove { state, detail, ..Default::default() }], ..Default::default() };
        let (mut news, began) = (News::default(), Instant::now());
        let told = [0, 29, 30, 99].map(|seconds| news.since_last_time(&plan, began + Duration::from_secs(seconds)).contains("edited"));
        assert_eq!(told, [false, false, true, false]);
    }

    #[test]
    fn an_orphan_fails_a_plan_only_if_the_cluster_must_be_empty() {
        let plan = |orphans| {
            let status = v1::PlanStatus { remaining: Some(0), orphans, ..v1::PlanStatus::default() };
            v1::Plan { status: Some(status), ..v1::Plan::default() }
        };
        let passes =
            [(0, true), (1, false), (1, true)].map(|(orphans, require_empty)| check_emptiness(&plan(orphans), require_empty).is_ok());
        assert_eq!(passes, [true, true, false]);
    }
}
