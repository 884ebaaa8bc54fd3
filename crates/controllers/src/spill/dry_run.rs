//! Finds out whether a pool's clusters could be ordered, and changes nothing.

use roadstead_api::v1;
use roadstead_client::Client;
use serde_json::Value;

use super::cloud::{ActionError, Job};
use super::cluster_api::clusters::{Clusters, Referenced, referenced, worker_class};
use super::cluster_api::{ClusterApi, template_of};
use super::versions;
use crate::error::Error;

/// An order of the smallest size for a pool with a cloud.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    pub order: v1::Order,
    template: String,
    /// Whether the service may order clusters of the pool.
    pub(super) may_buy: bool,
}

impl Sample {
    /// One sample for each pool with a cloud.
    ///
    /// # Errors
    /// The service does not answer.
    pub async fn of_pools(service: &Client) -> Result<Vec<Self>, Error> {
        let sample = |pool: v1::Pool| {
            let cloud = pool.spec?.cloud?;
            // No real order has the number 0.
            let order =
                v1::Order { name: format!("{}-0", pool.name), pool: pool.name, nodes: cloud.min_cluster_nodes, ..v1::Order::default() };
            Some(Self { order, may_buy: !cloud.forecast_only && cloud.max_clusters > 0, template: cloud.template })
        };
        Ok(service.pools(false).await?.into_iter().filter_map(sample).collect())
    }

    /// The job for the group of replicas with this id.
    #[must_use]
    pub fn job<'a>(&'a self, fleet: &'a str) -> Job<'a> {
        Job { order: &self.order, template: &self.template, fleet }
    }
}

/// A cloud, with the client and the namespace of its management cluster.
pub struct DryRun<'a> {
    pub cloud: &'a ClusterApi,
    pub management: kube::Client,
    pub namespace: &'a str,
}

impl DryRun<'_> {
    /// Makes the checks of a real order, and looks for what would let the order fail later. Returns a warning, if there is one.
    ///
    /// # Errors
    /// Why the order would fail.
    pub async fn check(&self, job: Job<'_>) -> Result<Option<String>, Error> {
        let checked = async {
            self.cloud.create(job, job.order.nodes, true).await?;
            self.check_templates(job).await
        };
        checked.await.map_err(|error| match error {
            ActionError::Refused(why) => Error::failed(why),
            ActionError::Failed(error) => error,
        })
    }

    async fn check_templates(&self, job: Job<'_>) -> Result<Option<String>, ActionError> {
        let template = template_of(job).map_err(ActionError::Refused)?;
        let class = Clusters::new(&self.management, self.namespace).class(&template.cluster_class).await?;
        let spec_of = async |part: &Value| match referenced(&self.management, self.namespace, part).await {
            Referenced::Spec(spec) => Ok(spec),
            Referenced::Unreadable => Ok(Value::Null),
            Referenced::Missing(what) => {
                Err(ActionError::Refused(format!("clusterclass/{} names {what}, which does not exist", template.cluster_class)))
            }
        };
        let plane = &class["spec"]["controlPlane"];
        let workers = template.worker_classes().filter_map(|(kind, name)| worker_class(&class, kind, name));
        for part in
            workers.map(|workers| &workers["infrastructure"]).chain([&class["spec"]["infrastructure"], &plane["machineInfrastructure"]])
        {
            spec_of(part).await?;
        }
        let (kind, today) =
            (plane["templateRef"]["kind"].as_str(), jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date());
        versions::check(kind.unwrap_or_default(), &spec_of(plane).await?, &template.version, today).map_err(ActionError::Refused)
    }
}
