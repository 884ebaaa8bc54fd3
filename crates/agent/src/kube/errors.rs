//! Turns errors of the API server into messages for operators, and decides whether a retry makes sense.

use std::time::Duration;

use kube::core::Status;
use roadstead_core::model::without_middle;

use crate::interpreter::Failed;

/// Time limit of one request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause after a 429 answer without `Retry-After`; the API server's own default.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);
/// The longest part of a server's message that is passed on, in bytes. The placement service shortens the message further.
const MAX_MESSAGE_BYTES: usize = 600;

/// The message of the API server while the usage of a new quota has not been counted yet.
const QUOTA_UNCOUNTED: &str = "status unknown for quota";
/// Its message for a pod without requests, until the tenant's LimitRange adds them. The quota is created first.
pub(crate) const LIMIT_RANGE_MISSING: &str = "failed quota: tenant: must specify requests.";

/// For each kind with immutable fields: advice for an operator who wants to change such a field.
const IMMUTABLE: &[(&str, &str)] = &[
    (
        "StatefulSet",
        "delete it with `kubectl delete --cascade=orphan`, and the agent creates it again and keeps its pods and volumes; or give it another name",
    ),
    (
        "Job",
        "the pod template of a Job cannot change; give the new Job another name, for example with the class's version in it, or delete the old one",
    ),
    ("Deployment", "its selector cannot change; give the new Deployment another name"),
    ("DaemonSet", "its selector cannot change; give the new DaemonSet another name"),
    ("Service", "its clusterIP cannot change; leave it out, or give the Service another name"),
    ("RoleBinding", "the role that it refers to cannot change; give the new RoleBinding another name"),
    ("PersistentVolumeClaim", "the size of a claim can only grow, and only if its StorageClass allows it"),
    ("ConfigMap", "it is marked immutable; give the new ConfigMap another name"),
    ("Secret", "its type cannot change, and nothing can change if it is marked immutable; give the new Secret another name"),
];

/// Converts the error of a request about `what` (as in `Deployment/web`).
pub(crate) fn api_error(error: kube::Error, what: &str) -> Failed {
    match error {
        kube::Error::Api(status) => refused(&status, what),
        kube::Error::SerdeError(error) => Failed::Refused(format!("{what}: the answer cannot be read: {error}")),
        error => Failed::Transient { why: format!("{what}: the API server cannot be reached: {}", chain(&error)), retry_after: None },
    }
}

/// The error of a request that took longer than [`REQUEST_TIMEOUT`].
pub(crate) fn timed_out(what: &str) -> Failed {
    Failed::Transient { why: format!("{what}: the API server did not answer within {} s", REQUEST_TIMEOUT.as_secs()), retry_after: None }
}

/// An error that a retry may solve.
pub(crate) fn retry(why: impl Into<String>) -> Failed {
    Failed::Transient { why: why.into(), retry_after: None }
}

fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let message = error.to_string();
        if !text.ends_with(&message) {
            text = format!("{text}: {message}");
        }
        source = error.source();
    }
    text
}

