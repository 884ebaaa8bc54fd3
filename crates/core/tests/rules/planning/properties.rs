//! What holds for every plan, checked on fleets that are drawn from fixed seeds. A failure prints its fleet as a scenario.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use roadstead_core::model::goals::{Budget, Points};
use roadstead_core::model::{Ask, ClusterId};
use roadstead_core::planner::{Kind, Reason};

use super::execution::{all_at_once, begin, finish};
use super::script::Script;
use crate::common::Fleet;

const SEEDS: u64 = 200;

/// Each scenario, and its script after the plan was made.
static CASES: LazyLock<Vec<(String, Script)>> =
    LazyLock::new(|| (0..SEEDS).map(scenario).map(|text| (text.clone(), Script::of(&text))).collect());

fn scenario(seed: u64) -> String {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut below = |bound: u32| rng.random_range(0..bound);
    let mut lines = vec!["pool home egress=2".to_owned(), "pool cloud kind=burst order=1 price=3 egress=9".to_owned()];
    lines.extend(["class web", "class db cpu=1 memory=4 data=20", "class job cpu=4 memory=1 data=0"].map(str::to_owned));
    let clusters = 3 + below(3);
    for cluster in 0..clusters {
        let (cap, pool) = (6 + below(5), if cluster == 0 && below(2) == 0 || below(6) == 0 { "cloud" } else { "home" });
        let [mark, cpu, memory, region, zone, minor] = [cap - below(4), 8 + below(12), 8 + below(12), below(2), below(2), 34 + below(2)];
        lines.push(format!(
            "cluster c{cluster} cap={cap} mark={mark} shard-cap=4 cpu={cpu} memory={memory} region=r{region} zone=z{zone} pool={pool} \
             version=v1.{minor}.0 rent=20"
        ));
        for number in 0..below(cap + 1).max(if cluster == 0 { 5 } else { 0 }) {
            let special = match below(16) {
                0 => format!("pinned=c{cluster}"),
                1 => format!("region=r{region}"),
                2 | 3 => format!("apart=t{}-{}", below(clusters), below(3)),
                4 => format!("together=t{cluster}-0"),
                5 => "owner-limit=2".to_owned(),
                6 | 7 => "desired=hibernated".to_owned(),
                _ => String::new(),
            };
            let class = ["web", "web", "db", "job"][below(4) as usize];
            lines.push(format!("tenant t{cluster}-{number} in=c{cluster} class={class} owner=o{} {special}", below(3)));
        }
    }
    let goals = ["", "", "even=0 fewer-clusters=2000", "cheaper-pools=200", "spread-owners=300 spread-zones=200", "canary-owner=o1"];
    lines.push(format!("goals {}", goals[below(6) as usize]));
    lines.push(["", "", "", "survive cluster", "survive region"][below(5) as usize].to_owned());
    // The expected stop does not count, because the test's migrations change it.
    lines.push(format!("budget per-stop-second=0 {}", ["", "", "", "", "moves=3", "gib=22", "cents=10", "minutes=3"][below(8) as usize]));
    let kinds = ["rebalance", "rebalance", "rebalance", "drain c0", "drain c0", "fill c1", "evacuate c0 0", "upgrade c0", "home"];
    lines.push(format!("plan {}", kinds[seed as usize % kinds.len()]));
    lines.join("\n")
}

fn for_each_case(check: impl Fn(Script)) {
    for (text, script) in CASES.iter() {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| check(script.clone())));
        assert!(outcome.is_ok(), "in this scenario:\n{text}\n{:#?}", script.last.moves);
    }
}

/// By how much each cluster exceeds its tenant cap and the limit of each resource.
fn excess(fleet: &Fleet) -> BTreeMap<(ClusterId, usize), u64> {
    let (ledger, mut excess) = (fleet.state.ledger(), BTreeMap::new());
    for cluster in fleet.state.clusters() {
        let resources = ledger.used(cluster.id).saturating_sub(ledger.limit(cluster.id)).to_array();
        let tenants = ledger.tenants(cluster.id).saturating_sub(cluster.spec.tenant_cap);
        excess.extend(resources.into_iter().chain([tenants.into()]).enumerate().map(|(limit, amount)| ((cluster.id, limit), amount)));
    }
    excess
}

