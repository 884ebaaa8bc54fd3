//! `join`: creates the manifests of a cluster's agent. Prints them, or applies them with `--apply`.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use roadstead_api::v1;
use roadstead_client::Context;
use roadstead_controllers::install::hub::Hub;
use roadstead_controllers::join::behaviour::BehaviourSettings;
use roadstead_controllers::join::capacity::CapacitySettings;
use roadstead_controllers::join::cluster::{KubeCluster, WriteResult};
use roadstead_controllers::join::detect::detect;
use roadstead_controllers::join::issuers::{Issuers, issuers};
use roadstead_controllers::join::moves::CopySettings;
use roadstead_controllers::join::names::{AGENT, IMAGE, NAMESPACE, TOKEN_SECRET};
use roadstead_controllers::join::needs::{ClassNeeds, KnownClasses};
use roadstead_controllers::join::proposals::propose;
use roadstead_controllers::join::rule::Rule;
use roadstead_controllers::join::settings::AgentSettings;
use roadstead_controllers::join::site::SiteSettings;
use roadstead_controllers::join::spec::{AgentSpec, Certificate, Token};
use roadstead_controllers::join::{rejoin, rights, token};
use roadstead_controllers::objects::identity;
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use roadstead_documents::tenant::checked_name;

use crate::connection::{Connection, parse_span};
use crate::failure::{Exit, Failure};
use crate::input::{load, read};
use crate::output::{ManifestFormat, out, print_note};
use crate::pki::authority::CERTIFICATE_DAYS;
use crate::pki::{Role, Store, Subject};

/// Arguments of `roadstead join`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  # all clusters, with the settings in `spec.agent` of their documents
  roadstead join --all --apply --moves --image example.com/roadstead:1
  # print the manifests, for kubectl apply -f
  roadstead join eu-1 -f examples/classes.yaml > agent.yaml
  # the same without a new token
  roadstead join eu-1 -f examples/classes.yaml --dry-run > agent.yaml
  # show what would change in the cluster
  roadstead join eu-1 --from-service --apply --dry-run
  roadstead join eu-1 --from-service --apply --kube-context eu-1 \\
      --storage fast=gp3 --ingress nginx
  # only a token, for an agent outside of the cluster
  roadstead join eu-1 --token-file token --storage fast=gp3
  # without a token: issue a certificate here, or use an existing one
  roadstead join eu-1 -f examples/classes.yaml --pki pki > agent.yaml
  roadstead join eu-1 --certificate-secret agent-pki \\
      --server r1.example.com:7420

The agent gets rights for the kinds of objects that classes use. Name the files of the classes, or read
them from the service. Join again when a class adds a kind; objects that are up to date do not change.

Flags that you omit come from `spec.agent` of the cluster's document. With --apply on a cluster that
has joined, other settings keep the values of the existing Deployment, and the command lists them.
Repeatable flags are added to the existing ones. Rights for classes are removed only if you name
classes and none of them needs these rights. --anew and printed manifests ignore the existing Deployment.

The service creates a one-time token, which is stored in a Secret. The agent exchanges the token for a
certificate of its cluster and renews the certificate itself; its private key never leaves the cluster.
With --apply, the token is valid for this cluster only, and none is created while the agent has a valid
certificate. Printing manifests always creates a new token, which replaces the previous one; --dry-run
creates none and omits its Secret. An agent whose certificate has expired joins again in the same way.
If its certificate or the issuer was revoked, add --new-token.

