//! The portal in front of real replicas, as callers with HTTP see it.

mod calls;
mod logins;
mod owners;
mod programs;
mod tokens;

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use roadstead_api::v1;
use roadstead_cli::pki::Role;
use roadstead_cli::trial::agents::{ModelClusters, capacities};
use roadstead_cli::trial::portal::LocalPortal;
use roadstead_cli::trial::{Trial, declare, replicas, until_reported, until_voters};
use roadstead_client::{Client, request_id, send};
use roadstead_server::server::RunningServer;
use roadstead_wire::token::new_secret;
use serde_json::{Value, json};

/// A test fails if it waits longer than this.
const HUNG_AFTER: Duration = Duration::from_secs(120);

/// Replicas with two model clusters, and a portal without a noticeable limit of the rate.
struct World {
    trial: Trial,
    admin: Client,
    running: Vec<RunningServer>,
    fleet: ModelClusters,
    portal: LocalPortal,
    _folder: tempfile::TempDir,
}

impl World {
    async fn start(replicas: usize) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut trial = Trial::prepare(folder.path(), replicas).expect("a trial");
        let running = replicas::start_all_here(&trial).await.expect("replicas");
        let admin = trial.client(Role::Admin, "me").expect("a client");
        until_voters(&admin, replicas).await.expect("a leader");
        let documents = trial.fleet_documents(2).expect("the examples");
        declare(&admin, &documents).await.expect("declared");
        let mut fleet = ModelClusters::default();
        fleet.follow(&mut trial, &admin, &capacities(&documents)).await.expect("agents");
        until_reported(&admin).await.expect("reports");
        let portal = LocalPortal::start(&mut trial, NonZeroU32::MAX).await.expect("a portal");
        Self { trial, admin, running, fleet, portal, _folder: folder }
    }

    /// A caller with a new token of a client for one owner.
    async fn caller(&self, name: &str, owner: &str) -> Caller {
        self.caller_for(name, owner, None).await
    }

    async fn caller_for(&self, name: &str, owner: &str, valid_for: Option<prost_types::Duration>) -> Caller {
        let (name, owners, secret) = (name.to_owned(), vec![owner.to_owned()], new_secret());
        let token =
            v1::CreateTokenRequest { request_id: request_id(), name, role: "client".into(), owners, valid_for, ..Default::default() };
        let token = v1::CreateTokenRequest { secret: secret.clone(), ..token };
        send!(self.admin, "create a token", token, create_token, token).expect("a token");
        Caller { address: self.portal.address, secret }
    }

    async fn stop(self) {
        self.portal.portal.shutdown().await;
        drop(self.fleet);
        for server in self.running {
            server.shutdown().await;
        }
    }
}

#[derive(Clone)]
struct Caller {
    address: SocketAddr,
    secret: String,
}

impl Caller {
    /// Sends a request on a new connection. The returned future waits for the answer.
    async fn begin(&self, verb: &str, path: &str, body: String) -> impl Future<Output = Answer> + use<> {
        let stream = tokio::net::TcpStream::connect(self.address).await.expect("a connection");
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.expect("HTTP");
        tokio::spawn(connection);
        let request = Request::builder().method(verb).uri(path).header("authorization", format!("Bearer {}", self.secret));
        let sent = sender.send_request(request.body(body).expect("a request"));
        async {
            Answer { response: tokio::time::timeout(HUNG_AFTER, sent).await.expect("in time").expect("an answer"), unread: Vec::new() }
        }
    }

    async fn post(&self, method: &str, body: &Value) -> Answer {
        self.begin("POST", &format!("/v1/{method}"), body.to_string()).await.await
    }

    /// The answer of a call that must succeed.
    async fn call(&self, method: &str, body: &Value) -> Value {
        let mut answer = self.post(method, body).await;
        let line = answer.line().await.expect("a line");
        assert_eq!(answer.status(), 200, "{method}: {line}");
        line
    }
}

struct Answer {
    response: Response<Incoming>,
    unread: Vec<u8>,
}

impl Answer {
    fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// The next line of the body; `None` at its end.
    async fn line(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                return Some(serde_json::from_slice(self.unread.drain(..=end).as_slice()).expect("JSON"));
            }
            let frame = tokio::time::timeout(HUNG_AFTER, self.response.body_mut().frame()).await.expect("in time")?;
            self.unread.extend(frame.expect("a whole body").into_data().expect("data"));
        }
    }

    /// The status, and the reason of the error in the last line.
    async fn end(mut self) -> (u16, String) {
        let mut last = Value::Null;
        while let Some(line) = self.line().await {
            last = line;
        }
        (self.status(), last["error"]["reason"].as_str().unwrap_or_default().to_owned())
    }

    #[track_caller]
    fn ends_with(self, status: u16, reason: &str) -> impl Future<Output = ()> {
        let place = std::panic::Location::caller();
        async move { assert_eq!(self.end().await, (status, reason.to_owned()), "{place}") }
    }
}

fn place(name: &str, owner: &str) -> Value {
    json!({"name": name, "spec": {"owner": owner, "class": "shop-small"}})
}

/// Places a tenant that fits nowhere. Returns a wait for the tenant, which lasts until the tenant is deleted.
async fn endless_wait(caller: &Caller) -> String {
    let mut request = place("waiting", "acme");
    request["spec"]["constraints"] = json!({"regions": ["nowhere"]});
    caller.call("PlaceTenant", &request).await;
    json!({"names": ["waiting"], "timeout": "600s"}).to_string()
}
