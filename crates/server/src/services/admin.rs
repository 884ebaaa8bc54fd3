//! `AdminService`: status, health, members, leadership, backup and restore.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::BoxStream;
use roadstead_api::v1;
use roadstead_api::v1::admin_service_server::AdminService;
use roadstead_consensus::interface::{Progress, RaftStatus};
use roadstead_consensus::member::{MemberId, MemberInfo};
use roadstead_core::model::{Ask, FeatureLevel, Millis};
use roadstead_wire::capacity;
use roadstead_wire::check::{At, Check, excerpt};
use roadstead_wire::errors::{ApiError, transport_error};
use roadstead_wire::values::{wire_revision, wire_timestamp};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::change::ChangeCall;
use super::context::{Context, submit_error};
use super::health::{self, ServiceBackup};
use crate::backup::{Backup, BackupError};
use crate::expiry::{Certificates, Expiry};
use crate::group_id;
use crate::handle::Status as ReplicaStatus;
use crate::tls::unix_now_s;

/// The number of backup messages that are read from disk ahead of the client: enough to keep the connection busy.
const BACKUP_AHEAD: usize = 16;
/// How long a transfer of leadership may take: several elections.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest address in bytes: a DNS name, a colon and a port.
const MAX_ADDRESS_LEN: usize = 261;
/// The latest time for which a backup may be announced.
const YEAR: Millis = Millis(366 * 24 * 3_600_000);

/// `AdminService` on one replica.
#[derive(Debug)]
pub struct Admin {
    pub(super) context: Arc<Context>,
    pub(super) certificates: Certificates,
    pub(super) service_backup: ServiceBackup,
}

impl Admin {
    async fn status(&self) -> Result<ReplicaStatus, ApiError> {
        self.context.handle.status().await.map_err(|error| ApiError::unavailable(error.to_string()))
    }

    async fn members(&self) -> Result<Vec<v1::Member>, ApiError> {
        let status = self.status().await?;
        Ok(wire_members(&status.raft_status, &status.progress))
    }

    async fn transfer(&self, message: &v1::TransferLeadershipRequest) -> Result<v1::TransferLeadershipResponse, ApiError> {
        let to = Check::all(|check| if message.id.is_empty() { Some(None) } else { member_id(check, &message.id).map(Some) })?;
        let mut raft_status = self.context.handle.raft_status();
        let before = raft_status.borrow().leader;
        self.context.handle.transfer(to).await.map_err(|error| submit_error(&error, None))?;
        let settled = |raft_status: &RaftStatus| match to {
            Some(wanted) => raft_status.leader == Some(wanted),
            None => raft_status.leader.is_some() && raft_status.leader != before,
        };
        match tokio::time::timeout(TRANSFER_TIMEOUT, raft_status.wait_for(settled)).await {
            Ok(Ok(raft_status)) => {
                Ok(v1::TransferLeadershipResponse { leader_id: raft_status.leader.map(|id| id.to_string()).unwrap_or_default() })
            }
            Ok(Err(_)) | Err(_) => Err(ApiError::unavailable(format!(
                "no new leader within {} s; see the status for the current leader",
                TRANSFER_TIMEOUT.as_secs()
            ))),
        }
    }
}

fn member_id(check: &mut Check, text: &str) -> Option<MemberId> {
    let strict = text.len() == 16 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    match u64::from_str_radix(text, 16) {
        Ok(number) if strict && number != 0 => Some(MemberId(number)),
        Ok(_) | Err(_) => {
            check.refuse(At::Top("id"), format_args!("{:?} is not a member id, which has 16 digits of 0-9 and a-f", excerpt(text)))
        }
    }
}

fn wire_members(raft_status: &RaftStatus, progress: &[Progress]) -> Vec<v1::Member> {
    let voters = raft_status.membership.voters.iter().map(|member| (member, true));
    let learners = raft_status.membership.learners.iter().map(|member| (member, false));
    let member = |((id, info), voter): ((&MemberId, &MemberInfo), bool)| {
        let known = progress.iter().find(|progress| progress.id == *id);
        v1::Member {
            id: id.to_string(),
            peer_address: info.peer_address.clone(),
            client_address: info.client_address.clone(),
            voter,
            leader: raft_status.leader == Some(*id),
            matched: known.map(|known| known.matched),
            supported_level: known.and_then(|known| known.supported).map_or(0, |level| u32::from(level.0)),
            active: known.map(|known| known.active),
        }
    };
    voters.chain(learners).map(member).collect()
}

