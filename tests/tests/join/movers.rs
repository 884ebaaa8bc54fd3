//! Tests which pods the agent may create after `join --moves`.

use anyhow::{Result, ensure};
use roadstead_agent::kube::copies::MoveSettings;
use roadstead_agent::kube::copies::manifests::{MOVER_NAMESPACE, mover};
use roadstead_core::model::TenantId;
use roadstead_tests::process::until;
use serde_json::json;

use super::{NO_TENANTS, Ready, post};

#[tokio::test]
async fn only_the_mover_is_admitted_to_the_namespace_of_movers() -> Result<()> {
    let (ready, agent) = Ready::joined().await?;
    let output = ready.join_again(&["--moves", "--image", "roadstead:1"])?;
    ensure!(output.contains("if it is not /var/lib/kubelet, add --kubelet-folder"), "{output}");
    let settings =
        MoveSettings { image: "roadstead:1".to_owned(), kubelet_folder: "/var/lib/kubelet".to_owned(), ..MoveSettings::default() };
    let (mover, pods) = (mover(&settings, TenantId(1), "0a", "n1"), format!("/api/v1/namespaces/{MOVER_NAMESPACE}/pods?dryRun=All"));
    until("the mover is admitted", || async { Ok(post(&agent, &pods, &mover).await?) }).await?;
    let command = json!({"exec": {"command": ["true"]}});
    for (list, index, field, value) in [
        ("containers", 0, "image", json!("other:1")),
        ("containers", 0, "command", json!(["true"])),
        ("containers", 0, "livenessProbe", command.clone()),
        ("containers", 0, "lifecycle", json!({"postStart": command})),
        ("containers", 0, "securityContext", json!({"runAsUser": 0})),
        ("containers", 0, "securityContext", json!({"capabilities": {"drop": ["ALL"], "add": ["SYS_ADMIN"]}})),
        ("volumes", 1, "hostPath", json!({"path": "/var/lib/kubelet/pods"})),
        ("volumes", 1, "hostPath", json!({"path": "/var/lib/kubelet/pods/0a/volumes/kubernetes.io~csi/pv/mount/link"})),
    ] {
        let mut other = mover.clone();
        other["spec"][list][index][field] = value.clone();
        let answer = post(&agent, &pods, &other).await;
        ensure!(answer.as_ref().is_err_and(|error| error.to_string().contains(NO_TENANTS)), "{field}: {value}: {answer:?}");
    }
    super::shared_disks::only_retained_disks_of_tenants_are_created_and_deleted(&ready, &agent).await
}
