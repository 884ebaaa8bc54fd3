//! A name server for Services and their pods, because a whole cluster has no cluster DNS. Nothing routes the address of a Service, so its
//! name gives the address of a ready pod: clients must use the pod's port.
//!
//! Like cluster DNS, it watches the EndpointSlices that Kubernetes writes. So a wrong selector or name in a Service leaves pods without
//! names, and a busy API server delays no answer.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

const HEADER_BYTES: usize = 12;
/// The type of a question for an IPv4 address, and the class for the internet.
const ADDRESS_QUESTION: [u8; 4] = [0, 1, 0, 1];
const NO_SUCH_NAME: u8 = 3;

/// Answers questions on port 53 of the cluster's bridge, until the returned value is dropped.
///
/// # Errors
/// If the port is in use.
pub async fn serve_dns(bridge: IpAddr, client: Client) -> Result<JoinSet<()>> {
    let socket = UdpSocket::bind((bridge, 53)).await.context("failed to listen for DNS")?;
    let (mut server, (slices, writer)) = (JoinSet::new(), reflector::store());
    server.spawn(watcher(Api::all(client), watcher::Config::default()).default_backoff().reflect(writer).for_each(|_| async {}));
    server.spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            if let Some(message) = answer(&buffer[..length], &slices) {
                // Resolvers repeat a question that gets no answer.
                socket.send_to(&message, from).await.ok();
            }
        }
    });
    Ok(server)
}

/// The answer to a query with one question (RFC 1035, section 4).
fn answer(query: &[u8], slices: &Store<EndpointSlice>) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(std::str::from_utf8(query.get(at + 1..at + 1 + length)?).ok()?);
        at += 1 + length;
    }
    let mut message = query.get(..at + 1 + ADDRESS_QUESTION.len())?.to_vec();
    let address = address_of(&labels, slices);
    let record = address.filter(|_| message.ends_with(&ADDRESS_QUESTION));
    // Flags of an authoritative answer, the result, and the numbers of questions, answers and other records.
    let result = if address.is_some() { 0 } else { NO_SUCH_NAME };
    message[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80 | result, 0, 1, 0, u8::from(record.is_some()), 0, 0, 0, 0]);
    if let Some(address) = record {
        // A pointer to the question's name, type and class, a lifetime of 0, and the length of the address.
        message.extend([[0xc0, HEADER_BYTES as u8].as_slice(), &ADDRESS_QUESTION, &[0, 0, 0, 0, 0, 4], &address.octets()].concat());
    }
    Some(message)
}

/// The address of `POD.SERVICE.NAMESPACE.svc` or `SERVICE.NAMESPACE.svc`, with or without `.cluster.local`.
fn address_of(labels: &[&str], slices: &Store<EndpointSlice>) -> Option<Ipv4Addr> {
    let (pod, service, namespace) = match *labels.strip_suffix(&["cluster", "local"]).unwrap_or(labels) {
        [pod, service, namespace, "svc"] => (Some(pod), service, namespace),
        [service, namespace, "svc"] => (None, service, namespace),
        _ => return None,
    };
    let is_of_service = |slice: &EndpointSlice| {
        slice.namespace().is_some_and(|it| it == namespace)
            && slice.labels().get("kubernetes.io/service-name").is_some_and(|it| it == service)
    };
    let lists: Vec<_> =
        slices.state().iter().filter(|slice| is_of_service(slice)).map(|slice| serde_json::json!(slice.endpoints)).collect();
    let mut endpoints = lists.iter().filter_map(|list| list.as_array()).flatten();
    let found = endpoints.find(|endpoint| pod.is_none_or(|pod| endpoint["hostname"] == pod) && endpoint["conditions"]["ready"] == true);
    found?["addresses"][0].as_str()?.parse().ok()
}
