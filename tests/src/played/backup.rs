//! Stands in for restic and its bucket: a backup is counted, and stores nothing. Restores are refused.

use roadstead_agent::backup::{Call, Contents, Job, Original, Sizes, TenantData, Turn};
use roadstead_agent::interpreter::Failed;
use roadstead_core::model::TenantId;
use roadstead_core::model::backup::Consistency;
use serde_json::{Value, json};

use super::witness::Witness;

pub(super) struct PlayedData(pub(super) Witness, pub(super) TenantId);

fn refuse<T>() -> Result<T, Failed> {
    Err(Failed::Refused("the backups of a played cluster have no data".to_owned()))
}

#[tonic::async_trait]
impl TenantData for PlayedData {
    async fn read(&mut self, _may_be_damaged: bool) -> Result<Contents, Failed> {
        Ok(Contents::default())
    }

    async fn hold(&mut self, consistency: Consistency, _turn: &Turn) -> Result<Consistency, Failed> {
        Ok(consistency)
    }

    async fn release(&mut self) -> Result<(), Failed> {
        Ok(())
    }

    async fn use_scratch(&mut self, _volumes: Vec<String>) -> Result<bool, Failed> {
        Ok(false)
    }

    async fn receive(&mut self, _contents: &Contents, _sizes: &Sizes, _original: Option<Original>) -> Result<Vec<String>, Failed> {
        refuse()
    }

    async fn swap_note(&mut self, _change: Option<(&str, &str)>) -> Result<String, Failed> {
        refuse()
    }

    async fn run(&mut self, _volume: Option<&str>, call: Call) -> Result<Value, Failed> {
        match call.job {
            Job::List { .. } => Ok(json!([])),
            Job::TryLock => Ok(Value::Null),
            Job::Commit { .. } => {
                self.0.backed_up(self.1);
                Ok(Value::Null)
            }
            _ => refuse(),
        }
    }
}
