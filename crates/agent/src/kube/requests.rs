//! Sends requests to the API server, each with a timeout.

use std::future::Future;

use futures::TryFutureExt;
use kube::api::{DynamicObject, PatchParams};
use kube::{Api, Client};
use roadstead_class::ObjectId;

use super::errors::{self, REQUEST_TIMEOUT};
use super::store::{KindId, NAMESPACE, Served, Store};
use crate::interpreter::Failed;

/// Sends a request. `what` names the object in error messages.
pub(crate) async fn call<T>(what: &str, request: impl Future<Output = Result<T, kube::Error>>) -> Result<T, Failed> {
    in_time(what, request).await?.map_err(|error| errors::api_error(error, what))
}

/// Like [`call`], but returns `None` if the object does not exist.
pub(crate) async fn call_opt<T>(what: &str, request: impl Future<Output = Result<T, kube::Error>>) -> Result<Option<T>, Failed> {
    match in_time(what, request).await? {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        answer => answer.map(Some).map_err(|error| errors::api_error(error, what)),
    }
}

/// Waits at most [`REQUEST_TIMEOUT`] for a request, and leaves its answer to the caller.
pub(crate) fn in_time<T>(what: &str, request: impl Future<Output = T>) -> impl Future<Output = Result<T, Failed>> {
    // An `async fn` would keep a second copy of the request's large future.
    tokio::time::timeout(REQUEST_TIMEOUT, request).map_err(move |_| errors::timed_out(what))
}

/// The parameters of a patch that is not an apply, with `manager` as its field manager.
pub(crate) fn patch_as(manager: &str) -> PatchParams {
    PatchParams { field_manager: Some(manager.to_owned()), ..PatchParams::default() }
}

/// Returns the API for an object's kind in a namespace. The kind Namespace ignores `namespace`.
pub(crate) fn api(client: &Client, store: &Store, id: &ObjectId, namespace: &str) -> Result<(KindId, Api<DynamicObject>), Failed> {
    let cluster = store.read();
    let kind = cluster.kind_of(&id.api_version, &id.kind);
    let found = kind.and_then(|kind| Some((kind, cluster.kinds[kind].resource.clone()?)));
    let broken = kind.and_then(|kind| match &cluster.kinds[kind].served {
        Served::Broken(why) => Some(why.clone()),
        Served::Unknown | Served::Listed | Served::Missing => None,
    });
    drop(cluster);
    let Some((kind, mut resource)) = found else {
        let why = broken.unwrap_or_else(|| format!("the cluster serves no {} ({})", id.kind, id.api_version));
        return Err(Failed::Refused(why));
    };
    // The watch may use another API version than the rendered object. The object is written in its own API version.
    resource.api_version.clone_from(&id.api_version);
    if let Some((_, version)) = id.api_version.rsplit_once('/') {
        version.clone_into(&mut resource.version);
    }
    let api = match kind {
        NAMESPACE => Api::all_with(client.clone(), &resource),
        _ => Api::namespaced_with(client.clone(), namespace, &resource),
    };
    Ok((kind, api))
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_without_an_answer_times_out_with_a_message() {
        let why = "Deployment/web: the API server did not answer within 30 s".to_owned();
        let late = Failed::Transient { why, retry_after: None };
        let never = || std::future::pending::<Result<(), kube::Error>>();
        let began = Instant::now();
        assert_eq!(call("Deployment/web", never()).await, Err(late.clone()));
        assert_eq!(call_opt("Deployment/web", never()).await, Err(late));
        assert_eq!(began.elapsed(), 2 * REQUEST_TIMEOUT);
    }
}
