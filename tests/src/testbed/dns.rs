//! The DNS of a whole cluster, which stands in for CoreDNS. It listens in a pod of `kube-system`, behind the Service `kube-dns`.
//!
//! Like CoreDNS, it watches Services and EndpointSlices. A Service's name gives its own address, or that of a ready pod if it is headless.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::network::Network;

const HEADER_BYTES: usize = 12;
/// The type of a question for an IPv4 address, and the class for the internet.
const ADDRESS_QUESTION: [u8; 4] = [0, 1, 0, 1];
const NO_SUCH_NAME: u8 = 3;

/// Answers questions until it is dropped.
#[derive(Debug)]
pub(super) struct NameServer {
    /// The address of its pod.
    pub(super) address: Ipv4Addr,
    _tasks: JoinSet<()>,
}

type Known = (Store<Service>, Store<EndpointSlice>);

impl NameServer {
    /// The spec of its Service.
    pub(super) fn service(address: Ipv4Addr) -> Value {
        json!({"clusterIP": address, "ports": [{"port": 53, "protocol": "UDP"}]})
    }

    pub(super) fn start(pod: &Network, client: Client) -> Result<Self> {
        let socket = pod.within(|| std::net::UdpSocket::bind(pod.port(53)))?.context("failed to listen for DNS")?;
        socket.set_nonblocking(true)?;
        let (socket, mut tasks) = (UdpSocket::from_std(socket)?, JoinSet::new());
        let ((services, of_services), (slices, of_slices), config) = (reflector::store(), reflector::store(), watcher::Config::default());
        tasks.spawn(watcher(Api::all(client.clone()), config.clone()).default_backoff().reflect(of_services).for_each(|_| async {}));
        tasks.spawn(watcher(Api::all(client), config).default_backoff().reflect(of_slices).for_each(|_| async {}));
        tasks.spawn(async move {
            let (mut buffer, known) = ([0; 512], (services, slices));
            while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
                if let Some(message) = answer(&buffer[..length], &known) {
                    // Resolvers repeat a question that gets no answer.
                    socket.send_to(&message, from).await.ok();
                }
            }
        });
        Ok(Self { address: pod.address, _tasks: tasks })
    }
}

/// The answer to a query with one question (RFC 1035, section 4).
fn answer(query: &[u8], known: &Known) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(std::str::from_utf8(query.get(at + 1..at + 1 + length)?).ok()?);
        at += 1 + length;
    }
    let mut message = query.get(..at + 1 + ADDRESS_QUESTION.len())?.to_vec();
    let address = address_of(&labels, known);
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
fn address_of(labels: &[&str], (services, slices): &Known) -> Option<Ipv4Addr> {
    let (pod, service, namespace) = match *labels.strip_suffix(&["cluster", "local"]).unwrap_or(labels) {
        [pod, service, namespace, "svc"] => (Some(pod), service, namespace),
        [service, namespace, "svc"] => (None, service, namespace),
        _ => return None,
    };
    let own = services.get(&ObjectRef::new(service).within(namespace))?.spec.as_ref()?.cluster_ip.as_ref()?.parse();
    if let (Ok(own), None) = (own, pod) {
        return Some(own);
    }
    let is_of_service = |slice: &EndpointSlice| {
        slice.namespace().is_some_and(|it| it == namespace)
            && slice.labels().get("kubernetes.io/service-name").is_some_and(|it| it == service)
    };
    let lists: Vec<_> = slices.state().iter().filter(|slice| is_of_service(slice)).map(|slice| json!(slice.endpoints)).collect();
    let mut endpoints = lists.iter().filter_map(|list| list.as_array()).flatten();
    let found = endpoints.find(|endpoint| pod.is_none_or(|pod| endpoint["hostname"] == pod) && endpoint["conditions"]["ready"] == true);
    found?["addresses"][0].as_str()?.parse().ok()
}
