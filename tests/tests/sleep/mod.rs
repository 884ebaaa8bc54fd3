//! A shop with PostgreSQL sleeps and wakes in two whole clusters, behind Contour and the shared gate.

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::until;
use roadstead_tests::shops::Clusters;
use roadstead_tests::testbed::EntryKind;
use serde_json::Value;

const SHOP: &str = "shop";
/// The test sends orders while it waits, with a call of kubectl between two of them.
const MAX_ORDERS: usize = 10_000;

/// The shop, with the cluster whose entry its clients use, and the orders that it has acknowledged.
struct Shop {
    clusters: Clusters,
    entry: usize,
    orders: Vec<String>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeper_loses_no_request_through_outages_a_move_and_a_roll_out() -> Result<()> {
    let clusters = Clusters::start(&[EntryKind::Ingress, EntryKind::Ingress], false).await?;
    let mut shop = Shop { clusters, entry: 0, orders: Vec::new() };
    shop.takes_a_spare().await.context("sign-up")?;
    shop.sleeps_and_wakes().await.context("sleep")?;
    shop.wakes_without_service_and_with_new_agent_and_gate().await.context("outage")?;
    shop.gets_its_policy_back_with_a_new_gate().await.context("deleted gate")?;
    shop.wakes_in_order_if_its_agent_ends_while_it_falls_asleep().await.context("interrupted sleep")?;
    shop.moves_without_waking().await.context("move")?;
    shop.is_served_as_canary_of_a_broken_version().await.context("failed roll-out")?;
    shop.proves_a_version_and_leaves_the_gate().await.context("roll-out")?;
    let all = shop.clusters.ask(shop.entry, SHOP, ("GET", "/all"), "").await?;
    assert_eq!(Vec::from_iter(all.lines()), shop.orders);
    assert_eq!(shop.sites()?, ["shop.example"], "the shop was personalised once");
    shop.outlasts_a_command_that_hangs().await.context("hanging command")
}

impl Shop {
    /// Sends one order, and does not repeat it.
    async fn order(&mut self) -> Result<()> {
        ensure!(self.orders.len() < MAX_ORDERS, "the test waits in vain");
        let order = self.orders.len().to_string();
        self.clusters.ask(self.entry, SHOP, ("POST", "/"), &order).await?;
        self.orders.push(order);
        Ok(())
    }

    fn pods(&self, cluster: usize, field: &str) -> Result<String> {
        self.clusters.kubectl_in(cluster, SHOP, &["get", "pods", "--selector=app", &format!("--output=jsonpath={{.items[*].{field}}}")])
    }

    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        tokio::task::block_in_place(|| self.clusters.whole[0].kubectl(arguments))
    }

    /// The hostnames with which the class's command has started.
    fn sites(&self) -> Result<Vec<String>> {
        let read = ["exec", "db-0", "--", "python3", "-c", "print(open('/data/site').read(), end='')"];
        Ok(self.clusters.kubectl_in(self.entry, SHOP, &read)?.lines().map(str::to_owned).collect())
    }

    fn set_hostname(&self, hostname: &str, flags: &[&str]) -> Result<String> {
        let (file, spec) = (self.clusters.group.folder().join("shop.yaml"), "owner: shop, class: sleepy@3.0.0");
        let head = "apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {name: shop}";
        std::fs::write(&file, format!("{{{head}, spec: {{{spec}, hostnames: [{hostname}]}}}}"))?;
        self.clusters.run(&[&["apply", "-f", &file.display().to_string()], flags].concat())
    }

