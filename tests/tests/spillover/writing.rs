//! The Clusters that Roadstead writes, checked by Cluster API's schema.

use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use kube::api::DeleteParams;
use roadstead_api::v1;
use roadstead_controllers::spill::cloud::Job;
use roadstead_controllers::spill::cluster_api::clusters::Clusters;
use roadstead_controllers::spill::cluster_api::template_of;
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use serde_json::json;

use crate::spillover::fleet::pool;
use crate::spillover::management::{Management, NAMESPACE};

/// The dry run names what the example pools lack. When everything exists, the API server accepts their Clusters.
pub(crate) async fn example_pools_pass_a_dry_run(management: &Management) -> Result<()> {
    let (group, examples) = (Group::start(1).await?, Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/spillover"));
    let files = ["aws", "gcp", "azure", "docker"].map(|provider| format!("--file={}/{provider}.yaml", examples.display()));
    until("the pools are applied", || async { cli::run(&group, 1, &["apply", &files[0], &files[1], &files[2], &files[3]]) }).await?;
    let kubeconfig = format!("--kubeconfig={}", management.kubeconfig.display());
    let dry_run = |code: i32, expected: &str| {
        let finished = cli::try_run(&group, 1, &["spill", "--dry-run", &kubeconfig])?;
        ensure!(finished.code == code && finished.text.contains(expected), "{expected}: {finished:?}");
        Ok(())
    };
    management.put_secret("registry", "password", false).await?;
    dry_run(1, "pool/eks: secret/registry may not be copied")?;
    management.put_secret("registry", "password", true).await?;
    dry_run(1, "pool/gke: cannot read configmap/ingress")?;
    for add_on in ["ebs-csi-driver", "gp3", "ingress", "policy-engine", "network-plugin", "local-path"] {
        management.put_add_on(add_on, &[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": add_on}})]).await?;
    }
    dry_run(1, "pool/aks: the management cluster has no clusterclass/aks")?;
    for class in ["eks", "gke", "aks", "quick-start"] {
        management.add_class(class).await?;
    }
    dry_run(0, "pool/docker: the management cluster accepts its clusters")?;
    for (spec, is_warned) in [(json!({"machineType": "e2"}), true), (json!({"scaling": {"enableAutoscaling": false}}), false)] {
        management.add_class_with("gke", "GCPManagedMachinePoolTemplate", &spec).await?;
        let printed = cli::run(&group, 1, &["spill", "--dry-run", &kubeconfig])?;
        ensure!(printed.contains("pool/gke: GCPManagedMachinePoolTemplate gke ignores the ordered") == is_warned, "{printed}");
    }
    management.kubectl(&["delete", "gcpmanagedmachinepooltemplates", "gke"])?;
    dry_run(1, "pool/gke: clusterclass/gke names GCPManagedMachinePoolTemplate gke of")?;
    management.kubectl(&["patch", "clusterclasses", "eks", "--type=merge", r#"--patch={"spec": {"kubernetesVersions": ["v1.20.0"]}}"#])?;
    dry_run(1, "pool/eks: clusterclass/eks does not allow v1.")?;
    ensure!(Clusters::new(&management.account, NAMESPACE).list().await?.is_empty(), "a dry run has created a Cluster");
    let printed = cli::run(&group, 1, &["spill", "--dry-run", "-o", "yaml"])?;
    ensure!(printed.matches("kind: Cluster\n").count() == 4, "{printed}");
    Ok(())
}

/// A resize changes only the size. A process with an old view neither overwrites a Cluster nor brings one back.
pub(crate) async fn writes_change_only_what_was_seen(management: &Management, is_autoscaled: bool) -> Result<()> {
    let mut template = pool(1)["cloud"]["template"].take();
    template["workers"]["autoscaler"] = json!(is_autoscaled);
    template["fixedWorkers"] = json!([{"name": "system", "kind": "MachineDeployment", "class": "default-worker", "replicas": 1}]);
    let (order, text) = (v1::Order { name: "sized-1".to_owned(), pool: "sized".to_owned(), ..v1::Order::default() }, template.to_string());
    let job = Job { order: &order, template: &text, fleet: "fleet" };
    let (clusters, template) = (Clusters::new(&management.account, NAMESPACE), template_of(job).map_err(anyhow::Error::msg)?);
    let read = || async { management.cluster("sized-1").await?.context("the Cluster does not exist") };

    clusters.create(job, &template, 2, false).await.map_err(|error| anyhow!("{error:?}"))?;
    let created = read().await?;
    ensure!(clusters.create(job, &template, 3, false).await.is_err() && read().await? == created, "a second creation has changed it");

    clusters.resize(&created, 5).await.map_err(|error| anyhow!("{error:?}"))?;
    let mut expected = created["spec"].clone();
    let workers = &mut expected["topology"]["workers"]["machineDeployments"][1];
    if is_autoscaled {
        ensure!(workers["replicas"].is_null(), "{workers}");
        workers["metadata"]["annotations"]["cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size"] = json!("5");
    } else {
        workers["replicas"] = json!(5);
    }
    let resized = read().await?;
    ensure!(resized["spec"] == expected && resized["metadata"]["labels"] == created["metadata"]["labels"], "{resized}");

    management.clusters().delete("sized-1", &DeleteParams::default()).await?;
    ensure!(clusters.resize(&created, 6).await.is_err() && management.cluster("sized-1").await?.is_none(), "a resize has created it");
    clusters.create(job, &template, 2, false).await.map_err(|error| anyhow!("{error:?}"))?;
    ensure!(clusters.delete(&created).await.is_err(), "another Cluster with the same name was deleted");
    Ok(clusters.delete(&read().await?).await?)
}
