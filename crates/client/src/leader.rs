//! Finds the leader. Only the leader knows the state of the other members.
//!
//! Every replica knows the leader and the leader's client address.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_api::v1;

use crate::attempts::Attempts;
use crate::endpoints::services;
use crate::error::{Error, with_causes};
use crate::retry::{ATTEMPT_TIMEOUT, Client};
use crate::services::Services;

/// Maximum number of attempts to find the leader.
const MAX_LOOKUPS: u32 = 3;
/// Pause between two attempts: longer than an election.
const PAUSE: Duration = Duration::from_millis(400);
/// Time limit for asking replicas whether they know a leader, after a call has timed out. It is short because replicas answer from memory.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A load balancer that chooses at random for each connection misses one of three replicas in fewer than 1 of 50,000 such series.
const CONNECTIONS_PER_MEMBER: usize = 10;

/// Result of looking for the leader.
pub enum LeaderLookup {
    /// The leader's services, and its status with the state of the other members.
    Found(Services, v1::GetStatusResponse),
    /// The status of a replica that follows a leader, and why this client cannot reach that leader.
    Unreachable(v1::GetStatusResponse, String),
    /// The status of another replica, and why the leader was not found.
    NotFound(v1::GetStatusResponse, String),
}

impl Client {
    /// The leader's status, or another replica's status if there is no leader or the leader does not answer.
    ///
    /// # Errors
    /// No replica answers.
    pub async fn look_up_leader(&self) -> Result<LeaderLookup, Error> {
        let mut lookups = 1;
        loop {
            let lookup = self.look_up_leader_once().await?;
            // A follower notices within one pause that its leader has stopped, so only the last result counts.
            if matches!(lookup, LeaderLookup::Found(..)) || lookups == MAX_LOOKUPS {
                return Ok(lookup);
            }
            lookups += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The leader's services. If this client cannot reach the leader: the services of a replica that forwards calls to the leader.
    ///
    /// # Errors
    /// There is no leader.
    pub async fn leader(&self) -> Result<Services, Error> {
        match self.look_up_leader().await? {
            LeaderLookup::Found(services, _) => Ok(services),
            LeaderLookup::Unreachable(..) => Ok(self.services()),
            LeaderLookup::NotFound(_, why) => Err(Error::NoLeader(why)),
        }
    }

    async fn look_up_leader_once(&self) -> Result<LeaderLookup, Error> {
        let first = self.status().await?;
        if is_leader(&first) {
            return Ok(LeaderLookup::Found(self.services(), first));
        }
        let Some(leader) = first.members.iter().find(|member| member.leader).cloned() else {
            let why = format!("member {} answered and knows no leader", first.member_id);
            return Ok(LeaderLookup::NotFound(first, why));
        };
        let address = &leader.client_address;
        let services = self.services_of(address)?;
        Ok(match status_of(&services).await {
            Ok(status) if is_leader(&status) => LeaderLookup::Found(services, status),
            Ok(_) => LeaderLookup::NotFound(first, format!("{address} is no longer the leader")),
            Err(why) => {
                LeaderLookup::Unreachable(first, format!("member {} leads, but cannot be reached from here at {address}: {why}", leader.id))
            }
        })
    }

    /// Asks the tried replicas for their leader. Returns true if at least one replica answers and none of the answers names a leader. In
    /// this case, records the missing leader in `attempts` for each replica that answers now but did not answer the call.
    pub(crate) async fn there_is_no_leader(&self, attempts: &mut Attempts) -> bool {
        let tried = attempts.servers();
        let each = self.inner.servers.iter().filter(|(server, _)| tried.contains(server)).map(|(server, services)| async move {
            let mut admin = services.admin();
            let answer = tokio::time::timeout(PROBE_TIMEOUT, admin.get_status(v1::GetStatusRequest {})).await;
            answer.ok()?.ok().map(|status| (server, status.into_inner().members.iter().any(|member| member.leader)))
        });
        let answers: Vec<(&String, bool)> = futures::future::join_all(each).await.into_iter().flatten().collect();
        if answers.is_empty() || answers.iter().any(|(_, knows_one)| *knows_one) {
            return false;
        }
        answers.iter().for_each(|(server, _)| attempts.cancelled(server, "answers, but knows no leader".to_owned()));
        true
    }

    /// The services of the replica at `address`. The context need not contain this address.
    fn services_of(&self, address: &str) -> Result<Services, Error> {
        match self.inner.servers.iter().find(|(server, _)| server == address) {
            Some((_, known)) => Ok(known.clone()),
            None => services(address, &self.inner.tls, &self.inner.certificate),
        }
    }

    /// Reports a backup of the service to each replica of the context. Errors are ignored: older replicas lack the method, and a replica that
    /// is down gets the next report.
    pub async fn report_service_backup(&self, report: &v1::ReportServiceBackupRequest) {
        let each = self.inner.servers.iter().map(|(_, services)| async move {
            tokio::time::timeout(ATTEMPT_TIMEOUT, services.admin().report_service_backup(report.clone())).await
        });
        futures::future::join_all(each).await;
    }

    /// Address of each replica of the context, with the replica's status or the reason why it did not answer. The address of a load balancer
    /// occurs once for each replica that has answered through it.
    pub async fn status_of_each(&self) -> Vec<(String, Result<v1::GetStatusResponse, String>)> {
        let each = self.inner.servers.iter().map(|(server, services)| async move { (server.clone(), status_of(services).await) });
        let mut answers = futures::future::join_all(each).await;
        let balanced = answers.iter().find_map(|(server, answer)| {
            let members = &answer.as_ref().ok()?.members;
            members.iter().all(|member| member.client_address != *server).then(|| (server.clone(), members.len()))
        });
        let Some((server, members)) = balanced else { return answers };
        for _ in 0..members * CONNECTIONS_PER_MEMBER {
            let answered = BTreeSet::from_iter(answers.iter().flat_map(|(_, answer)| answer).map(|status| &status.member_id));
            let new = services(&server, &self.inner.tls, &self.inner.certificate).ok().filter(|_| answered.len() < members);
            let Some(new) = new else { break };
            match status_of(&new).await {
                Ok(status) if answered.contains(&status.member_id) => {}
                Ok(status) => answers.push((server.clone(), Ok(status))),
                Err(_) => break,
            }
        }
        answers
    }

    /// Like [`Self::status_of_each`], but includes members that the context does not name.
    ///
    /// # Errors
    /// The address of a member is not valid.
    pub async fn status_of_members(&self) -> Result<Vec<(String, Result<v1::GetStatusResponse, String>)>, Error> {
        let mut answers = self.status_of_each().await;
        let found: Vec<&v1::GetStatusResponse> = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect();
        let has_answered = |member: &v1::Member| found.iter().any(|status| status.member_id == member.id);
        let members = found.iter().max_by_key(|status| status.committed).map(|status| status.members.clone()).unwrap_or_default();
        let silent: Vec<v1::Member> = members.into_iter().filter(|member| !has_answered(member)).collect();
        let others = silent.into_iter().filter(|member| !answers.iter().any(|(server, _)| *server == member.client_address));
        let others = others.map(|member| Ok((self.services_of(&member.client_address)?, member.client_address)));
        let others = others.collect::<Result<Vec<_>, Error>>()?;
        let each = others.into_iter().map(|(services, address)| async move { (address, status_of(&services).await) });
        answers.extend(futures::future::join_all(each).await);
        Ok(answers)
    }
}

/// Whether the replica that answered is the leader.
fn is_leader(status: &v1::GetStatusResponse) -> bool {
    status.members.iter().any(|member| member.leader && member.id == status.member_id)
}

async fn status_of(services: &Services) -> Result<v1::GetStatusResponse, String> {
    let mut admin = services.admin();
    match tokio::time::timeout(ATTEMPT_TIMEOUT, admin.get_status(v1::GetStatusRequest {})).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(std::error::Error::source(&status).map_or_else(|| status.message().to_owned(), with_causes)),
        Err(_) => Err("no answer in time".to_owned()),
    }
}
