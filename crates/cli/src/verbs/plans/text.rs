//! A plan as text for people: a summary, the clusters before and after, the moves by route, the tenants that stay, and the next step.

use roadstead_api::v1;
use roadstead_core::model::{StayCause, announces_backups};
use roadstead_documents::plans::Budget;
use roadstead_documents::quantity::{Price, Span, duration_from_wire};
use roadstead_documents::tenant::timestamp_from_wire;

use crate::output::amounts::rounded;
use crate::output::{Paint, Table, bars, colour, dash_or, indented, paint, status};

/// The number of moves of each route, and of staying tenants, that [`show_briefly`] lists.
const BRIEF_ROWS: usize = 10;
/// Width of a cluster's bar in characters.
const BAR_WIDTH: usize = 10;
/// A whole share, in millionths.
const WHOLE_PPM: u64 = 1_000_000;

/// A plan with all its moves.
#[must_use]
pub fn show(plan: &v1::Plan) -> String {
    render(plan, usize::MAX)
}

/// A plan with the first moves of each route. A failover is shown in full, because its reader accepts the listed loss.
pub(super) fn show_briefly(plan: &v1::Plan) -> String {
    render(plan, if kind_of(plan) == v1::PlanKind::Failover { usize::MAX } else { BRIEF_ROWS })
}

fn render(plan: &v1::Plan, max_rows: usize) -> String {
    let routes = routes(plan).into_iter().map(|moves| route(plan, &moves, max_rows));
    let parts = [summary(plan), clusters(plan)].into_iter().chain(routes).chain([staying(plan, max_rows), next_step(plan)]);
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

pub(super) fn kind_of(plan: &v1::Plan) -> v1::PlanKind {
    plan.spec.as_ref().map_or(v1::PlanKind::Unspecified, v1::PlanSpec::kind)
}

pub(super) fn state_of(plan: &v1::Plan) -> v1::PlanState {
    plan.status.as_ref().map_or(v1::PlanState::Unspecified, v1::PlanStatus::state)
}

pub(super) fn kind_name(kind: v1::PlanKind) -> &'static str {
    match kind {
        v1::PlanKind::Unspecified => "unknown",
        v1::PlanKind::Rebalance => "rebalance",
        v1::PlanKind::Drain => "drain",
        v1::PlanKind::Fill => "fill",
        v1::PlanKind::Evacuate => "evacuate",
        v1::PlanKind::Upgrade => "upgrade",
        v1::PlanKind::Failover => "failover",
        v1::PlanKind::Home => "home",
    }
}

pub(super) fn state_name(state: v1::PlanState) -> &'static str {
    match state {
        v1::PlanState::Unspecified => "Unknown",
        v1::PlanState::Proposed => "Proposed",
        v1::PlanState::Queued => "Queued",
        v1::PlanState::Running => "Running",
        v1::PlanState::Paused => "Paused",
        v1::PlanState::Done => "Done",
        v1::PlanState::Aborted => "Aborted",
    }
}

pub(super) fn move_state_name(state: v1::PlanMoveState) -> &'static str {
    match state {
        v1::PlanMoveState::Unspecified => "Unknown",
        v1::PlanMoveState::Waiting => "Waiting",
        v1::PlanMoveState::Moving => "Moving",
        v1::PlanMoveState::Done => "Done",
        v1::PlanMoveState::Skipped => "Skipped",
        v1::PlanMoveState::Failed => "Failed",
    }
}

/// What a plan is for, as in `drain eu-1`.
pub(super) fn purpose(plan: &v1::Plan) -> String {
    let spec = plan.spec.clone().unwrap_or_default();
    let shard = if spec.kind() == v1::PlanKind::Evacuate { format!("/{}", spec.shard) } else { String::new() };
    let version = if spec.version.is_empty() { String::new() } else { format!(" to {}", spec.version) };
    let in_place = if spec.in_place { " in place" } else { "" };
    format!("{} {}{shard}{version}{in_place}", kind_name(spec.kind()), spec.cluster).trim_end().to_owned()
}