Without --region, the agent uses the region of the cluster's document. With --pki or
--certificate-secret, add --from-service to read this region from the service.
Required rights and their reasons: docs/reference/agent-rights.md.")]
pub struct Join {
    /// Name of the cluster, as in its document.
    #[arg(required_unless_present = "all")]
    cluster: Option<String>,
    /// Join all declared clusters, each through the kubeconfig's context with its name. Without -f, implies --from-service.
    #[arg(long, requires = "apply", conflicts_with_all = ["cluster", "kube_context", "region"])]
    all: bool,
    /// File or folder with classes; repeatable.
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Read the classes from the service.
    #[arg(long)]
    from_service: bool,
    /// Apply the manifests to the cluster instead of printing them.
    #[arg(long)]
    apply: bool,
    /// Change nothing. With --apply, the API server checks the manifests; without it, they are printed, and no token is created.
    #[arg(long)]
    dry_run: bool,
    /// Ignore the existing Deployment: flags that you omit get their defaults.
    #[arg(long, requires = "apply")]
    anew: bool,
    /// Kubeconfig file; the one that kubectl uses if omitted.
    #[arg(long, value_name = "FILE", requires = "apply")]
    kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig; the current one if omitted.
    #[arg(long, value_name = "CONTEXT", requires = "apply")]
    kube_context: Option<String>,
    /// Output format of the manifests.
    #[arg(short, long, value_enum, default_value_t, conflicts_with = "apply")]
    output: ManifestFormat,
    /// Image with `roadstead`; roadstead:VERSION with the version of this command if omitted.
    #[arg(long)]
    image: Option<String>,
    /// How long the token is valid.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_span)]
    ttl: Duration,
    /// Create a token although the agent's certificate has not expired, for example after a revocation.
    #[arg(long, requires = "apply", conflicts_with_all = ["pki", "certificate_secret"])]
    new_token: bool,
    /// Restrict a printed token to the cluster with this UID of its kube-system namespace.
    #[arg(long, value_name = "UID", conflicts_with = "apply")]
    uid: Option<String>,
    /// Only create a token, and write it to this file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["apply", "dry_run", "files", "from_service", "output", "pki", "certificate_secret"])]
    token_file: Option<PathBuf>,
    /// Use an existing Secret in roadstead-system with tls.crt, tls.key and ca.crt, instead of a token.
    #[arg(long, value_name = "NAME", conflicts_with = "pki")]
    certificate_secret: Option<String>,
    /// Do not create a token. Issue the agent's certificate now, with the authority in this folder (see `roadstead pki`).
    #[arg(long, value_name = "DIR")]
    pki: Option<PathBuf>,
    /// Days that a certificate from --pki is valid.
    #[arg(long, default_value_t = CERTIFICATE_DAYS, requires = "pki", value_parser = clap::value_parser!(u64).range(1..=3650))]
    days: u64,
    /// Allow classes with podSecurity: privileged. Their pods, and anyone who controls the agent, can control the nodes.
    #[arg(long)]
    allow_privileged: bool,
    #[command(flatten)]
    behaviour: BehaviourSettings,
    #[command(flatten)]
    site: SiteSettings,
    #[command(flatten)]
    capacity: CapacitySettings,
    #[command(flatten)]
    moves: CopySettings,
    // Must come before `connection`: clap removes the flags of `connection` from the matches when it reads `connection`.
    #[command(flatten)]
    server_flag: ServerFlag,
    #[command(flatten)]
    connection: Connection,
}

/// Whether --server was given on the command line. Addresses from the environment are meant for this command, not for the agent.
#[derive(Clone, Copy, Debug)]
struct ServerFlag {
    servers: bool,
}

impl FromArgMatches for ServerFlag {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { servers: matches.value_source("servers") == Some(ValueSource::CommandLine) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for ServerFlag {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl Join {
    /// Prints the manifests, or applies them.
    ///
    /// # Errors
    /// A name or a class is not valid, there is no certificate for the agent, or the API server refuses a manifest.
    pub async fn run(mut self) -> Result<(), Failure> {
        // Standard input can be read only once.
        let documents = if self.files.is_empty() { Vec::new() } else { load(&self.files)? };
        if let Some(cluster) = &self.cluster {
            return self.join(cluster, self.kube_context.as_deref(), &documents).await;
        }
        self.from_service |= self.files.is_empty();
        let join = async |name: &str| Box::pin(self.join(name, Some(name), &documents)).await;
        super::join_all::each(&self.connection.connect()?, self.kubeconfig.as_deref(), join).await
    }

