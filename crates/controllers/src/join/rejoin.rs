//! Joins a cluster again: reads the settings of the existing agent, and reports which settings and rights are kept or removed.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::admission;
use super::cluster::KubeCluster;
use super::names::{AGENT, IMAGE};
use super::needs::KnownClasses;
use super::references::references;
use super::rights::{UnneededRules, about};
use super::rule::Rule;
use super::settings::AgentSettings;
use crate::error::Error;

/// Next step if no class is named.
const NAME_CLASSES: &str = "name all classes with -f, or read them from the service with --from-service";
/// Next step if this version of `roadstead` cannot read a named class.
const NAME_READABLE: &str = "use a newer `roadstead`, or name the classes with -f";
/// Annotation with the cluster's name and the flags of the last `join --apply`, as a JSON list.
const RECORD: &str = "roadstead.dev/joined";
/// The kind of the object with the [`RECORD`]. This object outlasts the agent's namespace, and the agent cannot change it.
const RECORD_KIND: &str = "ClusterRoleBinding";

/// The settings of the existing agent; `None` if the cluster has no agent.
///
/// # Errors
/// The API server returns an error, or the Deployment has settings that `join` does not write.
pub async fn read(kube: &KubeCluster) -> Result<Option<AgentSettings>, Error> {
    let Some(deployment) = kube.read("apps/v1", "Deployment", AGENT).await? else { return Ok(None) };
    let policy = kube.read("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", admission::KINDS).await?;
    let read = AgentSettings::read(&deployment, policy.as_ref()).map_err(|why| {
        Error::failed(format!("the existing Deployment has settings that `join` does not write: {why}"))
            .hint("remove the manual changes: kubectl -n roadstead-system edit deployment roadstead-agent")
            .hint("or ignore the existing Deployment and give all flags: --anew")
    });
    read.map(Some)
}

/// Records the settings in the manifests of an agent, for [`recorded`]. A Secret is left out, because it is deleted with the namespace.
pub fn record(manifests: &mut [Value], settings: &AgentSettings) {
    let image = Some(settings.image.as_deref().unwrap_or(IMAGE).to_owned());
    let flags = AgentSettings { certificate_secret: None, image, ..settings.clone() }.flags();
    let words = json!(Vec::from_iter(settings.cluster.iter().chain(&flags))).to_string();
    for binding in manifests.iter_mut().filter(|it| it["kind"] == RECORD_KIND && it["metadata"]["name"] == AGENT) {
        binding["metadata"]["annotations"][RECORD] = json!(words);
    }
}

/// The settings with which `cluster` has last joined, for an agent whose Deployment was deleted.
///
/// # Errors
/// The API server returns an error, or the record is not valid.
pub async fn recorded(kube: &KubeCluster, cluster: &str) -> Result<Option<AgentSettings>, Error> {
    let binding = kube.read("rbac.authorization.k8s.io/v1", RECORD_KIND, AGENT).await?.unwrap_or_default();
    let Some(text) = binding["metadata"]["annotations"][RECORD].as_str() else { return Ok(None) };
    let read = serde_json::from_str::<Vec<String>>(text).map_err(|why| why.to_string()).and_then(|words| match words.split_first() {
        Some((name, flags)) if name == cluster => AgentSettings::from_flags(flags).map(Some),
        Some(_) | None => Ok(None),
    });
    read.map_err(|why| {
        Error::failed(format!("cannot read the annotation {RECORD} of clusterrolebinding/{AGENT}: {why}"))
            .hint("ignore the annotation and give all flags: --anew")
    })
}

/// The settings of a cluster's agent.
///
/// # Errors
/// `joined` is another cluster, it has no agent, or a request fails.
pub async fn read_of(joined: &KubeCluster, cluster: &roadstead_api::v1::Cluster) -> Result<AgentSettings, Error> {
    let select = format!("select the context of {} with --kube-context", cluster.name);
    let Some(settings) = read(joined).await? else {
        let error = Error::new(roadstead_client::ErrorKind::NotFound, "the kubeconfig's cluster has no Deployment of an agent");
        return Err(error.hint(select).hint(format!("or install the agent: roadstead join {} --from-service --apply", cluster.name)));
    };
    settings.check_cluster(&cluster.name).map_err(|why| Error::invalid(why).hint(&select))?;
    let uid = joined.uid().await?;
    if cluster.spec.as_ref().is_some_and(|spec| !spec.uid.is_empty() && spec.uid != uid) {
        return Err(Error::invalid(format!("the kubeconfig's cluster has another UID than cluster/{}", cluster.name)).hint(select));
    }
    Ok(settings)
}

/// Checks that the existing agent belongs to `cluster`. Otherwise its settings must not be used.
///
/// # Errors
/// The agent belongs to another cluster.
pub fn check_cluster(before: &AgentSettings, cluster: &str) -> Result<(), Error> {
    before
        .check_cluster(cluster)
        .map_err(|why| Error::failed(why).hint(format!("add or correct --kube-context, as in --kube-context {cluster}")))
}

