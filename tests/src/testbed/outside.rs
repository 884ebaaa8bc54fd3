//! What a cloud provides outside of a cluster: a load balancer and a private registry.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::parts::part;
use crate::process::{Process, free_address};

/// Stands in for a cloud's load balancer and for kube-proxy. It passes each connection to a ready endpoint of a Service, or else closes it.
#[derive(Debug)]
pub struct LoadBalancer {
    pub address: SocketAddr,
    _task: JoinSet<()>,
}

impl LoadBalancer {
    /// Listens on loopback for the first port of a Service, until the value is dropped.
    ///
    /// # Errors
    /// If no port is free.
    pub async fn start(client: &Client, namespace: &str, service: &str) -> Result<Self> {
        let (listener, mut task) = (TcpListener::bind("127.0.0.1:0").await?, JoinSet::new());
        let (address, slices) = (listener.local_addr()?, Api::namespaced(client.clone(), namespace));
        let of_service = ListParams::default().labels(&format!("kubernetes.io/service-name={service}"));
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                connections.spawn(pass(client, slices.clone(), of_service.clone()));
            }
        });
        Ok(Self { address, _task: task })
    }
}

async fn pass(mut client: TcpStream, slices: Api<EndpointSlice>, of_service: ListParams) -> Result<()> {
    let found = slices.list(&of_service).await?.into_iter().map(|slice| json!(slice)).find_map(|slice| {
        let ready = slice["endpoints"].as_array()?.iter().find(|endpoint| endpoint["conditions"]["ready"] == true)?;
        Some((ready["addresses"][0].as_str()?.parse::<IpAddr>().ok()?, u16::try_from(slice["ports"][0]["port"].as_u64()?).ok()?))
    });
    let mut backend = TcpStream::connect(found.context("no endpoint is ready")?).await?;
    client.set_nodelay(true).and(backend.set_nodelay(true))?;
    tokio::io::copy_bidirectional(&mut client, &mut backend).await?;
    Ok(())
}

/// Starts a registry on loopback, which serves the image `ADDRESS/sidecar:1` to `user`. Returns its address.
///
/// # Errors
/// If the program does not start.
pub fn start_registry(password: &str, log: &Path) -> Result<(Process, SocketAddr)> {
    let (address, mut command) = (free_address()?, Command::new(part("testbed-guest")?));
    Ok((Process::start("registry", command.args(["registry", &address.to_string(), password]), log)?, address))
}
