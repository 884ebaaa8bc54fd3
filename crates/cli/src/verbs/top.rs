//! `top`: how full clusters and pools are. The tables are in [`crate::output::top`].

use clap::Args;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{colour, out, sleep, top};

/// Arguments of `roadstead top`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  roadstead top
  roadstead top pools

If tenants may sleep, a second table follows. IDLE is what sleeping and hibernated tenants request. SAVED is
the part of it that other tenants may use, by the pool's `sleepShare`.")]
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
        out(&if self.what == "pools" {
            top::pools(&clusters, colour()) + &sleep::pools(&client.pools(false).await?, colour())
        } else {
            top::clusters(&clusters, colour()) + &sleep::clusters(&clusters, colour())
        });
        Ok(())
    }
}