fn wire_expiry(expiry: Expiry) -> v1::CertificateExpiry {
    v1::CertificateExpiry {
        certificate: expiry.certificate.to_owned(),
        expire_time: Some(prost_types::Timestamp { seconds: expiry.not_after_unix_s, nanos: 0 }),
        renewal_due: expiry.is_soon(unix_now_s()),
    }
}

fn backup_error(error: &BackupError) -> ApiError {
    let message = error.to_string();
    match error {
        BackupError::Damaged { .. } | BackupError::Snapshot(_) => ApiError::new(Code::InvalidArgument, "BAD_BACKUP", message),
        BackupError::Read(_) => ApiError::unavailable(message),
        BackupError::Io { .. } => ApiError::new(Code::ResourceExhausted, "DISK", message),
        BackupError::Panicked => ApiError::internal(message),
    }
}

/// Sends a backup, and stops early if the client has disconnected.
fn send_backup(mut backup: Backup, sender: &mpsc::Sender<Result<v1::BackupResponse, Status>>) {
    let mut revision = Some(wire_revision(backup.revision));
    loop {
        let message = match backup.next_piece() {
            Ok(None) => return,
            Ok(Some(chunk)) => Ok(v1::BackupResponse { chunk, revision: revision.take() }),
            Err(error) => Err(backup_error(&error).into()),
        };
        let broken = message.is_err();
        if sender.blocking_send(message).is_err() || broken {
            return;
        }
    }
}

#[tonic::async_trait]
impl AdminService for Admin {
    async fn get_status(&self, _: Request<v1::GetStatusRequest>) -> Result<Response<v1::GetStatusResponse>, Status> {
        let status = self.status().await?;
        let state = self.context.state(false).await?;
        let fenced = state.fenced_clusters().map(|cluster| cluster.spec.name.to_string()).collect();
        Ok(Response::new(v1::GetStatusResponse {
            group_id: group_id::format(status.group),
            member_id: status.id.to_string(),
            members: wire_members(&status.raft_status, &status.progress),
            term: status.raft_status.term,
            committed: status.committed,
            applied: Some(wire_revision(status.applied)),
            feature_level: u32::from(state.level().0),
            digest: format!("{:016x}", state.digest()),
            digest_index: state.revision().index,
            tenants: (state.tenant_count() - state.spares().count()) as u64,
            pending: state.pending_count() as u64,
            clusters: u32::try_from(state.clusters().count()).unwrap_or(u32::MAX),
            fenced_clusters: fenced,
            awaits_rented_clusters: state.awaits_rented_clusters(),
            capacity_warnings: capacity::warnings(&state),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            log_backend: status.log_backend.to_owned(),
            time: Some(wire_timestamp(state.time())),
            issues_certificates: Some(self.certificates.issuer.is_some()),
            certificates: self.certificates.expiries().into_iter().map(wire_expiry).collect(),
        }))
    }

    async fn get_health(&self, _: Request<v1::GetHealthRequest>) -> Result<Response<v1::GetHealthResponse>, Status> {
        let state = self.context.state(true).await?;
        let contacts = self.context.last_contacts(v1::Consistency::Linearizable.into()).await?;
        let service = self.get_status(Request::new(v1::GetStatusRequest {})).await?.into_inner();
        let late_backup = self.service_backup.late_store(Instant::now());
        Ok(Response::new(self.context.heavy(move || health::read(&state, service, &contacts, late_backup)).await?))
    }

    async fn report_service_backup(
        &self,
        request: Request<v1::ReportServiceBackupRequest>,
    ) -> Result<Response<v1::ReportServiceBackupResponse>, Status> {
        let message = request.get_ref();
        let (store, late_after) = Check::all(|check| {
            let store = check.name(At::Top("store"), &message.store);
            store.zip(check.duration(At::Top("late_after"), &message.late_after.unwrap_or_default(), YEAR))
        })?;
        self.service_backup.report(store, Instant::now() + Duration::from_millis(late_after.0));
        Ok(Response::new(v1::ReportServiceBackupResponse {}))
    }

