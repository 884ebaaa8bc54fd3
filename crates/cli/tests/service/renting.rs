//! Pools that rent clusters, and `get orders`, `get spend` and `get forecast`.

use super::*;

/// A pool that only forecasts, so that nothing depends on a provider.
const POOL: &str = "apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: rented}
spec:
  kind: burst
  order: 10
  cloud:
    prices: {currency: EUR, nodeHour: 0.77, clusterHour: 0.1}
    spendingLimit: {hour: 20, month: 15000}
    quota: {clusters: 2, nodes: 40}
    node: {cpu: 16, memory: 60Gi, storage: 500Gi}
    probability: 99.5
    forecastOnly: true
    cluster: {provider: model, region: north}
    template: {model: {}}
";

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_with_cloud_settings_is_applied_and_shows_what_it_would_rent() {
    let service = Service::start_with(0, |_| {}).await;
    service.with_input("apply", &POOL.replace("99.5", "100")).await.exits(2).says("spec.cloud.probability").says("from 50 to 99.9");
    service.with_input("apply", &POOL.replace("burst", "home")).await.exits(2).says("only a pool of kind `burst`");
    service.with_input("apply --dry-run", &POOL.replace("15000", "")).await.exits(0).says("spec.cloud.spendingLimit.month: is blank");
    service.with_input("apply", &POOL.replace("north", "north, pool: home")).await.exits(2).says("unknown field `pool`");
    service.with_input("apply --dry-run", &POOL.replace("60Gi", "60")).await.exits(0).says("spec.cloud.node.memory: is in bytes");
    service.with_input("apply", POOL).await.exits(0).says("pool/rented created");
    service.with_input("apply", POOL).await.exits(0).says("pool/rented unchanged");
    let printed = service.run(&["get", "pool", "rented", "-o", "yaml"]).await.exits(0).says("probability: 99.5").says("homeAfter: 30m");
    service.with_input("apply", &printed.out).await.exits(0).says("pool/rented unchanged");

    service.with_input("apply", &tenant("shop", "shop-small@1.0.0")).await.exits(0);
    let shown = until_shown(&service, &["get", "spend", "-o", "json"], "\"cause\"").await.exits(0);
    let spend: serde_json::Value = serde_json::from_str(&shown.out).expect("JSON");
    assert_eq!(spend["pools"][0]["shortage"]["cause"], "forecast_only", "{spend}");
    let would_rent = "pool rented would rent 1 node more, but only forecasts";
    let spend = service.run(&["get", "spend"]).await.exits(0).says("0.00/15000.00").says("amounts in EUR").says(would_rent);
    spend.says("pool rented would pay 0.77 more per hour for nodes");
    service.run(&["explain", "shop"]).await.exits(0).says(would_rent);
    service.run(&["admin", "status"]).await.exits(0).says(would_rent);
    service.run(&["get", "orders", "-o", "json"]).await.exits(0).says("\"orders\": []");
    service.run(&["get", "forecast"]).await.exits(0).says("no forecast yet");
    service.run(&["get", "spend", "--owner", "acme"]).await.exits(2).says("has no filters");
    service.stop().await;
}