    async fn join(&self, cluster: &str, kube_context: Option<&str>, documents: &[Loaded]) -> Result<(), Failure> {
        let cluster = checked_name(cluster).map_err(Failure::usage)?.0;
        if let Some(file) = &self.token_file {
            return self.write_token_file(&cluster, file).await;
        }
        let kube = match self.apply {
            true => Some(KubeCluster::connect(self.kubeconfig.as_ref(), kube_context).await?),
            false => None,
        };
        if let Some(kube) = &kube {
            self.check_target(&cluster, kube).await?;
        }
        let MergedSettings { mut settings, mut kept, servers, region } = self.merged_settings(&cluster, kube.as_ref(), documents).await?;
        let mut needed = self.class_needs(documents, settings.privileged).await?;
        print_notes(needed.notes.drain(..));
        print_notes(region.and_then(|region| rejoin::take_region(&mut settings, &mut kept, region)));
        if settings.servers.is_empty() {
            settings.servers = self.connection.resolve_servers()?;
        }
        print_notes(rejoin::kept_settings(&kept));
        print_notes(rejoin::moved(&servers, &settings.servers));
        if let Some(warning) = rejoin::loopback_warning(&settings.servers) {
            print_note!("warning: {warning}");
        }
        print_notes(needed.storage_kinds.without_class(&settings.site));
        if let Some(kube) = &kube {
            print_notes(rejoin::missing_objects(kube, &settings).await);
            print_notes(detect(kube, &mut settings, &mut needed).await?);
            // Only an existing agent has addresses.
            if servers.is_empty() {
                print_notes(propose(kube, &settings).await);
                if settings.image.is_none() {
                    print_note!(
                        "warning: the agent starts only if the nodes have the image {IMAGE}; add --image with your registry's image"
                    );
                }
            }
        }
        let certificate = self.certificate(&cluster, kube.as_ref(), &settings).await?;
        let known = needed.known;
        let mut agent = AgentSpec::new(cluster, settings.clone(), needed, certificate);
        match kube {
            Some(kube) => {
                agent.kept_rights = self.kept_rights(&kube, &agent, known).await?;
                agent.custom_kinds = kube.custom_kinds().await?;
                write(&kube, &agent, &settings, self.dry_run).await
            }
            None => self.print(&agent),
        }
    }

    async fn check_target(&self, cluster: &str, kube: &KubeCluster) -> Result<(), Failure> {
        Hub(kube).check_agent_is_allowed().await?;
        if kube.read("v1", "Namespace", NAMESPACE).await?.is_some_and(|it| it["metadata"]["deletionTimestamp"].is_string()) {
            let failure = Failure::failed(format!("namespace/{NAMESPACE} is being deleted, and the agent with it"));
            return Err(failure.hint("wait until it is gone, and repeat this command"));
        }
        // Without --anew, the existing Deployment says to which cluster the context leads.
        if self.anew && self.asks_service(None) {
            let (uid, declared) = (kube.uid().await?, self.connection.connect()?.clusters(false).await?);
            if let Some(other) = declared.iter().find(|it| it.name != cluster && it.spec.as_ref().is_some_and(|spec| spec.uid == uid)) {
                return Err(Failure::failed(format!("this is cluster/{}, not cluster/{cluster}", other.name)).hint("check --kube-context"));
            }
        }
        Ok(())
    }

    fn print(&self, agent: &AgentSpec) -> Result<(), Failure> {
        super::manifests::print(&agent.manifests(), self.output)?;
        match agent.certificate {
            Certificate::Pem { .. } => print_note!("note: one of the Secrets holds the agent's private key"),
            Certificate::SelfRenewed(Some(_)) => {
                print_note!(
                    "note: one of the Secrets holds a token: keep it secret, because its first user becomes the agent of this cluster"
                );
            }
            Certificate::SelfRenewed(None) | Certificate::Secret(_) => {}
        }
        if self.names_no_class() {
            print_notes([rejoin::no_class()]);
        }
        Ok(())
    }

