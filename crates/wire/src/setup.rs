//! Converts and compares the settings of agents, and converts the credentials of backup stores.

use roadstead_api::v1;
use roadstead_core::model::backup::StoreSpec;
use roadstead_core::model::secret::{Sealed, SecretValues};
use roadstead_core::model::setup::{
    AgentSettings, CredentialsIntent, MAX_COPIES, MAX_CREDENTIALS_BYTES, MAX_SETTINGS_BYTES, SharedCredentials,
};
use roadstead_core::rules::setup::{clusters_without, first_recipients, is_out_of_reach};
use roadstead_core::state::State;
use serde_json::{Map, Value};

use crate::check::{At, Check};
use crate::secret::public_key;
use crate::values::{wire_revision, wire_timestamp};

/// What an agent reports if no setting applies to it, as in a local cluster.
pub const NO_SETTINGS: &str = "null";
/// The lists of settings of which `join` keeps no earlier entries.
const REPLACED: [&str; 2] = ["entryFrom", "entryAddresses"];
/// The variable with the certificates of a store's authorities.
const AUTHORITIES: &str = "RESTIC_CACERT";
const GOOGLE_KEY: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// The kinds of credentials, each with its required and its further variables. All have a lasting key. With other variables, a caller could
/// make restic send the agent's own tokens to another server.
const KINDS: [(&[&str], &[&str]); 4] = [
    (&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"], &["AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION"]),
    (&["AZURE_ACCOUNT_NAME", "AZURE_ACCOUNT_KEY"], &["AZURE_ENDPOINT_SUFFIX"]),
    (&["AZURE_ACCOUNT_NAME", "AZURE_ACCOUNT_SAS"], &["AZURE_ENDPOINT_SUFFIX"]),
    (&[GOOGLE_KEY], &["GOOGLE_PROJECT_ID"]),
];

/// The declared settings in their stored form, which is empty if there are none.
pub fn declared(check: &mut Check, at: At<'_>, json: &str) -> Option<String> {
    match serde_json::from_str::<Map<String, Value>>(&check.text(at, json, MAX_SETTINGS_BYTES)?) {
        Ok(fields) if fields.is_empty() => Some(String::new()),
        Ok(fields) => Some(Value::Object(fields).to_string()),
        Err(_) => check.refuse(at, "must be a JSON object"),
    }
}

/// The names of the declared settings that the agent does not have. An agent that reports no settings is older, and counts as having none.
#[must_use]
pub fn unapplied(AgentSettings { declared, running }: &AgentSettings) -> Vec<String> {
    let declared: Map<String, Value> = serde_json::from_str(declared).ok().filter(|_| running != NO_SETTINGS).unwrap_or_default();
    let running: Value = serde_json::from_str(running).unwrap_or_default();
    let is_applied =
        |name: &str, wanted| includes(&running[name], wanted) && (!REPLACED.contains(&name) || includes(wanted, &running[name]));
    declared.iter().filter(|(name, wanted)| !is_applied(name, wanted)).map(|(name, _)| name.clone()).collect()
}

/// A list or map may have further entries, because `join` keeps earlier ones.
fn includes(found: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(entries) => entries.iter().all(|(name, wanted)| found[name] == *wanted),
        Value::Array(items) => items.iter().all(|item| found.as_array().is_some_and(|found| found.contains(item))),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => found == wanted,
    }
}

/// Checks credentials that a caller gives to a store.
///
/// # Errors
/// The problem, which quotes neither keys nor values.
pub fn check_credentials(values: &SecretValues) -> Result<(), String> {
    let values = values.expose();
    let fits = |(required, further): &(&[&str], &[&str])| {
        let is_known = |name: &String| [*required, *further, &[AUTHORITIES]].concat().contains(&name.as_str());
        required.iter().all(|name| values.get(*name).is_some_and(|value| !value.is_empty())) && values.keys().all(is_known)
    };
    let is_service_account = |key: &Vec<u8>| serde_json::from_slice::<Value>(key).is_ok_and(|key| key["type"] == "service_account");
    let is_pem = |text: &Vec<u8>| !text.starts_with(b"/") && String::from_utf8_lossy(text).contains("-----BEGIN CERTIFICATE-----");
    if !KINDS.iter().any(fits) {
        let kinds = KINDS.map(|(required, further)| format!("{} (optional: {})", required.join(" and "), further.join(", ")));
        Err(format!("must have exactly these keys, and may add {AUTHORITIES}: {}", kinds.join("; or ")))
    } else if values.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > MAX_CREDENTIALS_BYTES {
        Err(format!("must have at most {} KiB", MAX_CREDENTIALS_BYTES >> 10))
    } else if !values.values().all(|value| std::str::from_utf8(value).is_ok_and(|text| !text.contains('\0'))) {
        Err("must be UTF-8 text without NUL".to_owned())
    } else if !values.get(GOOGLE_KEY).is_none_or(is_service_account) {
        Err(format!("must have the content of a service account's key file in {GOOGLE_KEY}"))
    } else if !values.get(AUTHORITIES).is_none_or(is_pem) {
        Err(format!("must have the content of a PEM file in {AUTHORITIES}"))
    } else {
        Ok(())
    }
}

