//! Sends the requests of `object_store` through the client for Kubernetes, so that the program needs no second client for HTTPS.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};

const ANSWER_WITHIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(super) struct BucketClient {
    /// The file with the authorities to trust, in place of the system's.
    authorities: Option<String>,
    region: Arc<OnceLock<String>>,
    /// The time limit of a request with its answer.
    pub(super) limit: Duration,
}

impl BucketClient {
    pub(super) fn trusting(authorities: Option<String>) -> Self {
        Self { authorities, region: Arc::default(), limit: ANSWER_WITHIN }
    }

    /// The bucket's region, once S3 has named it. It does so also when it refuses a request for another region.
    pub(super) fn region(&self) -> Option<String> {
        self.region.get().cloned()
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Box<dyn std::error::Error + Send + Sync>> {
        let mut config = crate::proxy::config_for(request.uri())?;
        config.root_cert_file = self.authorities.as_ref().map(Into::into);
        let (head, body) = request.into_parts();
        let request = hyper::Request::from_parts(head, kube::client::Body::from(body.collect().await?.to_bytes()));
        let client = kube::Client::try_from(config)?;
        let (head, body) = client.send(request).await?.into_parts();
        if let Some(region) = head.headers.get("x-amz-bucket-region").and_then(|it| it.to_str().ok()) {
            self.region.get_or_init(|| region.to_owned());
        }
        Ok(HttpResponse::from_parts(head, body.collect_bytes().await?.into()))
    }
}

#[tonic::async_trait]
impl HttpService for BucketClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let answer = tokio::time::timeout(self.limit, self.send(request)).await.map_err(|it| HttpError::new(HttpErrorKind::Timeout, it))?;
        answer.map_err(|error| HttpError::new_boxed(HttpErrorKind::Request, error))
    }
}

impl HttpConnector for BucketClient {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
