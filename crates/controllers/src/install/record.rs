//! The settings of an installation. The cluster stores them, so that a later `install` needs no flags.

use clap::Args;
use roadstead_core::model::Name;
use serde::{Deserialize, Serialize};

use crate::bridge::owners::NamespaceOwners;
use crate::error::Error;
use crate::join::names::IMAGE;

/// The name of the context, unless the user chooses one.
const CONTEXT: &str = "fleet";

/// The flags of `install` that describe the installation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
#[command(next_help_heading = "Settings (kept when you omit them)")]
pub struct Settings {
    /// Image with `roadstead`; roadstead:VERSION with the version of this command if omitted.
    #[arg(long)]
    pub image: Option<String>,
    /// Secret in the namespace `roadstead` with which nodes pull the image.
    #[arg(long, value_name = "NAME")]
    pub pull_secret: Option<String>,
    /// StorageClass of the replicas' volumes; the cluster's default if omitted. Choose one with low latency.
    #[arg(long, value_name = "NAME")]
    pub storage_class: Option<String>,
    /// Annotation of both load balancers, for example to make them internal; repeatable. KEY= removes one.
    #[arg(long = "service-annotation", value_name = "KEY=VALUE", value_parser = annotation)]
    pub service_annotations: Vec<(String, String)>,
    /// Address at which you and the agents reach the service, such as a DNS name of its load balancer; that load balancer's own address if omitted.
    #[arg(long, value_name = "HOST:PORT", value_parser = crate::join::moves::host_and_port)]
    pub server: Option<String>,
    /// Bucket for the backups of the service and of tenants, as in s3:HOST/BUCKET. It becomes the backup store `default`. An empty
    /// text ends the backups of the service.
    #[arg(long, value_name = "LOCATION", value_parser = bucket)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Secret in the namespace `roadstead` whose key logins.yaml is the portal's file of logins. An empty text turns logins off.
    #[arg(long, value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logins_secret: Option<String>,
    /// Run the bridge, and let the objects of the kind Tenant in a namespace declare the tenants of these owners; repeatable. `*` stands
    /// for all owners, and NAMESPACE= removes a namespace.
    #[arg(long, value_name = "NAMESPACE=OWNERS")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bridge: Vec<NamespaceOwners>,
    /// Name of the context that is written for you; fleet if omitted.
    #[arg(long, value_parser = name)]
    pub name: Option<String>,
    /// Let this cluster run tenants too. Its agent can read all Secrets, among them the keys of the service, and so control the fleet.
    #[arg(long)]
    pub agent_may_read_keys: bool,
    /// Let the replicas share a node, and give them small volumes and requests. Not for production.
    #[arg(long)]
    pub trial: bool,
}

fn annotation(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or_else(|| "write KEY=VALUE".to_owned())
}

fn bucket(text: &str) -> Result<String, String> {
    let wrong = || "write s3:HOST/BUCKET, gs:BUCKET:/ or azure:CONTAINER:/".to_owned();
    (text.is_empty() || roadstead_wire::backup::is_bucket(text)).then(|| text.to_owned()).ok_or_else(wrong)
}

fn name(text: &str) -> Result<String, String> {
    Name::new(text).map(|_| text.to_owned()).map_err(|error| format!("the name {error}"))
}

impl Settings {
    /// The image of all pods.
    #[must_use]
    pub fn image(&self) -> &str {
        self.image.as_deref().unwrap_or(IMAGE)
    }

    /// The name of the caller's context.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(CONTEXT)
    }
}

/// What the cluster stores about its installation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Record {
    /// The image and the StorageClass are always set, so that neither a newer program nor a new default changes them.
    pub settings: Settings,
    /// Whether the volumes have the access mode `ReadWriteOncePod`.
    pub is_once_pod: bool,
    /// Whether the group has had three voters. From then on, no replica may create a new group.
    pub is_closed: bool,
}

