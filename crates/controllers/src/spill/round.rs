//! One round: reads the orders, looks at the cloud, and takes the next step for every cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_client::{Client, ErrorKind, send};
use roadstead_core::model::capacity::OrderReport;
use roadstead_core::spill::{Action, Seen, Step, next, refusal};
use roadstead_wire::capacity::{wanted, wire_report};

use super::cloud::{ActionError, Cloud, Job, Sightings};
use crate::error::Error;

/// Time limit of one action, so that one cluster cannot hold up all others. An action has up to some hundred requests.
const ACTION_TIMEOUT: Duration = Duration::from_secs(300);

/// The problem with a cluster that another group of replicas has rented.
const FOREIGN_AFTER_RESTORE: &str = "the restored service decides nothing while this cluster may run its tenants: set the label \
    roadstead.dev/fleet. If the cluster belongs to another fleet, wait until `roadstead admin status` lists no cluster as FENCED, and \
    then run `roadstead admin waive-fence --all --i-know`";

/// What was done for one cluster.
#[derive(Debug)]
pub struct Outcome {
    /// Name of the cluster.
    pub cluster: String,
    /// The action that was carried out, and the report that the service has accepted.
    pub done: Step,
    /// What has failed. The next round tries again.
    pub failures: Vec<Error>,
}

/// The orders, and what the cloud showed afterwards.
pub struct Survey<H> {
    orders: v1::ListOrdersResponse,
    clusters: Sightings<H>,
}

impl<H> Survey<H> {
    /// Reads the orders first, then the cloud, as [`roadstead_core::spill`] requires.
    ///
    /// # Errors
    /// The service or the cloud does not answer.
    pub async fn read(service: &Client, cloud: &impl Cloud<Handle = H>) -> Result<Self, Error> {
        let orders = list_orders(service).await?;
        let clusters = cloud.look(&orders).await?;
        Ok(Self { orders, clusters })
    }

    /// The next step for each order, and for each cluster without an order.
    #[must_use]
    pub fn steps(&self) -> Vec<(&str, Step)> {
        let names: BTreeSet<&String> = self.orders.orders.iter().map(|order| &order.name).chain(self.clusters.keys()).collect();
        let step = |name: &str| match self.order(name).map(wanted) {
            // A newer service may have stages that this version does not know.
            Some(None) => Step::default(),
            // An order from a backup may have fewer nodes than the cluster's tenants use.
            order if self.orders.complete_wanted => Step { action: None, ..next(order.flatten().as_ref(), self.seen(name)) },
            order => next(order.flatten().as_ref(), self.seen(name)),
        };
        names.into_iter().map(|name| (name.as_str(), step(name))).collect()
    }

    /// After a restore, confirms that every rented cluster was reported. Adds a failure for each cluster that prevents this.
    async fn confirm(&self, service: &Client, outcomes: &mut [Outcome]) -> Result<(), Error> {
        for outcome in outcomes.iter_mut() {
            // A backup may have been restored into a new group, which has another id than the group that rented the cluster.
            if self.clusters.get(&outcome.cluster).is_some_and(|cluster| cluster.seen == Seen::Foreign && !cluster.pool.is_empty()) {
                outcome.failures.push(Error::failed(FOREIGN_AFTER_RESTORE));
            }
        }
        if outcomes.iter().all(|outcome| outcome.failures.is_empty()) {
            let request = v1::ConfirmOrdersRequest { listed_at: self.orders.revision };
            send!(service, "confirm that all rented clusters were reported", spill, confirm_orders, request)?;
        }
        Ok(())
    }

    fn order(&self, name: &str) -> Option<&v1::Order> {
        self.orders.orders.iter().find(|order| order.name == name)
    }

    fn seen(&self, name: &str) -> &Seen {
        self.clusters.get(name).map_or(&Seen::Absent, |cluster| &cluster.seen)
    }

    async fn take(&self, service: &Client, cloud: &impl Cloud<Handle = H>, name: &str, step: Step) -> Outcome {
        let mut outcome = Outcome { cluster: name.to_owned(), done: Step::default(), failures: Vec::new() };
        // Report first, because an action can take minutes, and the report would then be outdated.
        if let Some(report) = step.report {
            self.report(service, report, &mut outcome).await;
        }
        let Some((action, order)) = step.action.zip(self.order(name)) else { return outcome };
        match self.act(cloud, order, action).await {
            Ok(()) => outcome.done.action = Some(action),
            Err(ActionError::Refused(why)) => self.report(service, refusal(self.seen(name), &why), &mut outcome).await,
            Err(ActionError::Failed(failure)) => outcome.failures.push(failure),
        }
        outcome
    }

    async fn act(&self, cloud: &impl Cloud<Handle = H>, order: &v1::Order, action: Action) -> Result<(), ActionError> {
        let template = self.orders.templates.get(&order.pool).map_or("", String::as_str);
        let job = Job { order, template, fleet: &self.orders.fleet };
        let handle = self.clusters.get(&order.name).map(|cluster| &cluster.handle);
        let late = || Error::new(ErrorKind::Unavailable, format!("the cloud has not finished within {} s", ACTION_TIMEOUT.as_secs()));
        tokio::time::timeout(ACTION_TIMEOUT, cloud.act(job, handle, action)).await.map_err(|_| late())?
    }

    async fn report(&self, service: &Client, report: OrderReport, outcome: &mut Outcome) {
        let name = outcome.cluster.as_str();
        let pool = self.order(name).map(|order| &order.pool).or_else(|| Some(&self.clusters.get(name)?.pool));
        let request =
            v1::ReportOrderRequest { name: name.to_owned(), pool: pool.cloned().unwrap_or_default(), report: Some(wire_report(&report)) };
        match send!(service, "report the cluster's state", spill, report_order, request) {
            Ok(_) => outcome.done.report = Some(report),
            Err(error) => outcome.failures.push(error.into()),
        }
    }
}

/// Takes the next step for all clusters at the same time.
///
/// # Errors
/// The service or the cloud does not answer. Nothing was changed or reported then.
pub async fn round(service: &Client, cloud: &impl Cloud) -> Result<Vec<Outcome>, Error> {
    let survey = Survey::read(service, cloud).await?;
    let steps = survey.steps().into_iter().map(|(name, step)| survey.take(service, cloud, name, step));
    let mut outcomes = futures::future::join_all(steps).await;
    if survey.orders.complete_wanted {
        survey.confirm(service, &mut outcomes).await?;
    }
    Ok(outcomes)
}

/// The present orders.
///
/// # Errors
/// The call fails.
pub async fn list_orders(service: &Client) -> Result<v1::ListOrdersResponse, Error> {
    Ok(send!(service, "list the orders", spill, list_orders, v1::ListOrdersRequest { consistency: v1::Consistency::Linearizable.into() })?)
}
