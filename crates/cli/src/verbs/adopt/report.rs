//! The report of a survey, as text and as a document for programs.

use roadstead_class::DEFERRED;
use roadstead_class::survey::{Survey, Topic};
use serde_json::{Value, json};

use crate::output::Table;

const HEADINGS: [(Topic, &str); 3] = [
    (Topic::Obstacle, "What stands in the way. These namespaces have no tenant"),
    (Topic::Move, "What cannot move, or not unnoticed"),
    (Topic::LeftOut, "What is left out. It stays until a move or a purge deletes its namespace"),
];

/// Names at most `limit` remarks under a heading, and as many namespaces for each.
pub(super) fn text(survey: &Survey, limit: usize) -> String {
    let mut table = Table::new(&["CLASS", "TENANTS"]);
    survey.classes.iter().for_each(|it| table.row(vec![format!("{}@{}", it.name, it.version), it.tenants.to_string()]));
    let first = |all: &[String], separator: &str| {
        let more = (all.len() > limit).then(|| format!("and {} more", all.len() - limit));
        all.iter().take(limit).cloned().chain(more).collect::<Vec<_>>().join(separator)
    };
    let mut text = table.render(false);
    let mut section = |heading: &str, lines: Vec<String>| {
        text.extend(lines.first().map(|_| format!("\n{heading}:\n- {}\n", first(&lines, "\n- "))));
    };
    for (topic, heading) in HEADINGS {
        let remarks = survey.remarks.iter().filter(|(remark, _)| remark.topic == topic);
        section(heading, remarks.map(|(remark, namespaces)| format!("{}\n  in {}", remark.text, first(namespaces, ", "))).collect());
    }
    section("What is deferred until `roadstead confine`", vec![DEFERRED.join(", ")]);
    let warnings =
        survey.classes.iter().flat_map(|it| it.warnings.iter().map(move |warning| format!("{}@{}: {warning}", it.name, it.version)));
    section("What a later version should correct", warnings.collect());
    text
}

pub(super) fn document(survey: &Survey) -> Value {
    let classes =
        survey.classes.iter().map(|it| json!({"name": it.name, "version": it.version, "tenants": it.tenants, "warnings": it.warnings}));
    let tenants = survey
        .tenants
        .iter()
        .map(|it| json!({"name": it.name, "namespace": roadstead_class::namespace_for(&it.intent), "class": it.intent.class_version()}));
    let remarks =
        survey.remarks.iter().map(|(remark, namespaces)| json!({"topic": remark.topic, "text": remark.text, "namespaces": namespaces}));
    json!({"classes": Value::from_iter(classes), "tenants": Value::from_iter(tenants), "remarks": Value::from_iter(remarks), "deferred": DEFERRED})
}
