//! Connects to the API servers of Kubernetes clusters, and converts their errors. Reads the same configuration as kubectl.
//! Every request has a time limit.

use std::path::Path;

use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use roadstead_agent::kube::retrying_client;
use roadstead_client::ErrorKind;

use crate::error::Error;

/// A client for a context of a kubeconfig file. `None` means the file or context that kubectl uses.
///
/// # Errors
/// The file is not a kubeconfig, or does not contain the context.
pub async fn connect(file: Option<&Path>, context: Option<&str>) -> Result<Client, Error> {
    let read = file.map_or_else(Kubeconfig::read, |file: &Path| Kubeconfig::read_from(file));
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
    let config = Config::from_custom_kubeconfig(read.map_err(|error| unusable(&error))?, &options).await;
    retrying_client(config.map_err(|error| unusable(&error))?).map_err(|error| unusable(&error))
}

/// Like [`connect`], for a management cluster. In a pod without a kubeconfig, the pod's own cluster is the management cluster.
///
/// # Errors
/// The kubeconfig cannot be used.
pub async fn connect_management(file: Option<&Path>, context: Option<&str>) -> Result<Client, Error> {
    if file.is_some() || context.is_some() {
        return connect(file, context).await;
    }
    let config = Config::infer().await.map_err(|error| unusable(&error))?;
    retrying_client(config).map_err(|error| unusable(&error))
}

fn unusable(error: &dyn std::fmt::Display) -> Error {
    Error::invalid(format!("cannot use the kubeconfig: {error}")).hint("select a file with --kubeconfig and a context with --kube-context")
}

/// The failure for an API server's error; `what` begins with a verb, as in `list nodes`.
#[must_use]
pub fn failed(what: &str, error: &kube::Error) -> Error {
    let kube::Error::Api(status) = error else {
        return Error::new(ErrorKind::Unavailable, format!("cannot {what}: {error}"))
            .hint("check that the cluster's API server answers: `kubectl version`");
    };
    let exit = match status.code {
        401 | 403 => ErrorKind::Permission,
        404 => ErrorKind::NotFound,
        409 => ErrorKind::Conflict,
        _ => ErrorKind::Failed,
    };
    Error::new(exit, format!("cannot {what}: {}", status.message))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_request_fails_if_the_api_server_never_answers() {
        let (server, file) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), tempfile::NamedTempFile::new().unwrap());
        let config = json!({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", server.local_addr().unwrap())}}],
        });
        std::fs::write(&file, config.to_string()).unwrap();
        let client = connect(Some(file.path()), None).await.unwrap();
        let request = tokio::spawn(async move { client.apiserver_version().await });
        let (mut connection, _) = server.accept().await.unwrap();
        connection.read_u8().await.unwrap();
        tokio::time::pause();
        let error = tokio::time::timeout(Duration::from_secs(600), request).await.expect("the request ends").unwrap().unwrap_err();
        let failure = failed("read the version", &error);
        assert!(failure.kind == ErrorKind::Unavailable && failure.message.contains("no answer within 65 s"), "{failure}");
    }
}