/// The state of a plan and the number of moves in each state, in one line.
pub(super) fn status_line(plan: &v1::Plan) -> String {
    let status = plan.status.clone().unwrap_or_default();
    let detail = if status.detail.is_empty() { String::new() } else { format!(": {}", status.detail) };
    let counts = Some(counts(&status)).filter(|counts| !counts.is_empty()).map(|counts| format!(" (moves: {counts})"));
    format!("plan/{} is {}{detail}{}", plan.name, state_name(status.state()).to_lowercase(), counts.unwrap_or_default())
}

fn counts(status: &v1::PlanStatus) -> String {
    let all = [
        (status.done, "done"),
        (status.moving, "in progress"),
        (status.waiting, "waiting"),
        (status.skipped, "skipped"),
        (status.failed, "failed"),
    ];
    all.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
}

/// A predicted length of time, rounded up to seconds, and to minutes from an hour on.
pub(super) fn about(Span(millis): Span) -> Span {
    Span(millis.next_multiple_of(if millis < 3_600_000 { 1000 } else { 60_000 }))
}

fn summary(plan: &v1::Plan) -> String {
    let (spec, totals, status) = (plan.spec.clone().unwrap_or_default(), plan.totals.unwrap_or_default(), plan.status.clone());
    let title =
        if plan.name.is_empty() { format!("{} (dry run)", purpose(plan)) } else { format!("plan/{}: {}", plan.name, purpose(plan)) };
    let mut lines = Vec::new();
    if let Some(status) = &status {
        let detail = if status.detail.is_empty() { String::new() } else { format!(": {}", status.detail) };
        lines.push(("State", format!("{}{detail}", state_name(status.state()))));
        let time = plan.create_time.as_ref().map(timestamp_from_wire).unwrap_or_default();
        lines.push(("Made", format!("{time} by {}, from revision {}", plan.author, status::revision(plan.revision.as_ref()))));
        lines.push(("Applied by", status.approver.clone()));
    }
    let progress = status.filter(|status| !status.approver.is_empty() && totals.moves > 0).map(|status| format!(" ({})", counts(&status)));
    lines.push(("Moves", format!("{}{}", totals.moves, progress.unwrap_or_default())));
    if totals.moves > 0 && spec.kind() != v1::PlanKind::Failover {
        let price =
            if totals.price_micros == 0 { "traffic is free".to_owned() } else { format!("traffic costs {}", Price(totals.price_micros)) };
        lines.push(("Data", format!("at most {}; {price}", rounded(totals.bytes))));
        lines.push((
            "Time",
            format!("about {}, without waiting for windows", about(duration_from_wire(&totals.duration.unwrap_or_default()))),
        ));
        lines.push(("Gain", if spec.cluster.is_empty() { format!("{} points", totals.gain) } else { String::new() }));
        lines.push(("Soak time", duration_from_wire(&spec.soak.unwrap_or_default()).to_string()));
    }
    lines.push(("Budget", budget(spec.budget.unwrap_or_default().into())));
    lines.extend(plan.notes.iter().map(|note| ("Note", note.clone())));
    let lines = lines.into_iter().filter(|(_, value)| !value.is_empty()).map(|(heading, value)| format!("{heading:<12}{value}\n"));
    format!("{}\n{}", paint(&title, Paint::Bold, colour()), lines.collect::<String>())
}

