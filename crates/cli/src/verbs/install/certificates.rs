//! The caller's side of an installation: the folder with the authority, and the context.

use std::path::{Path, PathBuf};

use roadstead_client::Context;
use roadstead_controllers::install::hub::Trust;
use roadstead_controllers::install::manifests::{BRIDGE, NAME, PKI_SECRET, PORTAL, PORTAL_SECRET, secret};
use serde_json::Value;
use x509_parser::num_bigint::BigUint;

use crate::config::{self, Config};
use crate::failure::Failure;
use crate::input::read;
use crate::pki::{self, Role, Store, Subject, authority};

/// How long certificates are valid. Each `install` in the second half of that time renews them.
const DAYS: u64 = 365;

pub(super) struct Home {
    pub(super) name: String,
    pub(super) pki: PathBuf,
    config: PathBuf,
}

fn admin() -> Subject {
    Subject::new(Role::Admin, "admin")
}

/// Whether two bundles have a certificate in common, as before and during a rotation.
fn share_an_authority(one: &str, other: &str) -> bool {
    one.split_inclusive("-----END CERTIFICATE-----").map(str::trim).any(|pem| !pem.is_empty() && other.contains(pem))
}

/// The number of the first revocation list. Each change of a folder's authorities or revocations raises it.
fn number_of(revocations: &str) -> Option<BigUint> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(revocations.as_bytes()).ok()?;
    x509_parser::parse_x509_crl(&pem.contents).ok()?.1.crl_number().cloned()
}

/// Fails unless a folder has the authority of an installation, and all of its revocations and rotations.
fn check_folder(pki: &Path, trust: &Trust) -> Result<(), Failure> {
    let files = Store::open(pki).ok().map(|store| store.files(&admin()));
    let Some(files) = files.filter(|files| read(&files.ca_bundle).is_ok_and(|own| share_an_authority(&trust.authorities, &own))) else {
        let failure = Failure::usage(format!("{} does not have the CA of the service in this cluster", pki.display()));
        return Err(failure.hint("check --kube-context, or add --pki with the folder that the first `install` has created"));
    };
    let own = read(&files.crl)?;
    if own != trust.revocations && number_of(&own) <= number_of(&trust.revocations) {
        let failure =
            Failure::usage(format!("{} is an outdated copy: it lacks a revocation or a new CA that the service has", pki.display()));
        return Err(failure.hint("add --pki with the folder that was used for the last `install`"));
    }
    Ok(())
}

impl Home {
    /// Changes nothing. `trust` is that of an existing installation. Without `pki`, the folder is that of the context's authorities, or a
    /// new one beside the config file.
    pub(super) fn find(name: &str, pki: Option<&Path>, trust: Option<&Trust>) -> Result<Self, Failure> {
        let path = config::path()?;
        let config = Config::load(&path)?;
        let context = config.contexts.contains_key(name).then(|| config.context(Some(name), &path)).transpose()?;
        let is_trusted =
            |bundle: &Path| trust.zip(read(bundle).ok()).is_some_and(|(trust, own)| share_an_authority(&trust.authorities, &own));
        let usual = context.as_ref().and_then(|it| Some(it.ca.parent()?.to_owned())).unwrap_or(path.with_file_name(name).join("pki"));
        if context.is_some_and(|context| !is_trusted(&context.ca)) {
            let (here, replace) = match trust {
                Some(_) => ("", format!("to give up the context, run `roadstead config delete-context {name}`")),
                None => (
                    ", and this cluster has none",
                    format!("if that service is lost, run `roadstead config delete-context {name}`, and add --pki {}", usual.display()),
                ),
            };
            let failure = Failure::usage(format!("your context `{name}` belongs to another placement service{here}"));
            return Err(failure.hint("check --kube-context").hint(replace).hint("for a second service, add --name with another name"));
        }
        let pki = std::path::absolute(pki.unwrap_or(&usual))?;
        trust.map_or(Ok(()), |trust| check_folder(&pki, trust))?;
        Ok(Self { name: name.to_owned(), pki, config: path })
    }

    pub(super) fn has_authority(&self) -> bool {
        Store::open(&self.pki).is_ok()
    }

