//! `roadstead portal` and `roadstead dev` as processes, called with curl.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use roadstead_server::config::free_loopback_address;

use super::World;

/// A process that gets SIGTERM when this value is dropped.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ended_already = Command::new("sh").args(["-c", &format!("kill {}", self.0.id())]).status();
        let _ended_already = self.0.wait();
    }
}

pub(super) fn roadstead(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roadstead"));
    command.args(arguments.split(' ')).current_dir(folder).env_remove("ROADSTEAD_LOG");
    command
}

pub(super) fn shell(folder: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-c", script]).current_dir(folder).env("no_proxy", "*").output().expect("a shell");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_portal_needs_its_own_issuer_and_either_tls_or_an_entry() {
    let world = World::start(1).await;
    let (folder, secret) = (&world.trial.folder, world.caller("shop", "acme").await.secret);
    let site = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    std::fs::write(folder.join("site.crt"), site.cert.pem()).expect("written");
    std::fs::write(folder.join("site.key"), site.signing_key.serialize_pem()).expect("written");
    let [address, metrics] = [(); 2].map(|()| free_loopback_address().expect("a port"));
    let portal = |issuer: &str, flags: &str| {
        let service = format!("--server {} --ca pki/ca-bundle.crt", world.trial.plans[0].info.client_address);
        let issuer = format!("--issuer-cert pki/issuer-{issuer}.crt --issuer-key pki/issuer-{issuer}.key");
        roadstead(folder, &format!("portal --listen {address} {service} {issuer} {flags}"))
    };
    for (issuer, flags, code, text) in [("portal", "--rate 9", 2, "--behind-entry"), ("r1", "--behind-entry", 1, "--portal")] {
        let output = portal(issuer, flags).output().expect("run");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && said.contains(text), "{said}");
    }
    let flags = format!("--tls-cert site.crt --tls-key site.key --listen-metrics {metrics}");
    let running = Running(portal("portal", &flags).stderr(Stdio::null()).spawn().expect("started"));
    let curl = format!("curl -sSf --retry 60 --retry-delay 1 --retry-connrefused -H 'Authorization: Bearer {secret}'");
    let classes = shell(folder, &format!("{curl} --cacert site.crt https://{address}/v1/ListClasses -d ''"));
    assert!(classes.contains(r#""valuesSchema":{"#), "{classes}");
    let counted = shell(folder, &format!("{curl} http://{metrics}/metrics"));
    assert!(counted.contains("roadstead_portal_calls_total{status=\"200\"} 1\n") && counted.contains("in_touch 1\n"), "{counted}");
    drop(running);
    world.stop().await;
}

#[test]
fn the_lines_of_dev_place_a_tenant_and_its_token_outlasts_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let start = || {
        let mut dev = Running(roadstead(folder.path(), "dev --replicas 1 --clusters 0").stdout(Stdio::piped()).spawn().expect("started"));
        let lines = BufReader::new(dev.0.stdout.as_mut().expect("a pipe")).lines().map(|line| line.expect("text").trim().to_owned());
        let greeting: Vec<String> = lines.take_while(|line| !line.starts_with("Ctrl-C stops")).collect();
        (dev, move |start: &str| greeting.iter().find(|line| line.starts_with(start)).unwrap_or_else(|| panic!("{greeting:#?}")).clone())
    };
    let (dev, line) = start();
    let placed = shell(folder.path(), &["export ROADSTEAD_PORTAL=", "export ROADSTEAD_TOKEN=", "curl "].map(&line).join("\n"));
    assert!(placed.contains(r#""name":"second""#) && !placed.contains(r#""error""#), "{placed}");
    let metrics = shell(folder.path(), &format!("curl -sSf {}", line("Metrics").rsplit(' ').next().expect("a URL")));
    assert!(metrics.contains("\nroadstead_tenants 1\n"), "{metrics}");
    drop(dev);
    let (_dev, again) = start();
    assert_eq!(again("export ROADSTEAD_TOKEN="), line("export ROADSTEAD_TOKEN="));
}