    async fn outlasts_a_command_that_hangs(&self) -> Result<()> {
        let has_trouble = async |text: &str| {
            let trouble = self.clusters.status(SHOP)?["trouble"].to_string();
            trouble.contains(text).then_some(()).context(trouble)
        };
        self.set_hostname("hangs.example", &[])?;
        until("the new hostname answers", || self.clusters.ask(self.entry, "hangs", ("GET", "/"), "")).await?;
        until("the command is reported", || has_trouble("hangs.example")).await?;
        self.set_hostname("last.example", &[])?;
        until("the last hostname answers", || self.clusters.ask(self.entry, "last", ("GET", "/"), "")).await?;
        assert_eq!(self.sites()?, ["shop.example", "hangs.example"], "a command waits for the one before it");
        let agents = ["delete", "pods", "--namespace=roadstead-system", "--selector=app.kubernetes.io/name=roadstead-agent"];
        tokio::task::block_in_place(|| self.clusters.whole[self.entry].kubectl(&agents))?;
        until("the new agent names the pod", || has_trouble("may still run in pod db-0")).await?;
        assert_eq!(self.sites()?, ["shop.example", "hangs.example"], "it also waits for the command of an earlier agent");
        self.clusters.kubectl_in(self.entry, SHOP, &["delete", "pod", "db-0", "--grace-period=1"])?;
        until("the last command has run", || async { (self.sites()?.len() == 3).then_some(()).context("it has not") }).await?;
        self.set_hostname("last.example", &["--wait", "--timeout", "300s"]).map(drop)
    }

    async fn takes_a_spare(&mut self) -> Result<()> {
        self.clusters.run(&["cordon", "blue"])?;
        self.clusters.apply_sleepy("1.0.0", |text| text.replace("  personalise:", "  spares: 1\n  personalise:"))?;
        until("a spare runs", || async { self.clusters.run(&["get", "spares"])?.contains("Running").then_some(()).context("none runs") })
            .await?;
        let before = self.kubectl(&[
            "get",
            "pods",
            "--all-namespaces",
            "--selector=app in (web, db)",
            "--output=jsonpath={.items[*].metadata.uid}",
        ])?;
        ensure!(self.clusters.place_sleepy(SHOP, "1.0.0")?.contains("took a spare"));
        until("the shop has its table", || self.clusters.ask(0, SHOP, ("POST", "/table"), "")).await?;
        // The gate enters the path meanwhile.
        while !self.clusters.kubectl_in(0, SHOP, &["get", "service", "web", "--output=jsonpath={.spec.selector}"])?.contains("shared") {
            self.order().await?;
            ensure!(self.clusters.status(SHOP)?["trouble"].is_null(), "{}", self.clusters.status(SHOP)?);
        }
        ensure!(self.pods(0, "metadata.uid")? == before, "the spare's pods were replaced");
        self.clusters.run(&["uncordon", "blue"]).map(drop)
    }

    async fn sleeps_and_wakes(&mut self) -> Result<()> {
        self.clusters.put_to_sleep(&[SHOP]).await?;
        ensure!(self.clusters.ask(0, SHOP, ("GET", "/ready"), "").await?.contains("does not wake it"));
        ensure!(self.pods(0, "metadata.name")?.is_empty(), "a sleeper has pods");
        self.order().await?;
        self.check_start_order()
    }

    fn check_start_order(&self) -> Result<()> {
        let pods: Value = serde_json::from_str(&self.clusters.kubectl_in(0, SHOP, &["get", "pods", "--selector=app", "--output=json"])?)?;
        let [db, web] = [0, 1].map(|index| &pods["items"][index]);
        let ready = db["status"]["conditions"].as_array().into_iter().flatten().find(|it| it["type"] == "Ready").context("no condition")?;
        ensure!(web["metadata"]["creationTimestamp"].as_str() >= ready["lastTransitionTime"].as_str(), "web started before its database");
        Ok(())
    }

    async fn wakes_without_service_and_with_new_agent_and_gate(&mut self) -> Result<()> {
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.clusters.group.pause(1)?;
        self.kubectl(&["delete", "pods", "--namespace=roadstead-system", "--selector=app.kubernetes.io/name=roadstead-agent"])?;
        self.order().await?;
        self.kubectl(&["rollout", "restart", "--namespace=roadstead-gates", "deployment/roadstead-gate"])?;
        let old =
            self.kubectl(&["get", "pods", "--namespace=roadstead-gates", "--sort-by=.metadata.creationTimestamp", "--output=name"])?;
        let old: Vec<&str> = old.lines().take(2).collect();
        while self.kubectl(&["get", "pods", "--namespace=roadstead-gates", "--output=name"])?.lines().any(|pod| old.contains(&pod)) {
            self.order().await?;
        }
        self.clusters.group.resume(1)
    }

