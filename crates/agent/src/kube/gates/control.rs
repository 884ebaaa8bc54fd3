//! Connects the agent to a gate, through the API server's port forwarding. The gate takes orders only on its loopback, so neither a network
//! policy nor a certificate is needed.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use roadstead_class::GATE_CONTROL_PORT;
use roadstead_gate::{Call, Status};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use crate::interpreter::Failed;
use crate::kube::errors;

/// A gate answers within a fraction of a second. After this time, its node is probably gone.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// A gate faces the internet, so the agent does not trust the length of its answers.
const MAX_ANSWER_BYTES: u64 = 4 << 10;

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// Connects to the port at which a gate takes orders.
pub(super) async fn open(pods: &Api<Pod>, name: &str) -> Result<Box<dyn Stream>, Failed> {
    let forwarded = tokio::time::timeout(ANSWER_WITHIN, pods.portforward(name, &[GATE_CONTROL_PORT])).await;
    let mut forwarder = forwarded.map_err(|_| errors::retry(format!("Pod/{name} does not answer")))?.map_err(|error| {
        errors::retry(format!("Pod/{name} takes no orders ({error}); if the agent lacks a right, run `roadstead join --apply` again"))
    })?;
    let stream = forwarder.take_stream(GATE_CONTROL_PORT).ok_or_else(|| errors::retry(format!("Pod/{name} has no port for orders")))?;
    Ok(Box::new(stream))
}

/// A connection to a gate. The gate ends a hold some time after this value is dropped.
pub(super) struct Control(BufReader<Box<dyn Stream>>);

impl Control {
    pub(super) async fn connect(pods: &Api<Pod>, name: &str) -> Result<Self, Failed> {
        Ok(Self(BufReader::new(open(pods, name).await?)))
    }

    pub(super) async fn call(&mut self, call: &Call) -> Result<Status, Failed> {
        let exchange = async {
            self.0.write_all(format!("{}\n", serde_json::to_string(call)?).as_bytes()).await?;
            let mut line = String::new();
            (&mut self.0).take(MAX_ANSWER_BYTES).read_line(&mut line).await?;
            std::io::Result::Ok(serde_json::from_str(&line)?)
        };
        tokio::time::timeout(ANSWER_WITHIN, exchange)
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(|| errors::retry("the gate does not answer"))
    }

    /// Completes when the gate has ended. It sends nothing between two calls.
    pub(super) async fn ended(&mut self) {
        let _ended_or_failed = self.0.fill_buf().await;
    }
}
