//! Tests of the limit for how long a move may stop a tenant. A class sets a fixed limit, or takes the limit from the tenant's values.

use roadstead_class::render;
use roadstead_core::model::Millis;
use serde_json::json;

use crate::fixtures::{class_of, site, tenant, workload};
use crate::refusals::{problems, with};

#[test]
fn a_tenant_sets_its_longest_stop_by_a_value() {
    let mut spec = with("quiesce", json!({"maxStop": "{{ values.stop }}"}));
    spec["values"] = json!({"type": "object", "properties": {"stop": {"type": "string", "default": "10s"}}});
    let class = class_of(spec, &workload("Deployment", "")).unwrap();
    let max_stop = |values| render(&class, &tenant(&class, &values), &site()).unwrap().max_stop;
    assert_eq!((max_stop(json!({})), max_stop(json!({"stop": "500ms"}))), (Some(Millis(10_000)), Some(Millis(500))));
}

#[test]
fn a_longest_stop_without_a_unit_is_refused() {
    let found = problems(with("quiesce", json!({"maxStop": "5"})), &workload("Deployment", ""));
    assert!(found.len() == 1 && found[0].contains("is not a duration"), "{found:?}");
}

#[test]
fn the_time_for_a_stop_includes_the_grace_period_of_the_pods() {
    let longest_stop = |pod_fields: &str| {
        let class = class_of(with("quiesce", json!({"within": "1m"})), &(workload("Deployment", "") + pod_fields)).unwrap();
        render(&class, &tenant(&class, &json!({})), &site()).unwrap().longest_stop()
    };
    assert_eq!(
        [longest_stop(""), longest_stop("      terminationGracePeriodSeconds: 300\n")],
        [60, 360].map(|it| Some(Millis::from_secs(it)))
    );
}
