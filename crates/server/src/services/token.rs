//! `TokenService`: creates, lists and revokes the tokens of the portal. The rules are in the core, which checks them on every replica.

use std::sync::Arc;

use roadstead_api::v1;
use roadstead_api::v1::token_service_server::TokenService;
use roadstead_core::model::join::Digest;
use roadstead_core::model::token::{Rights, Token, TokenAction, TokenCaller, TokenChange, TokenCommand};
use roadstead_core::model::{Ask, FeatureLevel, Name, Timestamp};
use roadstead_wire::backup::wall_time;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::{LOGIN_PREFIX, Role, token_digest};
use roadstead_wire::token;
use roadstead_wire::values::wire_revision;
use tonic::{Request, Response, Status};

use super::change::ChangeCall;
use super::context::Context;
use super::dry_run::{commit_or_try, try_request};
use crate::auth::Access;
use crate::identity::ConnectionInfo;

pub(super) struct Tokens {
    pub(super) context: Arc<Context>,
}

#[tonic::async_trait]
impl TokenService for Tokens {
    async fn create_token(&self, request: Request<v1::CreateTokenRequest>) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let connection = request.extensions().get::<ConnectionInfo>().cloned();
        Ok(Response::new(create(&self.context, &ChangeCall::receive(request)?, connection).await?))
    }

    async fn list_tokens(&self, request: Request<v1::ListTokensRequest>) -> Result<Response<v1::ListTokensResponse>, Status> {
        let access = Access::of_request(&request)?;
        // The read is linearizable: a portal must notice when its replica has lost the leader, and may miss a revocation.
        let (by, state, now) = (token_caller(&access)?, self.context.state(true).await?, wall_time());
        let visible = || state.tokens(now).filter(|(_, token)| by.sees(token));
        let is_portal = access.caller().is_portal();
        let listed = |(name, stored): (&Name, &Token)| {
            let digest = if is_portal { stored.digest.0.to_vec() } else { Vec::new() };
            v1::Token { digest: digest.into(), ..token::wire(name, stored) }
        };
        let fingerprint = token::fingerprint(visible());
        let tokens = if fingerprint == request.get_ref().known_fingerprint { Vec::new() } else { visible().map(listed).collect() };
        Ok(Response::new(v1::ListTokensResponse { tokens, fingerprint }))
    }

    async fn revoke_token(&self, request: Request<v1::RevokeTokenRequest>) -> Result<Response<v1::RevokeTokenResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, name) = call.check(|check, message| check.name(At::Top("name"), &message.name))?;
        self.context.check_level(FeatureLevel::BACKENDS, "token", true).await?;
        let ask = ask(TokenChange { name, by: token_caller(&call.access)?, now: wall_time(), action: TokenAction::Revoke });
        let revision = commit_or_try(&self.context, &call.access, retry, ask, call.message.dry_run).await?;
        Ok(Response::new(v1::RevokeTokenResponse { revision: Some(wire_revision(revision)) }))
    }
}

async fn create(
    context: &Context,
    call: &ChangeCall<v1::CreateTokenRequest>,
    connection: Option<ConnectionInfo>,
) -> Result<v1::CreateTokenResponse, ApiError> {
    let (retry, (name, rights, valid_for, secret)) = call.check(|check, message| {
        let name = check.name(At::Top("name"), &message.name);
        let (rights, valid_for) = (token::rights(check, message), token::validity(check, message));
        let secret = token::secret(check, &message.secret);
        Some((name?, rights?, valid_for?, secret?))
    })?;
    let (access, now, digest) = (&call.access, wall_time(), Digest(token_digest(&secret)));
    let by = token_caller(access)?;
    let caller = access.caller();
    if caller.login.is_some() || caller.through_portal && caller.name.starts_with(LOGIN_PREFIX) {
        let message = "a login cannot create tokens, because they would outlast it; use a certificate of `roadstead pki`, or a token";
        return Err(access.denied("ROLE_NOT_ALLOWED", message.to_owned()));
    }
    check_rights(access, &by.rights, &rights)?;
    // A token's certificate is short-lived, so the core limits the validity to that of the token itself.
    let own = connection.filter(|_| by.token.is_none());
    let end = own.as_ref().map(|own| Timestamp(u64::try_from(own.not_after_unix_s).unwrap_or_default().saturating_mul(1000)));
    let (valid_for, certificate) = (end.map_or(valid_for, |end| valid_for.min(end.since(now))), own.and_then(|own| own.certificate));
    context.check_level(FeatureLevel::BACKENDS, "token", true).await?;
    let ask = ask(TokenChange { name: name.clone(), by, now, action: TokenAction::Create { rights, digest, valid_for, certificate } });
    if call.message.dry_run {
        return try_request(context, access, ask, move |before, after| {
            let token = after.token(&name, now).map(|created| token::wire(&name, created));
            Ok(v1::CreateTokenResponse { token, secret: String::new(), revision: Some(wire_revision(before.revision())) })
        })
        .await;
    }
    let revision = context.commit(access, retry, ask).await?;
    let state = context.state(true).await?;
    // A late retry finds no token, or a later token with the same name.
    let created = state.token(&name, now).filter(|token| token.created == revision);
    Ok(v1::CreateTokenResponse {
        token: created.map(|created| token::wire(&name, created)),
        secret: if created.is_some_and(|created| created.digest == digest) { secret } else { String::new() },
        revision: Some(wire_revision(revision)),
    })
}

fn ask(change: TokenChange) -> Ask {
    Ask::Token(Box::new(TokenCommand::V1(change)))
}

fn token_caller(access: &Access) -> Result<TokenCaller, ApiError> {
    let caller = access.caller();
    let rights = match caller.role {
        Role::Admin | Role::Operator => Rights::Operator,
        Role::Viewer => Rights::Viewer,
        Role::Client => access.only_owners().map_or(Rights::ClientOfAll, |owners| Rights::ClientOf(owners.to_vec())),
        Role::Replica | Role::Agent | Role::Issuer => {
            return Err(access.denied("ROLE_NOT_ALLOWED", format!("{} has no access to tokens", caller.principal)));
        }
    };
    let token = Check::all(|check| check.optional(At::Top("token"), caller.token(), Check::name))?;
    Ok(TokenCaller { principal: caller.principal.clone(), token, rights })
}

/// Refuses a token with greater rights than the caller has.
fn check_rights(access: &Access, own: &Rights, wanted: &Rights) -> Result<(), ApiError> {
    let principal = &access.caller().principal;
    match wanted {
        _ if own.include(wanted) => Ok(()),
        Rights::Operator | Rights::Viewer => {
            Err(access.denied("ROLE_NOT_ALLOWED", format!("{principal} may create tokens only with the role client")))
        }
        Rights::ClientOfAll | Rights::ClientOf(_) => {
            Err(access.denied("OWNER_NOT_ALLOWED", format!("{principal} may create tokens only for its own owners")))
        }
    }
}