    /// As after the deletion of the gate's namespace, and another `join`.
    async fn gets_its_policy_back_with_a_new_gate(&mut self) -> Result<()> {
        let policies = || self.kubectl(&["get", "networkpolicies", "--namespace=roadstead-gates", "--output=name"]);
        let before = policies()?;
        self.kubectl(&["delete", "networkpolicies", "--all", "--namespace=roadstead-gates"])?;
        self.kubectl(&["delete", "deployment/roadstead-gate", "--namespace=roadstead-gates", "--cascade=foreground"])?;
        until("all policies are back", || async { policies().ok().filter(|now| *now == before).context("one is missing") }).await?;
        self.kubectl(&["rollout", "status", "deployment/roadstead-gate", "--namespace=roadstead-gates"])?;
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.order().await
    }

    async fn wakes_in_order_if_its_agent_ends_while_it_falls_asleep(&mut self) -> Result<()> {
        until("the database is scaled to zero", || async {
            self.clusters.run(&["sleep", SHOP])?;
            self.clusters.kubectl_in(0, SHOP, &["wait", "statefulset/db", "--for=jsonpath={.spec.replicas}=0", "--timeout=20s"])
        })
        .await?;
        self.kubectl(&[
            "delete",
            "pods",
            "--namespace=roadstead-system",
            "--selector=app.kubernetes.io/name=roadstead-agent",
            "--wait=false",
        ])?;
        self.order().await?;
        self.check_start_order()
    }

    async fn moves_without_waking(&mut self) -> Result<()> {
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.clusters.run(&["move", SHOP, "--to", "blue", "--volumes", "copy", "--wait", "--timeout", "300s"])?;
        ensure!(self.clusters.status(SHOP)?["sleep"]["asleep"] == true, "{}", self.clusters.status(SHOP)?);
        ensure!(self.pods(1, "metadata.name")?.is_empty(), "the move has started the sleeper");
        // Through the old entry, which forwards.
        self.order().await?;
        self.entry = 1;
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.order().await
    }

    async fn is_served_as_canary_of_a_broken_version(&mut self) -> Result<()> {
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.clusters.apply_sleepy("1.1.0", |text| text.replace("/app/shop.py", "/app/missing.py"))?;
        let rolled = self.clusters.run(&["rollout", "sleepy@1.1.0", "--ready-within", "20s", "--wait", "--timeout", "300s"]);
        ensure!(rolled.is_err() && self.pods(1, "spec.containers[0].command")?.contains("missing.py"), "{rolled:?}");
        self.order().await?;
        self.clusters.run(&["rollout", "undo", "sleepy", "--wait", "--timeout", "300s"]).map(drop)
    }

    async fn proves_a_version_and_leaves_the_gate(&mut self) -> Result<()> {
        self.clusters.put_to_sleep(&[SHOP]).await?;
        let changed = |text: String| text.replace("      - name: web\n", "      - name: web\n        env: [{name: NEW, value: \"1\"}]\n");
        self.clusters.apply_sleepy("2.0.0", changed)?;
        self.clusters.run(&["rollout", "sleepy@2.0.0", "--observe", "0s", "--wait", "--timeout", "300s"])?;
        ensure!(self.pods(1, "spec.containers[0].env[*].name")? == "NEW", "the canary has not run the version");
        self.clusters.put_to_sleep(&[SHOP]).await?;
        self.clusters.apply_sleepy("3.0.0", |text| changed(text).replace("after: 1h", "after: never"))?;
        self.clusters.run(&["rollout", "sleepy@3.0.0", "--observe", "0s"])?;
        while self.clusters.kubectl_in(1, SHOP, &["get", "networkpolicies,endpointslices", "--output=name"])?.contains("roadstead-") {
            self.order().await?;
        }
        Ok(())
    }
}