impl Record {
    /// This record with the settings that `flags` give.
    ///
    /// # Errors
    /// A flag would change the replicas' volumes, which a StatefulSet does not allow.
    pub fn updated(&self, flags: Settings) -> Result<Self, Error> {
        // Each admin may choose a name for the context. The stored name stays the default.
        let Settings {
            image,
            pull_secret,
            storage_class,
            service_annotations,
            server,
            store,
            logins_secret,
            bridge,
            name: _,
            agent_may_read_keys,
            trial,
        } = flags;
        let mut settings = self.settings.clone();
        if storage_class.is_some_and(|class| Some(class) != settings.storage_class) || trial && !settings.trial {
            let error = Error::invalid("--storage-class and --trial cannot change after the first `install`");
            return Err(
                error.hint("to begin again with an empty service: roadstead uninstall --kube-context CONTEXT --delete-data --i-know")
            );
        }
        for (slot, given) in [
            (&mut settings.image, image),
            (&mut settings.pull_secret, pull_secret),
            (&mut settings.server, server),
            (&mut settings.store, store),
            (&mut settings.logins_secret, logins_secret),
        ] {
            *slot = given.or(slot.take());
        }
        for (key, value) in service_annotations {
            settings.service_annotations.retain(|(known, _)| *known != key);
            settings.service_annotations.extend((!value.is_empty()).then_some((key, value)));
        }
        settings.logins_secret.take_if(|name| name.is_empty());
        settings.bridge.retain(|known| bridge.iter().all(|given| given.namespace != known.namespace));
        settings.bridge.extend(bridge.into_iter().filter(|given| !given.owners.is_empty()));
        settings.bridge.sort();
        settings.store.take_if(|location| location.is_empty());
        settings.agent_may_read_keys |= agent_may_read_keys;
        Ok(Self { settings, ..*self })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        settings: Settings,
    }

    fn flags(line: &str) -> Settings {
        Line::try_parse_from(std::iter::once("install").chain(line.split_whitespace())).unwrap().settings
    }

    fn installed() -> Record {
        let line = "--image a:1 --storage-class gp3 --service-annotation internal=true --service-annotation zone=a --agent-may-read-keys";
        Record { settings: flags(line), is_once_pod: true, is_closed: true }
    }

    #[test]
    fn omitted_flags_keep_their_values_and_the_group_stays_closed() {
        assert_eq!(installed().updated(flags("")).unwrap(), installed());
        let updated = installed().updated(flags("--image a:2 --storage-class gp3 --service-annotation zone=")).unwrap();
        let settings = flags("--image a:2 --storage-class gp3 --service-annotation internal=true --agent-may-read-keys");
        assert_eq!(updated, Record { settings, ..installed() });
    }

    #[test]
    fn logins_stay_on_until_an_empty_name_turns_them_off() {
        let with_logins = installed().updated(flags("--logins-secret team")).unwrap().updated(flags("")).unwrap();
        assert_eq!(with_logins.settings.logins_secret.as_deref(), Some("team"));
        assert_eq!(with_logins.updated(flags("--logins-secret=")).unwrap(), installed());
    }

    #[test]
    fn a_namespace_of_the_bridge_is_replaced_or_removed_and_the_others_stay() {
        let first = installed().updated(flags("--bridge c=* --bridge b=acme --bridge a=acme")).unwrap();
        let second = first.updated(flags("--bridge a=globex --bridge b=")).unwrap();
        assert_eq!(second.settings.bridge, flags("--bridge a=globex --bridge c=*").bridge);
    }

    #[test]
    fn the_volumes_of_an_installation_cannot_change() {
        for line in ["--storage-class io2", "--trial"] {
            assert!(installed().updated(flags(line)).is_err(), "{line}");
        }
    }

    #[test]
    fn a_record_of_a_newer_program_is_refused_and_not_shortened() {
        assert!(serde_json::from_str::<Record>(r#"{"settings": {"later": true}}"#).is_err());
    }
}