fn budget(Budget { moves, bytes, time, price }: Budget) -> String {
    let limits = [
        moves.map(|moves| if moves == 1 { "1 move".to_owned() } else { format!("{moves} moves") }),
        bytes.map(|bytes| bytes.to_string()),
        time.map(|time| time.to_string()),
        price.map(|price| format!("a price of {price}")),
    ];
    limits.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn clusters(plan: &v1::Plan) -> String {
    let fullest = |ppm: u32| format!("{} {:>4}", bars::bar(ppm.into(), WHOLE_PPM, BAR_WIDTH), bars::percent(ppm.into(), WHOLE_PPM));
    let mut table = Table::new(&["CLUSTER", "TENANTS", "HIGH WATER", "FULLEST BEFORE", "FULLEST AFTER"]);
    for cluster in &plan.clusters {
        let tenants = format!("{} -> {}", cluster.tenants_before, cluster.tenants_after);
        let [before, after] = [cluster.share_before_ppm, cluster.share_after_ppm].map(fullest);
        table.row(vec![cluster.name.clone(), tenants, cluster.high_water.to_string(), before, after]);
    }
    if table.is_empty() { String::new() } else { table.render(colour()) }
}

/// The moves, grouped by source and target. The groups are in the order of their first moves.
fn routes(plan: &v1::Plan) -> Vec<Vec<&v1::PlanMove>> {
    let mut routes: Vec<Vec<&v1::PlanMove>> = Vec::new();
    for planned in &plan.moves {
        match routes.iter_mut().find(|moves| (&moves[0].source, &moves[0].target) == (&planned.source, &planned.target)) {
            Some(moves) => moves.push(planned),
            None => routes.push(vec![planned]),
        }
    }
    routes
}

/// A column of the table of moves: its heading, and the cell of each move. A column without any text is left out.
type Column<'a> = (&'static str, &'a dyn Fn(&v1::PlanMove) -> String);

/// The moves between two clusters. `moves` must not be empty.
fn route(plan: &v1::Plan, moves: &[&v1::PlanMove], max_rows: usize) -> String {
    let copies = kind_of(plan) != v1::PlanKind::Failover;
    let has_progress = !matches!(state_of(plan), v1::PlanState::Unspecified | v1::PlanState::Proposed);
    let only_if = |condition: bool, text: String| if condition { text } else { String::new() };
    let columns: [Column<'_>; 11] = [
        ("MOVE", &|planned| planned.number.to_string()),
        ("TENANT", &|planned| planned.tenant.clone()),
        ("OWNER", &|planned| planned.owner.clone()),
        ("DATA", &|planned| only_if(copies, rounded(planned.bytes))),
        ("PRICE", &|planned| only_if(planned.price_micros > 0, Price(planned.price_micros).to_string())),
        ("EXPECTED STOP", &|planned| {
            only_if(copies, planned.stop.as_ref().map_or_else(|| "unknown".to_owned(), |stop| about(duration_from_wire(stop)).to_string()))
        }),
        ("AFTER", &|planned| planned.after.iter().map(u32::to_string).collect::<Vec<_>>().join(",")),
        ("STATE", &|planned| only_if(has_progress, move_state_name(planned.state()).to_owned())),
        ("WHY", &|planned| planned.why.clone()),
        ("WINDOW", &|planned| planned.window.clone()),
        ("DETAIL", &|planned| planned.detail.clone()),
    ];
    let shown = &moves[..moves.len().min(max_rows)];
    let columns: Vec<_> = columns.into_iter().filter(|(_, cell)| shown.iter().any(|planned| !cell(planned).is_empty())).collect();
    let mut table = Table::new(&columns.iter().map(|(heading, _)| *heading).collect::<Vec<_>>());
    shown.iter().for_each(|planned| table.row(columns.iter().map(|(_, cell)| dash_or(&cell(planned)).to_owned()).collect()));
    let bytes = only_if(copies, format!(", {}", rounded(moves.iter().map(|planned| planned.bytes).fold(0, u64::saturating_add))));
    let title = format!("{} -> {}: {}{bytes}", moves[0].source, moves[0].target, tenants(moves.len()));
    section(plan, &title, &table, moves.len() - shown.len())
}

fn has_backups(plan: &v1::Plan) -> bool {
    plan.notes.iter().any(|note| announces_backups(note))
}

fn staying(plan: &v1::Plan, max_rows: usize) -> String {
    let list = |title: &str, listed: &[&v1::StayingTenant], count: usize| {
        let mut table = Table::new(&["TENANT", "DATA", "WHY"]);
        listed.iter().take(max_rows).for_each(|stays| table.row(vec![stays.tenant.clone(), rounded(stays.bytes), stays.why.clone()]));
        (count > 0).then(|| section(plan, &format!("{title}: {}", tenants(count)), &table, count - listed.len().min(max_rows)))
    };
    let (elsewhere, here): (Vec<_>, Vec<_>) =
        plan.staying.iter().partition(|stays| StayCause::of(&stays.why) == Some(StayCause::RunsElsewhere));
    let count = (plan.totals.unwrap_or_default().staying as usize).max(plan.staying.len()) - elsewhere.len();
    let title = match kind_of(plan) {
        v1::PlanKind::Failover if has_backups(plan) => "With data in the lost cluster, so they start only with --restore or --accept-loss",
        v1::PlanKind::Failover => "With data in the lost cluster, so they start only with --accept-loss",
        _ => "Staying",
    };
    let lists =
        [list(title, &here, count), list("Running elsewhere; --accept-loss gives up only their copies", &elsewhere, elsewhere.len())];
    lists.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

pub(crate) fn tenants(count: usize) -> String {
    if count == 1 { "1 tenant".to_owned() } else { format!("{count} tenants") }
}

/// A table below a title. `more` is the number of rows that were left out.
fn section(plan: &v1::Plan, title: &str, table: &Table, more: usize) -> String {
    let how = if plan.name.is_empty() { "-o wide".to_owned() } else { format!("roadstead plan status {}", plan.name) };
    let more = if more == 0 { String::new() } else { format!("and {more} more ({how})\n") };
    format!("{}\n{}", paint(title, Paint::Bold, colour()), indented(&(table.render(colour()) + &more)))
}

fn next_step(plan: &v1::Plan) -> String {
    let (name, spec) = (&plan.name, plan.spec.clone().unwrap_or_default());
    let cordons = matches!(spec.kind(), v1::PlanKind::Drain | v1::PlanKind::Upgrade | v1::PlanKind::Failover);
    let next = match state_of(plan) {
        v1::PlanState::Unspecified | v1::PlanState::Proposed if plan.moves.is_empty() && !cordons => {
            return "No tenant would move, so there is nothing to apply.\n".to_owned();
        }
        v1::PlanState::Proposed if has_backups(plan) => format!(
            "make sure that {} is stopped for good, then run:\n  \
             roadstead plan apply {name} --confirm-stopped --restore --recovery-key FILE --watch",
            spec.cluster
        ),
        v1::PlanState::Proposed if spec.kind() == v1::PlanKind::Failover => format!(
            "make sure that {} is stopped for good, then run one of these:\n  \
             roadstead plan apply {name} --confirm-stopped                 # the listed tenants stay\n  \
             roadstead plan apply {name} --confirm-stopped --accept-loss   # their data is given up, and the cluster is forgotten",
            spec.cluster
        ),
        v1::PlanState::Proposed => format!("roadstead plan apply {name} --watch"),
        v1::PlanState::Paused => format!("roadstead plan resume {name}, or roadstead plan abort {name}"),
        v1::PlanState::Unspecified | v1::PlanState::Queued | v1::PlanState::Running | v1::PlanState::Done | v1::PlanState::Aborted => {
            return String::new();
        }
    };
    format!("{}Next: {next}\n", incomplete(plan))
}

/// Whether a plan should move all tenants out of a cluster or shard.
pub(super) fn empties(plan: &v1::Plan) -> bool {
    let is_in_place = plan.spec.as_ref().is_some_and(|spec| spec.in_place);
    matches!(kind_of(plan), v1::PlanKind::Drain | v1::PlanKind::Evacuate | v1::PlanKind::Upgrade) && !is_in_place
}

/// What follows if a cluster is uncordoned while a plan empties it; `None` for other plans.
pub(crate) fn uncordon_warning(plan: &v1::Plan, cluster: &str) -> Option<String> {
    let is_active = matches!(state_of(plan), v1::PlanState::Queued | v1::PlanState::Running | v1::PlanState::Paused);
    let concerns = plan.spec.as_ref()?.cluster == cluster && empties(plan) && kind_of(plan) != v1::PlanKind::Evacuate;
    let (name, until) = (&plan.name, if plan.status.as_ref()?.start_time.is_none() { " until the plan starts" } else { "" });
    (is_active && concerns).then(|| {
        format!(
            "plan/{name} still moves tenants out of {cluster}. New tenants can be placed there{until}, and the plan will leave them; run \
             `roadstead cordon {cluster}` or `roadstead plan abort {name}`"
        )
    })
}

/// A warning if a plan that should empty a cluster or shard leaves tenants there; otherwise empty.
fn incomplete(plan: &v1::Plan) -> String {
    let (spec, staying) = (plan.spec.clone().unwrap_or_default(), plan.totals.unwrap_or_default().staying as usize);
    if empties(plan) && staying > 0 {
        format!("Warning: the plan leaves {} in {}.\n", tenants(staying), spec.cluster)
    } else {
        String::new()
    }
}
