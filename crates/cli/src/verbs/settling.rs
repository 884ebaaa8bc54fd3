//! Waits until tenants have reached their desired state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::StreamExt;
use roadstead_api::v1;
use roadstead_api::v1::verdict::Reason;
use roadstead_client::{Client, send};
use roadstead_controllers::join::needs::parsed;
use roadstead_documents::tenant::ClassRef;
pub(super) use roadstead_wire::tenant_state::SETTLE_TIME;
use tokio::time::Instant;

use super::waiting::Waiting;
use super::warnings::Warnings;
use crate::failure::{Exit, Failure};
use crate::output::{out, print_note, status};

/// Pause between reads of the tenants.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// Maximum number of tenants in the message of a time-out.
const MAX_NAMED: usize = 5;
/// To check more tenants than this, the client lists all tenants instead of reading each tenant.
pub(super) const MANY: usize = 20;
/// Pause between two rounds of requests to agents. For each answer, an agent sends a few requests to the API server of its cluster.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The most tenants of one call of `WaitTenants`.
const NAMES_IN_A_WAIT: usize = 1000;
/// Number of concurrent requests to agents. An agent answers at most this number of requests at a time.
const ASKED_AT_A_TIME: usize = 4;
/// How long a change may be unknown to an agent whose cluster does not count as silent yet, with the default policy.
const UNSEEN_FOR: Duration = Duration::from_secs(75);
/// Why a tenant's status proves nothing after a restore.
pub(super) const RESTORING: &str = "this is the state of the restored backup; `roadstead admin status` lists the missing reports";
pub(super) const LISTS_MISSING_REPORTS: &str = "`roadstead admin status` lists the missing reports";
/// Describes the desired state in the message of a time-out.
const DESIRED_STATE: &str = "in their desired state";

/// Why a tenant does not have the awaited state. The text begins with the tenant's name.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unmet {
    Yet(String),
    /// Only another command can change this.
    Never(String),
}

impl Unmet {
    /// The reason to go on waiting, or the failure that ends the wait.
    fn into_reason(self, name: &str) -> Result<String, Failure> {
        match self {
            Self::Yet(reason) => Ok(reason),
            Self::Never(reason) => {
                Err(Failure::failed(format!("tenant/{reason}")).hint(format!("`roadstead describe tenant {name}` shows details")))
            }
        }
    }
}

/// Waits until all tenants have their desired state: they run, or are stopped if they are hibernated or archived.
///
/// # Errors
/// A tenant is deleted or has lost a volume, or the time limit is over. The message lists tenants without their desired state, with the reasons.
pub async fn until_running(client: &Client, names: &[String], waiting: Waiting) -> Result<(), Failure> {
    until(client, names, waiting, DESIRED_STATE, check_state).await
}

/// Waits until all tenants have their desired state, and until the changes of the `changed` tenants among them are carried out. These
/// tenants, and those that may be ready without working, must then run for [`SETTLE_TIME`].
///
/// # Errors
/// As for [`until_running`], or another tenant has taken one of the names. Both waits share the time limit.
pub async fn until_settled(client: &Client, names: &[String], changed: &BTreeSet<String>, waiting: Waiting) -> Result<(), Failure> {
    let before = read_tenants(client, &names.iter().cloned().collect()).await?;
    settle(client, names, &before, changed, waiting).await.map(drop)
}

