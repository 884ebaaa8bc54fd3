//! `admin`: manages the replicas: status, members, leadership, backup and restore.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use roadstead_agent::whole_file::WholeFile;
use roadstead_api::v1;
use roadstead_client::leader::LeaderLookup;
use roadstead_client::{Client, Error, request_id, send};
use roadstead_documents::document::Kind;
use roadstead_documents::tenant::timestamp_from_wire;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, BufReader};

use super::backup::service_files;
use super::backup::service_schedule::Schedule;
use super::kinds::one_of_kind;
use super::moves::stops::until_none_is_stopped;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::output::flags::Output;
use crate::output::{Format, Table, dash_or, out, print_note, status};

/// Size of the chunks in which a backup is sent.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of chunks that are read from the backup file before they are sent.
const CHUNKS_AHEAD: usize = 4;

/// Commands for the replicas.
#[derive(Debug, Subcommand)]
pub enum Admin {
    /// Show the leader, members, revision and digest.
    #[command(after_help = "Examples:\n  roadstead admin status\n  roadstead admin status --every-replica")]
    #[command(alias = "show")]
    Status(StatusVerb),
    /// List, add and remove members.
    #[command(subcommand, after_help = "Examples:\n  roadstead admin members list\n  roadstead admin members remove 5f3a0c1d2e4b6a70")]
    Members(Members),
    /// Transfer leadership to another member.
    #[command(after_help = "Examples:\n  roadstead admin transfer      # to the most up-to-date voter\n  roadstead admin transfer \
                            5f3a0c1d2e4b6a70")]
    Transfer(Transfer),
    /// Write a consistent copy of the state to a file, or into a backup store.
    #[command(after_help = "Examples:
  roadstead admin backup -o fleet.backup
  roadstead admin backup --store vault
  roadstead admin backup --store vault --every 1h

In a store, the backup is encrypted for the recovery key. The last backups of 24 hours and of 14 days stay.")]
    Backup(Box<Backup>),
    /// Replace the state with a backup, as a new incarnation.
    #[command(after_help = "Examples:
  roadstead admin restore fleet.backup --i-know
  # list the backups in a store; then repeat the command with one of them
  roadstead admin restore s3:s3.example.com/tenants \\
      --recovery-key recovery.key --i-know

All changes since the backup are lost. No decision is made until the agents of all clusters have reported,
and `roadstead spill` if a pool rents clusters. In a new group, first apply the pools and clusters that were added after the backup.
`roadstead admin status` lists the missing reports, and `roadstead admin waive-fence` continues without them.
The backup is sent to the leader, whichever replica the context names.")]
    Restore(Restore),
    /// Allow decisions although some agents have not reported since a restore.
    #[command(after_help = "Examples:\n  roadstead admin waive-fence eu-1 --i-know\n  roadstead admin waive-fence --all --i-know")]
    #[command(override_usage = "roadstead admin waive-fence [OPTIONS] --i-know <[cluster] NAME|--all>")]
    WaiveFence(Waive),
}

/// Arguments of `roadstead admin status`.
#[derive(Debug, Args)]
pub struct StatusVerb {
    /// Ask each replica of the context, instead of the leader only.
    #[arg(long)]
    every_replica: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    connection: Connection,
}

/// Commands for the members of the Raft group.
#[derive(Debug, Subcommand)]
pub enum Members {
    /// List the members.
    #[command(after_help = "Examples:\n  roadstead admin members list")]
    List(MembersList),
    /// Add a member as a learner; it becomes a voter once it is up to date. `roadstead server join` does this itself.
    #[command(
        after_help = "Examples:\n  roadstead admin members add 5f3a0c1d2e4b6a70 \\\n      --peer-address r4:7421 --client-address r4:7420"
    )]
    Add(MembersAdd),
    /// Remove a member.
    #[command(after_help = "Examples:\n  roadstead admin members remove 5f3a0c1d2e4b6a70")]
    #[command(alias = "delete")]
    Remove(MembersRemove),
}