    async fn add_member(&self, request: Request<v1::AddMemberRequest>) -> Result<Response<v1::AddMemberResponse>, Status> {
        let message = request.get_ref();
        let (id, peer_address, client_address) = Check::all(|check| {
            let id = member_id(check, &message.id);
            let peer_address = check.nonempty_text(At::Top("peer_address"), &message.peer_address, MAX_ADDRESS_LEN);
            let client_address = check.nonempty_text(At::Top("client_address"), &message.client_address, MAX_ADDRESS_LEN);
            Some((id?, peer_address?, client_address?))
        })?;
        let added = self.context.handle.add_member(id, MemberInfo { peer_address, client_address }).await;
        added.map_err(|error| submit_error(&error, None))?;
        Ok(Response::new(v1::AddMemberResponse { members: self.members().await? }))
    }

    async fn remove_member(&self, request: Request<v1::RemoveMemberRequest>) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        let message = request.get_ref();
        let id = Check::all(|check| member_id(check, &message.id))?;
        self.context.handle.remove_member(id, message.i_know).await.map_err(|error| submit_error(&error, None))?;
        // This replica may not have applied the removal yet.
        let members = self.members().await?.into_iter().filter(|member| member.id != message.id).collect();
        Ok(Response::new(v1::RemoveMemberResponse { members }))
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::TransferLeadershipRequest>,
    ) -> Result<Response<v1::TransferLeadershipResponse>, Status> {
        Ok(Response::new(self.transfer(request.get_ref()).await?))
    }

    type BackupStream = BoxStream<'static, Result<v1::BackupResponse, Status>>;

    async fn backup(&self, _: Request<v1::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let backup = self.context.handle.backup().await.map_err(|error| backup_error(&error))?;
        let (sender, chunks) = mpsc::channel(BACKUP_AHEAD);
        // The task ends when the whole backup is sent, or when the client has disconnected.
        tokio::task::spawn_blocking(move || send_backup(backup, &sender));
        Ok(Response::new(ReceiverStream::new(chunks).boxed()))
    }

    async fn restore(&self, request: Request<Streaming<v1::RestoreRequest>>) -> Result<Response<v1::RestoreResponse>, Status> {
        let mut incoming = request.into_inner();
        let mut backup = self.context.handle.receive_backup().map_err(|error| backup_error(&error))?;
        let mut first = true;
        while let Some(message) = incoming.next().await {
            let message = message.map_err(|status| transport_error(&status))?;
            if std::mem::take(&mut first) && !message.i_know {
                return Err(ApiError::invalid("i_know", "must be true: a restore discards every change made since the backup").into());
            }
            backup.push(&message.chunk).map_err(|error| backup_error(&error))?;
        }
        if first {
            return Err(ApiError::invalid("chunk", "must contain the bytes of a backup").into());
        }
        let state = backup.finish().await.map_err(|error| backup_error(&error))?;
        let tenants = state.tenant_count() as u64;
        let revision = self.context.handle.restore(state).await.map_err(|error| submit_error(&error, None))?;
        Ok(Response::new(v1::RestoreResponse { revision: Some(wire_revision(revision)), tenants }))
    }

    async fn waive_fence(&self, request: Request<v1::WaiveFenceRequest>) -> Result<Response<v1::WaiveFenceResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, (cluster, seen_at)) = call.check(|check, message| {
            let cluster = check.optional_name(At::Top("cluster"), &message.cluster);
            cluster.zip(check.optional_revision(At::Top("seen_at"), message.seen_at.as_ref()))
        })?;
        let state = self.context.state(true).await?;
        // Replicas of earlier releases cannot read the newer request.
        let ask = if state.level() >= FeatureLevel::COMPARED_REPORTS {
            Ask::WaiveFenceIn { cluster, incarnation: seen_at.unwrap_or(state.revision()).incarnation }
        } else {
            Ask::WaiveFence { cluster }
        };
        let revision = self.context.commit(&call.access, retry, ask).await?;
        Ok(Response::new(v1::WaiveFenceResponse { revision: Some(wire_revision(revision)) }))
    }
}
