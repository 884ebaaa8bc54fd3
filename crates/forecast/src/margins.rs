//! How far growth has exceeded the models in the past, for several lead times and probabilities.
//!
//! The margins are quantiles of what really happened. They assume no distribution, because tenants often arrive in bursts. The effects of
//! each moment's [`Outlook`] are removed first, and the leader adds those of the present.

use std::collections::BTreeSet;

use roadstead_core::model::capacity::{
    Forecast, Growth, Hour, MARGIN_PERMILLES, MARGIN_STEPS, MAX_LEAVING_PERCENT, Margins, Outlook, STEP,
};
use roadstead_core::model::{Millis, RESOURCE_COUNT, Resources};
use roadstead_core::rules::capacity::{Pattern, surprises, transient_permille};
use roadstead_core::state::State;

/// The margins of each required region, then those of the whole fleet. `first` is the first hour of the history.
pub(crate) fn all(state: &State, models: &Forecast, first: Hour) -> Vec<Margins> {
    let transient = transient_permille(state, models);
    let of_region = |region: &str| {
        let pattern = Pattern::new(models, region, transient);
        let surprises = surprises(state, models, region, first, Hour::of(models.made_at).start());
        let before_step = |step: usize| pattern.after(&surprises[..step], first.start().after(Millis(step as u64 * STEP.0)));
        let outlooks: Vec<Outlook> = (0..surprises.len()).map(before_step).collect();
        let excess = MARGIN_STEPS.map(|steps| {
            let by_resource: [_; RESOURCE_COUNT] =
                std::array::from_fn(|resource| quantiles(&surprises, &outlooks, resource, steps as usize));
            std::array::from_fn(|column| Resources::from_array(by_resource.map(|quantiles| quantiles[column])))
        });
        Margins { region: region.to_owned(), excess }
    };
    let regions: BTreeSet<&str> = models.segments.iter().map(|model| &*model.segment.region).filter(|region| !region.is_empty()).collect();
    regions.into_iter().chain([""]).map(of_region).collect()
}

/// Quantiles of the margin that would have covered the highest sum of a resource's surprises within a number of steps.
fn quantiles(surprises: &[Growth], outlooks: &[Outlook], resource: usize, steps: usize) -> [u64; MARGIN_PERMILLES.len()] {
    let needed = |(window, outlook): (&[Growth], &Outlook)| {
        let growth = window.iter().map(|step| step[resource] as f64);
        let (_, highest) = growth.fold((0.0_f64, 0.0_f64), |(sum, highest), more| (sum + more, highest.max(sum + more)));
        // The inverse of `Forecast::rise`.
        let most = f64::from(MAX_LEAVING_PERCENT) / 100.0;
        let margin = (highest + outlook.leaving[resource] as f64).clamp(highest / (1.0 + most), highest / (1.0 - most));
        (margin * 1000.0 / outlook.activity_permille as f64) as u64
    };
    let mut margins: Vec<u64> = surprises.windows(steps).zip(outlooks).map(needed).collect();
    margins.sort_unstable();
    // One event is in `steps` windows. The greatest event is left out, so that one import of many tenants is not expected again.
    let last = margins.len().saturating_sub(steps + 1);
    MARGIN_PERMILLES.map(|permille| margins.get(last.min(margins.len() * permille as usize / 1000)).copied().unwrap_or(0))
}
