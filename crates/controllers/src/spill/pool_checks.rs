//! Repeats the dry run of each pool, and reports the results to the placement service.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_client::{Client, send};

use super::cluster_api::status::one_line;
use super::dry_run::{DryRun, Sample};
use super::round::list_orders;
use crate::error::Error;

/// Interval of a pool's dry runs. Versions expire by the day.
const CHECK_EVERY: Duration = Duration::from_secs(24 * 3600);
/// The same interval while a dry run or a report fails, so that the alert ends soon after a repair.
const RETRY_EVERY: Duration = Duration::from_secs(300);
/// Interval at which a result is reported again, because a restored service may have an older one.
const REPORT_EVERY: Duration = Duration::from_secs(3600);

/// The last dry run of a pool.
#[derive(Debug)]
struct Checked {
    sample: Sample,
    at: Instant,
    /// Empty if the dry run has passed.
    problem: String,
    /// The time of the last attempt to report the result, and whether the service has accepted it.
    report: Option<(Instant, bool)>,
}

impl Checked {
    fn is_current(&self, sample: &Sample, now: Instant) -> bool {
        self.sample == *sample && now - self.at < if self.problem.is_empty() { CHECK_EVERY } else { RETRY_EVERY }
    }

    /// Reports the result if this is due. Returns only the first of a series of errors, because an older service refuses every report.
    async fn report(&mut self, service: &Client) -> Option<Error> {
        if self.report.is_some_and(|(at, was_accepted)| at.elapsed() < if was_accepted { REPORT_EVERY } else { RETRY_EVERY }) {
            return None;
        }
        let request = v1::ReportPoolRequest { pool: self.sample.order.pool.clone(), problem: self.problem.clone() };
        let result = send!(service, "report the dry run", spill, report_pool, request);
        let before = self.report.replace((Instant::now(), result.is_ok()));
        result.err().filter(|_| before.is_none_or(|(_, was_accepted)| was_accepted)).map(Error::from)
    }
}

/// The last dry runs by pool. Losing them only repeats work.
#[derive(Debug, Default)]
pub struct PoolChecks(BTreeMap<String, Checked>);

impl PoolChecks {
    /// Makes the dry runs and reports that are due. A pool that may not buy has no problem. `notify` receives lines for people.
    ///
    /// # Errors
    /// The service does not answer.
    pub async fn run_due(&mut self, service: &Client, dry_run: &DryRun<'_>, notify: fn(&str)) -> Result<(), Error> {
        let samples = Sample::of_pools(service).await?;
        self.0.retain(|pool, _| samples.iter().any(|sample| sample.order.pool == *pool));
        for sample in samples {
            let pool = sample.order.pool.clone();
            let last = self.0.get(&pool);
            if !last.is_some_and(|last| last.is_current(&sample, Instant::now())) {
                let result = if sample.may_buy { dry_run.check(sample.job(&list_orders(service).await?.fleet)).await } else { Ok(None) };
                let problem = result.as_ref().err().map(|error| one_line(&error.message)).unwrap_or_default();
                let is_new = problem != last.map_or("", |last| &last.problem);
                match result {
                    Ok(Some(warning)) => notify(&format!("warning: pool/{pool}: {warning}")),
                    Ok(None) if is_new && sample.may_buy => notify(&format!("pool/{pool}: the dry run passes again")),
                    Err(_) if is_new => notify(&format!("warning: pool/{pool} cannot be ordered: {problem}")),
                    Ok(None) | Err(_) => {}
                }
                let report = last.filter(|last| !is_new && last.sample == sample).and_then(|last| last.report);
                self.0.insert(pool.clone(), Checked { sample, at: Instant::now(), problem, report });
            }
            if let Some(checked) = self.0.get_mut(&pool)
                && let Some(error) = checked.report(service).await
            {
                notify(&format!("warning: pool/{pool}: {error}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_is_repeated_daily_and_sooner_while_it_fails() {
        for (problem, minutes, is_current) in [("", 1439, true), ("", 1440, false), ("no class", 4, true), ("no class", 5, false)] {
            let checked = Checked { sample: Sample::default(), at: Instant::now(), problem: problem.to_owned(), report: None };
            assert_eq!(checked.is_current(&Sample::default(), checked.at + Duration::from_secs(60 * minutes)), is_current, "{minutes}");
        }
    }
}