/// Waits as [`until_settled`] does for the tenants that were read `before`, and reads them again.
async fn settle(
    client: &Client,
    names: &[String],
    before: &[(String, Option<v1::Tenant>)],
    changed: &BTreeSet<String>,
    waiting: Waiting,
) -> Result<Vec<(String, Option<v1::Tenant>)>, Failure> {
    until_running(client, names, waiting).await?;
    let others = read_tenants(client, &names.iter().filter(|name| !changed.contains(*name)).cloned().collect()).await?;
    let others: Vec<v1::Tenant> = others.into_iter().filter_map(|(_, tenant)| tenant).collect();
    let unproven = unproven(client, &others).await.into_iter().map(|name| (name, Some(Instant::now())));
    let changed = changed.iter().cloned().chain(just_changed(client, others).await).map(|name| (name, None));
    until_steady(client, unproven.chain(changed).collect(), waiting).await?;
    let after = read_tenants(client, &names.iter().cloned().collect()).await?;
    let uid = |tenant: &Option<v1::Tenant>| tenant.as_ref().map(|tenant| tenant.uid.clone());
    match before.iter().zip(&after).find(|((_, before), (_, after))| uid(before) != uid(after)) {
        Some(((name, _), _)) => {
            Err(Failure::failed(format!("tenant/{name} was deleted during the wait; another tenant may have its name now")))
        }
        None => Ok(after),
    }
}

/// Like [`until_settled`], for the specs that the tenants have now. Then prints the state of the tenants.
///
/// # Errors
/// Also if another command has changed a tenant's version, values or desired state meanwhile.
pub async fn until_settled_as_is(client: &Client, names: &[String], changed: &BTreeSet<String>, waiting: Waiting) -> Result<(), Failure> {
    let essence = |tenant: &Option<v1::Tenant>| {
        tenant.as_ref().and_then(|it| it.spec.clone()).map(|spec| (spec.class, spec.version, spec.values_json, spec.desired))
    };
    let before = read_tenants(client, &names.iter().cloned().collect()).await?;
    loop {
        let after = settle(client, names, &before, changed, waiting).await?;
        if let Some(((name, _), _)) = before.iter().zip(&after).find(|((_, before), (_, after))| essence(before) != essence(after)) {
            let hint = format!("`roadstead events {name}` shows how");
            return Err(Failure::failed(format!("tenant/{name} was changed again during the wait")).hint(hint));
        }
        // A tenant may have lost its state again while the wait went on for other tenants.
        match after.iter().find_map(|(name, tenant)| Some(check_state(name, tenant.as_ref()).err()?.into_reason(name))) {
            Some(reason) => waiting.check(&reason?, "to wait longer, add --timeout")?,
            None => {
                out(&last_lines(names, &after));
                return Ok(());
            }
        }
    }
}