/// Decides which of the existing rights stay, although no named class needs them. Returns these rights, and messages about kept and removed
/// rights.
#[must_use]
pub fn keep_rights(beyond: UnneededRules, known: KnownClasses, anew: bool) -> (Vec<Rule>, Vec<String>) {
    let UnneededRules { kept, refused } = beyond;
    if known == KnownClasses::All || anew {
        let all = about(&[kept, refused].concat());
        let notes = format!(
            "the agent loses its rights for {all}, because no named class needs them; if existing tenants need them, {NAME_CLASSES}"
        );
        return (Vec::new(), if all.is_empty() { Vec::new() } else { vec![notes] });
    }
    let (what, to_do) = (about(&kept), if known == KnownClasses::Some { NAME_READABLE } else { NAME_CLASSES });
    let mut notes = Vec::new();
    if !refused.is_empty() {
        let lost = about(&refused);
        notes.push(format!(
            "the agent loses its rights for {lost}, because classes should not contain such objects; if a class in use contains them, {to_do}"
        ));
    }
    match known {
        KnownClasses::Nothing if kept.is_empty() => notes.push(no_class()),
        KnownClasses::Some if !kept.is_empty() => {
            notes.push(format!("the agent keeps its rights for {what}, because this version cannot read one of the named classes: {to_do}"))
        }
        KnownClasses::Nothing => {
            notes.push(format!("the agent's rights for {what} are unchanged. To compute them from the classes instead, {to_do}"))
        }
        KnownClasses::Some | KnownClasses::All => {}
    }
    (kept, notes)
}

/// The message if no class is named.
#[must_use]
pub fn no_class() -> String {
    format!("no class is named, so the agent gets only the rights that every class needs; {NAME_CLASSES}")
}

/// The message if the addresses of the replicas change.
#[must_use]
pub fn moved(before: &[String], now: &[String]) -> Option<String> {
    let is_moved = !before.is_empty() && before != now;
    is_moved.then(|| format!("the agent will connect to replicas at {}, no longer at {}", now.join(", "), before.join(", ")))
}

/// Uses the region from the cluster's document, `declared`, unless a flag or the existing Deployment sets another region. Returns a note.
pub fn take_region(settings: &mut AgentSettings, kept: &mut Vec<String>, declared: String) -> Option<String> {
    match &settings.site.region {
        None => settings.site.region = Some(declared),
        Some(region) if *region == declared => kept.retain(|flag| *flag != format!("--region={region}")),
        Some(region) if kept.contains(&format!("--region={region}")) && !declared.is_empty() => {
            return Some(format!("the cluster's document has another region; to use it, add --region {declared}"));
        }
        Some(_) => {}
    }
    None
}

/// The note that lists the kept settings of the existing Deployment.
#[must_use]
pub fn kept_settings(kept: &[String]) -> Option<String> {
    let flags: Vec<String> = kept.iter().map(|flag| flag.replacen('=', " ", 1)).collect();
    (!kept.is_empty()).then(|| format!("kept from the existing Deployment: {} (to ignore it, add --anew)", flags.join(", ")))
}

/// A note for each object that a flag names and that does not exist in the cluster.
pub async fn missing_objects(kube: &KubeCluster, settings: &AgentSettings) -> Vec<String> {
    let mut notes = Vec::new();
    for reference in references(&settings.site, &settings.capacity) {
        match kube.has(&reference).await {
            Ok(true) => {}
            Ok(false) => notes.push(reference.missing()),
            Err(failure) => notes.push(format!("{failure}; {} is not checked", reference.flag)),
        }
    }
    notes
}

/// The warning about loopback addresses. In a pod, such an address means the pod itself.
#[must_use]
pub fn loopback_warning(servers: &[String]) -> Option<String> {
    let own: Vec<&str> = servers.iter().map(String::as_str).filter(|server| is_loopback(server)).collect();
    (!own.is_empty()).then(|| {
        format!(
            "the agent will connect to replicas at {}, but inside a pod this address is the pod itself: add --server HOST:PORT with an \
             address that pods can reach",
            own.join(", ")
        )
    })
}

