//! Reads objects of the kinds that are documents.

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::document::Kind;
use roadstead_documents::object::Object;

use super::Query;
use crate::failure::{Exit, Failure, LISTS_CLASSES};
use crate::lookup;
use crate::output::listing::{Found, Listing};
use crate::output::objects::render;
use crate::output::{Format, colour, status};
use crate::verbs::kinds::Target;

impl Query {
    pub(super) async fn documents(&self, client: &Client, targets: &[Target]) -> Result<Listing, Failure> {
        let mut found = Found::all(Vec::new());
        for target in targets {
            found.add(self.one(client, target.kind.document().map_err(Failure::usage)?, target.name.as_deref()).await)?;
        }
        found.listing(self.style, |objects| render(objects, self.style.format, self.style.headings, colour()))
    }

    async fn one(&self, client: &Client, kind: Kind, name: Option<&str>) -> Result<Vec<Object>, Failure> {
        match (name, kind) {
            (Some(name), Kind::Class) if !name.contains('@') => {
                let found = self.classes(client, Some(name)).await?;
                if found.is_empty() {
                    Err(Failure::new(Exit::NotFound, format!("class `{name}` does not exist")).hint(LISTS_CLASSES))
                } else {
                    Ok(found)
                }
            }
            (Some(name), kind) => Ok(vec![lookup::object(client, kind, name, self.stale).await?]),
            (None, _) => self.all(client, kind).await,
        }
    }

    async fn all(&self, client: &Client, kind: Kind) -> Result<Vec<Object>, Failure> {
        Ok(match kind {
            Kind::Policy => vec![Object::Policy(client.policy(self.stale).await?)],
            Kind::Store => client.stores(self.stale).await?.into_iter().map(Object::Store).collect(),
            Kind::Window => client.windows(self.stale).await?.into_iter().map(Object::Window).collect(),
            Kind::Pool => client.pools(self.stale).await?.into_iter().map(Object::Pool).collect(),
            Kind::Class => self.classes(client, None).await?,
            Kind::Cluster => client.clusters(self.stale).await?.into_iter().map(|cluster| Object::Cluster(Box::new(cluster))).collect(),
            Kind::Tenant => {
                // The service can filter only by phase. The states `Asleep`, `Stopping`, `Hibernated` and `Archived` are computed here.
                let (filter, limit) = (self.filters.expression(), self.filters.limit.unwrap_or(usize::MAX));
                let tenants = match &self.filters.phase {
                    None => client.tenants(&filter, self.stale, limit).await?,
                    Some(phase) => {
                        let is_wanted = |tenant: &v1::Tenant| status::shown_phase(tenant).eq_ignore_ascii_case(phase);
                        client.tenants_wanted(&filter, self.stale, limit, is_wanted).await?
                    }
                };
                tenants.into_iter().map(|tenant| Object::Tenant(Box::new(tenant))).collect()
            }
        })
    }

    /// The versions of one class or of all classes. Reads their templates only for YAML and JSON.
    async fn classes(&self, client: &Client, name: Option<&str>) -> Result<Vec<Object>, Failure> {
        let mut found = Vec::new();
        for class in client.classes(self.stale).await? {
            if name.is_some_and(|name| name != class.name) {
                continue;
            }
            let whole = match self.style.format {
                Format::Yaml | Format::Json => client.class(&class.name, &class.version, self.stale).await?,
                Format::Table | Format::Wide | Format::Name => class,
            };
            found.push(Object::Class(Box::new(whole)));
        }
        Ok(found)
    }
}
