//! The variables with which restic reaches a store.

use std::collections::BTreeMap;
use std::fs::{File, read_to_string};
use std::io::{self, Write};
use std::os::fd::AsRawFd;

use rustix::fs::{MemfdFlags, memfd_create};

/// The starts of the variables that credentials may set. Others could make restic run a program.
const ALLOWED: [&str; 5] = ["AWS_", "AZURE_", "GOOGLE_", "RESTIC_CACERT", "RESTIC_AWS_ASSUME_ROLE_"];
/// Variables that name a file. The credentials have its content, or its absolute path.
const FILES: [&str; 7] = [
    "GOOGLE_APPLICATION_CREDENTIALS",
    "RESTIC_CACERT",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AZURE_CLIENT_CERTIFICATE_PATH",
    "AZURE_FEDERATED_TOKEN_FILE",
];
/// What EKS and AKS add to a pod whose account has a workload identity.
const IDENTITY: [&str; 9] = [
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_REGION",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AZURE_CLIENT_ID",
    "AZURE_TENANT_ID",
    "AZURE_AUTHORITY_HOST",
    "AZURE_FEDERATED_TOKEN_FILE",
];
const KEY_PAIR: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
/// With this setting, a file of AWS's credentials names a program to run.
const RUNS_PROGRAM: &str = "credential_process";

/// The values of restic's variables, by their names.
pub type Credentials = BTreeMap<String, String>;

fn is_allowed(name: &str) -> bool {
    ALLOWED.iter().any(|start| name.starts_with(start))
}

/// A variable of this process, as credentials have it.
fn own(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    if !FILES.contains(&name) {
        return Some(value);
    }
    read_to_string(&value).ok().map(|content| if content.contains(RUNS_PROGRAM) { value } else { content })
}

pub(super) fn of_environment() -> Credentials {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|name| is_allowed(name));
    names.filter_map(|name| own(&name).map(|value| (name, value))).collect()
}

/// Adds this process's workload identity. Its token expires, so this comes right before each use.
pub(crate) fn add_identity(credentials: &mut Credentials) {
    for (name, value) in IDENTITY.into_iter().filter_map(|name| Some((name, own(name)?))) {
        credentials.entry(name.to_owned()).or_insert(value);
    }
}

/// The end of an error's text, for keys that may be misspelt.
pub(super) fn ignored(credentials: &Credentials) -> String {
    let names = Vec::from_iter(credentials.keys().map(String::as_str).filter(|name| !is_allowed(name))).join(", ");
    match KEY_PAIR.map(|name| credentials.contains_key(name)) {
        _ if !names.is_empty() => format!("; these keys of the credentials are ignored: {names}"),
        [one, other] if one != other => format!("; the credentials lack the key {}", KEY_PAIR[usize::from(one)]),
        _ => String::new(),
    }
}

/// The variables for these credentials, and the files that must stay open while the variables are in use.
pub(super) fn variables(mut credentials: Credentials) -> io::Result<(BTreeMap<String, String>, Vec<File>)> {
    add_identity(&mut credentials);
    let (mut variables, mut files) = (BTreeMap::new(), Vec::new());
    for (name, value) in credentials.iter().filter(|(name, _)| is_allowed(name)) {
        variables.insert(name.clone(), value.trim().to_owned());
        if FILES.contains(&name.as_str()) && !value.starts_with('/') {
            if value.contains(RUNS_PROGRAM) {
                return Err(io::Error::other(format!("{name} has a {RUNS_PROGRAM}: give keys, or use a workload identity")));
            }
            let mut file = File::from(memfd_create("credentials", MemfdFlags::CLOEXEC)?);
            file.write_all(value.as_bytes())?;
            variables.insert(name.clone(), format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()));
            files.push(file);
        }
    }
    Ok((variables, files))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn restic_gets_files_for_contents_and_nothing_that_runs_a_program() {
        let given = |content: &str| {
            let all = [("AWS_SHARED_CREDENTIALS_FILE", content), ("RESTIC_AWS_ASSUME_ROLE_ARN", "role"), ("RESTIC_PASSWORD_COMMAND", "id")];
            Credentials::from(all.map(|(name, value)| (name.to_owned(), value.to_owned())))
        };
        let mut command = tokio::process::Command::new("sh");
        let (passed, _files) = variables(given("[default]\n")).unwrap();
        let script = "cat $AWS_SHARED_CREDENTIALS_FILE; echo $RESTIC_AWS_ASSUME_ROLE_ARN $RESTIC_PASSWORD_COMMAND";
        assert_eq!(command.envs(passed).args(["-c", script]).output().await.unwrap().stdout, b"[default]\nrole\n");
        assert!(ignored(&given("")).ends_with(": RESTIC_PASSWORD_COMMAND"));
        let misspelt = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACESS_KEY"].map(|name| (name.to_owned(), String::new()));
        assert!(ignored(&misspelt.into()).ends_with("lack the key AWS_SECRET_ACCESS_KEY"));
        assert!(variables(given("[default]\ncredential_process = id")).is_err());
    }
}
