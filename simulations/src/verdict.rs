//! The result of a run.

use crate::focus::FocusStats;

/// Counts of events in a run. They show that the faults really occurred.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// All events.
    pub events: u64,
    /// Answers that callers received.
    pub answers: u64,
    /// Events of roll-outs and plans.
    pub focused: FocusStats,
    /// Starts of replicas.
    pub starts: u64,
    /// How often a replica installed a snapshot from another replica.
    pub snapshot_installs: u64,
    /// Restores that took effect.
    pub restores: u64,
    /// Restores of a backup from before a tenant began to move.
    pub restores_before_moves: u64,
    /// Restores of a backup in which a tenant moves.
    pub restores_during_moves: u64,
    /// Restores of a backup in which a tenant's migration has ended.
    pub restores_after_moves: u64,
    /// Rented clusters that got an agent.
    pub rented_clusters: u64,
    /// Rented clusters with an agent that were deleted again.
    pub returned_clusters: u64,
    /// Reports that a provider has failed or is out of quota.
    pub failed_orders: u64,
    /// Planned moves whose egress counted against a monthly limit.
    pub limited_moves: u64,
    /// Rounds in which a program reported rented clusters to a restored service.
    pub restored_orders: u64,
    /// Actions in clusters.
    pub actions: u64,
    /// Removals that began because an operator had approved them.
    pub approved_removals: u64,
    /// How often a cluster was marked as silent.
    pub silences: u64,
    /// How often a silent cluster reported again.
    pub ended_silences: u64,
    /// How often an agent began work while the other agent of its cluster was working.
    pub concurrent_agents: u64,
    /// Received intents that were older than an intent on which an agent of the cluster had already acted.
    pub outdated_intents: u64,
    /// Namespaces that no intent named at the end of the run.
    pub orphans: u64,
    /// Orphans with running pods; a restore had undone their placement.
    pub running_orphans: u64,
    /// Migrations that ended in their target.
    pub moves: u64,
    /// Migrations that ended in their source.
    pub aborted_moves: u64,
    /// Migrations in the other direction, after the tenant had been switched.
    pub returns: u64,
    /// Old copies that tenants left when they moved on in their soak time.
    pub old_copies: u64,
    /// Migrations that went on because an operator confirmed that the tenant does not run in its source.
    pub confirmed_stops: u64,
    /// Disks that a target attached instead of copying them.
    pub handed_over_disks: u64,
    /// Errors of copies that will not pass.
    pub lasting_errors: u64,
}

impl Stats {
    /// Adds the numbers of another run.
    pub fn add(&mut self, other: &Self) {
        let Self {
            events,
            answers,
            focused,
            starts,
            snapshot_installs,
            restores,
            restores_before_moves,
            restores_during_moves,
            restores_after_moves,
            rented_clusters,
            returned_clusters,
            failed_orders,
            limited_moves,
            restored_orders,
            actions,
            approved_removals,
            silences,
            ended_silences,
            concurrent_agents,
            outdated_intents,
            orphans,
            running_orphans,
            moves,
            aborted_moves,
            returns,
            old_copies,
            confirmed_stops,
            handed_over_disks,
            lasting_errors,
        } = *other;
        self.events += events;
        self.answers += answers;
        self.focused.add(focused);
        self.starts += starts;
        self.snapshot_installs += snapshot_installs;
        self.restores += restores;
        self.restores_before_moves += restores_before_moves;
        self.restores_during_moves += restores_during_moves;
        self.restores_after_moves += restores_after_moves;
        self.rented_clusters += rented_clusters;
        self.returned_clusters += returned_clusters;
        self.failed_orders += failed_orders;
        self.limited_moves += limited_moves;
        self.restored_orders += restored_orders;
        self.actions += actions;
        self.approved_removals += approved_removals;
        self.silences += silences;
        self.ended_silences += ended_silences;
        self.concurrent_agents += concurrent_agents;
        self.outdated_intents += outdated_intents;
        self.orphans += orphans;
        self.running_orphans += running_orphans;
        self.moves += moves;
        self.aborted_moves += aborted_moves;
        self.returns += returns;
        self.old_copies += old_copies;
        self.confirmed_stops += confirmed_stops;
        self.handed_over_disks += handed_over_disks;
        self.lasting_errors += lasting_errors;
    }
}

/// How a run ended.
#[derive(Clone, Debug)]
pub struct Verdict {
    pub seed: u64,
    /// The violated rule and when it was violated; `None` if the run was sound.
    pub violation: Option<String>,
    /// A hash of all events. The same seed gives the same hash.
    pub hash: u64,
    /// A line for each event, if requested.
    pub trace: Vec<String>,
    /// Counts of events in the run.
    pub stats: Stats,
}
