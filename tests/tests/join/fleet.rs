//! One file describes a fleet, one command joins it, and the credentials of a store reach a cluster that joins later.

use std::process::Command;

use anyhow::{Result, ensure};
use roadstead_tests::cli::{self, Finished};
use roadstead_tests::group::{Group, binary};
use roadstead_tests::joined::{arguments_of_pods, write_kubeconfig};
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::Value;

use super::{AGENT, SYSTEM};

const KEY: &str = "the-secret-of-the-bucket";
const FLEET: &str = "\
{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home, order: 1}}
---
{apiVersion: roadstead.dev/v1, kind: BackupStore, metadata: {name: vault}, spec: {location: 's3:http://127.0.0.1:1/tenants', recoveryKey: 'RECOVERY'}}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: eu-1}
spec:
  {pool: home, provider: own, region: eu, agent: {storage: {fast: gp3}, copyRelay: 'relay.example:7440', toleratedTaints: ['a=b:NoExecute']}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: eu-2}, spec: {pool: home, provider: own, region: eu}}
";

struct Fleet(Group);

impl Fleet {
    fn try_run(&self, line: &str) -> Result<Finished> {
        let mut command = cli::command(&self.0, 1, &Vec::from_iter(line.split(' ')))?;
        Ok(Finished::new(&command.current_dir(self.0.folder()).env("KUBECONFIG", "kubeconfig").output()?))
    }

    /// Fails unless the command has this exit code, and prints these texts.
    fn expect(&self, line: &str, code: i32, texts: &[&str]) -> Result<()> {
        let Finished { code: found, text } = self.try_run(line)?;
        ensure!(found == code && texts.iter().all(|it| text.contains(it)) && !text.contains(KEY), "`{line}` ends with {found}:\n{text}");
        Ok(())
    }

    async fn until_findings(&self, expected: &[&str]) -> Result<()> {
        until("the findings change", async || {
            let status: Value = serde_json::from_str(&self.try_run("status -o json")?.text)?;
            let reasons = status["findings"].as_array().into_iter().flatten().filter_map(|it| it["reason"].as_str());
            ensure!(
                reasons.filter(|it| ["ClusterMustJoin", "StoreNeedsCredentials"].contains(it)).eq(expected.iter().copied()),
                "{status}"
            );
            Ok(())
        })
        .await
    }

    fn name_contexts(&self, planes: &[ControlPlane]) -> Result<()> {
        write_kubeconfig(&self.0.folder().join("kubeconfig"), ["eu-1", "eu-2"].into_iter().zip(planes))
    }

    /// Runs the agent that `join` has described.
    async fn start_agent(&self, plane: &ControlPlane, name: &str) -> Result<Process> {
        let arguments = arguments_of_pods(&plane.client().await?, &self.0.folder().join(name)).await?;
        let mut command = Command::new(binary()?);
        command
            .arg("agent")
            .args(arguments)
            .args(["--lease", "only", "--kubeconfig"])
            .arg(plane.kubeconfig_for_account(SYSTEM, AGENT).await?);
        Process::start(name, &mut command, &self.0.folder().join(format!("{name}.log")))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clusters_join_with_the_settings_of_their_documents_and_pass_credentials_on() -> Result<()> {
    let start = || ControlPlane::start(Options::default());
    let (group, first, second) = tokio::try_join!(Group::issuing_with(1, Default::default()), start(), start())?;
    let (fleet, planes) = (Fleet(group), [first, second]);
    let key = fleet.try_run("backup key recovery.key")?.text;
    let documents = FLEET.replace("RECOVERY", key.lines().next().unwrap_or_default());
    let write = |name: &str, text: &str| std::fs::write(fleet.0.folder().join(name), text);
    write("bucket.env", &format!("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY={KEY}\n"))?;
    write("fleet.yaml", &documents.replace("relay.example:7440", "relay.example"))?;
    fleet.expect("apply -f fleet.yaml", 2, &["spec.agent.copyRelay", "HOST:PORT"])?;
    write("fleet.yaml", &documents)?;
    until("the service takes settings", async || fleet.expect("apply -f fleet.yaml", 0, &[])).await?;
    fleet.expect("apply -f fleet.yaml", 0, &["cluster/eu-1 unchanged"])?;
    fleet.until_findings(&[]).await?;
    fleet.expect("secret set store/vault --from-env-file bucket.env", 1, &["join a cluster with --moves"])?;

    fleet.name_contexts(&planes[..1])?;
    fleet.expect("join --all --apply --dry-run", 1, &["`copyRelay` is not used", "no context `eu-2`"])?;
    fleet.expect("join --all --apply --moves", 1, &["--copy-relay=relay.example:7440", "1 of 2 clusters have not joined: eu-2"])?;
    let mut agent = fleet.start_agent(&planes[0], "eu-1").await?;
    fleet.until_findings(&["StoreNeedsCredentials"]).await?;
    until("the agent takes credentials", async || fleet.expect("secret set store/vault --from-env-file bucket.env", 0, &["untested"]))
        .await?;
    fleet.until_findings(&[]).await?;

    write("fleet.yaml", &documents.replace("gp3", "io2"))?;
    fleet.expect("apply -f fleet.yaml", 0, &["its agent gets storage with `roadstead join --all --apply`"])?;
    fleet.until_findings(&["ClusterMustJoin"]).await?;
    agent.terminate()?;
    fleet.name_contexts(&planes)?;
    fleet.expect("join --all --apply --moves", 0, &["--storage=fast=io2"])?;
    let _later = fleet.start_agent(&planes[1], "eu-2").await?;
    until("the later cluster waits for an agent with a copy", async || {
        let text = fleet.try_run("get stores")?.text;
        ensure!(text.contains("(given, not yet in eu-2)") || text.contains("(needed)"), "{text}");
        Ok(())
    })
    .await?;
    let _first = fleet.start_agent(&planes[0], "eu-1").await?;
    until("both have a copy", async || fleet.expect("get stores", 0, &["(given)"])).await?;
    fleet.until_findings(&[]).await?;
    fleet.expect("secret delete store/vault", 0, &["credentials of store/vault deleted"])?;
    fleet.until_findings(&["StoreNeedsCredentials"]).await
}
