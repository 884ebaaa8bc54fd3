//! Templates, the status of Clusters, and kubeconfigs.

use roadstead_api::v1;
use roadstead_controllers::spill::cloud::Job;
use roadstead_controllers::spill::cluster_api::{access, provider_errors, status, template_of};
use roadstead_core::spill::{Contents, Rented, Seen, Trouble};
use serde_json::{Value, json};

use crate::spillover::fleet::pool;
use crate::spillover::management::condition;

/// What a Cluster with three workers for tenants and one fixed worker shows, `minutes` after its conditions have changed.
fn rented(status: Value, minutes: u32) -> Rented {
    let workers = json!({"machinePools": [{"name": "system", "replicas": 1}, {"name": "tenants", "replicas": 3}]});
    let cluster = json!({"metadata": {"generation": 2}, "spec": {"topology": {"workers": workers}}, "status": status});
    match status::seen(&cluster, format!("2020-01-01T00:{minutes:02}:00Z").parse().expect("a time")) {
        Seen::Present(rented) => rented,
        other => panic!("{other:?}"),
    }
}

#[test]
fn fields_that_latch_do_not_make_a_cluster_available() {
    let latched = json!({"controlPlaneInitialized": true, "infrastructureProvisioned": true});
    let conditions = [condition("Available", "False", "* WorkersAvailable:\n  * no\u{1b} machine")];
    let cluster = rented(json!({"phase": "Provisioned", "initialization": latched, "conditions": conditions}), 0);
    assert_eq!((cluster.is_available, cluster.is_reachable, cluster.contents), (false, false, Contents::Unchecked));
    assert_eq!(cluster.message, "WorkersAvailable: no machine");
}

#[test]
fn fixed_workers_do_not_count_as_nodes() {
    let cluster = rented(json!({"workers": {"replicas": 4, "readyReplicas": 2}}), 0);
    assert_eq!((cluster.asked_nodes, cluster.nodes, cluster.ready_nodes), (3, 3, 1));
}

#[test]
fn a_cluster_with_a_machine_pool_is_available_only_with_its_nodes() {
    let with = |ready: u32| rented(json!({"conditions": [condition("Available", "True", "")], "workers": {"readyReplicas": ready}}), 0);
    assert_eq!((with(3).is_available, with(3).message.as_str()), (false, "waiting for the nodes of the machine pool"));
    assert_eq!((with(4).is_available, with(4).message.as_str()), (true, ""));
}

#[test]
fn an_error_of_a_provider_is_shown_but_only_an_exhausted_quota_is_a_trouble() {
    let shown = |cluster: &str, deleted: Value, message: &str| {
        let failed = |kind: &str, message: &str| json!({"type": kind, "status": "False", "reason": "ProvisionFailed", "message": message});
        let metadata = json!({"name": "m", "deletionTimestamp": deleted, "labels": {"cluster.x-k8s.io/cluster-name": cluster}});
        let machine =
            json!({"metadata": metadata, "status": {"conditions": [failed("Ready", "0 of 2"), failed("InstanceReady", message)]}});
        let mut rented = Rented::default();
        status::add_errors(&mut rented, "aws-1", &provider_errors::errors_of("AWSMachine", &machine));
        (rented.trouble, rented.message)
    };
    assert_eq!(shown("aws-1", Value::Null, "no such image"), (None, "AWSMachine m: no such image".to_owned()));
    assert_eq!(shown("aws-1", Value::Null, "VcpuLimitExceeded").0, Some(Trouble::OutOfQuota));
    assert_eq!(shown("aws-2", Value::Null, "VcpuLimitExceeded"), (None, String::new()));
    assert_eq!(shown("aws-1", json!("2020-01-01T00:00:00Z"), "VcpuLimitExceeded"), (None, String::new()));
}

#[test]
fn an_exhausted_quota_is_told_from_a_limit_on_requests_and_from_an_outdated_condition() {
    let trouble = |condition: Value| rented(json!({"conditions": [condition]}), 0).trouble;
    let machines = |message| condition("WorkerMachinesReady", "False", message);
    for message in ["api error VcpuLimitExceeded", "Quota 'CPUS' exceeded", "code: QuotaExceeded", "InsufficientInstanceCapacity"] {
        assert_eq!(trouble(machines(message)), Some(Trouble::OutOfQuota), "{message}");
    }
    assert_eq!(trouble(machines("api error RequestLimitExceeded")), None);
    let mut outdated = machines("Quota 'CPUS' exceeded");
    outdated["observedGeneration"] = json!(1);
    assert_eq!(trouble(outdated), None);
}

#[test]
fn a_topology_has_failed_only_after_minutes() {
    let mut failed = condition("TopologyReconciled", "False", "the object has been modified");
    failed["reason"] = json!("ReconcileFailed");
    let trouble = |minutes| rented(json!({"conditions": [failed]}), minutes).trouble;
    assert_eq!((trouble(4), trouble(5)), (None, Some(Trouble::Failed)));
}

#[test]
fn a_wrong_template_is_refused_with_the_field() {
    let wrong = [
        ("versions", json!("v1.34.3"), "unknown field `versions`"),
        ("version", json!("1.34"), "version: "),
        ("secrets", json!(["../other"]), "secrets: "),
        ("labels", json!({"roadstead.dev/fleet": "x"}), "labels: "),
        ("join", json!(["--kubeconfig=x"]), "join: unexpected argument '--kubeconfig'"),
        ("fixedWorkers", json!([{"name": "tenants", "kind": "MachinePool", "class": "c", "replicas": 1}]), "fixedWorkers: "),
        ("model", json!({}), "no other field"),
    ];
    let order = v1::Order::default();
    let read = |template: &Value| template_of(Job { order: &order, template: &template.to_string(), fleet: "" });
    for (field, value, expected) in wrong {
        let mut template = pool(1)["cloud"]["template"].take();
        assert!(read(&template).is_ok());
        template[field] = value;
        let why = read(&template).expect_err(field);
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_kubeconfig_reads_no_file_and_runs_only_allowed_programs() {
    let check = |user: Value| {
        let kubeconfig = serde_json::from_value(json!({"users": [{"name": "u", "user": user}]})).expect("a kubeconfig");
        access::check(&kubeconfig, &["aws".to_owned()])
    };
    assert_eq!((check(json!({"token": "t"})), check(json!({"exec": {"command": "aws"}}))), (Ok(()), Ok(())));
    let variables = json!({"exec": {"command": "aws", "env": [{"name": "A", "value": "b"}]}});
    for user in [json!({"exec": {"command": "other"}}), json!({"tokenFile": "token"}), json!({"auth-provider": {"name": "gcp"}}), variables]
    {
        assert!(check(user.clone()).is_err(), "{user}");
    }
}
