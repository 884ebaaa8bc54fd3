//! A watch of one kind of object that never ends: it lists the objects, follows their changes, and restarts after each failure.

use std::fmt::Debug;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Config, Error, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;

use crate::backoff::WatchBackoff;

/// The status of "too large resource version": the watch is ahead of the API server.
const TOO_NEW: u16 = 504;
/// Statuses with which a running API server refuses a watch: unauthorized, forbidden, too many requests.
const REFUSED: [u16; 3] = [401, 403, 429];

/// Returns the events of all objects of a kind. After an error, which is an item of the stream, the watch retries with a pause of at most
/// `longest`.
///
/// kube-runtime lists the objects again only if an open watch reports that its resource version is gone. This function also lists them
/// again after the errors in [`needs_list`].
pub fn events<K>(api: Api<K>, config: Config, longest: Duration) -> impl Stream<Item = Result<Event<K>, Error>> + Send
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let fresh = move || {
        let watch = watcher::watcher(api.clone(), config.clone()).boxed();
        stream::unfold(Some(watch), |watch| async {
            let mut watch = watch?;
            let event = watch.next().await?;
            let has_ended = event.as_ref().is_err_and(needs_list);
            Some((event, (!has_ended).then_some(watch)))
        })
    };
    stream::repeat_with(fresh).flatten().backoff(WatchBackoff::up_to(longest))
}

/// Whether the watch's resource version may be invalid. An API server that was unavailable may have a restored etcd with lower versions. It
/// then accepts the old watch, but sends no events.
fn needs_list(error: &Error) -> bool {
    has_status(error, &[TOO_NEW]) || matches!(error, Error::WatchStartFailed(_)) && !has_status(error, &REFUSED)
}

/// Whether an error is an answer of the API server with one of these HTTP status codes.
#[must_use]
pub fn has_status(error: &Error, codes: &[u16]) -> bool {
    let code = match error {
        Error::InitialListFailed(kube::Error::Api(status))
        | Error::WatchStartFailed(kube::Error::Api(status))
        | Error::WatchFailed(kube::Error::Api(status)) => status.code,
        Error::WatchError(status) => status.code,
        Error::InitialListFailed(_) | Error::WatchStartFailed(_) | Error::WatchFailed(_) | Error::NoResourceVersion => return false,
    };
    codes.contains(&code)
}