#[test]
fn the_fleets_need_many_kinds_of_moves() {
    let moves = || CASES.iter().flat_map(|(_, script)| &script.last.moves);
    let reasons: BTreeSet<Reason> = moves().map(|planned| planned.reason).collect();
    assert!(reasons.len() >= 12, "{reasons:?}");
    assert!(moves().filter(|planned| !planned.after.is_empty()).count() >= 10);
}

#[test]
fn every_prefix_respects_hard_limits_and_never_worsens_a_broken_one() {
    for_each_case(|mut script| {
        for planned in &script.last.moves {
            let before = excess(&script.fleet);
            begin(&mut script.fleet, planned);
            assert!(excess(&script.fleet).iter().all(|(limit, amount)| *amount <= before[limit]), "{} exceeds a limit", planned.tenant);
            finish(&mut script.fleet, planned);
        }
        script.fleet.check();
    });
}

#[test]
fn every_move_lowers_the_cost_by_its_gain_and_the_plan_pays_for_itself() {
    for_each_case(|mut script| {
        let (plan, mut cost) = (script.last.clone(), script.last.cost_before);
        script.budget = Budget { moves: Some(0), ..script.budget };
        for planned in &plan.moves {
            begin(&mut script.fleet, planned);
            finish(&mut script.fleet, planned);
            cost = Points(cost.0 - planned.gain.0);
            assert!(planned.gain >= Points(0), "{} makes the fleet worse", planned.tenant);
            assert_eq!(script.plan().expect("a plan").cost_before, cost, "after {}", planned.tenant);
        }
        let is_optional = matches!(script.kind, Kind::Rebalance | Kind::Fill(_) | Kind::Home(_));
        assert!(plan.moves.is_empty() || !is_optional || plan.gain() > plan.bar());
    });
}

#[test]
fn moves_need_to_wait_only_for_the_moves_that_they_name() {
    for_each_case(|mut script| all_at_once(&mut script.fleet, &script.last));
}

#[test]
fn a_plan_for_the_result_of_a_plan_is_empty() {
    for_each_case(|mut script| {
        let Budget { moves, bytes, time, money_micros, .. } = script.budget;
        if (moves, bytes, time, money_micros) == (None, None, None, None) {
            script.run("apply");
            assert_eq!(script.plan().expect("a plan").moves, []);
        }
    });
}

#[test]
fn no_plan_exceeds_its_budget_or_moves_a_pinned_tenant() {
    for_each_case(|Script { fleet, budget, last: plan, .. }| {
        assert!(budget.moves.is_none_or(|max| plan.moves.len() <= max as usize));
        assert!(budget.bytes.is_none_or(|max| plan.bytes() <= max));
        assert!(budget.time.is_none_or(|max| plan.time <= max));
        assert!(budget.money_micros.is_none_or(|max| plan.money_micros() <= max));
        assert!(plan.moves.iter().all(|planned| fleet.tenant(planned.tenant.as_str()).spec.constraints.cluster.is_none()));
    });
}

#[test]
fn a_drain_leaves_only_the_tenants_that_it_named() {
    for_each_case(|mut script| {
        let Kind::Drain(cluster) = script.kind else { return };
        script.run("apply");
        let left: Vec<_> = script.fleet.state.tenants_of_cluster(cluster).map(|tenant| tenant.id).collect();
        assert_eq!(left, script.last.stays.iter().map(|stay| stay.id).collect::<Vec<_>>());
        // The scheduler finds no place for them either.
        for stay in script.last.stays.iter().filter(|_| script.last.limited_by.is_none()) {
            script.fleet.refused(Ask::MoveTenant { name: stay.tenant.clone(), to: None, options: Default::default() });
        }
    });
}
