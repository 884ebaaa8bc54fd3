//! Labels in documents and flags, `get usage`, and `token`.

use super::*;

fn with_labels(labels: &str) -> String {
    format!(
        "apiVersion: roadstead.dev/v1\nkind: Tenant\nmetadata: {{name: kiosk{labels}}}\nspec: {{owner: '@acme', class: shop-small@1.0.0}}\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_are_set_kept_found_billed_and_removed() {
    let service = Service::start_with(1, |_| {}).await;
    service.line("place corner --owner bolt --class shop-small@1.0.0 --label plan=free --hostname corner.example").await.exits(0);
    service.with_input("apply", &with_labels(", labels: {plan: pro}")).await.exits(0).says("created");
    service.with_input("apply", &with_labels("")).await.exits(0).says("unchanged");
    let printed = service.line("get tenant kiosk -o yaml").await.says("plan: pro").out;
    service.with_input("apply", &printed).await.exits(0).says("unchanged");
    assert_eq!(service.line("get tenants --label plan=pro -o name").await.out, "tenant/kiosk\n");
    assert_eq!(service.line("get tenants --hostname corner.example -o name").await.out, "tenant/corner\n");

    let csv = service.line("get usage --label plan=pro -o csv").await.exits(0).says(",'@acme,shop-small,plan=pro,");
    assert_eq!(csv.out.lines().count(), 2);
    let usage = service.json("get usage").await;
    assert!(usage["rows"][0]["tenant"] == "corner" && usage["rows"][1]["owner"] == "@acme" && usage["end"].is_string(), "{usage}");
    service.line("get usage --owner bolt").await.exits(0).says("AWAKE-H").says("counted from");
    service.line("get usage --month 2001-01").await.exits(0).says("2001-01 has no usage");
    service.line("get tenants -o csv").await.exits(2);

    let removal = with_labels(", labels: {}");
    service.with_input("diff", &removal).await.says("plan: pro");
    service.with_input("apply --dry-run", &removal).await.exits(0).says("configured");
    service.with_input("apply", &removal).await.exits(0).says("configured");
    service.with_input("apply", &removal).await.exits(0).says("unchanged");
    service.line("events kiosk").await.says("labels changed");
    service.with_input("apply", &with_labels(", labels: {'a b': c}")).await.exits(2).says("metadata.labels");

    let policy = |spec: &str| format!("apiVersion: roadstead.dev/v1\nkind: Policy\nmetadata: {{name: default}}\nspec: {{{spec}}}\n");
    service.with_input("apply", &policy("usageMonths: 24")).await.exits(0);
    service.with_input("apply", &policy("")).await.exits(0).says("unchanged");
    service.line("get policy -o yaml").await.says("usageMonths: 24");
    service.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_created_listed_without_its_secret_and_revoked() {
    let service = Service::start_with(1, |_| {}).await;
    service.line("token create signup").await.exits(2).says("--all-owners");
    assert_eq!(service.line("token create signup --owner acme --dry-run").await.exits(0).out, "");
    let secret = service.line("token create signup --owner acme --valid-for 7d").await.exits(0).out;
    assert!(secret.starts_with("rst_") && secret.len() == 69, "{secret}");
    let listed = service.json("token list").await;
    assert!(listed[0]["name"] == "signup" && listed[0]["owners"][0] == "acme" && listed[0].get("secret").is_none(), "{listed}");
    service.line("token revoke signup").await.exits(0);
    service.line("token revoke signup").await.says("does not exist");
    service.stop().await;
}
