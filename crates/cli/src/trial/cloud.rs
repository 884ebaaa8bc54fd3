//! The model cloud of `dev` and `demo`. It rents nothing and costs nothing: `roadstead_core::spill::model` plays lead times, failures,
//! quotas and the bill, and each of its clusters is a local cluster with a real agent.

use std::cell::RefCell;
use std::path::PathBuf;

use roadstead_agent::whole_file;
use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_controllers::error::Error;
use roadstead_controllers::spill::cloud::{ActionError, Cloud, Job, Sighting, Sightings};
use roadstead_controllers::spill::round::{Outcome, round};
use roadstead_core::model::{Millis, Name, Timestamp};
use roadstead_core::spill::model::{ModelCloud, Provider};
use roadstead_core::spill::{Action, Contents, Seen};
use roadstead_documents::template::{ModelTemplate, Template};

use super::Trial;
use super::agents::capacity_of_nodes;
use super::local::LocalClusters;
use crate::failure::Failure;

/// The file in the folder of `dev` that keeps the model between two starts.
const FILE: &str = "model-cloud.json";

/// The model cloud on this machine's clock.
pub struct LocalCloud {
    service: Client,
    file: PathBuf,
    model: RefCell<ModelCloud>,
}

impl LocalCloud {
    /// Continues with the model that an earlier start has left in the folder of `trial`, if there is one.
    ///
    /// # Errors
    /// The model's file cannot be read.
    pub fn open(trial: &Trial, service: Client) -> Result<Self, Failure> {
        let file = trial.folder.join(FILE);
        let unreadable = |error: &dyn std::fmt::Display| Failure::failed(format!("cannot read {}: {error}", file.display()));
        let model = match std::fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| unreadable(&error))?,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => ModelCloud::default(),
            Err(error) => return Err(unreadable(&error)),
        };
        Ok(Self { service, file, model: RefCell::new(model) })
    }

    /// Takes the next step for every order. Then starts, resizes and removes local clusters, so that they match the model.
    ///
    /// # Errors
    /// The service does not answer, or a folder cannot be written.
    pub async fn round(&self, trial: &mut Trial, local: &mut LocalClusters) -> Result<Vec<Outcome>, Failure> {
        let outcomes = round(&self.service, self).await?;
        for outcome in outcomes.iter().filter(|outcome| outcome.done.action == Some(Action::Delete)) {
            local.remove(trial, &outcome.cluster).await?;
        }
        let equipped = |(name, pool, seen): (&Name, &Name, Seen)| match seen {
            Seen::Present(cluster) if cluster.contents == Contents::Equipped => Some((name.clone(), pool.clone(), cluster.ready_nodes)),
            Seen::Present(_) | Seen::Absent | Seen::Foreign | Seen::Deleting { .. } => None,
        };
        let running: Vec<_> = self.model.borrow().clusters().filter_map(equipped).collect();
        for (name, pool, nodes) in running {
            let node = self.settings(pool.as_str()).await?.node.unwrap_or_default();
            local.run_rented(trial, name.as_str(), &capacity_of_nodes(node, nodes))?;
        }
        Ok(outcomes)
    }

    /// What the model has charged a pool so far, in millionths of the currency.
    #[must_use]
    pub fn bill(&self, pool: &str) -> u64 {
        Name::new(pool).map_or(0, |pool| self.model.borrow().bill(&pool))
    }

    /// What the model charges a pool per hour now, in millionths of the currency.
    #[must_use]
    pub fn rent(&self, pool: &str) -> u64 {
        Name::new(pool).map_or(0, |pool| self.model.borrow().rent(&pool))
    }

    async fn settings(&self, pool: &str) -> Result<v1::CloudSpec, Error> {
        let found = self.service.pools(true).await?.into_iter().find(|known| known.name == pool);
        Ok(found.and_then(|pool| pool.spec?.cloud).unwrap_or_default())
    }
}

impl Cloud for LocalCloud {
    type Handle = ();

    async fn look(&self, _: &v1::ListOrdersResponse) -> Result<Sightings<()>, Error> {
        let mut model = self.model.borrow_mut();
        model.advance(Timestamp(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default()));
        Ok(model.clusters().map(|(name, pool, seen)| (name.to_string(), Sighting { pool: pool.to_string(), seen, handle: () })).collect())
    }

    async fn act(&self, job: Job<'_>, _: Option<&()>, action: Action) -> Result<(), ActionError> {
        let name = |text: &str| Name::new(text).map_err(|error| ActionError::Refused(format!("{text:?} {error}")));
        let provider = provider(job.template, &self.settings(&job.order.pool).await?);
        let mut model = self.model.borrow_mut();
        model.act(&name(&job.order.name)?, &name(&job.order.pool)?, provider, action);
        let text = crate::output::json(&*model).map_err(|failure| Error::failed(failure.message))?;
        let written = whole_file::replace(&self.file, text.as_bytes(), whole_file::USUAL_MODE);
        Ok(written.map_err(|error| Error::failed(format!("cannot write {}: {error}", self.file.display())))?)
    }
}

/// The behaviour of the model for a pool. A pool with a template for Cluster API gets the default behaviour.
fn provider(template: &str, settings: &v1::CloudSpec) -> Provider {
    let model = match Template::parse(template) {
        Ok(Template::Model(model)) => model,
        Ok(Template::ClusterApi(_)) | Err(_) => ModelTemplate::default(),
    };
    Provider {
        cluster_lead: Millis(model.cluster_lead_time.0),
        node_lead: Millis(model.node_lead_time.0),
        deletion_takes: Millis(model.node_lead_time.0),
        quota_nodes: model.quota_nodes,
        fail_every: model.fail_every,
        hang_every: model.hang_every,
        node_hour: settings.node_hour_micros,
        cluster_hour: settings.cluster_hour_micros,
    }
}
