//! Fakes for what a cloud adds to a cluster.

use anyhow::Result;
use roadstead_tests::joined::{AGENT, SYSTEM};
use roadstead_tests::testbed::{S3Server, WholeCluster};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Adds the API group of the VPC CNI, and the status of a cluster-autoscaler.
pub(super) fn look_like_eks(cluster: &WholeCluster) -> Result<()> {
    let version = json!({"name": "v1alpha1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let names = json!({"kind": "ClusterPolicyEndpoint", "plural": "clusterpolicyendpoints"});
    let status = "autoscalerStatus: Running\nnodeGroups:\n- {name: apps, health: {status: Healthy, cloudProviderTarget: 1, maxSize: 1}}";
    cluster.create_objects(&[
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "clusterpolicyendpoints.networking.k8s.aws"},
            "spec": {"group": "networking.k8s.aws", "scope": "Cluster", "names": names, "versions": [version]},
        }),
        json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "cluster-autoscaler-status", "namespace": "kube-system"},
            "data": {"status": status},
        }),
    ])
}

/// Gives the agent's pods the variables of EKS Pod Identity. The returned task hands the store's key to callers with an account's token.
pub(super) async fn give_identity(cluster: &WholeCluster) -> Result<JoinSet<()>> {
    let listener = TcpListener::bind((cluster.plane().address().ip(), 0)).await?;
    let (agent, url) = (format!("deployment/{AGENT}"), format!("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://{}/", listener.local_addr()?));
    let token = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=/var/run/secrets/kubernetes.io/serviceaccount/token";
    cluster.kubectl(&["set", "env", "-n", SYSTEM, &agent, &url, token])?;
    cluster.kubectl(&["rollout", "status", "-n", SYSTEM, &agent, "--timeout=300s"])?;
    Ok(JoinSet::from_iter([async move {
        while let Ok((connection, _)) = listener.accept().await {
            let _caller_has_left = answer(connection).await;
        }
    }]))
}

async fn answer(mut connection: TcpStream) -> Result<()> {
    let (mut lines, mut has_token) = (BufReader::new(&mut connection).lines(), false);
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        has_token |= line.starts_with("Authorization: eyJ");
    }
    let [(_, id), (_, key)] = S3Server::CREDENTIALS;
    let body = json!({"AccessKeyId": id, "SecretAccessKey": key, "Expiration": "2100-01-01T00:00:00Z"});
    let answer = if has_token { format!("HTTP/1.0 200 OK\r\n\r\n{body}") } else { "HTTP/1.0 401 Unauthorized\r\n\r\n".to_owned() };
    Ok(connection.write_all(answer.as_bytes()).await?)
}