    fn names_no_class(&self) -> bool {
        !self.from_service && self.files.is_empty()
    }

    /// The settings from the flags.
    fn flag_settings(&self, cluster: &str) -> AgentSettings {
        AgentSettings {
            cluster: Some(cluster.to_owned()),
            image: self.image.clone(),
            // Addresses from the environment may work only on this machine. So `run` uses them only for an agent without other addresses.
            servers: if self.server_flag.servers { self.connection.servers.clone() } else { Vec::new() },
            certificate_secret: self.certificate_secret.clone(),
            privileged: self.allow_privileged,
            site: self.site.clone(),
            capacity: self.capacity.clone(),
            behaviour: self.behaviour.clone(),
            moves: self.moves.clone(),
        }
    }

    /// The settings from the flags. Omitted settings come from the cluster's document, or else from the existing Deployment.
    async fn merged_settings(&self, cluster: &str, kube: Option<&KubeCluster>, documents: &[Loaded]) -> Result<MergedSettings, Failure> {
        let mut settings = self.flag_settings(cluster);
        let before = match kube {
            // `--anew` ignores the settings of the existing Deployment, so they need not be valid.
            Some(kube) if self.anew => rejoin::read(kube).await.ok().flatten(),
            Some(kube) => match rejoin::read(kube).await? {
                None => rejoin::recorded(kube, cluster).await?,
                running => running,
            },
            None => None,
        };
        let servers = before.as_ref().map(|before| before.servers.clone()).unwrap_or_default();
        let mut before = before.filter(|_| !self.anew);
        if let Some(before) = &mut before {
            rejoin::check_cluster(before, cluster)?;
            before.certificate_secret.take_if(|_| self.pki.is_some() || self.new_token);
        }
        let (declared, region) = if self.asks_service(before.as_ref()) {
            let v1::ClusterSpec { agent_json, region, .. } = self.declared(cluster).await?;
            (agent_json, Some(region))
        } else {
            (Self::settings_in_files(documents, cluster), None)
        };
        print_notes(settings.take_declared(AgentSettings::declared(&declared)?, before.as_ref()));
        let Some(before) = before else { return Ok(MergedSettings { settings, kept: Vec::new(), servers, region }) };
        let mut kept = settings.keep(before);
        // Do not list the image and the addresses if they are the same as for a new agent.
        let usual: Vec<String> = match self.connection.resolve_servers() {
            Ok(servers) if servers == settings.servers => servers.iter().map(|server| format!("--server={server}")).collect(),
            Ok(_) | Err(_) => Vec::new(),
        };
        kept.retain(|flag| *flag != format!("--image={IMAGE}") && !usual.contains(flag));
        Ok(MergedSettings { settings, kept, servers, region })
    }

    async fn declared(&self, cluster: &str) -> Result<v1::ClusterSpec, Failure> {
        let found = self.connection.connect()?.cluster(cluster, false).await;
        Ok(found.map_err(|error| undeclared(error.into(), cluster))?.spec.unwrap_or_default())
    }

    /// The settings in the cluster's document as JSON; empty if the files have none.
    fn settings_in_files(documents: &[Loaded], cluster: &str) -> String {
        let mut own = documents.iter().map(|item| &item.document).filter(|document| document.name == cluster);
        let fields = own.find_map(|document| if let Spec::Cluster(spec) = &document.spec { spec.agent.as_ref() } else { None });
        fields.map(|fields| fields.to_json()).unwrap_or_default()
    }

    /// Whether the command needs the service. It needs no service if the certificate comes from `--pki` or an existing Secret, and the
    /// classes come from files.
    fn asks_service(&self, before: Option<&AgentSettings>) -> bool {
        let has_secret = self.certificate_secret.is_some() || before.is_some_and(|before| before.certificate_secret.is_some());
        self.all || self.from_service || (self.pki.is_none() && !has_secret)
    }

