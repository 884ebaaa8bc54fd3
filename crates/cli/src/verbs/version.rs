//! `version`: prints the version of this program, and that of the service if it answers.

use std::time::Duration;

use clap::Args;
use roadstead_client::Client;
use serde::Serialize;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::print_note;

/// Longest wait for the service. People ask for the version when something is broken.
const PATIENCE: Duration = Duration::from_secs(5);

/// Arguments of `roadstead version`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead version
  roadstead version --client -o json

The exit code is 0 even if the service does not answer.")]
pub struct Version {
    /// Do not ask the service.
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    output: Report,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Serialize)]
struct Versions {
    client: ClientVersion,
    service: Option<ServiceVersion>,
}

#[derive(Serialize)]
struct ClientVersion {
    version: &'static str,
}

/// The version of the replica that has answered, and the feature level of its group.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ServiceVersion {
    version: String,
    feature_level: u32,
}

impl Version {
    /// # Errors
    /// Serializer errors.
    pub async fn run(self) -> Result<(), Failure> {
        let mut versions = Versions { client: ClientVersion { version: env!("CARGO_PKG_VERSION") }, service: None };
        self.output.text(&format!("Client   {}\n", versions.client.version));
        if !self.client {
            match self.of_service().await {
                Ok(service) => versions.service = Some(service),
                Err(failure) => print_note!("note: the version of the service is unknown: {}", failure.message),
            }
        }
        if let Some(ServiceVersion { version, feature_level }) = &versions.service {
            self.output.text(&format!("Service  {version}, feature level {feature_level}\n"));
        }
        self.output.document(&versions)
    }

    async fn of_service(&self) -> Result<ServiceVersion, Failure> {
        let status = Client::new(&self.connection.resolve()?, self.connection.timeout.min(PATIENCE))?.status().await?;
        Ok(ServiceVersion { version: status.version, feature_level: status.feature_level })
    }
}
