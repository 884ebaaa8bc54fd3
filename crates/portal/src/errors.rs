//! Turns a gRPC status into an HTTP status and a JSON error.

use std::collections::BTreeMap;

use hyper::StatusCode;
use prost_reflect::MessageDescriptor;
use roadstead_client::retry_pause;
use roadstead_wire::errors::{RETRY_AGENT, code_name};
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::mapping::field_path;

/// Reasons that have an HTTP status of their own.
pub(crate) const TOO_LARGE: &str = "MESSAGE_TOO_LARGE";
pub(crate) const TOO_SLOW: &str = "REQUEST_TIMEOUT";
pub(crate) const WRONG_METHOD: &str = "METHOD_NOT_ALLOWED";

/// An error as the caller gets it.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    /// The value of `Retry-After`.
    pub(crate) retry_after_s: Option<u64>,
    code: &'static str,
    reason: Box<str>,
    pub(crate) message: String,
    /// Paths and descriptions.
    fields: Box<[(String, String)]>,
    pub(crate) metadata: BTreeMap<String, String>,
}

impl<E: Into<Status>> From<E> for Problem {
    fn from(error: E) -> Self {
        let error: Status = error.into();
        let details = error.get_error_details();
        // In gRPC, this reason keeps the code of earlier releases. Callers with HTTP retry by the status.
        let is_agent_away = details.error_info().is_some_and(|info| info.reason == "AGENT_SILENT");
        let delay = details.retry_info().and(retry_pause(&error)).or(is_agent_away.then_some(RETRY_AGENT));
        let (code, status) = code_and_status(if is_agent_away { Code::Unavailable } else { error.code() });
        let code = code_name(code);
        let reason = details.error_info().map_or(code, |info| &info.reason);
        let violations = details.bad_request().into_iter().flat_map(|bad| &bad.field_violations);
        Self {
            status: match reason {
                TOO_LARGE => StatusCode::PAYLOAD_TOO_LARGE,
                TOO_SLOW => StatusCode::REQUEST_TIMEOUT,
                WRONG_METHOD => StatusCode::METHOD_NOT_ALLOWED,
                _ => status,
            },
            retry_after_s: delay.map(|delay| delay.as_secs() + u64::from(delay.subsec_nanos() > 0)),
            code,
            reason: reason.into(),
            message: error.message().to_owned(),
            fields: violations.map(|violation| (violation.field.clone(), violation.description.clone())).collect(),
            metadata: details.error_info().map(|info| info.metadata.clone().into_iter().collect()).unwrap_or_default(),
        }
    }
}

impl Problem {
    /// The service's refusal of a request, with the names that the request's fields have in JSON.
    pub(crate) fn of_service(status: Status, request: &MessageDescriptor) -> Self {
        let mut problem = Self::from(status);
        for (index, (field, _)) in problem.fields.iter_mut().enumerate() {
            let path = field_path(request, field);
            // The message contains the first violation.
            if index == 0 {
                problem.message = problem.message.replacen(&format!("{field}: "), &format!("{path}: "), 1);
            }
            *field = path;
        }
        problem
    }

    /// The error as one line of JSON, with its line break.
    pub(crate) fn line(&self) -> Vec<u8> {
        let fields: Vec<_> = self.fields.iter().map(|(field, description)| json!({"field": field, "description": description})).collect();
        let error = json!({"code": self.code, "reason": self.reason, "message": self.message, "fields": fields, "metadata": self.metadata});
        format!("{}\n", json!({"error": error})).into_bytes()
    }
}

/// The code that the caller gets, and its HTTP status in `google.rpc.Code`.
fn code_and_status(code: Code) -> (Code, StatusCode) {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => (code, StatusCode::BAD_REQUEST),
        Code::Unauthenticated => (code, StatusCode::UNAUTHORIZED),
        Code::PermissionDenied => (code, StatusCode::FORBIDDEN),
        Code::NotFound => (code, StatusCode::NOT_FOUND),
        Code::AlreadyExists | Code::Aborted => (code, StatusCode::CONFLICT),
        Code::ResourceExhausted => (code, StatusCode::TOO_MANY_REQUESTS),
        Code::Ok | Code::Internal => (Code::Internal, StatusCode::INTERNAL_SERVER_ERROR),
        Code::DataLoss => (code, StatusCode::INTERNAL_SERVER_ERROR),
        Code::Unimplemented => (code, StatusCode::NOT_IMPLEMENTED),
        // A broken connection to a replica can have any of these codes.
        Code::Unavailable | Code::Unknown | Code::Cancelled => (Code::Unavailable, StatusCode::SERVICE_UNAVAILABLE),
        Code::DeadlineExceeded => (code, StatusCode::GATEWAY_TIMEOUT),
    }
}

#[cfg(test)]
mod tests {
    use roadstead_wire::errors::{ApiError, RETRY_SOON};
    use roadstead_wire::json::method;

    use super::*;

    #[test]
    fn an_absent_agent_is_a_passing_error() {
        let problem = Problem::from(ApiError::new(Code::FailedPrecondition, "AGENT_SILENT", "its agent is away"));
        assert_eq!((problem.status, problem.code, problem.retry_after_s), (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", Some(5)));
    }

    #[test]
    fn a_refusal_keeps_reason_fields_metadata_and_delay() {
        let refusal = ApiError::invalid("spec.values_json", "is too long").with("limit", 16).retry_after(RETRY_SOON);
        let problem = Problem::of_service(refusal.into(), &method("PlacementService", "PlaceTenant").unwrap().input());
        assert_eq!((problem.status, problem.retry_after_s), (StatusCode::BAD_REQUEST, Some(1)));
        let error = json!({
            "code": "INVALID_ARGUMENT", "reason": "INVALID_FIELD", "message": "spec.values: is too long",
            "fields": [{"field": "spec.values", "description": "is too long"}], "metadata": {"limit": "16"},
        });
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&problem.line()).unwrap(), json!({"error": error}));
    }
}
