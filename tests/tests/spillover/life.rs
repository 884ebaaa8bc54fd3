//! The life of a rented cluster, which is a whole cluster of the test bed: it is equipped, joins with an agent in pods, takes tenants, is
//! emptied by migrations home, and is deleted.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client};
use roadstead_api::v1::{OrderProgress, OrderStage};
use roadstead_tests::group::{Group, Options, binary};
use roadstead_tests::joined::{self, AGENT, IMAGE, SYSTEM};
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::{GUEST_IMAGE, STORAGE_CLASS, WholeCluster};
use serde_json::{Value, json};

use crate::spillover::fleet::{Fleet, deployment, pool};
use crate::spillover::management::{Management, condition, flattened, kubectl};

const POOL: &str = "cloud";
/// The name of the first order.
const RENTED: &str = "cloud-1";
const TENANTS: [&str; 2] = ["acme", "globex"];

/// A whole cluster with a volume for each tenant.
struct Site {
    cluster: WholeCluster,
    client: Client,
    volumes: Vec<PathBuf>,
}

impl Site {
    async fn start(name: &str) -> Result<Self> {
        let (cluster, mut volumes) = (WholeCluster::start(name).await?, Vec::new());
        for number in 0..TENANTS.len() {
            volumes.push(cluster.add_volume(&format!("v{number}"), 1024).await?);
        }
        Ok(Self { client: cluster.plane().client().await?, cluster, volumes })
    }

    fn join_flags(&self, relay: SocketAddr) -> Vec<String> {
        let kubelet = format!("--kubelet-folder={}", self.cluster.kubelet_folder().display());
        vec![format!("--storage=fast={STORAGE_CLASS}"), format!("--copy-relay={relay}"), kubelet]
    }
}

struct World {
    fleet: Fleet,
    management: Management,
    home: Site,
    rented: Site,
    /// The spec of the pool.
    pool: Value,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rented_cluster_joins_takes_tenants_is_emptied_and_is_deleted() -> Result<()> {
    let (home, rented, management) = tokio::try_join!(Site::start("home"), Site::start("rented"), Management::start())?;
    // The pods of both clusters reach this address.
    let address = home.cluster.plane().address().ip();
    let fleet = Fleet::new(Group::issuing_with(1, Options { address: Some(address), ..Options::default() }).await?)?;
    let relay = SocketAddr::new(address, free_address()?.port());
    let mut command = Command::new(binary()?);
    let _relay = Process::start("relay", command.args(["relay", "--listen", &relay.to_string()]), &fleet.group.folder().join("relay.log"))?;

    // On a busy machine, a long stop would otherwise hold a move back, or cost more than the return saves.
    let policy = json!({"moves": {"ifTooLong": "goOn"}, "plans": {"bar": {"perStopSecond": 0}}, "silentAfter": "1h"});
    until("the policy is applied", || async { fleet.apply("Policy", "default", &policy) }).await?;
    fleet.apply("Pool", "home", &json!({"kind": "home", "order": 1}))?;
    fleet.apply("Cluster", "home", &json!({"pool": "home", "provider": "own", "region": "eu-1", "cordoned": true}))?;
    let flags = home.join_flags(relay);
    joined::join(&home.cluster, &fleet.group, "home", &flags.iter().map(String::as_str).collect::<Vec<_>>()).await?;

    let mut pool = pool(1);
    let template = &mut pool["cloud"]["template"];
    let requests = json!({"cpu": "1m", "memory": "1Mi", "pods": 1, "largestPod": {"cpu": "1m", "memory": "1Mi"}});
    let volumes = json!([{"name": "data", "size": "1Mi", "storage": "slow"}]);
    fleet.apply("Class", "archive", &json!({"version": "1.0.0", "requests": requests, "volumes": volumes}))?;
    template["join"] = json!([rented.join_flags(relay), vec![format!("--image={IMAGE}"), "--storage=slow=late".to_owned()]].concat());
    (template["kubeconfig"], template["addOns"], template["secrets"]) = (json!("user"), json!(["entry"]), json!(["registry"]));
    let world = World { fleet, management, home, rented, pool };
    let lived = world.live().await;
    lived.with_context(|| {
        let shown = [&["get", "tenants", "-o", "wide"][..], &["get", "migrations", "-o", "wide"], &["get", "spend"], &["top"]];
        shown.iter().fold(world.fleet.log(), |all, command| all + &world.fleet.run(command).unwrap_or_default())
    })
}

impl World {
    async fn live(&self) -> Result<()> {
        let Self { fleet, management, .. } = self;
        self.rented.cluster.import_program(IMAGE, &binary()?)?;
        // The agent must not connect before the test expects it.
        self.rented.cluster.let_pods_start(false).await?;
        self.put_add_on("testbed.local/missing:1").await?;
        management.put_secret("registry", "password", true).await?;
        fleet.put_pool(POOL, &self.pool).await?;
        let mut spill = fleet.start_spill(management)?;
        TENANTS.iter().try_for_each(|tenant| fleet.place(tenant))?;

        self.is_created().await?;
        self.is_equipped().await?;
        spill.kill()?;
        spill = fleet.start_spill(management)?;
        self.joins().await?;
        self.until_tenants_run_in(RENTED).await?;
        self.is_emptied().await?;
        self.is_cleared().await?;
        spill.kill()?;
        let _spill = fleet.start_spill(management)?;
        self.is_deleted().await
    }