/// Whether `server` is a loopback address or `0.0.0.0`.
fn is_loopback(server: &str) -> bool {
    let address = server.split_once("://").map_or(server, |(_, rest)| rest);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_start_matches('[').trim_end_matches(']');
    match host.parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host.eq_ignore_ascii_case("localhost") || host.to_ascii_lowercase().ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::join::names::REASON_ANNOTATION;
    use crate::join::rights;
    use crate::join::site::SiteSettings;
    use crate::join::spec::tests::example;

    fn unneeded_rules() -> UnneededRules {
        let verbs = ["get", "list", "watch", "create", "patch", "delete"];
        let rule = |group: &str, resource: &str| json!({"apiGroups": [group], "resources": [resource], "verbs": verbs});
        let why = "dbs of db.example.com: a kind that classes bring\nhelmcharts of helm.cattle.io: a kind that classes bring\n";
        let rules = [rule("db.example.com", "dbs"), rule("helm.cattle.io", "helmcharts")];
        rights::unneeded_rules(&example(), &json!({"metadata": {"annotations": {REASON_ANNOTATION: why}}, "rules": rules}))
    }

    #[test]
    fn rights_are_kept_and_explained_unless_all_classes_are_known() {
        let (kept, notes) = keep_rights(unneeded_rules(), KnownClasses::Nothing, false);
        assert_eq!(about(&kept), "dbs.db.example.com");
        assert!(
            notes[0]
                .starts_with("the agent loses its rights for helmcharts.helm.cattle.io, because classes should not contain such objects;"),
            "{notes:?}"
        );
        assert!(
            notes[1].starts_with("the agent's rights for dbs.db.example.com are unchanged.") && notes[1].ends_with(NAME_CLASSES),
            "{notes:?}"
        );

        let (kept, notes) = keep_rights(unneeded_rules(), KnownClasses::Some, false);
        assert_eq!(about(&kept), "dbs.db.example.com");
        assert!(notes[1].contains("this version cannot read one of the named classes"), "{notes:?}");
        assert!(notes.iter().all(|notes| notes.ends_with(NAME_READABLE)), "the classes are from the service: {notes:?}");

        for (known, anew) in [(KnownClasses::All, false), (KnownClasses::Nothing, true)] {
            let (kept, notes) = keep_rights(unneeded_rules(), known, anew);
            assert_eq!((kept, notes.len()), (Vec::new(), 1));
            assert!(notes[0].contains("loses its rights for dbs.db.example.com, helmcharts.helm.cattle.io"), "{notes:?}");
        }
        assert_eq!(keep_rights(UnneededRules::default(), KnownClasses::All, false), (Vec::new(), Vec::new()));
        assert_eq!(keep_rights(UnneededRules::default(), KnownClasses::Nothing, false), (Vec::new(), vec![no_class()]));
    }

    #[test]
    fn settings_of_another_clusters_agent_are_refused() {
        let before = AgentSettings { cluster: Some("eu-2".to_owned()), ..AgentSettings::default() };
        assert!(check_cluster(&before, "eu-2").is_ok());
        let refused = check_cluster(&before, "eu-1").expect_err("the agent of another cluster");
        assert_eq!(refused.message, "the existing agent belongs to cluster \"eu-2\", not to \"eu-1\"");
        assert!(refused.hints.iter().any(|hint| hint.contains("--kube-context")), "{refused:?}");
    }

    #[test]
    fn a_change_of_replica_addresses_is_printed() {
        let at = |servers: &[&str]| servers.iter().map(|&server| server.to_owned()).collect::<Vec<_>>();
        let notes = moved(&at(&["r1:7420", "r2:7420"]), &at(&["r3:7420"]));
        assert_eq!(notes.as_deref(), Some("the agent will connect to replicas at r3:7420, no longer at r1:7420, r2:7420"));
        assert_eq!((moved(&at(&["r1:7420"]), &at(&["r1:7420"])), moved(&[], &at(&["r1:7420"]))), (None, None));
    }

    #[test]
    fn loopback_addresses_are_recognised() {
        for own in
            ["127.0.0.1:7420", "127.8.0.1:7420", "localhost:7420", "LocalHost:1", "[::1]:7420", "0.0.0.0:7420", "https://127.0.0.1:7420"]
        {
            assert!(is_loopback(own), "{own}");
        }
        for other in ["r1.example.com:7420", "10.0.0.1:7420", "[fd00::1]:7420", "https://rs:7420", "localhost.example.com:7420"] {
            assert!(!is_loopback(other), "{other}");
        }
    }

    #[test]
    fn the_region_is_from_the_document_unless_a_flag_sets_it() {
        let with = |region: Option<&str>| {
            let site = SiteSettings { region: region.map(str::to_owned), ..SiteSettings::default() };
            AgentSettings { site, ..AgentSettings::default() }
        };
        let taken = |region: Option<&str>, kept: &[&str]| {
            let (mut settings, mut kept) = (with(region), kept.iter().map(|&flag| flag.to_owned()).collect());
            take_region(&mut settings, &mut kept, "eu".to_owned());
            (settings.site.region.unwrap_or_default(), kept)
        };
        let flag = |region: &str| vec![format!("--region={region}")];
        assert_eq!(taken(None, &[]), ("eu".to_owned(), Vec::new()));
        assert_eq!(taken(Some("eu"), &["--region=eu"]), ("eu".to_owned(), Vec::new()), "nothing to report");
        assert_eq!(taken(Some("fra"), &["--region=fra"]), ("fra".to_owned(), flag("fra")));
        assert_eq!(taken(Some("fra"), &[]), ("fra".to_owned(), Vec::new()));
    }
}
