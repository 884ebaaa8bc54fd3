//! `get forecast`, `get orders` and `get spend`. Each of the modules turns one answer of the service into a [`View`].

mod forecast;
mod orders;
mod spend;

use roadstead_api::v1;
use roadstead_client::calls::consistency;
use roadstead_client::{Client, send};
use serde_json::Value;

use crate::failure::Failure;
use crate::output::{Format, Table, colour, json, out, print_note, yaml};

/// What `get` shows about rented capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Expected arrivals and growth.
    Forecast,
    /// The rented clusters.
    Orders,
    /// The bill.
    Spend,
}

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

/// The topic that the arguments of `get` ask for, if any.
#[must_use]
pub fn asked_for(words: &[String]) -> Option<Topic> {
    let [word] = words else { return None };
    match word.to_ascii_lowercase().as_str() {
        "forecast" | "forecasts" => Some(Topic::Forecast),
        "order" | "orders" => Some(Topic::Orders),
        "spend" => Some(Topic::Spend),
        _ => None,
    }
}

/// Prints a topic.
///
/// # Errors
/// A call fails.
pub async fn get(client: &Client, topic: Topic, stale: bool, format: Format, headings: bool) -> Result<(), Failure> {
    let (consistency, wide) = (consistency(stale), format == Format::Wide);
    let view = match topic {
        Topic::Forecast => {
            let request = v1::GetForecastRequest { hours: forecast::HOURS, consistency };
            forecast::view(&send!(client, "read the forecast", spill, get_forecast, request)?)
        }
        Topic::Orders => orders::view(&send!(client, "list orders", spill, list_orders, v1::ListOrdersRequest { consistency })?.orders),
        Topic::Spend => {
            let pools = send!(client, "read the bill", spill, get_spend, v1::GetSpendRequest { consistency })?.pools;
            let has_shortage = pools.iter().any(|pool| pool.shortage.is_some());
            let declared = if has_shortage { client.pools(stale).await? } else { Vec::new() };
            spend::view(&pools, &declared, wide)
        }
    };
    match format {
        Format::Json => out(&json(&view.document)?),
        Format::Yaml => out(&yaml(&[view.document])?),
        Format::Name => out(&view.names.iter().map(|name| format!("{name}\n")).collect::<String>()),
        Format::Table | Format::Wide => {
            if !view.table.is_empty() {
                out(&view.table.without_headings(!headings).render(colour()));
            }
            view.notes.iter().for_each(|note| print_note!("{note}"));
        }
    }
    Ok(())
}

/// Millionths of the currency, rounded to hundredths.
fn money(micros: u64) -> String {
    let hundredths = micros.saturating_add(5000) / 10_000;
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