    /// An add-on with a pod, a load balancer and a claim. The finalizer stands for a cloud's controller that deletes the load balancer.
    async fn put_add_on(&self, image: &str) -> Result<()> {
        let mut proxy = deployment("entry", image);
        proxy["spec"]["template"]["spec"]["nodeName"] = json!(self.rented.cluster.name());
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": "entry", "finalizers": ["played.example.com/load-balancer"]},
            "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]},
        });
        let size = json!({"requests": {"storage": "1Mi"}});
        let claim = json!({"storageClassName": STORAGE_CLASS, "accessModes": ["ReadWriteOnce"], "resources": size});
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "entry"}, "spec": claim});
        self.management.put_add_on("entry", &[proxy, service, claim]).await
    }

    async fn play(&self, available: &str) -> Result<()> {
        let conditions = [condition("RemoteConnectionProbe", "True", ""), condition("Available", available, "")];
        let (workers, latched) = (json!({"replicas": 1, "readyReplicas": 1}), json!({"controlPlaneInitialized": true}));
        self.management.play(RENTED, json!({"conditions": conditions, "workers": workers, "initialization": latched})).await
    }

    /// The first kubeconfig has an expired token. The second one runs a program for its token, as on EKS.
    async fn is_created(&self) -> Result<()> {
        let Self { fleet, management, rented, .. } = self;
        let cluster = management.until_cluster(RENTED).await?;
        let workers = json!({"machineDeployments": [{"name": "tenants", "class": "default-worker", "replicas": 1}]});
        ensure!(
            cluster["spec"]["topology"] == json!({"classRef": {"name": "played"}, "version": "v1.34.3", "workers": workers}),
            "{cluster}"
        );
        management.hold(RENTED, true).await?;

        let (mut config, secret) = (flattened(rented.cluster.plane().kubeconfig())?, format!("{RENTED}-user-kubeconfig"));
        config["users"][0]["user"] = json!({"token": "expired"});
        management.put_secret(&secret, &config.to_string(), false).await?;
        self.play("False").await?;
        fleet.until_order(POOL, OrderProgress::Creating, "Unauthorized").await?;

        let (plane, file) = (rented.cluster.plane(), management.folder().join("credential.json"));
        let bind = ["create", "clusterrolebinding", "spill", "--clusterrole=cluster-admin", "--serviceaccount=default:default"];
        kubectl(plane.kubeconfig(), &bind)?;
        let token = kubectl(plane.kubeconfig(), &["create", "token", "default"])?;
        let version = "client.authentication.k8s.io/v1beta1";
        std::fs::write(&file, json!({"apiVersion": version, "kind": "ExecCredential", "status": {"token": token.trim()}}).to_string())?;
        config["users"][0]["user"] = json!({"exec": {"apiVersion": version, "command": "cat", "args": [file]}});
        management.put_secret(&secret, &config.to_string(), false).await
    }

    /// The agent is installed only after the add-on is ready. The management cluster is unreachable in between.
    async fn is_equipped(&self) -> Result<()> {
        let Self { fleet, management, rented, .. } = self;
        fleet.until_order(POOL, OrderProgress::Creating, "waiting for an add-on: deployment/entry: 0 of 1 pods are ready").await?;
        let copy = Api::<Secret>::namespaced(rented.client.clone(), "roadstead-templates").get("registry").await?;
        ensure!(copy.data.is_some_and(|data| data["value"].0 == b"password"), "the template secret differs");
        let agents = Api::<Deployment>::namespaced(rented.client.clone(), SYSTEM);
        ensure!(agents.get_opt(AGENT).await?.is_none(), "the agent was installed before the add-on was ready");

        fleet.cut_off(management).await?;
        self.put_add_on(GUEST_IMAGE).await?;
        management.set_reachable(true);
        until("the agent is installed", || async { Ok(agents.get(AGENT).await?) }).await.map(drop)
    }

    /// Tenants wait until the agent has connected, the Cluster is available, and the check has passed.
    async fn joins(&self) -> Result<()> {
        let Self { fleet, rented, .. } = self;
        rented.cluster.let_pods_start(true).await?;
        until("the agent has connected", || async {
            let orders = fleet.orders().await?.orders;
            ensure!(orders.iter().any(|order| order.has_agent), "{orders:?}");
            Ok(())
        })
        .await?;
        let orders = fleet.orders().await?.orders;
        ensure!(matches!(orders.as_slice(), [order] if order.stage() == OrderStage::Ordered && order.tenants == 0), "{orders:?}");
        self.play("True").await?;
        let held = fleet.until_order(POOL, OrderProgress::Joining, "the check has failed: storage/late: the StorageClass does not").await?;
        ensure!(held.stage() == OrderStage::Ordered && held.tenants == 0, "{held:?}");
        rented.cluster.add_volume("late", 1).await?;
        rented.cluster.kubectl(&["patch", "persistentvolume", "late", "--patch", r#"{"spec": {"storageClassName": "late"}}"#])?;
        fleet.until_order(POOL, OrderProgress::Ready, "").await.map(drop)
    }

    async fn until_tenants_run_in(&self, cluster: &str) -> Result<()> {
        for tenant in TENANTS {
            until(&format!("{tenant} runs in {cluster}"), || async {
                let status = serde_json::from_str::<Value>(&self.fleet.run(&["get", "tenant", tenant, "-o", "json"])?)?["status"].take();
                ensure!(status["phase"] == "Running" && status["cluster"] == cluster, "{status}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn is_emptied(&self) -> Result<()> {
        for (number, volume) in self.rented.volumes.iter().enumerate() {
            std::fs::write(volume.join("orders"), number.to_string())?;
        }
        self.fleet.run(&["uncordon", "home"])?;
        let mut pool = self.pool.clone();
        (pool["cloud"]["homeAfter"], pool["cloud"]["shrinkAfter"]) = (json!("0s"), json!("0s"));
        self.fleet.put_pool(POOL, &pool).await?;
        self.until_tenants_run_in("home").await?;
        let mut files =
            self.home.volumes.iter().map(|volume| std::fs::read_to_string(volume.join("orders"))).collect::<Result<Vec<_>, _>>()?;
        files.sort();
        ensure!(files == ["0", "1"], "the volumes at home contain {files:?}");
        Ok(())
    }

    /// The Cluster stays as long as the load balancer exists.
    async fn is_cleared(&self) -> Result<()> {
        let Self { fleet, management, rented, .. } = self;
        let order = fleet.until_order(POOL, OrderProgress::Deleting, "waiting until service/entry in default is gone").await?;
        ensure!(order.stage() == OrderStage::Released && order.tenants == 0, "{order:?}");
        until("no claim is left", || async {
            let claims = Api::<PersistentVolumeClaim>::all(rented.client.clone()).list(&ListParams::default()).await?.items;
            ensure!(claims.is_empty(), "{claims:?}");
            Ok(())
        })
        .await?;
        let cluster = management.until_cluster(RENTED).await?;
        ensure!(cluster["metadata"]["deletionTimestamp"].is_null(), "the Cluster was deleted before its load balancer");
        let released = Patch::Merge(json!({"metadata": {"finalizers": null}}));
        Api::<Service>::namespaced(rented.client.clone(), "default").patch("entry", &PatchParams::default(), &released).await?;
        Ok(())
    }

    /// The order stays as long as the Cluster exists.
    async fn is_deleted(&self) -> Result<()> {
        let Self { fleet, management, .. } = self;
        until("the Cluster is being deleted", || async {
            ensure!(!management.until_cluster(RENTED).await?["metadata"]["deletionTimestamp"].is_null(), "it is not");
            Ok(())
        })
        .await?;
        ensure!(fleet.log().contains("the disk of persistentvolume/v0 is not deleted with the cluster"), "a retained disk was not named");
        ensure!(fleet.orders().await?.orders.iter().any(|order| order.name == RENTED), "the order has ended before its Cluster");
        management.hold(RENTED, false).await?;
        fleet.until_ended(RENTED).await
    }
}
