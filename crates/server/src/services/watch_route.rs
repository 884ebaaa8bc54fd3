//! `Watch`: checks the request, and sends messages as encoded bytes. Each event is encoded only once for all watchers.
//!
//! [`WatchRoute`] replaces the route that tonic generates, whose codec would encode every message again for every watcher.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task;

use bytes::{BufMut, Bytes};
use futures::StreamExt;
use futures::stream::BoxStream;
use roadstead_api::v1;
use roadstead_core::model::{Name, Owner};
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBuf, Encoder};
use tonic::server::{Grpc, ServerStreamingService};
use tonic::{Request, Response, Status};
use tonic_prost::{ProstCodec, ProstDecoder};

use super::context::Context;
use super::{MAX_ANSWER_BYTES, MAX_MESSAGE_BYTES};
use crate::auth::Access;
use crate::watch::follow::{Follow, Start};
use crate::watch::scope::{Kinds, Scope};

/// The path of the RPC.
pub(super) const PATH: &str = "/roadstead.v1.PlacementService/Watch";

/// The encoded messages of a watch.
pub(super) type EncodedStream = BoxStream<'static, Result<Bytes, Status>>;

/// Begins a watch.
///
/// # Errors
/// `INVALID_ARGUMENT`, `PERMISSION_DENIED`, `OUT_OF_RANGE` if changes since the requested revision are not kept, or `UNAVAILABLE`.
pub(super) async fn watch(context: &Context, request: Request<v1::WatchRequest>) -> Result<EncodedStream, Status> {
    let access = Access::of_request(&request)?;
    let (scope, start) = scope_and_start(&access, &request.into_inner())?;
    let follow = Follow::begin(&context.handle, &context.history, scope, start).await?;
    Ok(follow.into_stream().boxed())
}

/// Begins a watch of routes.
///
/// # Errors
/// As [`watch`].
pub(super) async fn watch_routes(context: &Context, access: &Access, message: &v1::WatchRoutesRequest) -> Result<EncodedStream, Status> {
    let start = Check::all(|check| match check.optional_revision(At::Top("after"), message.after.as_ref())? {
        Some(_) if message.with_initial_state => check.refuse(At::Top("after"), "must be absent if with_initial_state is true"),
        Some(after) => Some(Start::After(after, 0)),
        None if message.with_initial_state => Some(Start::InitialState),
        None => Some(Start::Now),
    })?;
    let follow = Follow::begin(&context.handle, &context.history, Scope::routes(access.only_owners().map(Into::into)), start).await?;
    Ok(follow.into_stream().boxed())
}

/// The scope of a watch, limited to the caller's access, and the position at which the watch begins.
fn scope_and_start(access: &Access, message: &v1::WatchRequest) -> Result<(Scope, Start), ApiError> {
    let mut check = Check::default();
    let kinds = kinds(&mut check, &message.kinds);
    let cluster = check.optional_name(At::Top("cluster"), &message.cluster);
    let owner = if message.owner.is_empty() { Some(None) } else { check.owner(At::Top("owner"), &message.owner).map(Some) };
    let after = check.optional_revision(At::Top("after"), message.after.as_ref());
    let start = match after {
        Some(Some(_)) if message.with_initial_state => check.refuse(At::Top("after"), "must be absent if with_initial_state is true"),
        Some(Some(after)) => Some(Start::After(after, message.after_ordinal)),
        Some(None) if message.after_ordinal > 0 => check.refuse(At::Top("after_ordinal"), "needs `after`, the revision that it belongs to"),
        Some(None) if message.with_initial_state => Some(Start::InitialState),
        Some(None) => Some(Start::Now),
        None => None,
    };
    let ((kinds, start), (cluster, owner)) = check.finish(kinds.zip(start).zip(cluster.zip(owner)))?;
    if let Some(owner) = &owner {
        access.check_owner(owner)?;
    }
    if let Some(cluster) = &cluster {
        access.check_cluster(cluster.as_str())?;
    }
    let cluster = match (cluster, access.only_cluster()) {
        (None, Some(own)) => {
            Some(Name::new(own).map_err(|error| ApiError::internal(format!("the certificate names the cluster {own:?}: {error}")))?)
        }
        (cluster, _) => cluster,
    };
    let owners: Option<Vec<Owner>> = owner.map(|owner| vec![owner]).or_else(|| access.only_owners().map(<[Owner]>::to_vec));
    Ok((Scope::new(kinds, cluster, owners.map(Into::into)), start))
}

fn kinds(check: &mut Check, wire: &[i32]) -> Option<Kinds> {
    if wire.is_empty() {
        return Some(Kinds::ALL);
    }
    let (mut kinds, mut complete) = (Kinds::NONE, true);
    let at = At::Top("kinds");
    for (index, number) in wire.iter().enumerate() {
        match check.known::<v1::WatchKind>(at.item(index), *number) {
            Some(v1::WatchKind::Tenant) => kinds.tenants = true,
            Some(v1::WatchKind::Cluster) => kinds.clusters = true,
            Some(v1::WatchKind::Pool) => kinds.pools = true,
            Some(v1::WatchKind::Class) => kinds.classes = true,
            Some(v1::WatchKind::Policy) => kinds.policy = true,
            Some(v1::WatchKind::Unspecified) => {
                complete = false;
                let _: Option<()> = check.refuse(at.item(index), "must be TENANT, CLUSTER, POOL, CLASS or POLICY");
            }
            None => complete = false,
        }
    }
    complete.then_some(kinds)
}

/// Serves [`PATH`].
#[derive(Clone)]
pub(super) struct WatchRoute {
    pub(super) context: Arc<Context>,
}

impl<B> tower::Service<axum::http::Request<B>> for WatchRoute
where
    B: http_body::Body + Send + 'static,
    B::Error: Into<tonic::codegen::StdError> + Send,
{
    type Response = axum::http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> task::Poll<Result<(), Infallible>> {
        task::Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: axum::http::Request<B>) -> Self::Future {
        let method = WatchMethod(Arc::clone(&self.context));
        Box::pin(async move {
            let mut grpc = Grpc::new(EncodedCodec).max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_ANSWER_BYTES);
            Ok(grpc.server_streaming(method, request).await)
        })
    }
}

struct WatchMethod(Arc<Context>);

impl ServerStreamingService<v1::WatchRequest> for WatchMethod {
    type Response = Bytes;
    type ResponseStream = EncodedStream;
    type Future = Pin<Box<dyn Future<Output = Result<Response<EncodedStream>, Status>> + Send>>;

    fn call(&mut self, request: Request<v1::WatchRequest>) -> Self::Future {
        let context = Arc::clone(&self.0);
        Box::pin(async move { watch(&context, request).await.map(Response::new) })
    }
}

/// Decodes requests with prost, and sends messages that are encoded already.
#[derive(Clone, Copy, Default)]
struct EncodedCodec;

impl Codec for EncodedCodec {
    type Encode = Bytes;
    type Decode = v1::WatchRequest;
    type Encoder = CopyEncoder;
    type Decoder = ProstDecoder<v1::WatchRequest>;

    fn encoder(&mut self) -> Self::Encoder {
        CopyEncoder
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<v1::WatchRequest, v1::WatchRequest>::raw_decoder(tonic::codec::BufferSettings::default())
    }
}

struct CopyEncoder;

impl Encoder for CopyEncoder {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&item);
        Ok(())
    }
}
