//! Reads the backups that a tenant made before its return from a store. Their repositories lie beside its own, and have the same password.

use roadstead_core::model::backup::{Backups, Point};
use roadstead_core::rules::backup::continues_since;
use tracing::warn;

use super::job::{Call, Job};
use super::reading::Survey;
use super::restic::Repository;
use crate::failed::Failed;

impl Repository {
    fn beside(&self, name: &str) -> Self {
        let store = self.location.rsplit_once('/').map_or("", |(store, _)| store);
        Self { location: format!("{store}/{name}"), ..self.clone() }
    }

    /// The tenant's inherited backups and its own ones, newest last. An operator may have deleted an inherited repository.
    pub(crate) async fn list_with_inherited(self, record: &Backups) -> Result<Vec<Point>, Failed> {
        let mut all = Vec::new();
        let heirs = record.repository.iter().map(|own| own.name.as_str()).chain(record.inherited());
        for (name, heir) in Vec::from_iter(record.inherited().zip(heirs)).into_iter().rev() {
            // Later backups are those of an original that still runs.
            let is_inherited = |point: &&Point| continues_since(heir).is_none_or(|since| point.time <= since);
            match self.beside(name).survey().await? {
                Survey::Readable { backups, .. } => all.extend(backups.iter().filter(is_inherited).map(Point::as_inherited)),
                Survey::Missing | Survey::Erased => warn!(repository = name, "an inherited repository is gone"),
            }
        }
        // The tenant's first backup creates its repository.
        if all.is_empty() || record.newest.is_some() || !matches!(self.survey().await?, Survey::Missing) {
            all.extend(self.list().await?);
        }
        Ok(all)
    }

    /// The repository with an inherited backup, and the backup as that repository has it.
    pub(crate) async fn find_inherited(&self, record: &Backups, point: &Point) -> Result<(Self, Point), Failed> {
        for repository in Vec::from_iter(record.inherited().map(|name| self.beside(name))) {
            if let Survey::Readable { backups, .. } = repository.survey().await?
                && let Some(found) = backups.into_iter().find(|found| found.time == point.time)
            {
                return Ok((repository, found));
            }
        }
        Err(Failed::Refused("it is from before the tenant's return, and no earlier repository has it any more".to_owned()))
    }

    pub(crate) async fn create_if_missing(&self) -> Result<(), Failed> {
        self.await_creation().await;
        Call::new(self.clone(), Job::List { may_create: true }).run(None, None).await.map(drop)
    }
}