/// After a restore, waits until all clusters have reported. Until then, the service answers from the backup.
pub(super) async fn until_unfenced(client: &Client, waiting: Waiting) -> Result<(), Failure> {
    // Not every role may read the status.
    while client.status().await.is_ok_and(|it| !it.fenced_clusters.is_empty() || it.awaits_rented_clusters) {
        waiting.check("after a restore, nothing is certain until all clusters have reported", LISTS_MISSING_REPORTS)?;
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Waits until the status of each tenant comes from a present report of its cluster.
pub(super) async fn until_reported(client: &Client, names: &[String], waiting: Waiting) -> Result<(), Failure> {
    until(client, names, waiting, "reported", |name, found| match found.and_then(|tenant| tenant.status.as_ref()) {
        Some(status) if status.restoring => Err(Unmet::Yet(format!("{name} may not run: {RESTORING}"))),
        Some(status) if status.cluster_silent => Err(Unmet::Yet(format!("{name} may not run: the agent of its cluster is silent"))),
        Some(_) | None => Ok(()),
    })
    .await
}

/// Lets [`SETTLE_TIME`] pass if one of these tenants was told to stop just now, and may have been starting. Such a tenant has the phase of a
/// stopped one, and only a trouble shows that its stop has not ended.
pub(super) async fn outlast_starts(client: &Client, tenants: &[v1::Tenant], changed: &BTreeSet<String>, waiting: Waiting) {
    let is_placed = |it: &&v1::Tenant| should_stop(it) && it.status.as_ref().is_some_and(|it| it.phase() == v1::Phase::Placed);
    for v1::Tenant { name, .. } in tenants.iter().filter(is_placed) {
        if changed.contains(name) || age_of_change(client, name).await.is_some_and(|age| age < SETTLE_TIME) {
            return tokio::time::sleep(SETTLE_TIME.min(waiting.left())).await;
        }
    }
}

/// Whether a tenant's desired state is `Hibernated` or `Archived`.
pub(super) fn should_stop(tenant: &v1::Tenant) -> bool {
    tenant.spec.as_ref().is_some_and(|spec| matches!(spec.desired(), v1::Desired::Hibernated | v1::Desired::Archived))
}

/// The last lines of a successful wait: the state of each tenant, or one line for many tenants.
pub(super) fn last_lines(names: &[String], tenants: &[(String, Option<v1::Tenant>)]) -> String {
    if names.len() > MANY {
        return format!("{} tenants are {DESIRED_STATE}\n", names.len());
    }
    let found = names.iter().filter_map(|name| tenants.iter().find(|(known, _)| known == name)?.1.as_ref());
    found.map(|tenant| format!("tenant/{} is {}\n", tenant.name, status::phase_column(tenant))).collect()
}

/// The running tenants that were changed too recently for their status to show a failure, for example by the same command before.
async fn just_changed(client: &Client, mut tenants: Vec<v1::Tenant>) -> Vec<String> {
    tenants.retain(|tenant| status::shown_phase(tenant) == status::RUNNING);
    tenants.sort_by_key(|tenant| Reverse(tenant.revision.map(|revision| (revision.incarnation, revision.index))));
    let is_changed = async |tenant: &v1::Tenant| {
        let age = age_of_change(client, &tenant.name).await.filter(|age| *age < UNSEEN_FOR)?;
        (age < 2 * SETTLE_TIME || check_carried_out(client, &tenant.name).await.is_err()).then(|| tenant.name.clone())
    };
    let mut found = Vec::new();
    for newest in tenants.chunks(MANY) {
        let known = found.len();
        found.extend(futures::future::join_all(newest.iter().map(&is_changed)).await.into_iter().flatten());
        if found.len() == known {
            break;
        }
    }
    found
}

/// The time since the last change of a tenant's spec or secrets; `None` if it is unknown.
async fn age_of_change(client: &Client, name: &str) -> Option<Duration> {
    let events = super::events::read(client, name).await.ok()?.events;
    let change = events.iter().rfind(|event| ["updated", "undeleted", "secret-set", "secret-deleted"].contains(&event.kind.as_str()))?;
    Some(SystemTime::try_from(change.time?).ok()?.elapsed().unwrap_or_default())
}

/// The tenants whose class has a Job or a container without a probe, or cannot be read with this certificate.
async fn unproven(client: &Client, tenants: &[v1::Tenant]) -> Vec<String> {
    let mut by_class = BTreeMap::<ClassRef, Vec<String>>::new();
    for tenant in tenants {
        let spec = tenant.spec.clone().unwrap_or_default();
        by_class.entry(ClassRef { name: spec.class, version: spec.version }).or_default().push(tenant.name.clone());
    }
    let mut found = Vec::new();
    for (class, names) in by_class {
        let stored = client.class(&class.name, &class.version, false).await;
        if !stored.is_ok_and(|class| parsed(&class).is_ok_and(|class| class.is_proved_by_readiness())) {
            found.extend(names);
        }
    }
    found
}

/// Checks that a tenant has its desired state.
///
/// # Errors
/// The tenant has another state. The message contains this state and the reason.
pub(super) fn check_state(name: &str, found: Option<&v1::Tenant>) -> Result<(), Unmet> {
    let Some(tenant) = found else { return Err(Unmet::Never(format!("{name} does not exist any more"))) };
    if status::has_desired_state(tenant) {
        return Ok(());
    }
    if let Some(how) = status::deletion(tenant) {
        return Err(Unmet::Never(format!("{name} {how}")));
    }
    let status = tenant.status.clone().unwrap_or_default();
    let why = match (&status.trouble, &status.binding) {
        _ if status.restoring => RESTORING,
        _ if status.cluster_silent => "the agent of its cluster is silent, so its present state is unknown",
        (Some(trouble), _) => &trouble.why,
        (None, Some(_)) => "the agent of its cluster has not reported the desired state yet",
        (None, None) => &status.reason,
    };
    let soaking = status.r#move.as_ref().filter(|it| it.stage() == v1::MigrationStage::Soak && status.trouble.is_some());
    let way_back = soaking.map(|it| format!("; `roadstead describe migration {name}` shows whether it can return to {}", it.source));
    let reason = format!("{name} is {}: {why}{}", status::phase_column(tenant), way_back.unwrap_or_default());
    // A move may bring old volumes back, and a restored backup may not know that it has done so.
    let has_lost_volume = status.trouble.as_ref().is_some_and(|trouble| trouble.kind() == v1::trouble::Kind::VolumeLost);
    let is_final = has_lost_volume && !should_stop(tenant) && status.r#move.is_none() && !status.restoring;
    Err(if is_final { Unmet::Never(reason) } else { Unmet::Yet(reason) })
}

/// Waits until the service finds the changes of these tenants carried out. A tenant with a time in `open` has no change, and only lacks the
/// proof that it keeps running.
///
/// # Errors
/// The time limit is over. The message lists tenants whose changes are not carried out, with the reasons.
async fn until_steady(client: &Client, mut open: BTreeMap<String, Option<Instant>>, waiting: Waiting) -> Result<(), Failure> {
    let (all, mut progress) = (open.len(), Progress::default());
    while !open.is_empty() {
        let next_round = Instant::now() + ASK_EVERY.min(waiting.left());
        let Some(verdicts) = verdicts(client, Vec::from_iter(open.keys().cloned()), next_round).await? else {
            return until_steady_by_diffs(client, open, waiting).await;
        };
        let (is_late, mut why) = (waiting.is_over(), Vec::new());
        open.retain(|name, _| verdicts.get(name).is_none_or(|verdict| verdict.result() != v1::verdict::Result::Reached));
        // Some failures may pass, so only the time limit and those in `check_state` end the wait.
        let (settled, tenants) = settled_before(&open, read_tenants(client, &open.keys().cloned().collect())).await;
        for (name, tenant) in tenants? {
            match (check_state(&name, tenant.as_ref()), verdicts.get(&name).filter(|verdict| verdict.reason() != Reason::Settling)) {
                (Err(unmet), _) => {
                    why.push(unmet.into_reason(&name)?);
                    open.insert(name, None);
                }
                (Ok(()), _) if settled.contains(&name) || tenant.as_ref().is_some_and(should_stop) => drop(open.remove(&name)),
                (Ok(()), _) if is_late && open[&name].is_some() => {
                    warn_of_short_trial(&name);
                    open.remove(&name);
                }
                (Ok(()), Some(verdict)) => why.push(format!("{name} is not changed yet: {}", verdict.message)),
                (Ok(()), None) => why.push(format!("{name} was started or changed just now")),
            }
        }
        if !open.is_empty() && is_late {
            return Err(timed_out(open.len(), all, DESIRED_STATE, why));
        }
        if !open.is_empty() {
            progress.print(waiting, &why);
            tokio::time::sleep_until(next_round).await;
        }
    }
    Ok(())
}

/// The verdicts by name, at the latest at `end`. `None` if the service is older than verdicts.
async fn verdicts(client: &Client, names: Vec<String>, end: Instant) -> Result<Option<BTreeMap<String, v1::Verdict>>, Failure> {
    let mut all = BTreeMap::new();
    for names in names.chunks(NAMES_IN_A_WAIT) {
        let timeout = end.saturating_duration_since(Instant::now()).try_into().ok();
        let request = v1::WaitTenantsRequest { names: names.to_vec(), timeout, ..Default::default() };
        match send!(client, "wait for tenants", placement, wait_tenants, request) {
            Err(roadstead_client::Error::Call { status, .. }) if status.code() == tonic::Code::Unimplemented => return Ok(None),
            answer => all.extend(answer?.verdicts.into_iter().map(|verdict| (verdict.name.clone(), verdict))),
        }
    }
    Ok(Some(all))
}

fn warn_of_short_trial(name: &str) {
    print_note!("warning: tenant/{name} runs, but --timeout was too short to see whether it keeps running for 8 s");
}

/// Like [`until_steady`], for an older service: asks the agent whether any object still differs from the desired state. `open` has the time
/// since which each tenant's objects are up to date; `None` while that is unknown.
async fn until_steady_by_diffs(client: &Client, mut open: BTreeMap<String, Option<Instant>>, waiting: Waiting) -> Result<(), Failure> {
    let (all, mut progress) = (open.len(), Progress::default());
    // Tenants without a change that have shown no trouble. A short time limit ends their trial, and does not fail them.
    let mut unsuspected: BTreeSet<String> = open.iter().filter(|(_, since)| since.is_some()).map(|(name, _)| name.clone()).collect();
    // For each tenant that is not ready, the last known reason.
    let mut why = BTreeMap::new();
    while !open.is_empty() {
        let unknown: Vec<String> = open.iter().filter(|(_, since)| since.is_none()).map(|(name, _)| name.clone()).collect();
        let mut answers = futures::stream::iter(unknown.into_iter().map(|name| async move {
            let answer = tokio::time::timeout(waiting.left(), check_carried_out(client, &name)).await;
            (name, answer.ok())
        }))
        .buffer_unordered(ASKED_AT_A_TIME);
        while let Some((name, answer)) = answers.next().await {
            match answer {
                Some(Ok(())) => {
                    why.remove(&name);
                    open.insert(name, Some(Instant::now()));
                }
                Some(Err(reason)) => drop(why.insert(name.clone(), format!("{name} is not changed yet: {reason}"))),
                None => {
                    why.entry(name)
                        .or_insert_with_key(|name| format!("{name} is not changed yet: the agent of its cluster did not answer in time"));
                }
            }
        }
        let (settled, tenants) = settled_before(&open, read_tenants(client, &open.keys().cloned().collect())).await;
        let is_late = waiting.is_over();
        for (name, tenant) in tenants? {
            let runs = tenant.as_ref().is_some_and(|tenant| status::shown_phase(tenant) == status::RUNNING);
            let has_warning = tenant.as_ref().and_then(|tenant| tenant.status.as_ref()).is_some_and(|status| status.trouble.is_some());
            match check_state(&name, tenant.as_ref()) {
                // Kubernetes shows only some time after a change that it keeps the old pods.
                Ok(())
                    if runs
                        && has_warning
                        && !unsuspected.contains(&name)
                        && settled.contains(&name)
                        && check_carried_out(client, &name).await.is_err() =>
                {
                    open.insert(name, None);
                }
                Ok(()) if settled.contains(&name) || !runs || is_late && unsuspected.contains(&name) => {
                    if runs && !settled.contains(&name) {
                        warn_of_short_trial(&name);
                    }
                    why.remove(&name);
                    open.remove(&name);
                }
                Ok(()) => drop(why.entry(name).or_insert_with_key(|name| format!("{name} was started or changed just now"))),
                Err(unmet) => {
                    let reason = unmet.into_reason(&name)?;
                    // The time without trouble begins again.
                    open.entry(name.clone()).and_modify(|since| *since = since.map(|_| Instant::now()));
                    unsuspected.remove(&name);
                    why.insert(name, reason);
                }
            }
        }
        if !open.is_empty() && is_late {
            return Err(timed_out(open.len(), all, DESIRED_STATE, why.into_values().collect()));
        }
        if !open.is_empty() {
            progress.print(waiting, why.values());
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
    Ok(())
}

/// Runs `read`. Also returns the tenants whose objects had been up to date for [`SETTLE_TIME`] before the read began. The duration of the
/// read does not count, because a slow read may return the state from when it began.
async fn settled_before<T>(open: &BTreeMap<String, Option<Instant>>, read: impl Future<Output = T>) -> (BTreeSet<String>, T) {
    let settled = open.iter().filter(|(_, since)| since.is_some_and(|since| since.elapsed() >= SETTLE_TIME));
    let settled: BTreeSet<String> = settled.map(|(name, _)| name.clone()).collect();
    (settled, read.await)
}

/// Checks that all objects of a tenant in its cluster are up to date.
///
/// # Errors
/// Some objects still differ, or the agent does not answer.
async fn check_carried_out(client: &Client, name: &str) -> Result<(), String> {
    let request = v1::DiffTenantRequest { name: name.to_owned(), spec: None, class: None };
    let answer = send!(client, &format!("diff tenant/{name} in its cluster"), placement, diff_tenant, request).map_err(Failure::from);
    let answer = match answer {
        Ok(answer) => answer,
        Err(failure) if failure.exit == Exit::Permission => return check_verdict(client, name).await,
        Err(failure) => return Err(failure.message),
    };
    match &answer.objects[..] {
        [] => Ok(()),
        [one] if !one.note.is_empty() => Err(format!("{}: {}", one.object, one.note)),
        [one] => Err(format!("{} still differs", one.object)),
        [first, more @ ..] => Err(format!("{} and {} more objects still differ", first.object, more.len())),
    }
}

/// Like [`check_carried_out`], for a role that may not compare objects. An older service has no verdict, so only the tenant's status counts.
async fn check_verdict(client: &Client, name: &str) -> Result<(), String> {
    let found = verdicts(client, vec![name.to_owned()], Instant::now() + POLL).await.map_err(|failure| failure.message)?;
    let open = found.into_iter().flatten().find(|(_, it)| !matches!(it.reason(), Reason::Unspecified | Reason::Settling));
    open.map_or(Ok(()), |(_, verdict)| Err(verdict.message))
}

/// Waits until each tenant has `reached` a state once. `aim` describes that state in the message of a time-out.
pub(super) async fn until(
    client: &Client,
    names: &[String],
    waiting: Waiting,
    aim: &str,
    reached: impl Fn(&str, Option<&v1::Tenant>) -> Result<(), Unmet>,
) -> Result<(), Failure> {
    let mut open: BTreeSet<String> = names.iter().cloned().collect();
    let (mut warnings, mut progress) = (Warnings::default(), Progress::default());
    let (mut clusters, mut awaits_report) = (Vec::new(), true);
    let mut deleted = BTreeMap::new();
    while !open.is_empty() {
        if std::mem::take(&mut awaits_report) {
            // A certificate that may not list clusters relies on the tenant's status.
            clusters = client.clusters(false).await.unwrap_or_default();
        }
        let mut why = Vec::new();
        let found = read_tenants(client, &open).await?;
        let gone: Vec<_> = found.iter().filter(|(_, tenant)| tenant.is_none()).filter_map(|(name, _)| deleted.remove_entry(name)).collect();
        if !gone.is_empty() {
            let present = client.clusters(false).await.ok();
            gone.iter().try_for_each(|(name, last): &(String, _)| check_removed(name, last, present.as_deref()))?;
        }
        for (name, tenant) in found {
            if let Some(tenant) = &tenant {
                warnings.print_new(client, tenant).await;
                deleted.extend(status::deletion(tenant).and_then(|_| Some((name.clone(), tenant.status.clone()?))));
            }
            let heard = tenant.as_ref().map_or(Ok(()), |tenant| check_heard(tenant, &clusters));
            awaits_report |= heard.is_err();
            match reached(&name, tenant.as_ref()).and(heard.map_err(Unmet::Yet)) {
                Ok(()) => drop(open.remove(&name)),
                Err(unmet) => why.push(unmet.into_reason(&name)?),
            }
        }
        if !open.is_empty() && waiting.is_over() {
            return Err(timed_out(open.len(), names.len(), aim, why));
        }
        if !open.is_empty() {
            progress.print(waiting, &why);
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

/// Checks that its agent has removed a deleted tenant which has just disappeared. `forget` and failovers drop such a tenant without a report.
/// `last` is the tenant's last status, and `clusters` is `None` if they cannot be listed.
fn check_removed(name: &str, last: &v1::TenantStatus, clusters: Option<&[v1::Cluster]>) -> Result<(), Failure> {
    let Some(v1::Binding { cluster, .. }) = &last.binding else { return Ok(()) };
    let reports = |known: &v1::Cluster| known.name == *cluster && known.status.as_ref().is_none_or(|status| !status.silent);
    if clusters.map_or(!last.cluster_silent, |all| all.iter().any(reports)) {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "tenant/{name} is no longer known, but may still run or have volumes in {cluster}, which is forgotten or silent"
    ))
    .hint("if that cluster still exists, an operator must delete the tenant's namespace there"))
}

/// The reasons that `--watch` has printed last, without their numbers.
#[derive(Default)]
struct Progress(Vec<String>);

impl Progress {
    /// Prints what the first tenants wait for, if that is new.
    fn print<'a>(&mut self, waiting: Waiting, reasons: impl IntoIterator<Item = &'a String>) {
        let printed = std::mem::take(&mut self.0);
        for reason in reasons.into_iter().take(MAX_NAMED).filter(|_| waiting.is_watch()) {
            let (name, rest) = reason.split_once(' ').unwrap_or_default();
            let key = format!("{name} {}", rest.replace(char::is_numeric, ""));
            if !printed.contains(&key) {
                print_note!("tenant/{reason}");
            }
            self.0.push(key);
        }
    }
}

/// Whether a cluster's agent has not reported to the present leader, or since a restore. The cluster may be silent meanwhile.
fn is_unheard(cluster: &v1::Cluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.has_agent && status.last_contact.is_none())
}

/// Checks that the phase of a tenant is not older than the leader's term, and does not come from a restored backup.
fn check_heard(tenant: &v1::Tenant, clusters: &[v1::Cluster]) -> Result<(), String> {
    let Some(v1::TenantStatus { binding: Some(v1::Binding { cluster, .. }), .. }) = &tenant.status else { return Ok(()) };
    if clusters.iter().any(|known| known.name == *cluster && is_unheard(known)) {
        let doubt = if should_stop(tenant) || status::deletion(tenant).is_some() { "may still run" } else { "may not run" };
        return Err(format!("{} {doubt}: the agent of {cluster} has not reported to the present leader yet", tenant.name));
    }
    Ok(())
}

/// The failure of a time-out. Lists the reasons for the first tenants.
fn timed_out(waiting: usize, all: usize, aim: &str, why: Vec<String>) -> Failure {
    let shown = why.into_iter().take(MAX_NAMED).collect::<Vec<_>>().join("\n  ");
    let message = format!("{waiting} of {all} tenants are not {aim} yet:\n  {shown}");
    Failure::new(Exit::Unavailable, message).hint("`roadstead describe tenant NAME` shows details, and `roadstead explain NAME` why a tenant is Pending; to wait longer, add --timeout")
}

/// Reads tenants by name. A tenant that does not exist is `None`.
pub(super) async fn read_tenants(client: &Client, names: &BTreeSet<String>) -> Result<Vec<(String, Option<v1::Tenant>)>, Failure> {
    if names.len() > MANY {
        let mut all: BTreeMap<String, v1::Tenant> =
            client.tenants("", false, usize::MAX).await?.into_iter().map(|tenant| (tenant.name.clone(), tenant)).collect();
        return Ok(names.iter().map(|name| (name.clone(), all.remove(name))).collect());
    }
    let mut found = Vec::new();
    for name in names {
        match client.tenant(name, false).await.map_err(Failure::from) {
            Ok(tenant) => found.push((name.clone(), Some(tenant))),
            Err(failure) if failure.exit == Exit::NotFound => found.push((name.clone(), None)),
            Err(failure) => return Err(failure),
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_that_disappears_with_its_cluster_does_not_count_as_removed() {
        let binding = Some(v1::Binding { cluster: "eu-1".to_owned(), ..Default::default() });
        let last = v1::TenantStatus { binding, cluster_silent: true, ..Default::default() };
        let is_removed = |name: &str, silent| {
            let status = Some(v1::ClusterStatus { silent, ..Default::default() });
            check_removed("acme", &last, Some(&[v1::Cluster { name: name.to_owned(), status, ..Default::default() }])).is_ok()
        };
        assert_eq!([is_removed("eu-1", false), is_removed("eu-1", true), is_removed("eu-2", false)], [true, false, false]);
        assert!(check_removed("acme", &last, None).is_err());
    }

    #[test]
    fn a_tenant_that_its_move_is_stopping_is_not_hibernated_yet() {
        let tenant = |stage: v1::MigrationStage| v1::Tenant {
            spec: Some(v1::TenantSpec { desired: v1::Desired::Hibernated.into(), ..Default::default() }),
            status: Some(v1::TenantStatus {
                phase: v1::Phase::Placed.into(),
                r#move: Some(v1::TenantMove { stage: stage.into(), ..Default::default() }),
                ..Default::default()
            }),
            ..Default::default()
        };
        assert!(check_state("a", Some(&tenant(v1::MigrationStage::Quiesce))).is_err());
        assert_eq!(check_state("a", Some(&tenant(v1::MigrationStage::FinalCopy))), Ok(()));
    }

    #[test]
    fn the_status_in_a_restored_backup_ends_no_wait() {
        let tenant = |restoring| v1::Tenant {
            spec: Some(v1::TenantSpec::default()),
            status: Some(v1::TenantStatus { phase: v1::Phase::Running.into(), restoring, ..Default::default() }),
            ..Default::default()
        };
        assert_eq!(check_state("a", Some(&tenant(false))), Ok(()));
        assert!(matches!(check_state("a", Some(&tenant(true))), Err(Unmet::Yet(why)) if why.contains("restored backup")));
    }

    #[test]
    fn a_lost_volume_ends_the_wait_unless_a_move_may_bring_it_back() {
        let check = |r#move| {
            let trouble = Some(v1::Trouble { kind: v1::trouble::Kind::VolumeLost.into(), ..Default::default() });
            let status = Some(v1::TenantStatus { phase: v1::Phase::Placed.into(), trouble, r#move, ..Default::default() });
            check_state("a", Some(&v1::Tenant { status, ..Default::default() }))
        };
        assert!(matches!([check(None), check(Some(v1::TenantMove::default()))], [Err(Unmet::Never(_)), Err(Unmet::Yet(_))]));
    }

    #[test]
    fn a_tenant_ends_no_wait_until_its_agent_has_reported_to_the_leader() {
        let binding = Some(v1::Binding { cluster: "b".to_owned(), ..Default::default() });
        let status = Some(v1::TenantStatus { phase: v1::Phase::Retained.into(), binding, ..Default::default() });
        let tenant = v1::Tenant { status, ..Default::default() };
        let check = |name: &str, last_contact| {
            let status = Some(v1::ClusterStatus { has_agent: true, last_contact, ..Default::default() });
            check_heard(&tenant, &[v1::Cluster { name: name.to_owned(), status, ..Default::default() }]).is_ok()
        };
        assert_eq!([check("b", None), check("b", Some(v1::Contact::default())), check("a", None)], [false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_read_does_not_count_as_time_without_trouble() {
        let waiting = BTreeMap::from([("changed".to_owned(), Some(Instant::now())), ("differs".to_owned(), None)]);
        let (settled, ()) = settled_before(&waiting, tokio::time::sleep(2 * SETTLE_TIME)).await;
        assert!(settled.is_empty(), "{settled:?}");
        let (settled, ()) = settled_before(&waiting, std::future::ready(())).await;
        assert_eq!(settled, BTreeSet::from(["changed".to_owned()]));
    }
}
