//! The fleets, goals and budgets of the benchmarks, drawn from fixed seeds.

use anyhow::Result;
use roadstead_core::model::goals::{Budget, Goals};
use roadstead_core::planner::Kind;

use super::fleet::{CLASSES, Fleet, GIB, Shape, Site, load_of};
use crate::chance::Chance;

/// Sizes of volumes in GiB. Frequent sizes are listed several times.
const SIZES: [u64; 8] = [2, 10, 10, 10, 40, 40, 40, 150];

/// What is planned.
pub(super) struct Scenario<'a> {
    pub(super) name: &'static str,
    pub(super) fleet: &'a Fleet,
    pub(super) kind: Kind,
    pub(super) goals: Goals,
    pub(super) budget: Budget,
}

/// Tenants of the first `classes` classes. One in twenty is hibernated, and this percentage of the others must stay in its region.
fn tenants(chance: &mut Chance, count: usize, classes: usize, regional_percent: usize) -> Vec<Shape> {
    let shape = |_| {
        let is_hibernated = chance.percent(5);
        let is_regional = !is_hibernated && chance.percent(regional_percent);
        Shape { class: chance.below(classes), gib: *chance.pick(&SIZES), is_hibernated, is_regional }
    };
    (0..count).map(shape).collect()
}

/// Clusters in three regions with 1,000 tenants on average. One in 25 is 20 to 120 tenants above its mark of 1,080. These
/// clusters are in the first region, whose other clusters are nearly at their marks.
pub(super) fn large_fleet(clusters: usize) -> Result<Fleet> {
    let mut chance = Chance::new(1);
    let site = |number: usize| {
        let region = if number.is_multiple_of(25) { 0 } else { chance.below(3) };
        let (least, range) = if number.is_multiple_of(25) {
            (1100, 101)
        } else if region == 0 {
            (1040, 41)
        } else {
            (895, 135)
        };
        let count = least + chance.below(range);
        let limits =
            [1_250_000 + 100_000 * chance.below(4) as u64, (2400 + 200 * chance.below(4) as u64) * GIB, 5000, 80_000 * GIB, 2000, 1200];
        Site { limits, high_water: 1080, region, price_micros: 0, tenants: tenants(&mut chance, count, 3, 20) }
    };
    Fleet::new((0..clusters).map(site).collect())
}

/// The default goals, with budgets in which the moves, the bytes, or bytes and money run out.
pub(super) fn large(fleet: &Fleet) -> Vec<Scenario<'_>> {
    let clusters = fleet.sites.len() as u64;
    let budgets =
        [("moves", 2 * clusters, 40, 1_000_000), ("bytes", 3 * clusters, 8, 1_000_000), ("bytes and money", 2 * clusters, 12, 20_000)];
    let scenario = |(name, moves, gib, micros): (&'static str, u64, u64, u64)| {
        let (moves, bytes, money_micros) = (Some(moves as u32), Some(gib * clusters * GIB), Some(micros * clusters));
        Scenario {
            name,
            fleet,
            kind: Kind::Rebalance,
            goals: Goals::DEFAULT,
            budget: Budget { moves, bytes, money_micros, ..Budget::DEFAULT },
        }
    };
    budgets.map(scenario).into()
}

/// 3 to 12 clusters with caps of 10 to 16 tenants, in two regions. The first cluster and about a third of the others are nearly full.
pub(super) fn small_fleet(seed: u64) -> Result<Fleet> {
    let mut chance = Chance::new(seed);
    let clusters = 3 + chance.below(10);
    let site = |number: usize| {
        let cap = 10 + chance.below(7);
        let count = if number == 0 || chance.percent(30) { cap - chance.below(2) } else { 2 + chance.below(cap - 4) };
        let tenants = tenants(&mut chance, count, 3, 20);
        let (load, cap) = (load_of(&tenants), cap as u64);
        let [cpu, gib] = [cap * (800 + 100 * chance.below(6) as u64), cap * (2 + chance.below(2) as u64)];
        let limits = [cpu.max(load[0]), (gib * GIB).max(load[1]), 1000, 10_000 * GIB, 1000, cap];
        let price_micros = if seed % 5 == 3 && chance.percent(40) { 20_000 } else { 0 };
        Site { limits, high_water: cap * 4 / 5, region: chance.below(2), price_micros, tenants }
    };
    Fleet::new((0..clusters).map(site).collect())
}

/// Five combinations of goals and budgets take turns.
pub(super) fn small(fleet: &Fleet, seed: u64) -> Scenario<'_> {
    let (name, goals, budget) = match seed % 5 {
        0 => ("default goals", Goals::DEFAULT, Budget::DEFAULT),
        1 => ("few moves", Goals::DEFAULT, Budget { moves: Some(fleet.sites.len() as u32 / 2 + 1), ..Budget::DEFAULT }),
        2 => ("few bytes", Goals::DEFAULT, Budget { bytes: Some(60 * GIB), money_micros: Some(300_000), ..Budget::DEFAULT }),
        3 => ("cheaper pools", Goals { cheaper_pools_hours: 100, ..Goals::DEFAULT }, Budget::DEFAULT),
        _ => ("fewer clusters", Goals { even: 0, fewer_clusters: 1000, ..Goals::DEFAULT }, Budget::DEFAULT),
    };
    Scenario { name, fleet, kind: Kind::Rebalance, goals, budget }
}

/// A full cluster of 1,000 tenants and nine clusters at 90 %, and the name of what is scarce.
pub(super) fn full_fleet(seed: u64) -> Result<(&'static str, Fleet)> {
    let mut chance = Chance::new(seed);
    let (name, tenant_cap, regional_percent) =
        [("tenant caps", 1000, 0), ("resources", 1200, 0), ("resources, regions", 1200, 25)][seed as usize % 3];
    let site = |number: usize| {
        let (count, percent) = if number == 0 { (1000, 100) } else { (900, 90) };
        let tenants = tenants(&mut chance, count, CLASSES.len(), regional_percent);
        let [cpu, memory, pods, storage, ..] = load_of(&tenants).map(|amount| amount * 100 / percent);
        let tenant_cap = if number == 0 { 1000 } else { tenant_cap };
        Site { limits: [cpu, memory, pods, storage, 2000, tenant_cap], high_water: 900, region: number % 3, price_micros: 0, tenants }
    };
    Ok((name, Fleet::new((0..10).map(site).collect())?))
}

pub(super) fn drain<'a>(fleet: &'a Fleet, name: &'static str) -> Scenario<'a> {
    let full = fleet.state.cluster("c0").expect("the fleet has clusters").id;
    Scenario { name, fleet, kind: Kind::Drain(full), goals: Goals::DEFAULT, budget: Budget::DEFAULT }
}
