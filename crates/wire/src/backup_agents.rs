//! Converts what the placement service and its agents exchange about backups.

use roadstead_api::v1;
use roadstead_api::v1::backup_news::Kind;
use roadstead_core::model::backup::{BackupIntent, Backups, Erasure, Extras, News, Origin, Repository, Restore, Verification};
use roadstead_core::model::secret::{MAX_SEALED_BYTES, MAX_SECRETS, Resealed, Sealed};
use roadstead_core::model::{Epoch, MAX_TROUBLE_BYTES, Name, TenantId, Timestamp};

use crate::backup::{
    STAGES, number, password, point, policy, public_key, store, tenant_of_repository, variant, wire_erasure, wire_password, wire_point,
    wire_policy, wire_status, wire_store, wire_verification,
};
use crate::check::{At, Check};
use crate::values::{revision, tenant_id, wire_revision};

/// The most pieces of news in one report.
pub const MAX_NEWS: usize = 256;

#[must_use]
pub fn wire_intent(intent: &BackupIntent, spec: v1::TenantSpec) -> v1::BackupIntent {
    let mut status = wire_status(&intent.record, &intent.locked_out);
    // An agent creates the repository only while it knows no backup, and expects the newest backup in that repository.
    status.newest.take_if(|_| intent.record.newest.as_ref().is_some_and(|newest| intent.record.inherits(newest)));
    v1::BackupIntent {
        status: Some(status),
        passwords: intent.record.repository.iter().flat_map(|it| &it.copies).map(wire_password).collect(),
        store: Some(wire_store(&intent.store)),
        policy: intent.policy.as_ref().map(wire_policy),
        revision: Some(wire_revision(intent.revision)),
        requested: Some(wire_revision(intent.record.requested)),
        pinned_below: Some(wire_revision(intent.record.pinned_below)),
        spec: Some(spec),
        verify_requested: Some(wire_revision(intent.record.extras.verify_requested)),
        has_counters: intent.has_counters,
    }
}

/// `None` if this version does not know a value. The fields of the record that agents do not need have their defaults.
#[must_use]
pub fn intent(wire: &v1::BackupIntent) -> Option<BackupIntent> {
    let (check, at, status) = (&mut Check::default(), At::Top("backup"), wire.status.as_ref()?);
    let copies = wire.passwords.iter().filter_map(|it| password(check, at, it)).collect();
    let restore = check.optional(at, status.restore.as_ref(), |check, at, it| {
        let (point, stage) = (point(check, at, it.backup.as_ref()?)?, variant(check, at, &STAGES, it.stage)?);
        Some(Restore {
            id: revision(&it.id?)?,
            began: Timestamp::default(),
            point,
            stage,
            wants_newest: false,
            saved_in: None,
            error: it.error.clone(),
        })
    })?;
    let extras = Extras {
        verify_requested: revision(&wire.verify_requested.unwrap_or_default())?,
        verified: check.optional(at, status.verified.as_ref(), verification)?,
        erasure: check.optional(at, status.erasure.as_ref(), erasure)?,
        origin: status.origin.as_ref().map(|uid| tenant_id(uid).map_or(Origin::Gone, Origin::CloneOf)),
        earlier: status.earlier.clone(),
        ..Extras::default()
    };
    let record = Backups {
        extras,
        repository: Name::new(&status.store).ok().map(|store| Repository { store, name: status.repository.clone(), copies }),
        newest: check.optional(at, status.newest.as_ref(), point)?,
        requested: revision(&wire.requested?)?,
        failure: status.error_revision.as_ref().and_then(revision).map(|at| (at, status.error.clone())),
        pinned_below: revision(&wire.pinned_below?)?,
        restore,
        ..Backups::default()
    };
    Some(BackupIntent {
        record,
        store: store(check, wire.store.as_ref())?,
        policy: check.optional(at, wire.policy.as_ref(), policy)?,
        revision: revision(&wire.revision?)?,
        locked_out: status.locked_out.iter().filter_map(|key| public_key(check, at, key)).collect(),
        has_counters: wire.has_counters,
    })
}

fn verification(check: &mut Check, at: At<'_>, wire: &v1::Verification) -> Option<Verification> {
    Some(Verification {
        request: check.revision(at, &wire.request.unwrap_or_default())?,
        time: check.timestamp(at, &wire.time.unwrap_or_default())?,
        backup: check.timestamp(at, &wire.backup_time.unwrap_or_default())?,
        error: check.text(at, &wire.error, MAX_TROUBLE_BYTES)?,
    })
}

