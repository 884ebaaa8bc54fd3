//! Connects to the API servers of Kubernetes clusters, and converts their errors. Reads the same configuration as kubectl.
//! Every request has a time limit.

use std::path::Path;

use hyper::Uri;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use roadstead_agent::kube::retrying_client;
use roadstead_agent::proxy::{choose, variable};
use roadstead_client::ErrorKind;

use crate::error::Error;

/// A client for a context of a kubeconfig file. `None` means the file or context that kubectl uses.
///
/// # Errors
/// The file is not a kubeconfig, or does not contain the context.
pub async fn connect(file: Option<&Path>, context: Option<&str>) -> Result<Client, Error> {
    let config = config(read(file)?, context).await;
    retrying_client(config.map_err(|error| unusable(&error))?).map_err(|error| unusable(&error))
}

/// The names of the contexts in a kubeconfig file. `None` means the file that kubectl uses.
///
/// # Errors
/// The file is not a kubeconfig.
pub fn contexts(file: Option<&Path>) -> Result<Vec<String>, Error> {
    Ok(read(file)?.contexts.into_iter().map(|context| context.name).collect())
}

fn read(file: Option<&Path>) -> Result<Kubeconfig, Error> {
    file.map_or_else(Kubeconfig::read, |file: &Path| Kubeconfig::read_from(file)).map_err(|error| unusable(&error))
}

/// Like [`connect`], for a management cluster. In a pod without a kubeconfig, the pod's own cluster is the management cluster.
///
/// # Errors
/// The kubeconfig cannot be used.
pub async fn connect_management(file: Option<&Path>, context: Option<&str>) -> Result<Client, Error> {
    if file.is_some() || context.is_some() {
        return connect(file, context).await;
    }
    let mut config = Config::infer().await.map_err(|error| unusable(&error))?;
    if let Ok(kubeconfig) = Kubeconfig::read() {
        config.proxy_url = proxy_of(&kubeconfig, None, &config.cluster_url, variable);
    }
    retrying_client(config).map_err(|error| unusable(&error))
}

/// The configuration of a context, with the proxy that kubectl would use. `None` means the current context.
///
/// # Errors
/// The context does not exist, or cannot be used.
pub async fn config(kubeconfig: Kubeconfig, context: Option<&str>) -> Result<Config, KubeconfigError> {
    let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig.clone(), &options).await?;
    config.proxy_url = proxy_of(&kubeconfig, context, &config.cluster_url, variable);
    Ok(config)
}

/// The kubeconfig's `proxy-url`, or else `HTTPS_PROXY` unless `NO_PROXY` names the server.
fn proxy_of(kubeconfig: &Kubeconfig, context: Option<&str>, server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Uri> {
    let named = || {
        let context = context.or(kubeconfig.current_context.as_deref())?;
        let cluster = &kubeconfig.contexts.iter().find(|named| named.name == context)?.context.as_ref()?.cluster;
        kubeconfig.clusters.iter().find(|named| named.name == *cluster)?.cluster.as_ref()?.proxy_url.clone().filter(|url| !url.is_empty())
    };
    choose(named(), server, variable)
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
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    fn kubeconfig(server: &str, proxy: Option<&str>) -> Kubeconfig {
        let cluster = json!({"name": "c", "cluster": {"server": server, "proxy-url": proxy}});
        let config = json!({"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}], "clusters": [cluster]});
        serde_json::from_value(config).unwrap()
    }

    #[test]
    fn no_proxy_excludes_servers_and_never_the_proxy_of_a_kubeconfig() {
        for (server, named, direct, expected) in [
            ("https://api.example", None, "", Some("http://proxy.example:3128/")),
            ("https://api.example", None, "proxy.example", Some("http://proxy.example:3128/")),
            ("https://api.example", None, "other.test,.example", None),
            ("https://10.1.2.3:6443", None, "10.0.0.0/8", None),
            ("https://127.0.0.1:6443", None, "", None),
            ("https://api.example", Some("socks5://localhost:1080"), "localhost,api.example", Some("socks5://localhost:1080/")),
        ] {
            let variable = |name: &str| Some(if name == "NO_PROXY" { direct } else { "proxy.example:3128" }.to_owned());
            let proxy = proxy_of(&kubeconfig(server, named), None, &server.parse().unwrap(), variable);
            assert_eq!(proxy.map(|proxy| proxy.to_string()).as_deref(), expected, "{server} without {direct}");
        }
    }

    #[tokio::test]
    async fn requests_pass_through_the_proxy_of_a_kubeconfig() {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let kubeconfig = kubeconfig("http://api.invalid:6443", Some(&format!("http://{}", proxy.local_addr().unwrap())));
        let client = retrying_client(config(kubeconfig, None).await.unwrap()).unwrap();
        let request = tokio::spawn(async move { client.apiserver_version().await });
        let (from_client, mut to_client) = proxy.accept().await.unwrap().0.into_split();
        let mut lines = BufReader::new(from_client).lines();
        for (expected, answer) in [("CONNECT api.invalid:6443 ", "200 OK"), ("GET /version", "403 Forbidden\r\ncontent-length: 0")] {
            let first = lines.next_line().await.unwrap().unwrap();
            assert!(first.starts_with(expected), "{first}");
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            to_client.write_all(format!("HTTP/1.1 {answer}\r\n\r\n").as_bytes()).await.unwrap();
        }
        assert!(matches!(request.await.unwrap(), Err(kube::Error::Api(status)) if status.code == 403));
    }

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