/// Arguments of `roadstead admin members list`.
#[derive(Debug, Args)]
pub struct MembersList {
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin members add`.
#[derive(Debug, Args)]
pub struct MembersAdd {
    /// Member id, as `roadstead server join` printed it.
    id: String,
    /// Address for the other replicas.
    #[arg(long)]
    peer_address: String,
    /// Address for clients.
    #[arg(long)]
    client_address: String,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin members remove`.
#[derive(Debug, Args)]
pub struct MembersRemove {
    /// Member id, or the member's client or peer address.
    id: String,
    /// Remove the member even if no majority of the remaining voters answers. The service then stops until enough of them run again.
    #[arg(long)]
    i_know: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin transfer`.
#[derive(Debug, Args)]
pub struct Transfer {
    /// Member id of the new leader; the most up-to-date voter if omitted.
    #[arg(default_value = "", hide_default_value = true)]
    id: String,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin backup`.
#[derive(Debug, Args)]
pub struct Backup {
    /// File to write. It must not exist.
    #[arg(short, long, required_unless_present = "store")]
    output: Option<PathBuf>,
    /// Write into this backup store instead.
    #[arg(long, value_name = "NAME", conflicts_with = "output")]
    store: Option<String>,
    #[command(flatten)]
    schedule: Schedule,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin restore`.
#[derive(Debug, Args)]
pub struct Restore {
    /// Backup file. With --recovery-key, it may be in a store, whose credentials must be in your environment.
    file: PathBuf,
    /// The recovery key of the store into which the backup was written.
    #[arg(long, value_name = "FILE")]
    recovery_key: Option<PathBuf>,
    /// Confirm that all changes since the backup are lost, and that a tenant that got another class version since is neither started nor
    /// moved until you give it that version again.
    #[arg(long, required = true)]
    i_know: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `roadstead admin waive-fence`.
#[derive(Debug, Args)]
pub struct Waive {
    /// Cluster: NAME, cluster NAME or cluster/NAME.
    #[arg(required_unless_present = "all", num_args = 1..=2, value_name = "NAME")]
    cluster: Vec<String>,
    /// All clusters whose agents have not reported, and the report of `roadstead spill` about rented clusters.
    #[arg(long, conflicts_with = "cluster")]
    all: bool,
    /// Confirm that you know which tenants run in these clusters.
    #[arg(long, required = true)]
    i_know: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Admin {
    /// Runs the command.
    ///
    /// # Errors
    /// The call fails.
    pub async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Status(verb) => verb.run().await,
            Self::Members(verb) => verb.run().await,
            Self::Transfer(verb) => {
                let request = v1::TransferLeadershipRequest { id: verb.id };
                let answer = send!(verb.connection.connect()?, "transfer leadership", admin, transfer_leadership, request)?;
                out(&format!("{} is the leader\n", answer.leader_id));
                Ok(())
            }
            Self::Backup(verb) => verb.run().await,
            Self::Restore(verb) => verb.run().await,
            Self::WaiveFence(verb) => {
                let cluster = if verb.all { String::new() } else { one_of_kind(Kind::Cluster, &verb.cluster)? };
                let client = verb.connection.connect()?;
                let seen_at = client.status().await?.applied;
                let request = v1::WaiveFenceRequest { request_id: request_id(), cluster: cluster.clone(), seen_at };
                send!(client, "waive the fence", admin, waive_fence, request)?;
                out(&format!("fence waived for {}\n", if verb.all { "all clusters" } else { &cluster }));
                Ok(())
            }
        }
    }
}

impl StatusVerb {
    async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        if self.every_replica {
            return self.every(&client).await;
        }
        match client.look_up_leader().await? {
            LeaderLookup::Found(_, status) => self.show(&status),
            LeaderLookup::Unreachable(status, why) => {
                self.show(&status)?;
                print_note!("note: {why}; the status above is from member {}, which forwards calls to the leader", status.member_id);
                Ok(())
            }
            LeaderLookup::NotFound(status, why) => {
                self.show(&status)?;
                Err(Error::NoLeader(format!("{why}; the status above is from member {}", status.member_id)).into())
            }
        }
    }

    async fn every(&self, client: &Client) -> Result<(), Failure> {
        let (mut silent, mut answers) = (Vec::new(), Vec::new());
        for (address, found) in client.status_of_each().await {
            match found {
                Ok(status) => answers.push(self.show(&status).map(|()| status)?),
                Err(why) => silent.push(format!("{address} did not answer: {why}")),
            }
        }
        let members = || answers.iter().flat_map(|status| &status.members);
        let missed = members().filter(|member| answers.iter().all(|status| status.member_id != member.id));
        let missed = Vec::from_iter(BTreeSet::from_iter(missed.map(|member| member.client_address.as_str()))).join(", ");
        if silent.is_empty() && !missed.is_empty() {
            print_note!("warning: these replicas are down, or the addresses of your context do not lead to them: {missed}");
        }
        match (silent.is_empty(), members().any(|member| member.leader)) {
            (true, true) => Ok(()),
            (true, false) => Err(Error::NoLeader("no replica knows a leader".to_owned()).into()),
            (false, _) => Err(Failure::new(Exit::Unavailable, silent.join("\n"))),
        }
    }

    fn show(&self, found: &v1::GetStatusResponse) -> Result<(), Failure> {
        let format = self.output.format;
        let text = || if format == Format::Name { format!("{}\n", found.member_id) } else { status_text(found) };
        out(&format.render(&status_value(found), text)?);
        Ok(())
    }
}

fn status_value(found: &v1::GetStatusResponse) -> serde_json::Value {
    let members = found.members.iter().map(|member| {
        serde_json::json!({
            "id": member.id, "peerAddress": member.peer_address, "clientAddress": member.client_address, "voter": member.voter,
            "leader": member.leader, "matched": member.matched, "supportedLevel": member.supported_level, "active": member.active,
        })
    });
    let certificates = found.certificates.iter().map(|expiry| {
        let expires = expiry.expire_time.as_ref().map(timestamp_from_wire);
        serde_json::json!({ "certificate": expiry.certificate, "expires": expires, "renewalDue": expiry.renewal_due })
    });
    serde_json::json!({
        "group": found.group_id, "member": found.member_id, "term": found.term, "committed": found.committed,
        "applied": status::revision(found.applied.as_ref()), "featureLevel": found.feature_level, "digest": found.digest,
        "digestIndex": found.digest_index, "tenants": found.tenants, "pending": found.pending, "clusters": found.clusters,
        "fencedClusters": found.fenced_clusters, "version": found.version, "logBackend": found.log_backend,
        "issuesCertificates": found.issues_certificates, "members": members.collect::<Vec<_>>(),
        "certificates": certificates.collect::<Vec<_>>(), "capacityWarnings": found.capacity_warnings,
        "awaitsRentedClusters": found.awaits_rented_clusters,
    })
}

fn status_text(found: &v1::GetStatusResponse) -> String {
    let mut text =
        format!("group        {}\nanswered by  {} ({}, log in {})\n", found.group_id, found.member_id, found.version, found.log_backend);
    text.push_str(&format!(
        "raft         term {}, committed {}, applied {}\n",
        found.term,
        found.committed,
        status::revision(found.applied.as_ref())
    ));
    text.push_str(&format!("state        {} tenants, {} waiting, {} clusters\n", found.tenants, found.pending, found.clusters));
    text.push_str(&format!("level        {}, digest {} at {}\n", found.feature_level, dash_or(&found.digest), found.digest_index));
    if found.issues_certificates == Some(true) {
        text.push_str("issuer       yes: this replica signs agents' certificates\n");
    }
    for expiry in &found.certificates {
        let end = expiry.expire_time.as_ref().map(timestamp_from_wire).unwrap_or_default();
        let command = if expiry.certificate == "authority" { "rotate-ca" } else { "renew" };
        let advice = if expiry.renewal_due { format!("; RENEW IT NOW: `roadstead pki {command}`") } else { String::new() };
        text.push_str(&format!("certificate  {}: valid until {end}{advice}\n", expiry.certificate));
    }
    if !found.fenced_clusters.is_empty() {
        text.push_str(&format!(
            "FENCED       no decisions until the agents of these clusters report: {}\n",
            found.fenced_clusters.join(", ")
        ));
    }
    if found.awaits_rented_clusters {
        text.push_str("FENCED       no decisions until `roadstead spill` reports all rented clusters: start it, or read its warnings\n");
    }
    for warning in &found.capacity_warnings {
        text.push_str(&format!("CAPACITY     {warning}\n"));
    }
    text.push_str(&members(&found.members));
    text.push('\n');
    text
}

fn members(members: &[v1::Member]) -> String {
    let mut table = Table::new(&["MEMBER", "ROLE", "ACTIVE", "LOG INDEX", "LEVEL", "CLIENT ADDRESS", "PEER ADDRESS"]);
    for member in members {
        let role = match (member.leader, member.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        let active = member.active.map_or("-", |active| if active { "yes" } else { "no" });
        table.row(vec![
            member.id.clone(),
            role.to_owned(),
            active.to_owned(),
            member.matched.map_or_else(|| "-".to_owned(), |index| index.to_string()),
            // Only the leader knows the levels of all members; 0 means unknown.
            if member.supported_level == 0 { "-".to_owned() } else { member.supported_level.to_string() },
            member.client_address.clone(),
            member.peer_address.clone(),
        ]);
    }
    table.render(crate::output::colour())
}

/// The id of the only member with this client or peer address.
fn member_at(members: &[v1::Member], address: &str) -> Result<String, Failure> {
    let found: Vec<_> = members.iter().filter(|member| member.client_address == address || member.peer_address == address).collect();
    let failure = match found[..] {
        [member] => return Ok(member.id.clone()),
        [] => Failure::new(Exit::NotFound, format!("no member has the address {address}")),
        _ => Failure::usage(format!("{} members have the address {address}: name one by its id", found.len())),
    };
    Err(failure.hint("`roadstead admin members list` lists the members"))
}

impl Members {
    async fn run(self) -> Result<(), Failure> {
        let listed = match self {
            Self::List(verb) => verb.connection.connect()?.status().await?.members,
            Self::Add(verb) => {
                let request = v1::AddMemberRequest { id: verb.id, peer_address: verb.peer_address, client_address: verb.client_address };
                send!(verb.connection.connect()?, "add a member", admin, add_member, request)?.members
            }
            Self::Remove(verb) => {
                let client = verb.connection.connect()?;
                let id = if verb.id.contains(':') { member_at(&client.status().await?.members, &verb.id)? } else { verb.id };
                let request = v1::RemoveMemberRequest { id, i_know: verb.i_know };
                send!(client, "remove a member", admin, remove_member, request)?.members
            }
        };
        out(&members(&listed));
        Ok(())
    }
}

impl Backup {
    async fn run(self) -> Result<(), Failure> {
        let Some(file) = &self.output else { return self.schedule.run(&self.store.unwrap_or_default(), &self.connection).await };
        out(&save_backup(&self.connection.connect()?, file).await?);
        Ok(())
    }
}

/// Writes a backup of the service to a new file. Returns a line that describes the file.
pub(super) async fn save_backup(client: &Client, path: &Path) -> Result<String, Failure> {
    let failed = |error: std::io::Error| Failure::failed(format!("cannot write {}: {error}", path.display()));
    if path.exists() {
        return Err(Failure::usage(format!("{} exists already; choose another file", path.display())));
    }
    // The state has every tenant's values and encrypted secrets.
    let mut file = WholeFile::begin(path, 0o600).map_err(failed)?;
    let content = service_files::download(client, |chunk| file.append(chunk).map_err(failed)).await?;
    file.finish().map_err(failed)?;
    Ok(format!("{} holds {content}\n", path.display()))
}

impl Restore {
    async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let path = self.file.display().to_string();
        let unreadable = |error| Failure::failed(format!("cannot read {path}: {error}"));
        let mut file: Box<dyn AsyncBufRead + Send + Unpin> = match &self.recovery_key {
            Some(key) => Box::new(std::io::Cursor::new(service_files::read(&client, &path, key).await?)),
            None => Box::new(BufReader::new(tokio::fs::File::open(&self.file).await.map_err(unreadable)?)),
        };
        if file.fill_buf().await.map_err(unreadable)?.starts_with(roadstead_seal::file::MAGIC) {
            return Err(Failure::usage(format!("{path} is encrypted")).hint("add --recovery-key with the key of its store"));
        }
        until_none_is_stopped(&client).await;
        let leader = client.leader().await?;
        let (sender, receiver) = tokio::sync::mpsc::channel(CHUNKS_AHEAD);
        let reader = tokio::spawn(async move {
            let mut first = true;
            loop {
                let mut chunk = vec![0; CHUNK_BYTES];
                let read = file.read(&mut chunk).await?;
                chunk.truncate(read);
                let message = v1::RestoreRequest { chunk: chunk.into(), i_know: std::mem::take(&mut first) };
                if read == 0 || sender.send(message).await.is_err() {
                    return Ok::<(), std::io::Error>(());
                }
            }
        });
        let stream = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let answer = leader.admin().restore(stream).await.map_err(|error| client.error("restore", error))?.into_inner();
        reader.await.map_err(|error| Failure::failed(error.to_string()))?.map_err(unreadable)?;
        out(&format!("restored {} tenants as of revision {}\n", answer.tenants, status::revision(answer.revision.as_ref())));
        out("check the plans, roll-outs, drains and queued moves of the backup: a restore halts them, unless the backup is too old\n");
        print_note!(
            "warning: tenants that were woken since the backup are stopped. A tenant that got another class version since keeps it, and is \
             not started again until you give it that version; `roadstead get tenants --in-trouble` lists such tenants"
        );
        out("\nNext: roadstead admin status    # lists clusters whose agents have not reported\n");
        Ok(())
    }
}