/// What callers may know about the credentials of a store.
#[must_use]
pub fn wire_status(state: &State, store: &StoreSpec) -> v1::BackupStoreStatus {
    let Some(given) = state.credentials_of(&store.name) else {
        let needs_credentials = store.credentials.is_none() && first_recipients(state, &store.name).is_ok();
        return v1::BackupStoreStatus { needs_credentials, ..Default::default() };
    };
    v1::BackupStoreStatus {
        credential_keys: given.keys.clone(),
        credentials_time: Some(wire_timestamp(given.time)),
        needs_credentials: is_out_of_reach(state, given),
        clusters_without: clusters_without(state, given).map(ToString::to_string).collect(),
    }
}

#[must_use]
pub fn wire_intent(intent: &CredentialsIntent<'_>) -> v1::CredentialsIntent {
    v1::CredentialsIntent {
        store: intent.store.to_string(),
        version: Some(wire_revision(intent.version)),
        sealed: intent.copy.map(|copy| copy.bytes.clone()).unwrap_or_default().into(),
        wanted_keys: intent.wanted.iter().map(|key| key.0.to_vec().into()).collect(),
    }
}

/// The copies in an agent's report.
pub fn shared(check: &mut Check, at: At<'_>, wire: &v1::SharedCredentials) -> Option<SharedCredentials> {
    let store = check.name(at.field("store"), &wire.store)?;
    let version = check.required(at.field("version"), wire.version.as_ref())?;
    let version = check.revision(at.field("version"), version)?;
    let copies = check.list(at.field("copies"), &wire.copies, MAX_COPIES, |check, at, copy| {
        Some(Sealed { key: public_key(check, at.field("key"), &copy.key)?, bytes: copy.sealed.to_vec() })
    })?;
    Some(SharedCredentials { store, version, copies })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_applied_if_the_agent_has_it_among_others() {
        let declared = r#"{"deny":["a"],"ingress":"nginx","storage":{"fast":"gp3"}}"#;
        for (running, expected) in [
            (r#"{"deny":["b","a"],"ingress":"nginx","storage":{"fast":"gp3","slow":"st1"},"logJson":true}"#, ""),
            (r#"{"deny":["b"],"gateway":"edge/public","storage":{"fast":"gp2"}}"#, "deny ingress storage"),
            ("", "deny ingress storage"),
            (NO_SETTINGS, ""),
        ] {
            assert_eq!(unapplied(&AgentSettings { declared: declared.to_owned(), running: running.to_owned() }).join(" "), expected);
        }
        let [declared, running] = [r#"{"entryFrom":["a"]}"#, r#"{"entryFrom":["a","b"]}"#].map(str::to_owned);
        assert_eq!(unapplied(&AgentSettings { declared, running }), ["entryFrom"]);
    }

    #[test]
    fn credentials_are_one_lasting_key_and_name_no_file_of_the_agent() {
        let aws = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b";
        for (pairs, is_valid) in [
            (format!("{aws} AWS_DEFAULT_REGION=c"), true),
            ("AZURE_ACCOUNT_NAME=a AZURE_ACCOUNT_SAS=b".to_owned(), true),
            (format!(r#"{GOOGLE_KEY}={{"type":"service_account"}}"#), true),
            ("AWS_ACCESS_KEY_ID=a".to_owned(), false),
            ("AZURE_ACCOUNT_NAME=a AZURE_ACCOUNT_KEY= AZURE_ENDPOINT_SUFFIX=example".to_owned(), false),
            (format!("{aws} AZURE_ACCOUNT_NAME=a"), false),
            (format!("{aws} AWS_WEB_IDENTITY_TOKEN_FILE=/token"), false),
            (format!("{aws} {AUTHORITIES}=/ca.crt"), false),
            (format!("{aws}\0"), false),
            (format!("{aws}{}", "b".repeat(MAX_CREDENTIALS_BYTES)), false),
            (format!(r#"{GOOGLE_KEY}={{"type":"external_account"}}"#), false),
        ] {
            let values = pairs.split(' ').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.to_owned(), value.into()));
            assert_eq!(check_credentials(&SecretValues::new(values.collect()).unwrap()).is_ok(), is_valid, "{pairs:.80}");
        }
    }
}