fn refused(status: &Status, what: &str) -> Failed {
    let message = &*without_middle(&status.message, MAX_MESSAGE_BYTES);
    let causes = || status.details.iter().flat_map(|details| &details.causes);
    let after = status.details.as_ref().map(|details| details.retry_after_seconds).filter(|seconds| *seconds > 0);
    let after = after.map(|seconds| Duration::from_secs(seconds.into()));
    match status.code {
        429 => Failed::Throttled {
            why: format!("{what}: the API server has too many requests"),
            retry_after: after.unwrap_or(DEFAULT_RETRY_AFTER),
        },
        403 if causes().any(|cause| cause.reason == "NamespaceTerminating") => retry(format!("{what}: its namespace is being deleted")),
        // Policies refuse with 422, webhooks with 400 by default, and both may choose another code. A 5xx code means that the webhook
        // itself has failed.
        400..500 if by_admission(message) => Failed::Refused(format!("{what}: admission refused it: {message}")),
        // The API server refuses all requests that a new quota limits, until kube-controller-manager has counted the quota's use.
        403 if message.contains(QUOTA_UNCOUNTED) => {
            retry(format!("{what}: the quota's use is still being counted: {}", from_text(message, QUOTA_UNCOUNTED)))
        }
        // A new volume or a gate raises the quota. The old limit holds until kube-controller-manager has seen the new one.
        403 if message.contains("exceeded quota") && (what.starts_with("PersistentVolumeClaim/") || what.contains("/roadstead-")) => {
            retry(format!("{what}: the quota does not allow it: {}", from_text(message, "exceeded quota")))
        }
        403 if message.contains("exceeded quota") => {
            Failed::Refused(format!("{what}: the quota does not allow it: {}", from_text(message, "exceeded quota")))
        }
        403 if message.contains("not yet ready to handle request") => retry(format!("{what}: the API server is not ready yet: {message}")),
        403 if message.contains("must support resize") => Failed::Refused(format!(
            "{what} cannot grow: its StorageClass does not allow it (allowVolumeExpansion), or did not provision the volume: {message}"
        )),
        403 if message.contains("Only bound persistent volume claims") => retry(format!("{what} grows once it is bound to a volume")),
        422 if message.contains("can not be less than previous value") => Failed::Refused(format!(
            "{what}: this cluster cannot lower the request of a claim; set the tenant's volume to the size that it really has"
        )),
        422 if message.contains("for bound claims") => retry(format!("{what} grows once it is bound to a volume")),
        400 | 403 if message.contains("admission webhook") => Failed::Refused(format!("{what}: admission refused it: {message}")),
        403 if message.contains("denied") => Failed::Refused(format!("{what}: admission refused it: {message}")),
        403 if message.contains(" cannot ") => {
            Failed::Refused(format!("{what}: the agent lacks the permission; run `roadstead join` again with all classes: {message}"))
        }
        401 => Failed::Refused(format!(
            "{what}: the API server does not accept the agent's token or certificate: it has expired or was revoked; if this \
             lasts longer than a minute, restart the agent's pods, or give it a new kubeconfig"
        )),
        403 => Failed::Refused(format!("{what}: forbidden: {message}")),
        404 if message.contains("namespaces") => retry(format!("{what}: its namespace does not exist")),
        404 => retry(format!("{what}: it does not exist, or the cluster does not serve its kind")),
        409 if status.reason == "AlreadyExists" => retry(format!("{what}: it exists already")),
        409 => retry(format!("{what}: it changed meanwhile: {message}")),
        422 => Failed::Refused(invalid(message, what)),
        400 | 405 | 406 | 413 | 415 => Failed::Refused(format!("{what}: the API server rejects it: {message}")),
        // Server-side apply answers with this error if a field is not in the schema.
        500 if message.contains("failed to create typed patch object") => {
            Failed::Refused(format!("{what}: the API server rejects it: {message}"))
        }
        500 if message.contains("failed calling webhook") => Failed::Transient { why: format!("{what}: {message}"), retry_after: after },
        code => Failed::Transient { why: format!("{what}: the API server answers {code}: {message}"), retry_after: after },
    }
}

/// Whether an admission policy or webhook refused the request.
fn by_admission(message: &str) -> bool {
    let by_policy = message.contains("ValidatingAdmissionPolicy '") && message.contains(" denied request: ");
    by_policy || (message.contains("admission webhook \"") && message.contains(" denied the request"))
}

/// If the API server's message refuses the change of an immutable field of `what`: the advice for that kind.
pub(crate) fn immutable_advice(message: &str, what: &str) -> Option<&'static str> {
    let is_fixed =
        ["immutable", "updates to statefulset spec", "may not change", "cannot change"].iter().any(|text| message.contains(text));
    let kind = what.split('/').next()?;
    IMMUTABLE.iter().find(|(known, _)| is_fixed && *known == kind).map(|(_, advice)| *advice)
}

fn invalid(message: &str, what: &str) -> String {
    match immutable_advice(message, what) {
        Some(advice) => format!("{what} cannot be changed as the class wants: {advice} ({message})"),
        None => format!("{what}: the API server rejects it: {message}"),
    }
}

/// Returns the part of the message that begins with `text`, or the whole message if it does not contain `text`.
fn from_text<'a>(message: &'a str, text: &str) -> &'a str {
    message.find(text).map_or(message, |at| &message[at..])
}

/// Returns the managers and names of the fields in a conflict of server-side apply; empty if the error is not such a conflict.
pub(crate) fn conflicts(status: &Status) -> Vec<(String, String)> {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let ours = causes.filter(|cause| cause.reason == "FieldManagerConflict");
    ours.map(|cause| (cause.message.split('"').nth(1).unwrap_or_default().to_owned(), cause.field.trim_start_matches('.').to_owned()))
        .collect()
}

/// The message for fields that other managers own.
pub(crate) fn owned_by_others(what: &str, others: &[(String, String)]) -> String {
    let fields: Vec<String> = others.iter().take(3).map(|(manager, field)| format!("{field} is owned by `{manager}`")).collect();
    let more = if others.len() > 3 { format!(" and {} more", others.len() - 3) } else { String::new() };
    let fields = fields.join(", ");
    format!("{what}: {fields}{more}; cede the field in the class (`cede: [{what}:{}]`), or stop the owner from writing it", others[0].1)
}

