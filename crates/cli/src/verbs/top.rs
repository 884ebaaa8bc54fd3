//! `top`: how full clusters and pools are. The tables are in [`crate::output::top`].

use clap::Args;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{colour, out, top};

/// Arguments of `roadstead top`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead top\n  roadstead top pools")]
pub struct Top {
    /// clusters or pools.
    #[arg(default_value = "clusters", value_parser = ["clusters", "pools"])]
    what: String,
    #[command(flatten)]
    connection: Connection,
}

impl Top {
    /// Prints how full clusters or pools are.
    ///
    /// # Errors
    /// The call fails.
    pub async fn run(self) -> Result<(), Failure> {
        let client = self.connection.connect()?;
        let clusters = client.clusters(false).await?;
        out(&if self.what == "pools" { top::pools(&clusters, colour()) } else { top::clusters(&clusters, colour()) });
        Ok(())
    }
}
