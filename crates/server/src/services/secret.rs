//! `SecretService`: gives tenants secrets of their own.
//!
//! The replica that receives a secret encrypts it before it submits a request. The values reach no other replica, no log and no error.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_api::v1;
use roadstead_api::v1::secret::{State as WireState, Use};
use roadstead_api::v1::secret_service_server::SecretService;
use roadstead_class::{Class, GivenSecret};
use roadstead_core::model::secret::{SecretCommand, SecretValues, StoredSecret};
use roadstead_core::model::{Ask, Name, Tenant};
use roadstead_core::rules::secret;
use roadstead_core::state::State;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use roadstead_wire::values::{refused, wire_revision, wire_timestamp};
use tonic::{Code, Request, Response, Status};

use super::change::ChangeCall;
use super::context::Context;
use super::dry_run::commit_or_try;
use crate::auth::Access;

/// `SecretService` on one replica.
#[derive(Debug)]
pub struct Secrets {
    pub(super) context: Arc<Context>,
}

impl Secrets {
    /// The secrets that a tenant's class asks for, by name.
    async fn asked_for(&self, state: &State, tenant: &Tenant) -> Result<BTreeMap<Name, GivenSecret>, ApiError> {
        let class = state.class(tenant.spec.class.as_str(), &tenant.spec.version).cloned();
        let name = tenant.spec.name.clone();
        let parse = move || {
            Ok(class.and_then(|class| Some(Class::parse(&class).ok()?.for_tenant(&name).ok()?.given_secrets())).unwrap_or_default())
        };
        self.context.heavy(parse).await
    }
}

#[tonic::async_trait]
impl SecretService for Secrets {
    async fn put_secret(&self, mut request: Request<v1::PutSecretRequest>) -> Result<Response<v1::PutSecretResponse>, Status> {
        let given = roadstead_wire::secret::take_values(&mut request.get_mut().values);
        let call = ChangeCall::receive(request)?;
        let (retry, ((tenant, name), values)) =
            call.check(|check, message| names(check, &message.tenant, &message.name).zip(roadstead_wire::secret::values(check, &given)))?;
        let state = self.context.state(true).await?;
        let tenant = call.access.find_tenant(&state, &tenant)?;
        let asked = self.asked_for(&state, &tenant).await?.remove(&name);
        let keys = values.keys();
        if let Some(key) = asked.as_ref().and_then(|asked| asked.missing_key(&keys)) {
            let problem = format!("lacks the key `{key}`, which class {}@{} asks for: add it", tenant.spec.class, tenant.spec.version);
            return Err(ApiError::invalid("values", problem).into());
        }
        let command = sealed(&state, &tenant, &name, &values)?;
        let revision = commit_or_try(&self.context, &call.access, retry, Ask::Secret(command), call.message.dry_run).await?;
        let (state, class_use) = (WireState::Set.into(), class_use(asked.as_ref()).into());
        let secret = v1::Secret { name: name.to_string(), keys, state, class_use, set_time: None };
        Ok(Response::new(v1::PutSecretResponse { secret: Some(secret), revision: Some(wire_revision(revision)) }))
    }

    async fn list_secrets(&self, request: Request<v1::ListSecretsRequest>) -> Result<Response<v1::ListSecretsResponse>, Status> {
        let (access, message) = (Access::of_request(&request)?, request.get_ref());
        let tenant = Check::all(|check| check.name(At::Top("tenant"), &message.tenant))?;
        let state = self.context.read(message.consistency).await?;
        let tenant = access.find_tenant(&state, &tenant)?;
        let asked = self.asked_for(&state, &tenant).await?;
        let mut secrets: BTreeMap<&Name, v1::Secret> = asked.iter().map(|(name, asked)| (name, wire_missing(name, asked))).collect();
        for (name, stored) in state.secrets_of(tenant.id).into_iter().flat_map(|secrets| &secrets.given) {
            secrets.insert(name, wire_stored(&state, &tenant, name, stored, asked.get(name)));
        }
        Ok(Response::new(v1::ListSecretsResponse { secrets: secrets.into_values().collect() }))
    }

    async fn delete_secret(&self, request: Request<v1::DeleteSecretRequest>) -> Result<Response<v1::DeleteSecretResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, (tenant, name)) = call.check(|check, message| names(check, &message.tenant, &message.name))?;
        let state = self.context.state(true).await?;
        let tenant = call.access.find_tenant(&state, &tenant)?;
        secret::check_supported(&state).map_err(|rejection| refused(&state, &rejection))?;
        let class_use = class_use(self.asked_for(&state, &tenant).await?.get(&name)).into();
        let ask = Ask::Secret(SecretCommand::Delete { tenant: tenant.id, name });
        let revision = commit_or_try(&self.context, &call.access, retry, ask, call.message.dry_run).await?;
        Ok(Response::new(v1::DeleteSecretResponse { revision: Some(wire_revision(revision)), class_use }))
    }
}

/// The names of a tenant and its secret.
fn names(check: &mut Check, tenant: &str, secret: &str) -> Option<(Name, Name)> {
    check.name(At::Top("tenant"), tenant).zip(check.name(At::Top("name"), secret))
}

/// The command that sets a secret, with a copy for each cluster of the tenant.
fn sealed(state: &State, tenant: &Tenant, name: &Name, values: &SecretValues) -> Result<SecretCommand, ApiError> {
    let recipients = secret::recipients(state, tenant).map_err(|rejection| refused(state, &rejection))?;
    let copies: Result<_, _> = recipients.into_iter().map(|key| roadstead_seal::seal(key, tenant.id, name, values)).collect();
    let copies = copies.map_err(|error| {
        let message = format!("the secret cannot be encrypted for the agent of tenant {:?}: {error}", tenant.spec.name.as_str());
        ApiError::new(Code::FailedPrecondition, "AGENT_REFUSES", message)
    })?;
    Ok(SecretCommand::Put { tenant: tenant.id, name: name.clone(), keys: values.keys(), copies })
}

fn class_use(asked: Option<&GivenSecret>) -> Use {
    asked.map_or(Use::None, |asked| if asked.is_optional { Use::Optional } else { Use::Required })
}

fn wire_missing(name: &Name, asked: &GivenSecret) -> v1::Secret {
    let (state, class_use) = (WireState::Missing.into(), class_use(Some(asked)).into());
    v1::Secret { name: name.to_string(), keys: asked.keys.clone(), state, class_use, set_time: None }
}

fn wire_stored(state: &State, tenant: &Tenant, name: &Name, stored: &StoredSecret, asked: Option<&GivenSecret>) -> v1::Secret {
    let key = tenant.phase.binding().and_then(|binding| state.secret_key(binding.cluster));
    let wire_state = if stored.copy_for(key).is_none() {
        WireState::Unreadable
    } else if asked.is_some_and(|asked| asked.missing_key(&stored.keys).is_some()) {
        WireState::Incomplete
    } else {
        WireState::Set
    };
    v1::Secret {
        name: name.to_string(),
        keys: stored.keys.clone(),
        state: wire_state.into(),
        class_use: class_use(asked).into(),
        set_time: Some(wire_timestamp(stored.time)),
    }
}
