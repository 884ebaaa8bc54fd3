//! Whether a join token may be stored or exchanged.

use super::named_cluster;
use crate::model::join::{JoinToken, MAX_UID_BYTES, TokenExchange};
use crate::model::{Cluster, Name, Rejection, Timestamp, check_bytes, invalid};
use crate::state::State;

/// Checks that a join token may be created. The cluster must exist. If the token names a UID, that UID must be valid for this cluster.
pub(crate) fn check_token<'a>(state: &'a State, name: &Name, token: &JoinToken) -> Result<&'a Cluster, Rejection> {
    let cluster = named_cluster(state, name)?;
    check_bytes("uid", token.uid.len(), MAX_UID_BYTES)?;
    if !token.uid.is_empty() {
        check_identity(state, cluster, &token.uid)?;
    }
    Ok(cluster)
}

/// Checks that a join token may be exchanged for a certificate: the token must belong to this cluster, must not have expired, and must not
/// have been used with another key.
pub(crate) fn check_exchange<'a>(
    state: &'a State,
    exchange: &TokenExchange,
    now: Timestamp,
) -> Result<(&'a Cluster, &'a JoinToken), Rejection> {
    let TokenExchange { cluster: name, token: digest, by } = exchange;
    let refused = |problem: &str| invalid("token", format!("{problem}; make a new one with `roadstead join {name}`"));
    if by.uid.is_empty() || by.uid.len() > MAX_UID_BYTES {
        return Err(invalid("uid", format!("must have 1 to {MAX_UID_BYTES} bytes")));
    }
    let cluster = state.cluster(name.as_str());
    let found = cluster.and_then(|cluster| Some((&**cluster, state.token_of(cluster.id)?)));
    // An unknown cluster and a wrong token get the same answer, so that callers without a token do not learn which clusters exist.
    let Some((cluster, token)) = found.filter(|(_, token)| token.digest == *digest) else {
        return Err(refused("is none of this cluster: a newer one has taken its place, or it is another cluster's"));
    };
    if token.until <= now {
        return Err(refused("has expired"));
    }
    if token.used_by.as_ref().is_some_and(|user| user != by) {
        return Err(refused("was used already, by another key: each is good once"));
    }
    if !token.uid.is_empty() && token.uid != by.uid {
        let problem = format!("{:?} is not the {:?} that this token is for: join the cluster that it was made for", by.uid, token.uid);
        return Err(invalid("uid", problem));
    }
    check_identity(state, cluster, &by.uid)?;
    Ok((cluster, token))
}

/// The reported UID must match the cluster's recorded UID, and must not belong to another cluster.
fn check_identity(state: &State, cluster: &Cluster, uid: &str) -> Result<(), Rejection> {
    let (name, known) = (&cluster.spec.name, &cluster.spec.uid);
    if !known.is_empty() && known != uid {
        let problem = format!(
            "{uid:?} is not the {known:?} that cluster {:?} is known by: a copy takes another name; where the old one is gone for good, \
             `roadstead forget {name} --i-know` and declare it again",
            name.as_str()
        );
        return Err(invalid("uid", problem));
    }
    let twin = state.clusters().find(|other| other.spec.uid == uid && other.id != cluster.id);
    match twin {
        None => Ok(()),
        Some(twin) => Err(invalid("uid", format!("{uid:?} is the uid of cluster {:?}: join it by that name", twin.spec.name.as_str()))),
    }
}