    /// The needs of the classes in files and, if requested, of the classes in the service.
    async fn class_needs(&self, documents: &[Loaded], privileged: bool) -> Result<ClassNeeds, Failure> {
        let known = if self.names_no_class() { KnownClasses::Nothing } else { KnownClasses::All };
        let mut needed = ClassNeeds { known, ..ClassNeeds::default() };
        if !self.files.is_empty() {
            let mut found = false;
            for item in documents {
                if let Spec::Class(spec) = &item.document.spec {
                    needed.add(&spec.to_wire(&item.document.name), privileged)?;
                    found = true;
                }
            }
            if !found {
                return Err(Failure::usage("the input has no document of kind Class"));
            }
        }
        if self.from_service {
            needed.add_all_stored(&self.connection.connect()?, privileged).await?;
        }
        Ok(needed)
    }

    /// Rights in the existing role that the agent keeps, although the named classes do not need them.
    async fn kept_rights(&self, kube: &KubeCluster, agent: &AgentSpec, known: KnownClasses) -> Result<Vec<Rule>, Failure> {
        let role = kube.read("rbac.authorization.k8s.io/v1", "ClusterRole", AGENT).await?;
        let beyond = role.as_ref().map(|role| rights::unneeded_rules(agent, role)).unwrap_or_default();
        let (kept, notes) = rejoin::keep_rights(beyond, known, self.anew);
        print_notes(notes);
        Ok(kept)
    }

    async fn certificate(&self, cluster: &str, kube: Option<&KubeCluster>, settings: &AgentSettings) -> Result<Certificate, Failure> {
        if let Some(name) = &settings.certificate_secret {
            return Ok(Certificate::Secret(name.clone()));
        }
        if let Some(folder) = &self.pki {
            return self.issue_certificate(cluster, folder);
        }
        let uid = match kube {
            Some(kube) => {
                if !self.new_token
                    && let Some(validity) = kube.certified(cluster).await
                {
                    print_note!(
                        "note: the agent has a certificate that is valid until {} and renews it itself; no token is created (if the \
                         certificate was revoked, add --new-token)",
                        validity.end()
                    );
                    return Ok(Certificate::SelfRenewed(None));
                }
                kube.uid().await?
            }
            None => self.uid.clone().unwrap_or_default(),
        };
        self.check_issuers().await?;
        if self.dry_run && kube.is_none() {
            print_note!("note: a dry run creates no token: the Secret {TOKEN_SECRET} is omitted, and an existing one stays valid");
            return Ok(Certificate::SelfRenewed(None));
        }
        let token = if self.dry_run { "created when the manifests are applied".to_owned() } else { self.new_token(cluster, &uid).await? };
        Ok(Certificate::SelfRenewed(Some(Token { token, authorities: self.authorities()? })))
    }

    /// Issues a certificate with the authority in a folder.
    fn issue_certificate(&self, cluster: &str, folder: &Path) -> Result<Certificate, Failure> {
        let mut store = Store::open(folder)?;
        let subject = Subject::new(Role::Agent, cluster);
        let files = if self.dry_run { store.files(&subject) } else { store.ensure(&subject, self.days)? };
        if !files.certificate.exists() && !self.apply {
            print_note!("note: a dry run issues no certificate: the Secret {AGENT} for it is omitted");
            return Ok(Certificate::Secret(AGENT.to_owned()));
        }
        if !files.certificate.exists() {
            let text = || "issued when the manifests are applied".to_owned();
            return Ok(Certificate::Pem { certificate: text(), key: text(), authorities: text() });
        }
        Ok(Certificate::Pem { certificate: read(&files.certificate)?, key: read(&files.key)?, authorities: read(&files.ca_bundle)? })
    }

    /// The authorities with which the agent verifies replicas. This command uses the same authorities.
    fn authorities(&self) -> Result<String, Failure> {
        read(&self.connection.resolve()?.ca)
    }

