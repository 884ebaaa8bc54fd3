//! Classes as templates: renders a tenant's Kubernetes objects from its class, its intent and settings of the cluster.
//!
//! This crate is pure: the same input gives the same output everywhere, so that agents, `roadstead render` and the checks of `roadstead
//! apply` agree. This crate does not contact an API server. The order and time of actions are decided in [`roadstead_core::reconcile`].
//!
//! Modules in reading order:
//!
//! 1. reading a class: `template` (its settings) with `volumes`, `operator_volumes`, `secrets`, `expose` and `open_ports`, `manifests` (its
//!    objects), `kinds` (which kinds are allowed), `class`;
//! 2. a tenant's values: `schema`, `expression`, `budget` (limits on the work and memory of rendering);
//! 3. `render`, with the result in `rendered`, `secret_text` and `given_secret`, and the cluster's settings in `site`; `pod_requests` (the sum of
//!    what pods request);
//! 4. refusing a class before it is stored: `check`, with `pods`, `pod_security`, `pod_limits`, `field_types`, `references`,
//!    `services`, `reachability`, `volume_use` and `interpreted_values`, and `change` (from an earlier version);
//! 5. `import`, which writes a class for the manifests of an application.
//!
//! **Messages.** An agent that cannot render a tenant reports the text of the finding or [`RenderError`], and the placement service stores
//! this text as the tenant's trouble. The exceptions are the findings of [`check()`] and [`check_change()`], which are never stored.

mod finding;
mod fields;
mod nearest;
mod units;
mod cidr;
mod schema;
mod budget;
mod expression;
mod kinds;
mod secret_text;
mod rendered;
mod given_secret;
mod site;
mod volumes;
mod operator_volumes;
mod secrets;
mod expose;
mod open_ports;
mod cede;
mod template;
mod yaml_problems;
mod manifest_text;
mod manifests;
mod class;
mod render;
mod pod_requests;
mod pod_security;
mod pod_limits;
mod pods;
mod field_types;
mod references;
mod services;
mod reachability;
mod volume_use;
mod interpreted_values;
mod check;
mod untried;
mod change;
pub mod import;

pub use budget::{IN_USE_FACTOR, MAX_RENDERED_BYTES, MAX_WORK_BYTES, VALUE_BYTES};
pub use cede::{adjusted_paths, cede, has_field, selects_item};
pub use change::check_change;
pub use check::{check, is_unreachable, notes, warnings};
pub use cidr::parse_cidr;
pub use class::{Class, class_digest};
pub use expression::{MAX_EXPRESSION_CHARS, MAX_STEPS, MAX_TEXT_BYTES, unquoted_expression_hint};
pub use finding::Finding;
pub use given_secret::{GivenContent, GivenSecret};
pub use kinds::{RULES as ROLE_RULES, is_custom_resource, reaches_beyond_namespace, scales};
pub use manifests::{MAX_DEPTH, MAX_NODES, MAX_OBJECTS, RECORD_CONFIG_MAP};
pub use nearest::closest_name;
pub use pod_requests::{pod_size, total_requests};
pub use references::{PROVIDED, reads, reads_at_start, reads_if_present};
pub use render::certificates::{ISSUED_LABEL, certificate_name};
pub use render::escapes::ESCAPED_ANNOTATION;
pub use render::forwarder::{FORWARDER, FORWARDER_CERTIFICATES, FORWARDER_PORT};
pub use render::{
    EPOCH_LABEL, NAME_LABEL, OWNER_LABEL, RenderError, SHARD_LABEL, TENANT_LABEL, VOLUME_LABEL, may_be_namespace_of, namespace_of, render,
    try_render,
};
pub use rendered::{CededField, Exec, LocalProcess, Manifest, ObjectId, ReadyCondition, Rendered, SecretPlan, SecretSource, StopStep};
pub use schema::{MAX_VALUES, MAX_VALUES_TEXT, Schema};
pub use secret_text::{GeneratedValue, SecretText};
pub use secrets::SECRET_CHARS;
pub use site::{LISTENER_SET, METADATA_ADDRESSES, Site, TrafficEntry};
pub use template::{MAX_ENTRIES, PodSecurity};
pub use units::{quantity_factor, suffix_factor};
pub use volume_use::uses_claim;
pub use volumes::{AccessMode, MAX_REPLICA_VOLUMES, VolumeMode, replica_volume};
pub use yaml_problems::{YamlLimits, exceeded_yaml_limit, plain_yaml_problem};
