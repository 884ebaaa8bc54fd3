//! `roadstead-sim`: runs many seeds, or one seed with a trace of all events.

use std::ops::ControlFlow;

use clap::Parser;
use roadstead_consensus::config::Sabotage;
use roadstead_core::sabotage::Fault;
use roadstead_simulations::focus::Focus;
use roadstead_simulations::planted::PlantedFault;
use roadstead_simulations::seeds;

/// Runs the crates core and consensus in virtual time, with random faults from a seed.
#[derive(Parser)]
#[command(name = "roadstead-sim")]
struct Arguments {
    /// Run this seed.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Run the seeds FIRST..END; END is not included.
    #[arg(long, default_value = "0..2000")]
    seeds: String,
    /// Run only the seeds in which the operator uses all features at once.
    #[arg(long, conflicts_with_all = ["seed", "sabotage"])]
    all_features: bool,
    /// Print each violation and go on, instead of stopping at the first.
    #[arg(long, conflicts_with = "seed")]
    keep_going: bool,
    /// Plant a fault: report-sync-too-early, act-on-older-intents, recreate-lost-volumes, report-complete-too-early, never-repeat-reports,
    /// report-gone-too-early, ignore-spending-limit, ignore-monthly-limit, ignore-egress,
    /// report-during-work, ignore-removal-limit, forget-removals-on-restart, delete-orphans, release-silent-tenants,
    /// forget-silent-clusters, accept-old-copies, switch-without-verification, forget-reservation, delete-source-early, accept-old-stopped,
    /// accept-old-readiness, ignore-failed-tenants, apply-undoes-rollout, release-sleepers-early, forget-growth-in-dry-run,
    /// forget-moves-of-old-leader, ignore-owner-limit, ignore-windows,
    /// ignore-budget, ignore-time-budget, repeat-failed-move, forget-waiting-moves, overlap-plans, lose-data-unasked, lift-any-cordon,
    /// hide-late-tenants, restart-stopped-rollout, release-cohort-untried, keep-rebalancing, wait-for-later-plans, wait-out-lasting-error,
    /// answer-before-commit, decide-before-first-entry, count-without-reservations, lose-request-ids-in-snapshot,
    /// forget-fence, skip-save, report-write-too-early, order-backups-by-clock, expire-by-cluster-clock, shorten-without-order,
    /// trust-future-dates.
    #[arg(long)]
    sabotage: Option<String>,
    /// With --seed: print all events.
    #[arg(long, requires = "seed")]
    trace: bool,
}

