//! Installs the agent in a rented cluster, as `roadstead join --from-service --apply` does.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use roadstead_client::{Client, Context};

use crate::error::Error;
use crate::join::cluster::KubeCluster;
use crate::join::detect::detect;
use crate::join::names::{NAMESPACE, TOKEN_SECRET};
use crate::join::needs::ClassNeeds;
use crate::join::settings::AgentSettings;
use crate::join::spec::{AgentSpec, Certificate, Token};
use crate::join::token;
use crate::kube_api::failed;

/// How long a token is valid: longer than any pool should wait for a cluster.
const TOKEN_LIFE: Duration = Duration::from_secs(6 * 3600);

/// Installs or updates the agent of the cluster `name`. Returns the notes that `join` would print.
///
/// # Errors
/// The service or the cluster refuses a request, or does not answer.
pub(super) async fn install(
    (service, context): (&Client, &Context),
    cluster: &kube::Client,
    name: &str,
    mut settings: AgentSettings,
) -> Result<Vec<String>, Error> {
    let kube = KubeCluster::new(cluster.clone());
    let mut needed = ClassNeeds::default();
    needed.add_all_stored(service, settings.privileged).await?;
    if settings.site.region.is_none() {
        settings.site.region = service.cluster(name, false).await?.spec.map(|spec| spec.region);
    }
    if settings.servers.is_empty() {
        settings.servers.clone_from(&context.servers);
    }
    let mut notes = std::mem::take(&mut needed.notes);
    notes.extend(needed.storage_kinds.without_class(&settings.site));
    notes.extend(detect(&kube, &mut settings, &mut needed).await?);
    let token = match kube.certified(name).await {
        Some(_) => None,
        None => {
            let authorities = std::fs::read_to_string(&context.ca)
                .map_err(|error| Error::failed(format!("cannot read {}: {error}", context.ca.display())))?;
            Some(Token { token: valid_token(service, cluster, name, &kube.uid().await?).await?, authorities })
        }
    };
    for manifest in AgentSpec::new(name.to_owned(), settings, needed, Certificate::SelfRenewed(token)).manifests() {
        kube.write(&manifest, false).await?;
    }
    Ok(notes)
}

/// A token that the service accepts. A token in the cluster is kept: a new one would replace it while the agent's pod still has the old one.
async fn valid_token(service: &Client, cluster: &kube::Client, name: &str, uid: &str) -> Result<String, Error> {
    let secrets: Api<Secret> = Api::namespaced(cluster.clone(), NAMESPACE);
    let secret = secrets.get_opt(TOKEN_SECRET).await.map_err(|error| failed(&format!("read secret/{TOKEN_SECRET}"), &error))?;
    let stored = secret.and_then(|secret| String::from_utf8(secret.data?.remove("token")?.0).ok());
    let token = stored.unwrap_or_else(token::random);
    service.put_token(&token::request(name, &token, uid, TOKEN_LIFE)?).await?;
    Ok(token)
}