    /// Creates the authority and the certificates that are missing, and renews those that are due. Returns the Secret for the cluster.
    pub(super) fn issue(&self) -> Result<Value, Failure> {
        let mut store = Store::open_or_init(&self.pki)?;
        let mut ensure = |subject: Subject| {
            let (files, stem) = (store.ensure(&subject, DAYS)?, subject.file_stem());
            let due = authority::now() + DAYS / 2 * 86_400;
            // A renewal would use the new authority of a rotation, which agents may not trust yet.
            if !store.rotating() && store.current().iter().any(|it| it.subject.file_stem() == stem && it.not_after < due) {
                store.renew(&stem, Some(DAYS), false)?;
            }
            Ok::<_, pki::Error>(files)
        };
        let (replica, issuer) = (ensure(Subject::new(Role::Replica, NAME))?, ensure(Subject::new(Role::Issuer, NAME))?);
        let (portal, admin) = (ensure(Subject::portal("portal"))?, ensure(admin())?);
        let backup = ensure(Subject::new(Role::Operator, "roadstead-backup"))?;
        let bridge = ensure(Subject::new(Role::Client, BRIDGE))?;
        let files = [
            ("ca.crt", admin.ca_bundle),
            ("crl.pem", admin.crl),
            ("replica.crt", replica.certificate),
            ("replica.key", replica.key),
            ("issuer.crt", issuer.certificate),
            ("issuer.key", issuer.key),
            ("portal.crt", portal.certificate),
            ("portal.key", portal.key),
            ("backup.crt", backup.certificate),
            ("backup.key", backup.key),
            ("bridge.crt", bridge.certificate),
            ("bridge.key", bridge.key),
        ];
        Ok(secret(PKI_SECRET, files.into_iter().map(|(key, path)| Ok((key, read(&path)?))).collect::<Result<Vec<_>, Failure>>()?))
    }

    /// The admin's context for a service at `server`.
    pub(super) fn context(&self, server: &str) -> Result<Context, Failure> {
        let files = Store::open(&self.pki)?.files(&admin());
        Ok(Context { servers: vec![server.to_owned()], ca: files.ca_bundle, cert: files.certificate, key: files.key })
    }

    /// Writes the context; an existing one keeps its certificate. Returns whether it is the current one: another current context stays.
    pub(super) fn save(&self, context: Context) -> Result<bool, Failure> {
        let mut config = Config::load(&self.config)?;
        let servers = context.servers.clone();
        config.contexts.entry(self.name.clone()).or_insert(context).servers = servers;
        let is_current = *config.current_context.get_or_insert(self.name.clone()) == self.name;
        config.save(&self.config).map(|()| is_current)
    }
}

/// A self-signed certificate for the portal's name in the cluster.
pub(super) fn for_portal() -> Result<Value, Failure> {
    let own = rcgen::generate_simple_self_signed([format!("{PORTAL}.{NAME}.svc")]).map_err(pki::Error::from)?;
    Ok(secret(PORTAL_SECRET, [("tls.crt", own.cert.pem()), ("tls.key", own.signing_key.serialize_pem())]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_are_renewed_only_when_they_are_due_and_not_by_a_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home { name: "fleet".to_owned(), pki: folder.path().to_owned(), config: PathBuf::new() };
        let first = home.issue().unwrap();
        assert_eq!(home.issue().unwrap(), first);

        Store::open(&home.pki).unwrap().renew("replica-roadstead", Some(30), false).unwrap();
        let renewed = home.issue().unwrap();
        assert!(Store::open(&home.pki).unwrap().current().iter().all(|issued| issued.days == DAYS));
        assert_eq!(renewed["data"]["issuer.crt"], first["data"]["issuer.crt"]);

        let mut store = Store::open(&home.pki).unwrap();
        let due = store.renew("replica-roadstead", Some(30), false).unwrap();
        store.begin_rotation().unwrap();
        home.issue().unwrap();
        assert!(Store::open(&home.pki).unwrap().current().contains(&due));
    }

    #[test]
    fn a_folder_must_have_the_authority_and_the_revocations_of_the_service() {
        let [own, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let trust = || Trust {
            authorities: read(&own.path().join("ca-bundle.crt")).unwrap(),
            revocations: read(&own.path().join("crl.pem")).unwrap(),
        };
        let mut store = Store::init(own.path()).unwrap();
        store.issue(&admin(), DAYS).unwrap();
        let first = trust();
        Store::init(other.path()).unwrap();
        assert!(check_folder(own.path(), &first).is_ok() && check_folder(other.path(), &first).is_err());

        store.revoke("admin-admin").unwrap();
        store.begin_rotation().unwrap();
        let later = trust();
        assert!(check_folder(own.path(), &first).is_ok());
        std::fs::write(own.path().join("crl.pem"), &first.revocations).unwrap();
        assert!(check_folder(own.path(), &later).is_err_and(|failure| failure.message.contains("outdated copy")));
    }
}
