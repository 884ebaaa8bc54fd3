//! Secrets that callers give to tenants, and the key with which agents open them.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::Api;
use kube::api::{Patch, PatchParams};
use roadstead_agent::instance::outputs;
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_class::{GivenContent, Output};
use roadstead_core::model::secret::SecretValues;
use roadstead_core::model::{Revision, Role};
use roadstead_core::reconcile::Condition;
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, json};

use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::World;

fn version(index: u64) -> Revision {
    Revision { index, ..Revision::default() }
}

fn values(index: u64, pairs: &[(&str, &str)]) -> GivenContent {
    let values = pairs.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec())).collect();
    GivenContent::Values(version(index), SecretValues::new(values).expect("the values are valid"))
}

/// A tenant whose class requires `smtp` with this content. The optional `licence` is never set.
fn tenant(role: Role, smtp: &GivenContent) -> Result<DesiredTenant> {
    let secrets = json!([{"name": "smtp", "given": ["password"]}, {"name": "licence", "given": ["key"], "optional": true}]);
    let mut tenant = Shop { secrets, ..Shop::default() }.tenant(1)?;
    tenant.intent.role = role;
    let rendered = tenant.rendered.as_mut().expect("the tenant is rendered");
    Arc::make_mut(rendered).give(|name| if name == "smtp" { smtp.clone() } else { GivenContent::Unknown });
    Ok(tenant)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_given_secret_follows_its_caller_and_outlives_a_lost_key() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let key = world.kube.load_secret_key().await?.public();
    ensure!(world.another_agent().await?.kube.load_secret_key().await?.public() == key, "two agents have different keys");
    let secrets: Api<Secret> = Api::namespaced(world.client(), &namespace(1));
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), &namespace(1));
    let data = async || anyhow::Ok(json!(secrets.get_opt("smtp").await?.and_then(|secret| secret.data)));

    let lacking = tenant(Role::Run, &GivenContent::Unknown)?;
    let lack = "it lacks its secret `smtp` (password): set it with `roadstead secret set tenant-1 smtp`";
    // Only the round that creates the namespace is refused, and a transient failure may end that round earlier.
    world.until_condition(&lacking, &Condition::Blocked(lack.to_owned())).await?;
    ensure!(maps.get_opt("settings").await?.is_none(), "the tenant has started without its secret");
    world.until_condition(&tenant(Role::Stopped, &GivenContent::Unknown)?, &Condition::Stopped).await?;

    world.until_condition(&tenant(Role::Run, &values(5, &[("password", "one"), ("more", "")]))?, &Condition::Running).await?;
    assert_eq!(data().await?, json!({"password": "b25l", "more": ""}));
    let second = tenant(Role::Run, &values(6, &[("password", "two")]))?;
    let diffs = world.kube.diff(&second).await?;
    ensure!(diffs.iter().any(|diff| diff.object == "Secret/smtp"), "replaced values do not differ: {diffs:?}");
    world.until_condition(&second, &Condition::Running).await?;
    let diffs = world.kube.diff(&second).await?;
    ensure!(
        diffs.iter().all(|diff| !diff.object.starts_with("Secret/")),
        "a written secret, or an optional one without values, differs: {diffs:?}"
    );
    let written = json!({"password": "dHdv"});
    assert_eq!(data().await?, written);

    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    secrets.patch("smtp", &by_hand, &Patch::Merge(json!({"stringData": {"password": "edited"}}))).await?;
    world.step_until("the secret is repaired", &second, || async { Ok(data().await? == written) }).await?;

    for (content, warning) in [(GivenContent::Unreadable(version(6)), "cannot be opened"), (GivenContent::Unknown, "does not know")] {
        let tenant = tenant(Role::Run, &content)?;
        world.until_condition(&tenant, &Condition::Running).await?;
        let found = world.kube.observe(&tenant)?.warning.context("the tenant has no warning")?;
        ensure!(found.contains(warning) && data().await? == written, "{found}");
    }
    world.until_reason(&tenant(Role::Run, &values(7, &[("user", "me")]))?, "lacks the key `password`").await?;
    assert_eq!(data().await?, written);

    let deleted = tenant(Role::Run, &GivenContent::Deleted)?;
    world.until_refused(&deleted, lack).await?;
    assert_eq!(data().await?, Value::Null);
    Box::pin(only_unchanged_generated_values_are_outputs(&world)).await
}

/// The secret `mail` is a copy at first, and generated in the next version.
async fn only_unchanged_generated_values_are_outputs(world: &World) -> Result<()> {
    let generated = |name: &str| json!({"name": name, "generate": {"password": 16}});
    let with_mail = |mail: Value| Shop { secrets: json!([generated("admin"), mail]), ..Shop::default() }.tenant(2);
    world.until_condition(&with_mail(json!({"name": "mail", "copy": "shared-smtp"}))?, &Condition::Running).await?;
    let mut tenant = with_mail(generated("mail"))?;
    let declared = ["admin", "mail"].map(|name| (name.to_owned(), Output { secret: name.to_owned(), key: "password".to_owned() }));
    world.change(&mut tenant, |rendered| rendered.published.outputs = declared.into());
    // Without its original, only the tenant's record shows that the secret was a copy.
    Api::<Secret>::namespaced(world.client(), "templates").delete("shared-smtp", &Default::default()).await?;
    world.until_condition(&tenant, &Condition::Running).await?;
    let restarted = world.another_agent().await?;
    restarted.until_seen(&tenant).await?;
    let found = until("the secrets are recorded", async || Ok(outputs(&restarted.kube, &tenant).await?)).await?;
    let secrets: Api<Secret> = Api::namespaced(world.client(), &namespace(2));
    let stored = String::from_utf8(secrets.get("admin").await?.data.unwrap_or_default()["password"].0.clone())?;
    assert_eq!(found.outputs, [("admin".to_owned(), stored)].into());
    ensure!(found.withheld["mail"].contains("not generated for this tenant"), "{:?}", found.withheld);

    secrets.patch("admin", &PatchParams::default(), &Patch::Merge(json!({"stringData": {"password": "edited"}}))).await?;
    let found = outputs(&world.kube, &tenant).await?;
    ensure!(found.outputs.is_empty() && found.withheld["admin"].contains("was changed"), "{:?}", found.withheld);
    Ok(())
}