fn planted(name: &str) -> anyhow::Result<PlantedFault> {
    Ok(match name {
        "report-sync-too-early" => PlantedFault::ReportSyncTooEarly,
        "act-on-older-intents" => PlantedFault::ActOnOlderIntents,
        "recreate-lost-volumes" => PlantedFault::RecreateLostVolumes,
        "report-complete-too-early" => PlantedFault::ReportCompleteTooEarly,
        "report-gone-too-early" => PlantedFault::ReportGoneTooEarly,
        "ignore-spending-limit" => PlantedFault::InCore(Fault::IgnoreSpendingLimit),
        "ignore-monthly-limit" => PlantedFault::InCore(Fault::IgnoreMonthlyLimit),
        "ignore-egress" => PlantedFault::InCore(Fault::IgnoreEgress),
        "never-repeat-reports" => PlantedFault::NeverRepeatReports,
        "report-during-work" => PlantedFault::ReportDuringWork,
        "ignore-removal-limit" => PlantedFault::IgnoreRemovalLimit,
        "forget-removals-on-restart" => PlantedFault::ForgetRemovalsOnRestart,
        "delete-orphans" => PlantedFault::DeleteOrphans,
        "release-silent-tenants" => PlantedFault::ReleaseSilentTenants,
        "forget-silent-clusters" => PlantedFault::ForgetSilentClusters,
        "accept-old-copies" => PlantedFault::AcceptOldCopies,
        "skip-save" => PlantedFault::SkipSave,
        "report-write-too-early" => PlantedFault::ReportWriteTooEarly,
        "order-backups-by-clock" => PlantedFault::InCore(Fault::OrderBackupsByClock),
        "expire-by-cluster-clock" => PlantedFault::InCore(Fault::ExpireByClusterClock),
        "trust-future-dates" => PlantedFault::InCore(Fault::TrustFutureDates),
        "shorten-without-order" => PlantedFault::InCore(Fault::ShortenWithoutOrder),
        "switch-without-verification" => PlantedFault::InCore(Fault::SwitchWithoutVerification),
        "forget-reservation" => PlantedFault::InCore(Fault::ForgetReservation),
        "delete-source-early" => PlantedFault::InCore(Fault::DeleteSourceEarly),
        "accept-old-stopped" => PlantedFault::InCore(Fault::AcceptOldStopped),
        "accept-old-readiness" => PlantedFault::InCore(Fault::AcceptOldReadiness),
        "ignore-failed-tenants" => PlantedFault::InCore(Fault::IgnoreFailedTenants),
        "apply-undoes-rollout" => PlantedFault::InCore(Fault::ApplyUndoesRollout),
        "release-sleepers-early" => PlantedFault::InCore(Fault::ReleaseSleepersEarly),
        "forget-sleep-in-usage" => PlantedFault::InCore(Fault::ForgetSleepInUsage),
        "forget-growth-in-dry-run" => PlantedFault::InCore(Fault::ForgetGrowthInDryRun),
        "forget-moves-of-old-leader" => PlantedFault::InCore(Fault::ForgetMovesOfOldLeader),
        "ignore-owner-limit" => PlantedFault::InCore(Fault::IgnoreOwnerLimit),
        "ignore-windows" => PlantedFault::InCore(Fault::IgnoreWindows),
        "ignore-budget" => PlantedFault::InCore(Fault::IgnoreBudget),
        "ignore-time-budget" => PlantedFault::InCore(Fault::IgnoreTimeBudget),
        "repeat-failed-move" => PlantedFault::InCore(Fault::RepeatFailedMove),
        "forget-waiting-moves" => PlantedFault::InCore(Fault::ForgetWaitingMoves),
        "overlap-plans" => PlantedFault::InCore(Fault::OverlapPlans),
        "lose-data-unasked" => PlantedFault::InCore(Fault::LoseDataUnasked),
        "lift-any-cordon" => PlantedFault::InCore(Fault::LiftAnyCordon),
        "hide-late-tenants" => PlantedFault::InCore(Fault::HideLateTenants),
        "restart-stopped-rollout" => PlantedFault::InCore(Fault::RestartStoppedRollout),
        "release-cohort-untried" => PlantedFault::InCore(Fault::ReleaseCohortUntried),
        "keep-rebalancing" => PlantedFault::InCore(Fault::KeepRebalancing),
        "wait-for-later-plans" => PlantedFault::InCore(Fault::WaitForLaterPlans),
        "wait-out-lasting-error" => PlantedFault::InCore(Fault::WaitOutLastingError),
        "answer-before-commit" => PlantedFault::InReplica(Sabotage::AnswerBeforeCommit),
        "decide-before-first-entry" => PlantedFault::InReplica(Sabotage::DecideBeforeFirstEntry),
        "count-without-reservations" => PlantedFault::InReplica(Sabotage::CountWithoutReservations),
        "lose-request-ids-in-snapshot" => PlantedFault::InReplica(Sabotage::LoseRequestIdsInSnapshot),
        "forget-fence" => PlantedFault::InReplica(Sabotage::ForgetFence),
        other => anyhow::bail!("there is no planted fault {other:?}; see --help for all names"),
    })
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let planted = arguments.sabotage.as_deref().map(planted).transpose()?;
    if let Some(seed) = arguments.seed {
        let verdict = seeds::run(seed, planted, arguments.trace);
        verdict.trace.iter().for_each(|line| println!("{line}"));
        println!("seed {seed}: hash {:016x}, {:?}", verdict.hash, verdict.stats);
        return verdict.violation.map_or(Ok(()), |rule| Err(anyhow::anyhow!(rule)));
    }
    let bounds = arguments.seeds.split_once("..").map(|(first, end)| (first.parse(), end.parse()));
    let Some((Ok(first), Ok(end))) = bounds else { anyhow::bail!("--seeds must have the form FIRST..END, for example 0..2000") };
    let wanted = |seed| !arguments.all_features || Focus::of_seed(seed) == Some(Focus::Everything);
    let summary = seeds::run_all(first..end, planted, wanted, |rule| {
        if !arguments.keep_going {
            return ControlFlow::Break(());
        }
        println!("{rule}");
        ControlFlow::Continue(())
    });
    println!("{} seeds, {:?}", summary.seeds, summary.stats);
    summary.first.and_then(|first| first.violation).map_or(Ok(()), |rule| Err(anyhow::anyhow!(rule)))
}
