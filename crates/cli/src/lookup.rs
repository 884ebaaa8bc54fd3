//! Reads the objects of the service that documents name.

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::document::{Kind, POLICY_NAME};
use roadstead_documents::files::Known;
use roadstead_documents::object::Object;
use roadstead_documents::tenant::ClassRef;

use crate::failure::{Exit, Failure, LISTS_CLASSES};

/// Pools, classes and clusters that documents may refer to.
///
/// # Errors
/// A call fails.
pub async fn known(client: &Client) -> Result<Known, Failure> {
    let (pools, classes, clusters) = tokio::try_join!(client.pools(false), client.classes(false), client.clusters(false))?;
    let class = |class: v1::Class| (ClassRef { name: class.name, version: class.version }, class.values_schema_json);
    Ok(Known {
        pools: pools.into_iter().map(|pool| pool.name).collect(),
        classes: classes.into_iter().map(class).collect(),
        clusters: clusters.into_iter().map(|cluster| cluster.name).collect(),
    })
}

/// Calls [`known`]. Returns `None` if the certificate may not read the fleet: only the service can check references in this case.
///
/// # Errors
/// A call fails.
pub async fn known_if_allowed(client: &Client) -> Result<Option<Known>, Failure> {
    match known(client).await {
        Ok(known) => Ok(Some(known)),
        Err(failure) if failure.exit == Exit::Permission => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// One object by kind and name; the name of a class includes its version.
///
/// # Errors
/// The call fails, or the name of a class has no version.
pub async fn object(client: &Client, kind: Kind, name: &str, stale: bool) -> Result<Object, Failure> {
    Ok(match kind {
        Kind::Policy if name != POLICY_NAME => {
            let message = format!("policy `{name}` does not exist: the only policy is named `{POLICY_NAME}`");
            return Err(
                Failure::new(Exit::NotFound, message).hint("to read several kinds, separate them with commas: `policy,pools,classes`")
            );
        }
        Kind::Policy => Object::Policy(client.policy(stale).await?),
        Kind::Store => Object::Store(client.store(name, stale).await?),
        Kind::Window => Object::Window(client.window(name, stale).await?),
        Kind::Pool => {
            let pools = client.pools(stale).await?;
            let pool = pools.into_iter().find(|pool| pool.name == name);
            Object::Pool(pool.ok_or_else(|| Failure::new(Exit::NotFound, format!("pool `{name}` does not exist")))?)
        }
        Kind::Class => {
            let class: ClassRef = name.parse().map_err(|message: String| Failure::usage(message).hint(LISTS_CLASSES))?;
            Object::Class(Box::new(client.class(&class.name, &class.version, stale).await?))
        }
        Kind::Cluster => Object::Cluster(Box::new(client.cluster(name, stale).await?)),
        Kind::Tenant => Object::Tenant(Box::new(client.tenant(name, stale).await?)),
    })
}