fn erasure(check: &mut Check, at: At<'_>, wire: &v1::Erasure) -> Option<Erasure> {
    let error = check.optional(at, wire.error.as_ref(), |check, at, it| check.text(at, it, MAX_TROUBLE_BYTES))?;
    let result = error.map(|why| if why.is_empty() { Ok(()) } else { Err(why) });
    Some(Erasure { request: check.revision(at, &wire.request.unwrap_or_default())?, result })
}

#[must_use]
pub fn wire_news(id: TenantId, epoch: Epoch, news: News) -> v1::BackupNews {
    let of = |kind| v1::BackupNews { uid: id.to_string(), epoch: Some(wire_revision(epoch)), kind: Some(kind), ..Default::default() };
    match news {
        News::Repository(Repository { store, name, copies }) => v1::BackupNews {
            repository: name,
            store: store.to_string(),
            ..of(Kind::Created(copies.first().map(wire_password).unwrap_or_default()))
        },
        News::Key(repository, copy) => v1::BackupNews { repository, ..of(Kind::Password(wire_password(&copy))) },
        News::Made(repository, point) => v1::BackupNews { repository, ..of(Kind::Made(wire_point(&point))) },
        News::Failed(at, error) => v1::BackupNews { error, ..of(Kind::Failed(wire_revision(at))) },
        News::Verified(it) => of(Kind::Verified(wire_verification(it))),
        News::Erased(it) => of(Kind::Erased(wire_erasure(it))),
        News::Stage(restore, stage, result) => {
            let secrets = result.iter().flatten().map(|Resealed { name, version, copy, .. }| {
                let v1::SealedPassword { key, sealed } = wire_password(copy);
                v1::ResealedSecret { uid: id.to_string(), name: name.to_string(), version: Some(wire_revision(*version)), key, sealed }
            });
            let ended = v1::EndedStage { restore: Some(wire_revision(restore)), stage: number(&STAGES, stage), secrets: secrets.collect() };
            v1::BackupNews { error: result.err().unwrap_or_default(), ..of(Kind::Ended(ended)) }
        }
    }
}

pub fn news(check: &mut Check, at: At<'_>, wire: &v1::BackupNews) -> Option<(TenantId, Epoch, News)> {
    let (tenant, epoch) = check.tenant_and_epoch(at, &wire.uid, wire.epoch.as_ref())?;
    let (name, error) = (wire.repository.clone(), check.text(at.field("error"), &wire.error, MAX_TROUBLE_BYTES)?);
    let news = match check.required(at.field("kind"), wire.kind.as_ref())? {
        Kind::Created(_) | Kind::Password(_) | Kind::Made(_) if tenant_of_repository(&name).is_none() => {
            return check.refuse(at.field("repository"), "must be NAME.KEY");
        }
        Kind::Created(copy) => News::Repository(Repository {
            store: check.name(at.field("store"), &wire.store)?,
            name,
            copies: vec![password(check, at, copy)?],
        }),
        Kind::Password(copy) => News::Key(name, password(check, at, copy)?),
        Kind::Made(made) => News::Made(name, point(check, at.field("made"), made)?),
        Kind::Failed(failed) => News::Failed(check.revision(at.field("failed"), failed)?, error),
        Kind::Verified(it) => News::Verified(verification(check, at.field("verified"), it)?),
        Kind::Erased(it) => News::Erased(erasure(check, at.field("erased"), it)?),
        Kind::Ended(ended) => {
            let secrets = check.list(at.field("secrets"), &ended.secrets, MAX_SECRETS, |check, at, it| {
                check.at_most(at, it.sealed.len(), MAX_SEALED_BYTES, "bytes")?;
                let copy = Sealed { key: public_key(check, at, &it.key)?, bytes: it.sealed.to_vec() };
                Some(Resealed {
                    tenant,
                    name: check.name(at, &it.name)?,
                    version: check.revision(at, &it.version.unwrap_or_default())?,
                    copy,
                })
            })?;
            let (restore, stage) = (check.revision(at, &ended.restore.unwrap_or_default())?, variant(check, at, &STAGES, ended.stage)?);
            News::Stage(restore, stage, if error.is_empty() { Ok(secrets) } else { Err(error) })
        }
    };
    Some((tenant, epoch, news))
}
