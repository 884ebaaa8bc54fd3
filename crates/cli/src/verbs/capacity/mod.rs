//! `get forecast`, `get orders` and `get spend`. Each of the modules shows one answer of the service.

mod forecast;
pub mod orders;
mod spend;

use roadstead_api::v1;
use roadstead_client::calls::consistency;
use roadstead_client::{Client, send};
use serde_json::Value;

use crate::failure::Failure;
use crate::output::listing::{Listing, Style};
use crate::output::{Format, Table, colour};

/// An answer in all formats.
struct View {
    table: Table,
    /// Sentences that follow the table.
    notes: Vec<String>,
    /// The answer for `-o json` and `-o yaml`.
    document: Value,
    /// The lines for `-o name`.
    names: Vec<String>,
}

impl View {
    fn listing(self, style: Style) -> Result<Listing, Failure> {
        let text = style.format.render(&self.document, || match style.format {
            Format::Name => self.names.iter().map(|name| format!("{name}\n")).collect(),
            _ if self.table.is_empty() => String::new(),
            _ => self.table.without_headings(!style.headings).render(colour()),
        })?;
        Ok(Listing { text, notes: if style.format.is_for_people() { self.notes } else { Vec::new() }, missing: Vec::new() })
    }
}

pub(super) async fn forecast(client: &Client, stale: bool, style: Style) -> Result<Listing, Failure> {
    let request = v1::GetForecastRequest { hours: forecast::HOURS, consistency: consistency(stale) };
    forecast::view(&send!(client, "read the forecast", spill, get_forecast, request)?).listing(style)
}

pub(super) async fn spend(client: &Client, stale: bool, style: Style) -> Result<Listing, Failure> {
    let pools = send!(client, "read the bill", spill, get_spend, v1::GetSpendRequest { consistency: consistency(stale) })?.pools;
    let has_shortage = pools.iter().any(|pool| pool.shortage.is_some());
    let declared = if has_shortage { client.pools(stale).await? } else { Vec::new() };
    spend::view(&pools, &declared, style.format == Format::Wide).listing(style)
}

/// Millionths of the currency, rounded to hundredths.
pub(super) fn money(micros: u64) -> String {
    let hundredths = micros.saturating_add(5000) / 10_000;
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
