//! `get orders`: what the service wants for each rented cluster, and what exists of it.

use roadstead_api::v1;
use roadstead_documents::tenant::timestamp_from_wire;
use serde_json::json;

use super::{View, money};
use crate::output::{Table, dash_or};

const HEADINGS: [&str; 9] = ["NAME", "POOL", "STAGE", "PROVIDER", "NODES", "TENANTS", "PER HOUR", "ORDERED", "MESSAGE"];

pub(super) fn view(orders: &[v1::Order]) -> View {
    let (mut table, mut documents) = (Table::new(&HEADINGS), Vec::new());
    for order in orders {
        let report = order.report.clone().unwrap_or_default();
        let (stage, progress) = (stage(order.stage()), progress(report.progress()));
        let ordered = order.order_time.as_ref().map(timestamp_from_wire).unwrap_or_default();
        documents.push(json!({
            "name": order.name, "pool": order.pool, "stage": stage, "progress": progress, "nodes": order.nodes,
            "billedNodes": report.nodes, "readyNodes": report.ready_nodes, "tenants": order.tenants, "hourMicros": order.hour_micros,
            "ordered": ordered, "waitsSince": order.wait_time.as_ref().map(timestamp_from_wire), "message": report.message,
        }));
        table.row(vec![
            order.name.clone(),
            order.pool.clone(),
            stage.to_owned(),
            progress.to_owned(),
            format!("{}/{}", report.ready_nodes, order.nodes),
            order.tenants.to_string(),
            money(order.hour_micros),
            ordered,
            dash_or(&report.message).to_owned(),
        ]);
    }
    let mut notes = Vec::new();
    if orders.is_empty() {
        notes.push("none".to_owned());
    } else if orders.iter().any(|order| order.report.is_none()) {
        notes.push("note: if an order stays Unreported, check that `roadstead spill` runs and reaches its management cluster".to_owned());
    }
    let names = orders.iter().map(|order| format!("cluster/{}", order.name)).collect();
    View { table, notes, document: json!({ "orders": documents }), names }
}

fn stage(stage: v1::OrderStage) -> &'static str {
    match stage {
        v1::OrderStage::Unspecified => "Unknown",
        v1::OrderStage::Ordered => "Ordered",
        v1::OrderStage::Ready => "Ready",
        v1::OrderStage::Released => "Released",
        v1::OrderStage::Lost => "Lost",
        v1::OrderStage::Found => "Found",
    }
}

fn progress(progress: v1::OrderProgress) -> &'static str {
    match progress {
        v1::OrderProgress::Unspecified => "Unreported",
        v1::OrderProgress::Creating => "Creating",
        v1::OrderProgress::Joining => "Joining",
        v1::OrderProgress::Ready => "Ready",
        v1::OrderProgress::Failed => "Failed",
        v1::OrderProgress::OutOfQuota => "OutOfQuota",
        v1::OrderProgress::Deleting => "Deleting",
        v1::OrderProgress::Gone => "Gone",
    }
}
