//! The options of a roll-out: its cohorts, and when it stops.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::limits::MAX_LABEL_LEN;
use crate::model::{Labels, Millis, Owner, Rejection};

/// The maximum number of cohorts of a roll-out.
pub const MAX_COHORTS: usize = 32;

/// A share in hundredths of a percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BasisPoints(pub u16);

impl BasisPoints {
    /// 100 %.
    pub const ALL: Self = Self(10_000);
}

impl fmt::Display for BasisPoints {
    /// Writes `5%` or `0.25%`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:02}", self.0 / 100, self.0 % 100);
        write!(f, "{}%", text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl FromStr for BasisPoints {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let number = text.strip_suffix('%')?;
            let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
            let has_digits = |part: &str, most: usize| (1..=most).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit());
            (has_digits(whole, 3) && has_digits(fraction, 2)).then_some(())?;
            format!("{whole}{fraction:0<2}").parse().ok().map(Self).filter(|share| *share <= Self::ALL)
        };
        read().ok_or_else(|| "write a percentage from 0% to 100% with at most two decimals, as in 5% or 0.25%".to_owned())
    }
}

/// Selects the tenants of one stage. A tenant belongs to the first cohort that selects it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cohort {
    /// As many tenants as are needed for this share of the class's tenants to have the version.
    Share(BasisPoints),
    /// The tenants of an owner.
    Owner(Owner),
    /// The tenants whose cluster has a label.
    Label {
        /// The label's key.
        key: String,
        /// The label's value.
        value: String,
    },
    /// The tenants that have a label, as key and value. Requires [`crate::model::FeatureLevel::BACKENDS`].
    TenantLabel((String, String)),
}

impl Cohort {
    /// The cohort for a label that is written as `key=value`.
    ///
    /// # Errors
    /// The text has another form.
    pub fn of_label(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() && key.len().max(value.len()) <= MAX_LABEL_LEN => {
                Ok(Self::Label { key: key.to_owned(), value: value.to_owned() })
            }
            Some(_) | None => Err(format!("write the label as KEY=VALUE, each with at most {MAX_LABEL_LEN} characters")),
        }
    }
}

impl fmt::Display for Cohort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share(share) => share.fmt(f),
            Self::Owner(owner) => write!(f, "owner:{owner}"),
            Self::Label { key, value } => write!(f, "label:{key}={value}"),
            Self::TenantLabel((key, value)) => write!(f, "tenant-label:{key}={value}"),
        }
    }
}

impl FromStr for Cohort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            Some(("owner", owner)) => Owner::new(owner).map(Self::Owner).map_err(|error| format!("the owner: {error}")),
            Some(("label", label)) => Self::of_label(label),
            Some(("tenant-label", label)) => Labels::parse_pair(label).map(Self::TenantLabel),
            None if text.ends_with('%') => text.parse().map(Self::Share),
            Some(_) | None => Err("write a percentage such as 5%, owner:NAME, tenant-label:KEY=VALUE or label:KEY=VALUE".to_owned()),
        }
    }
}

/// How many tenants may fail before a roll-out stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureLimit {
    /// A share of the tenants in the cohorts that have begun.
    Share(BasisPoints),
    /// A number of tenants.
    Tenants(u32),
}

impl FailureLimit {
    /// The number of tenants that may fail among `tenants`.
    #[must_use]
    pub fn among(self, tenants: u32) -> u32 {
        match self {
            Self::Share(share) => u32::try_from(u64::from(tenants) * u64::from(share.0) / u64::from(BasisPoints::ALL.0)).unwrap_or(tenants),
            Self::Tenants(most) => most,
        }
    }
}

impl fmt::Display for FailureLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share(share) => share.fmt(f),
            Self::Tenants(most) => most.fmt(f),
        }
    }
}

impl FromStr for FailureLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.ends_with('%') {
            return text.parse().map(Self::Share);
        }
        text.parse().map(Self::Tenants).map_err(|_| "write a percentage such as 2%, or a number of tenants".to_owned())
    }
}

/// How a roll-out proceeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredOptions", into = "StoredOptions")]
pub struct RolloutOptions {
    /// The cohorts, in order.
    pub cohorts: Vec<Cohort>,
    /// Whether the tenants of only one shard in the fleet are changed at a time.
    pub shard_by_shard: bool,
    /// The roll-out stops when more tenants fail.
    pub max_failing: FailureLimit,
    /// A changed tenant fails if it is not ready within this time.
    pub ready_within: Millis,
    /// How long all changed tenants must stay ready before the next cohort begins, or the roll-out ends.
    pub soak: Millis,
    /// Whether each tenant is backed up before its change. In an undo, whether it gets that backup.
    pub backup: bool,
}

type StoredOptions = (Vec<Cohort>, StoredFlags, FailureLimit, Millis, Millis);

/// The first two variants have the bytes of `shard_by_shard`.
#[derive(Serialize, Deserialize)]
enum StoredFlags {
    None,
    ShardByShard,
    Backup { shard_by_shard: bool },
}

impl From<RolloutOptions> for StoredOptions {
    fn from(RolloutOptions { cohorts, shard_by_shard, max_failing, ready_within, soak, backup }: RolloutOptions) -> Self {
        let plain = if shard_by_shard { StoredFlags::ShardByShard } else { StoredFlags::None };
        (cohorts, if backup { StoredFlags::Backup { shard_by_shard } } else { plain }, max_failing, ready_within, soak)
    }
}

impl From<StoredOptions> for RolloutOptions {
    fn from((cohorts, flags, max_failing, ready_within, soak): StoredOptions) -> Self {
        let shard_by_shard = matches!(flags, StoredFlags::ShardByShard | StoredFlags::Backup { shard_by_shard: true });
        Self { cohorts, shard_by_shard, max_failing, ready_within, soak, backup: matches!(flags, StoredFlags::Backup { .. }) }
    }
}

impl Default for RolloutOptions {
    fn default() -> Self {
        Self {
            cohorts: [500, 2500, 10_000].map(|share| Cohort::Share(BasisPoints(share))).into(),
            shard_by_shard: false,
            max_failing: FailureLimit::Share(BasisPoints(200)),
            ready_within: Millis::from_secs(600),
            soak: Millis(0),
            backup: false,
        }
    }
}

impl RolloutOptions {
    /// Rejects options with which a roll-out could not proceed.
    pub(crate) fn check(&self) -> Result<(), Rejection> {
        let invalid = |field: &str, problem: String| Err(Rejection::Invalid { field: format!("options.{field}"), problem });
        if !(1..=MAX_COHORTS).contains(&self.cohorts.len()) {
            return invalid("cohorts", format!("must have 1 to {MAX_COHORTS} entries"));
        }
        let mut reached = BasisPoints(0);
        for (position, cohort) in self.cohorts.iter().enumerate() {
            let Cohort::Share(share) = *cohort else { continue };
            if share <= reached || share > BasisPoints::ALL {
                let problem = format!("is {share}, but must be more than {reached} and at most 100%: a share includes the earlier cohorts");
                return invalid(&format!("cohorts[{position}]"), problem);
            }
            reached = share;
        }
        if self.ready_within == Millis(0) {
            return invalid("ready_within", "must be more than 0".to_owned());
        }
        Ok(())
    }
}
