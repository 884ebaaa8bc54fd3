//! The policy's settings for plans. They are stored separately from [`crate::model::PolicySpec`], because earlier versions do not know them.

use serde::{Deserialize, Serialize};

use crate::model::goals::{Budget, Goals};
use crate::model::{Millis, Survive};

/// What the automatic rebalancer does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RebalancerMode {
    /// Nothing.
    Off,
    /// It stores plans, and an operator applies them.
    Propose,
    /// It stores plans and applies them.
    Apply,
}

/// The automatic rebalancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalancer {
    /// What the rebalancer does.
    pub mode: RebalancerMode,
    /// The shortest time between the end of one plan and the next plan. Each plan has the whole budget.
    pub every: Millis,
}

/// The policy's settings for plans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanPolicy {
    /// What plans try to achieve.
    pub goals: Goals,
    /// What one plan may spend, unless its request says otherwise.
    pub budget: Budget,
    /// No move of a plan begins while this number of tenants of the same owner move.
    pub moves_per_owner: u32,
    /// The failure for which the fleet keeps room.
    pub survive: Option<Survive>,
    /// The automatic rebalancer.
    pub rebalancer: Rebalancer,
}

impl PlanPolicy {
    /// The default settings: no headroom is kept, and no tenant moves unless an operator applies a plan.
    pub const DEFAULT: Self = Self {
        goals: Goals::DEFAULT,
        budget: Budget::DEFAULT,
        moves_per_owner: 10,
        survive: None,
        rebalancer: Rebalancer { mode: RebalancerMode::Off, every: Millis::from_secs(3600) },
    };
}

impl Default for PlanPolicy {
    fn default() -> Self {
        Self::DEFAULT
    }
}