#[cfg(test)]
mod tests {
    use kube::core::response::{StatusCause, StatusDetails};

    use super::*;

    fn status(code: u16, message: &str) -> Status {
        Status::failure(message, "").with_code(code)
    }

    fn cause(reason: &str, message: &str, field: &str) -> Status {
        let cause = StatusCause { reason: reason.to_owned(), message: message.to_owned(), field: field.to_owned() };
        let details = StatusDetails {
            name: String::new(),
            group: String::new(),
            kind: String::new(),
            uid: String::new(),
            causes: vec![cause],
            retry_after_seconds: 0,
        };
        status(403, "forbidden").with_details(details)
    }

    #[test]
    fn only_errors_that_may_end_by_themselves_are_transient() {
        let later = |status: &Status| matches!(refused(status, "Deployment/web"), Failed::Transient { .. });
        assert!(matches!(refused(&status(429, ""), "Deployment/web"), Failed::Throttled { retry_after: DEFAULT_RETRY_AFTER, .. }));
        assert!(later(&status(500, "etcdserver: request timed out")));
        assert!(later(&status(503, "")));
        assert!(later(&cause("NamespaceTerminating", "", "")));
        assert!(!later(&status(403, "exceeded quota: q, requested: pods=1")));
        assert!(matches!(refused(&status(403, "exceeded quota: q"), "PersistentVolumeClaim/data"), Failed::Transient { .. }));
        assert!(!later(&status(422, "spec.selector: field is immutable")));
    }

    #[test]
    fn a_request_is_retried_until_the_use_of_a_new_quota_is_counted() {
        let message = "persistentvolumeclaims \"data\" is forbidden: status unknown for quota: bounds, resources: requests.storage";
        let why = "PersistentVolumeClaim/data: the quota's use is still being counted: status unknown for quota: bounds, resources: requests.storage";
        let waits = Failed::Transient { why: why.to_owned(), retry_after: None };
        assert_eq!(refused(&status(403, message), "PersistentVolumeClaim/data"), waits);
        let message = "pods \"web\" is forbidden: exceeded quota: bounds, requested: pods=1, used: pods=2, limited: pods=2";
        let why = "Pod/web: the quota does not allow it: exceeded quota: bounds, requested: pods=1, used: pods=2, limited: pods=2";
        assert_eq!(refused(&status(403, message), "Pod/web"), Failed::Refused(why.to_owned()));
    }

    #[test]
    fn a_request_is_retried_until_the_api_server_is_ready() {
        let message = "configmaps \"settings\" is forbidden: not yet ready to handle request";
        let why = format!("ConfigMap/settings: the API server is not ready yet: {message}");
        assert_eq!(refused(&status(403, message), "ConfigMap/settings"), Failed::Transient { why, retry_after: None });
    }

    #[test]
    fn a_refusal_by_admission_is_recognised_with_any_status_code() {
        let policy =
            "jobs.batch \"m\" is forbidden: ValidatingAdmissionPolicy 'images' with binding 'images' denied request: an image is immutable";
        let webhook = "admission webhook \"images.example\" denied the request: an image is immutable";
        for (message, codes) in [(policy, [401, 403, 413, 422]), (webhook, [400, 403, 409, 422])] {
            for code in codes {
                let why = format!("Job/m: admission refused it: {message}");
                assert_eq!(refused(&status(code, message), "Job/m"), Failed::Refused(why), "{code}");
            }
        }
        let dry = "admission webhook \"images.example\" does not support dry run";
        assert_eq!(refused(&status(400, dry), "Job/m"), Failed::Refused(format!("Job/m: admission refused it: {dry}")));
        for broken in [webhook, "failed calling webhook \"images.example\": connection refused"] {
            assert!(matches!(refused(&status(500, broken), "Job/m"), Failed::Transient { .. }), "{broken}");
        }
    }

    #[test]
    fn the_message_about_an_immutable_field_names_the_next_step() {
        let Failed::Refused(why) = refused(&status(422, "Job.batch \"m\" is invalid: spec.template: field is immutable"), "Job/m") else {
            panic!()
        };
        assert!(why.starts_with("Job/m cannot be changed as the class wants: the pod template of a Job cannot change"), "{why}");
        assert!(why.contains("spec.template"), "{why}");
    }

    #[test]
    fn a_conflict_names_manager_and_field() {
        let others = conflicts(&cause("FieldManagerConflict", "conflict with \"argocd\" using apps/v1", ".spec.replicas"));
        assert_eq!(others, [("argocd".to_owned(), "spec.replicas".to_owned())]);
        let message = owned_by_others("Deployment/web", &others);
        assert!(message.starts_with("Deployment/web: spec.replicas is owned by `argocd`"), "{message}");
    }
}
