//! Classes as templates: renders a tenant's Kubernetes objects from its class, its intent and settings of the cluster.
//!
//! This crate is pure: the same input gives the same output everywhere, so that agents, `roadstead render` and the checks of `roadstead
//! apply` agree. This crate does not contact an API server. The order and time of actions are decided in [`roadstead_core::reconcile`].
//!
//! Modules in reading order:
//!
//! 1. terms that all others use: `finding`, `fields`, `nearest`, `digest`, `names`, `quantity`, `units`, `cidr`, `kinds`;
//! 2. a tenant's values: `schema`, `secret_text`, `budget` (limits on the work and memory of rendering), `expression`;
//! 3. the result of rendering, in `given_secret`, `sleep`, `rendered` and `cede`, and the cluster's settings in `site`;
//! 4. reading a class: `manifests` (its objects), `template` (its settings) with `entries`, `volumes`, `operator_volumes`, `secrets`,
//!    `expose`, `open_ports`, `outputs` and `published`, and `class`;
//! 5. `render`, with `pod_requests` (the sum of what pods request), `references`, `services`, `route_rules` and `route_kinds`;
//! 6. refusing a class before it is stored: the rules from `pod_security` to `interpreted_values`, `samples` (the values that are tried),
//!    `valid_names`, `ungated`, `change` with `untried`, `secret_reads`, `drops` and `mounts` (from an earlier version), `spares`, and `check`;
//! 7. writing classes, with `yaml_text`: `import` for the manifests of an application, and `survey` for running namespaces.
//!
//! **Messages.** An agent that cannot render a tenant reports the text of the finding or [`RenderError`], and the placement service stores
//! this text as the tenant's trouble. The exceptions are the findings of [`check()`] and [`check_change()`], which are never stored.

mod finding;
mod fields;
mod nearest;
mod digest;
mod names;
mod quantity;
mod units;
mod cidr;
mod kinds;
mod schema;
mod secret_text;
mod budget;
mod expression;
mod given_secret;
mod sleep;
mod rendered;
mod cede;
mod site;
mod yaml_problems;
mod manifest_text;
mod manifests;
mod entries;
mod volumes;
mod operator_volumes;
mod secrets;
mod expose;
mod open_ports;
mod outputs;
mod template;
mod published;
mod class;
mod pod_requests;
mod references;
mod services;
mod route_rules;
mod route_kinds;
mod render;
mod pod_security;
mod pod_limits;
mod pods;
mod field_types;
mod reachability;
mod unkept;
mod volume_use;
mod operator_quota;
mod outside;
mod interpreted_values;
mod samples;
mod valid_names;
mod ungated;
mod untried;
mod mounts;
mod secret_reads;
mod drops;
mod spares;
mod change;
mod check;
mod yaml_text;
pub mod import;
pub mod survey;

pub use budget::{IN_USE_FACTOR, MAX_RENDERED_BYTES, MAX_WORK_BYTES, VALUE_BYTES};
pub use cede::{adjusted_paths, cede, has_field, selects_item};
pub use change::check_change;
pub use check::{check, is_unreachable, notes, warnings};
pub use cidr::parse_cidr;
pub use class::{Class, class_digest};
pub use entries::MAX_ENTRIES;
pub use expression::{MAX_EXPRESSION_CHARS, MAX_STEPS, MAX_TEXT_BYTES, unquoted_expression_hint};
pub use finding::Finding;
pub use given_secret::{GivenContent, GivenSecret};
pub use kinds::{RULES as ROLE_RULES, is_custom_resource, reaches_beyond_namespace, scales};
pub use manifests::{MAX_DEPTH, MAX_NODES, MAX_OBJECTS, RECORD_CONFIG_MAP};
pub use names::{
    ADOPTED_LABEL, ADOPTION_SECRET, EPOCH_LABEL, NAME_LABEL, OWNER_LABEL, SHARD_LABEL, SYSTEM_NAMESPACES, TENANT_LABEL, VOLUME_LABEL,
    first_name, may_be_namespace_of, namespace_for, namespace_of,
};
pub use nearest::closest_name;
pub use outside::{HARMLESS_DELETION, SCALER_PAUSE, is_declared_harmless, is_known_scaler, may_reach_outside};
pub use pod_requests::{pod_size, total_requests};
pub use quantity::{QuantityError, WrittenQuantity, suffix_factor};
pub use references::{PROVIDED, reads, reads_at_start, reads_if_present, required_secrets};
pub use render::certificates::{ISSUED_LABEL, SOLVER_LABEL, certificate_name};
pub use render::escapes::ESCAPED_ANNOTATION;
pub use render::forwarder::{FORWARDER, FORWARDER_CERTIFICATES, FORWARDER_LABEL, FORWARDER_PORT, FORWARDER_REQUEST, not_evicted};
pub use render::gate::{GATE_ORDER, lead_origin_to, lead_to_origin};
pub use render::gated::{GATE, GATE_CONTROL_PORT, GATE_LABEL, GATE_ORIGIN, origin_of};
pub use render::shared_gate::{GATE_NAMESPACE, SHARED_GATE, SHARED_GATE_FOLDER, SHARED_GATE_POLICY, SHARED_GATE_READY_PORT};
pub use render::unconfined::DEFERRED;
pub use render::{LOAD_BALANCERS, RenderError, render, try_render};
pub use rendered::{
    Carries, CededField, Exec, GatePlan, GatedPort, GatedService, Hook, LocalProcess, Manifest, ObjectId, Output, Published, PublishedPort,
    ReadyCondition, Rendered, SecretPlan, SecretSource, SharedPort, StopPatch, StopStep, When,
};
pub use schema::{MAX_VALUES, MAX_VALUES_TEXT, Schema};
pub use secret_text::{GeneratedValue, SecretText};
pub use secrets::SECRET_CHARS;
pub use site::{GKE_INGRESS_CLASSES, LISTENER_SET, METADATA_ADDRESSES, PULL_SECRET, Site, TrafficEntry};
pub use sleep::{IgnoredRequests, SleepSettings};
pub use template::PodSecurity;
pub use units::duration as parse_duration;
pub use volume_use::uses_claim;
pub use volumes::{AccessMode, MAX_REPLICA_VOLUMES, VolumeMode, replica_volume};
pub use yaml_problems::{YamlLimits, exceeded_yaml_limit, plain_yaml_problem};
