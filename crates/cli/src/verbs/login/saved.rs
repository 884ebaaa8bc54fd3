//! The files of a login. They are in the folder `logins/CONTEXT` beside the config file, which only the user can read.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use roadstead_agent::whole_file;
use roadstead_client::Context;
use roadstead_portal::login_messages::Granted;
use serde::{Deserialize, Serialize};

use super::portal::Portal;
use crate::failure::Failure;

const RECORD: &str = "login.json";

/// What `logout` and the next `login` need.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) portal: Portal,
    /// The secret of the login's token; `None` after a logout.
    pub(super) secret: Option<String>,
    /// Whether a JWT has proven the login.
    #[serde(default)]
    pub(super) is_program: bool,
}

/// The folder of one context's login.
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn of(config_file: &Path, context: &str) -> Result<Self, Failure> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if context.is_empty() || context.starts_with('.') || !context.chars().all(is_plain) {
            let failure = Failure::usage(format!("`{context}` cannot be the context of a login"));
            return Err(failure.hint("add --context NAME, with a name of letters, digits and any of - _ ."));
        }
        Ok(Self(std::path::absolute(config_file)?.with_file_name("logins").join(context)))
    }

    pub(super) fn context(&self, servers: Vec<String>) -> Context {
        Context { servers, ca: self.0.join("ca.crt"), cert: self.0.join("login.crt"), key: self.0.join("login.key") }
    }

    /// Whether a context uses the certificate of this folder.
    pub(super) fn serves(&self, context: &Context) -> bool {
        context.cert == self.context(Vec::new()).cert
    }

    /// `None` if this context never had a login.
    pub(super) fn record(&self) -> Option<Record> {
        serde_json::from_slice(&std::fs::read(self.0.join(RECORD)).ok()?).ok()
    }

    pub(super) fn save(&self, portal: Portal, granted: Granted, key: &str, is_program: bool) -> Result<Context, Failure> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        created.map_err(|error| Failure::failed(format!("cannot create {}: {error}", self.0.display())))?;
        let context = self.context(granted.servers);
        self.write_record(&Record { portal, secret: Some(granted.secret), is_program })?;
        for (file, text) in
            [(&context.ca, granted.authorities.as_str()), (&context.key, key), (&context.cert, granted.certificate.as_str())]
        {
            write(file, text)?;
        }
        Ok(context)
    }

    /// Deletes the certificate, its key and the secret. The portal's address stays for the next login.
    pub(super) fn forget(&self, portal: Portal) -> Result<(), Failure> {
        let Context { cert, key, .. } = self.context(Vec::new());
        for file in [key, cert].iter().filter(|file| file.exists()) {
            std::fs::remove_file(file).map_err(|error| Failure::failed(format!("cannot delete {}: {error}", file.display())))?;
        }
        self.write_record(&Record { portal, secret: None, is_program: false })
    }

    fn write_record(&self, record: &Record) -> Result<(), Failure> {
        write(&self.0.join(RECORD), &crate::output::json(record)?)
    }
}

/// Whether a context has a login that `logout` has not ended.
pub(crate) fn is_logged_in(config_file: &Path, name: &str, context: &Context) -> bool {
    Folder::of(config_file, name).is_ok_and(|folder| folder.serves(context) && folder.record().is_some_and(|it| it.secret.is_some()))
}

fn write(file: &Path, text: &str) -> Result<(), Failure> {
    whole_file::replace(file, text.as_bytes(), 0o600).map_err(|error| Failure::failed(format!("cannot write {}: {error}", file.display())))
}
