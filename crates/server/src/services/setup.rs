//! Takes the credentials of backup stores from callers, and what agents report about credentials and their own settings.

use roadstead_api::v1;
use roadstead_core::model::setup::{MAX_COPIES, MAX_SETTINGS_BYTES, SetupCommand};
use roadstead_core::model::{Ask, FeatureLevel, Name, Principal};
use roadstead_core::rules::setup::{first_recipients, needed_copies};
use roadstead_seal::{OF_STORES, seal};
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use roadstead_wire::values::{refused, wire_revision};
use roadstead_wire::{secret, setup};
use tonic::{Code, Request, Status};

use super::change::ChangeCall;
use super::context::Context;
use super::dry_run::commit_or_try;

/// Encrypts credentials before it submits a request, so the values reach no other replica, no log and no error.
pub(super) async fn put_credentials(
    context: &Context,
    mut request: Request<v1::PutStoreCredentialsRequest>,
) -> Result<v1::PutStoreCredentialsResponse, Status> {
    let given = secret::take_values(&mut request.get_mut().values);
    let call = ChangeCall::receive(request)?;
    let (retry, (store, values)) = call.check(|check, message| {
        let values = check.optional(At::Top("values"), (!message.remove || !given.is_empty()).then_some(&given), |check, at, given| {
            let values = if message.remove { check.refuse(at, "must be empty with `remove`") } else { secret::values(check, given) }?;
            check.accept(at, setup::check_credentials(&values)).map(|()| values)
        });
        check.name(At::Top("name"), &message.name).zip(values)
    })?;
    let state = context.state(true).await?;
    // A leader below the level would not know the request.
    roadstead_core::rules::check_level(&state, FeatureLevel::SETUP, "values", true).map_err(|it| refused(&state, &it))?;
    let (mut keys, mut copies) = (Vec::new(), Vec::new());
    if let Some(values) = values {
        let recipients = first_recipients(&state, &store).map_err(|rejection| refused(&state, &rejection))?;
        (keys, copies) = (values.keys(), recipients.into_iter().filter_map(|key| seal(key, OF_STORES, &store, &values).ok()).collect());
        if copies.is_empty() {
            return Err(ApiError::new(Code::FailedPrecondition, "AGENT_REFUSES", "no agent has reported a valid key for secrets").into());
        }
    }
    let ask = Ask::Setup(Box::new(SetupCommand::PutCredentials { store, keys, copies }));
    let revision = commit_or_try(context, &call.access, retry, ask, call.message.dry_run).await?;
    Ok(v1::PutStoreCredentialsResponse { revision: Some(wire_revision(revision)) })
}

/// Submits what is new in an agent's report. The agent repeats these parts in every report.
pub(super) async fn report(context: &Context, by: &Principal, name: &Name, message: &v1::ObserveRequest) -> Result<(), ApiError> {
    let state = context.state(false).await?;
    let Some(cluster) = state.cluster(name.as_str()).filter(|_| state.level() >= FeatureLevel::SETUP) else { return Ok(()) };
    let (settings, uid) = (&message.settings_json, &message.uid);
    let is_new = state.agent_settings(cluster.id).map_or("", |known| &known.running) != settings && settings.len() <= MAX_SETTINGS_BYTES;
    let settings = is_new.then(|| SetupCommand::ReportSettings { cluster: name.clone(), uid: uid.clone(), settings: settings.clone() });
    let shared = message.secrets.as_ref().map_or(&[][..], |secrets| &secrets.credentials);
    let mut shared = Check::all(|check| check.list(At::Top("secrets.credentials"), shared, MAX_COPIES, setup::shared))?;
    shared.retain(|shared| !needed_copies(&state, cluster.id, shared).is_empty());
    let shared = shared.into_iter().map(|shared| SetupCommand::ShareCredentials { cluster: name.clone(), uid: uid.clone(), shared });
    for command in Vec::from_iter(settings.into_iter().chain(shared)) {
        context.submit(by, None, Ask::Setup(Box::new(command))).await?;
    }
    Ok(())
}