    /// Fails if no replica issues certificates, because the agent could not use a token. Without this check, the error would appear only in
    /// the agent's log.
    async fn check_issuers(&self) -> Result<(), Failure> {
        match issuers(&self.connection.connect()?.status_of_members().await?) {
            Issuers::Some => Ok(()),
            Issuers::None => Err(Failure::failed("no replica issues certificates, so no agent could use a token")
                .hint("start a replica with --issuer-cert and --issuer-key: `roadstead pki issue issuer NAME` creates both files")
                .hint("or issue the agent's certificate now, with the folder of `roadstead pki`: --pki DIR")),
            Issuers::Unknown(why) => {
                print_note!("note: no replica that answered issues certificates, and the agent needs one to join; {}", why.join("; "));
                Ok(())
            }
        }
    }

    /// Creates a token. The service receives only the token's digest.
    async fn new_token(&self, cluster: &str, uid: &str) -> Result<String, Failure> {
        let token = token::random();
        let request = token::request(cluster, &token, uid, self.ttl)?;
        let made = self.connection.connect()?.put_token(&request).await;
        let until = made.map_err(|error| undeclared(error.into(), cluster))?;
        let until = jiff::Timestamp::from_second(until.seconds).unwrap_or_default();
        print_note!("note: the token can be used once, until {until}; a newer token for {cluster} replaces it");
        Ok(token)
    }

