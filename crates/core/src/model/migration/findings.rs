//! What movers find out while they copy: whether a trouble will pass, and how the copy differs from the original. Requires
//! [`crate::model::FeatureLevel::MOVER_FINDINGS`].

use serde::{Deserialize, Serialize};

use super::Migration;
use crate::model::{Epoch, MAX_WHY_BYTES, Millis, Name, Revision, TenantId, Timestamp, one_line};

/// The maximum number of differences that one mover reports.
pub const MAX_DIFFERENCES: usize = 16;

/// A trouble that returns within this time, without a verified round in between, continues the earlier trouble. Otherwise a mover that
/// sends some data before each failure would never be given up.
const RELAPSE_WITHIN: Millis = Millis::from_secs(300);

/// Whether a trouble will pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outlook {
    /// The next attempt may succeed, for example after a lost connection.
    #[default]
    MayPass,
    /// The trouble lasts until an operator provides something, for example space in a full volume. The move can then continue.
    NeedsOperator,
    /// Every attempt will fail, for example because the target cannot store a file.
    Lasts,
}

/// What one mover has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// Why the mover cannot continue, in at most [`crate::model::MAX_TROUBLE_BYTES`], and whether this will pass.
    pub trouble: Option<(String, Outlook)>,
    /// How the copy differs from the original, and what it leaves out. See [`bounded_differences`] for the limits.
    pub differences: Vec<String>,
}

/// The findings of one tenant's mover in the reporting cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedFindings {
    pub id: TenantId,
    /// The epoch that the agent acts on. The report is ignored if the place has another epoch.
    pub epoch: Epoch,
    /// Replaces the mover's earlier findings.
    pub findings: Findings,
}

/// A report about the findings of the movers in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FindingsReport {
    /// The first version.
    V1 {
        cluster: Name,
        /// UID of the cluster's `kube-system`. A report with a different UID comes from a copy of the cluster, and is rejected.
        uid: String,
        /// One entry for each tenant whose findings changed.
        movers: Vec<ObservedFindings>,
    },
}

/// The stored findings of one mover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownFindings {
    pub(crate) findings: Findings,
    /// When the present or the last trouble began.
    pub(crate) trouble_began: Timestamp,
    /// When the last trouble ended; `None` during a trouble, and before the first.
    trouble_ended: Option<Timestamp>,
}

/// The stored findings of both movers of a migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StoredFindings {
    V1 { migration: Revision, source: KnownFindings, target: KnownFindings },
}

impl KnownFindings {
    /// The record after the mover has reported `findings`.
    pub(crate) fn followed_by(&self, findings: &Findings, migration: &Migration, now: Timestamp) -> Self {
        let has_recovered = migration.copied_until.is_some_and(|round| round > self.trouble_began);
        let is_relapse = !has_recovered && self.trouble_ended.is_some_and(|ended| now.since(ended) < RELAPSE_WITHIN);
        let (trouble_began, trouble_ended) = match (&self.findings.trouble, &findings.trouble) {
            (None, None) => (self.trouble_began, self.trouble_ended),
            (Some(_), None) => (self.trouble_began, Some(now)),
            (None, Some(_)) if !is_relapse => (now, None),
            (_, Some(_)) => (self.trouble_began, None),
        };
        Self { findings: findings.clone(), trouble_began, trouble_ended }
    }
}

/// At most [`MAX_DIFFERENCES`] texts of one line and [`MAX_WHY_BYTES`] each. If texts are dropped, the last text counts them.
#[must_use]
pub fn bounded_differences(texts: &[String]) -> Vec<String> {
    let kept = if texts.len() > MAX_DIFFERENCES { MAX_DIFFERENCES - 1 } else { texts.len() };
    let rest = (kept < texts.len()).then(|| format!("{} further differences are not listed", texts.len() - kept));
    texts[..kept].iter().map(|text| one_line(text, MAX_WHY_BYTES)).chain(rest).collect()
}
