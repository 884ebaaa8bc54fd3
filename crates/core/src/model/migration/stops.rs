//! How long moves were predicted to stop tenants, and how long they did. Requires [`crate::model::FeatureLevel::BOUNDED_STOPS`].

use serde::{Deserialize, Serialize};

use crate::model::{ClusterId, Millis, Revision};

/// Number of measured stops that are kept for a tenant, and for a class.
const KEPT: usize = 16;
/// Number of stops that a prediction goes by. With five, two moves that a fault has delayed do not distort the median.
const USED: usize = 5;

/// How long a tenant will probably be stopped, until it is ready in its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    pub least: Millis,
    pub expected: Millis,
    pub most: Millis,
    /// Whether no stop of this tenant has been measured yet.
    pub is_guess: bool,
}

/// The stop of one move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MeasuredStop {
    pub(crate) target: ClusterId,
    /// The last round before the stop.
    pub(crate) round: Millis,
    /// The last copy. It includes what the tenant wrote at its shutdown, and the files that had to be read again.
    pub(crate) last_copy: Millis,
    /// The rest of the stop.
    pub(crate) restart: Millis,
}

/// The stops of a tenant or of a class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stops {
    V1 {
        /// Oldest first.
        measured: Vec<MeasuredStop>,
        /// For a tenant: its latest migration that has reached the stop, with the prediction of that moment.
        predicted: Option<(Revision, Prediction)>,
    },
    /// Requires [`crate::model::FeatureLevel::MEASURED_SHUTDOWNS`].
    V2 {
        measured: Vec<MeasuredStop>,
        predicted: Option<(Revision, Prediction)>,
        /// How long the source took to stop the tenant, each with the class's version. Oldest first.
        shutdowns: Vec<(String, Millis)>,
    },
}

impl Default for Stops {
    fn default() -> Self {
        Self::V1 { measured: Vec::new(), predicted: None }
    }
}

impl Stops {
    pub(crate) fn with_prediction(mut self, migration: Revision, prediction: Prediction) -> Self {
        let (Self::V1 { predicted, .. } | Self::V2 { predicted, .. }) = &mut self;
        *predicted = Some((migration, prediction));
        self
    }

    pub(crate) fn with(mut self, stop: MeasuredStop) -> Self {
        let (Self::V1 { measured, .. } | Self::V2 { measured, .. }) = &mut self;
        *measured = [&measured[measured.len().saturating_sub(KEPT - 1)..], &[stop]].concat();
        self
    }

    pub(crate) fn with_shutdown(self, version: &str, shutdown: Millis) -> Self {
        let (measured, predicted, earlier) = match self {
            Self::V1 { measured, predicted } => (measured, predicted, Vec::new()),
            Self::V2 { measured, predicted, shutdowns } => (measured, predicted, shutdowns),
        };
        let shutdowns = [&earlier[earlier.len().saturating_sub(USED - 1)..], &[(version.to_owned(), shutdown)]].concat();
        Self::V2 { measured, predicted, shutdowns }
    }

    /// The latest shutdowns of a class's version.
    pub(crate) fn shutdowns_of(&self, version: &str) -> Vec<Millis> {
        match self {
            Self::V1 { .. } => Vec::new(),
            Self::V2 { shutdowns, .. } => shutdowns.iter().filter(|(of, _)| of == version).map(|(_, shutdown)| *shutdown).collect(),
        }
    }

    pub(crate) fn prediction_of(&self, migration: Revision) -> Option<Prediction> {
        let (Self::V1 { predicted, .. } | Self::V2 { predicted, .. }) = self;
        predicted.filter(|(id, _)| *id == migration).map(|(_, prediction)| prediction)
    }

    pub(crate) fn latest(&self) -> impl Iterator<Item = &MeasuredStop> {
        let (Self::V1 { measured, .. } | Self::V2 { measured, .. }) = self;
        measured.iter().rev().take(USED)
    }

    /// The latest stops of moves to `target`, or of any moves if none went there.
    pub(crate) fn like(&self, target: ClusterId) -> impl Iterator<Item = &MeasuredStop> {
        let (Self::V1 { measured, .. } | Self::V2 { measured, .. }) = self;
        let is_known = measured.iter().any(|stop| stop.target == target);
        measured.iter().rev().filter(move |stop| stop.target == target || !is_known).take(USED)
    }
}