    async fn write_token_file(&self, cluster: &str, file: &Path) -> Result<(), Failure> {
        self.check_issuers().await?;
        let (declared, mut settings) = (self.declared(cluster).await?, self.flag_settings(cluster));
        print_notes(settings.take_declared(AgentSettings::declared(&declared.agent_json)?, None));
        let token = self.new_token(cluster, self.uid.as_deref().unwrap_or_default()).await?;
        let failed = |error: std::io::Error| Failure::failed(format!("cannot write {}: {error}", file.display()));
        let mut options = std::fs::OpenOptions::new();
        let mut written = options.write(true).create(true).truncate(true).mode(0o600).open(file).map_err(failed)?;
        written.write_all(token.as_bytes()).map_err(failed)?;
        out(&format!("{}\n", file.display()));
        settings.site.region.get_or_insert(declared.region);
        let flags = [settings.site.flags(), settings.capacity.flags(), settings.behaviour.flags()].concat();
        out(&started_outside(cluster, file, &self.connection.resolve()?, &flags));
        Ok(())
    }
}

/// The command that starts an agent outside of its cluster.
fn started_outside(cluster: &str, token: &Path, context: &Context, flags: &[String]) -> String {
    let (token, servers, ca) = (token.display(), context.servers.join(","), context.ca.display());
    // The values may come from a document, and the command is pasted into a shell.
    let for_shell = |flag: &String| match flag.chars().all(|c| c.is_ascii_alphanumeric() || "-_=.,:/".contains(c)) && !flag.contains("=-") {
        true => flag.replacen('=', " ", 1),
        false => format!("'{}'", flag.replace('\'', r"'\''")),
    };
    let flags: Vec<String> = flags.iter().map(for_shell).collect();
    let flags = if flags.is_empty() { String::new() } else { format!(" \\\n    {}", flags.join(" ")) };
    format!(
        "\nNext: create agent.kubeconfig for the agent's account, as docs/reference/join.md describes, and then\n  roadstead agent --cluster \
         {cluster} --lease trial-1 --identity-dir identity --token-file {token} \\\n    --server {servers} --ca {ca} --kubeconfig \
         agent.kubeconfig{flags}\n"
    )
}

fn print_notes(notes: impl IntoIterator<Item = String>) {
    notes.into_iter().for_each(|note| print_note!("note: {note}"));
}

/// If the service does not know the cluster, adds a hint how to declare the cluster.
fn undeclared(failure: Failure, cluster: &str) -> Failure {
    match failure.exit {
        Exit::NotFound => failure.hint(format!("declare cluster {cluster} first: `roadstead apply -f cluster.yaml`")),
        Exit::Failed | Exit::Usage | Exit::Conflict | Exit::Unavailable | Exit::Permission | Exit::Interrupted => failure,
    }
}

/// The result of `Join::merged_settings`.
struct MergedSettings {
    settings: AgentSettings,
    /// Flags for the settings that come from the existing Deployment.
    kept: Vec<String>,
    /// Addresses that the existing agent uses.
    servers: Vec<String>,
    /// The region in the cluster's document, if the service was asked.
    region: Option<String>,
}

async fn write(kube: &KubeCluster, agent: &AgentSpec, settings: &AgentSettings, dry_run: bool) -> Result<(), Failure> {
    let uid = kube.uid().await?;
    let dry = if dry_run { " (dry run)" } else { "" };
    let mut manifests = agent.manifests();
    rejoin::record(&mut manifests, settings);
    for manifest in manifests {
        let ((_, kind), name) = identity(&manifest);
        let word = match kube.write(&manifest, dry_run).await? {
            WriteResult::Done(difference) => difference.word(),
            WriteResult::NotChecked => "not checked: its namespace does not exist yet",
        };
        out(&format!("{}/{name} {word}{dry}\n", kind.to_lowercase()));
    }
    out(&format!("\ncluster {} has the UID {uid}\n", agent.cluster));
    if !dry_run {
        out(&format!("\nNext: roadstead describe cluster {}   # shows the agent's last contact\n", agent.cluster));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_for_an_agent_outside_of_its_cluster_has_kubeconfig_and_settings() {
        let context = Context { servers: vec!["r1:7420".to_owned(), "r2:7420".to_owned()], ca: "pki/ca.crt".into(), ..Context::default() };
        let flags = ["--region=eu", "--storage=fast=gp3"].map(str::to_owned);
        let text = started_outside("eu-1", Path::new("token"), &context, &flags);
        let command = text.split_once("and then\n").expect("a command").1.replace("\\\n", " ");
        let words: Vec<&str> = command.split_whitespace().collect();
        assert_eq!(
            words.join(" "),
            "roadstead agent --cluster eu-1 --lease trial-1 --identity-dir identity --token-file token --server r1:7420,r2:7420 \
             --ca pki/ca.crt --kubeconfig agent.kubeconfig --region eu --storage fast=gp3"
        );
        assert!(<crate::verbs::Cli as clap::Parser>::try_parse_from(words).is_ok(), "{text}");
        assert!(started_outside("eu-1", Path::new("token"), &context, &[]).ends_with("--kubeconfig agent.kubeconfig\n"));
        let text = started_outside("eu-1", Path::new("token"), &context, &["--other-storage=a'; b".to_owned()]);
        assert!(text.ends_with("'--other-storage=a'\\''; b'\n"), "{text}");
    }

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        join: Join,
    }

    #[test]
    fn addresses_from_the_environment_do_not_replace_those_of_an_existing_agent() {
        let joins = |words: &[&str]| {
            let words = ["join", "eu-1"].into_iter().chain(words.iter().copied());
            <Line as clap::Parser>::try_parse_from(words).expect("a valid command").join
        };
        let typed = joins(&["--server", "r1:7420,r2:7420"]);
        assert_eq!(typed.flag_settings("eu-1").servers, ["r1:7420", "r2:7420"]);
        let mut forwarded = joins(&[]);
        // Set the address as `ROADSTEAD_SERVER` would.
        forwarded.connection.servers = vec!["127.0.0.1:7420".to_owned()];
        let mut settings = forwarded.flag_settings("eu-1");
        settings.keep(AgentSettings { servers: vec!["r1:7420".to_owned()], ..AgentSettings::default() });
        assert_eq!(settings.servers, ["r1:7420"]);
        assert_eq!(forwarded.connection.resolve_servers().expect("addresses"), ["127.0.0.1:7420"], "for a new agent");
    }
}
