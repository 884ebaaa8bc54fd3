//! `plan show`, `plan list` and `get plans`.

use clap::Args;
use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::document::{API_VERSION, LIST_KIND};
use roadstead_documents::quantity::Price;
use roadstead_documents::tenant::timestamp_from_wire;

use super::document::PlanDocument;
use super::{plan_name, text};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::objects::rounded;
use crate::output::{Cells, Format, Table, colour, dash_or, json, out, print_note, yaml};

/// Headings of the table, followed by the additional headings of the wide table.
const HEADINGS: [&str; 7] = ["NAME", "PURPOSE", "STATE", "DONE", "BYTES", "CREATED", "BY"];
const MORE_HEADINGS: [&str; 4] = ["SKIPPED", "FAILED", "PRICE", "DETAIL"];

/// Arguments of `roadstead plan show`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead plan show drain-3f9a1c\n  roadstead plan show drain-3f9a1c -o json")]
pub struct Show {
    /// Plan: NAME or plan/NAME.
    #[arg(value_name = "PLAN", value_parser = plan_name)]
    plan: String,
    /// Output format.
    #[arg(short, long, default_value = "table")]
    output: Format,
    #[command(flatten)]
    connection: Connection,
}

impl Show {
    pub(super) async fn run(self) -> Result<(), Failure> {
        print(&self.connection.connect()?.plan(&self.plan).await?, self.output)
    }
}

/// Prints one plan with all its moves.
pub(super) fn print(plan: &v1::Plan, format: Format) -> Result<(), Failure> {
    out(&match format {
        Format::Table | Format::Wide => text::show(plan),
        Format::Json => json(&PlanDocument::from(plan))?,
        Format::Yaml => yaml(&[PlanDocument::from(plan)])?,
        Format::Name => format!("plan/{}\n", plan.name),
    });
    Ok(())
}

/// Arguments of `roadstead plan list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  roadstead plan list\n  roadstead plan list -o wide")]
pub struct List {
    /// Output format.
    #[arg(short, long, default_value = "table")]
    output: Format,
    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        get(&self.connection.connect()?, &[], false, self.output, true).await
    }
}

/// Returns the plans' names if the arguments of `get` ask for plans: `plans`, `plan NAME...` or `plan/NAME...`. An empty list means all plans.
#[must_use]
pub fn asked_for(words: &[String]) -> Option<Vec<String>> {
    let [first, rest @ ..] = words else { return None };
    if ["plan", "plans"].contains(&first.to_ascii_lowercase().as_str()) {
        return Some(rest.iter().map(|name| name.trim_start_matches("plan/").to_owned()).collect());
    }
    words.iter().map(|word| word.strip_prefix("plan/").map(str::to_owned)).collect()
}

/// Prints the named plans, or all plans without their moves if `names` is empty.
///
/// # Errors
/// A plan does not exist, or a call fails.
pub async fn get(client: &Client, names: &[String], stale: bool, format: Format, headings: bool) -> Result<(), Failure> {
    let mut plans = if names.is_empty() { client.plans(stale).await? } else { Vec::new() };
    for name in names {
        plans.push(client.plan(name).await?);
    }
    let documents = || plans.iter().map(PlanDocument::from).collect::<Vec<_>>();
    match format {
        Format::Json if names.len() == 1 => print(&plans[0], format)?,
        Format::Json => out(&json(&serde_json::json!({ "apiVersion": API_VERSION, "kind": LIST_KIND, "items": documents() }))?),
        Format::Yaml => out(&yaml(&documents())?),
        Format::Name => plans.iter().try_for_each(|plan| print(plan, format))?,
        Format::Table | Format::Wide if plans.is_empty() => print_note!("none"),
        Format::Table | Format::Wide => {
            let wide = format == Format::Wide;
            let all: Vec<_> = HEADINGS.into_iter().chain(MORE_HEADINGS.into_iter().filter(|_| wide)).collect();
            let mut table = Table::new(&all).without_headings(!headings);
            plans.iter().for_each(|plan| table.row(cells(plan, wide)));
            out(&table.render(colour()));
        }
    }
    Ok(())
}

fn cells(plan: &v1::Plan, wide: bool) -> Cells {
    let (status, totals) = (plan.status.clone().unwrap_or_default(), plan.totals.unwrap_or_default());
    let mut cells = vec![
        plan.name.clone(),
        text::purpose(plan),
        text::state_name(status.state()).to_owned(),
        format!("{}/{}", status.done, totals.moves),
        rounded(totals.bytes),
        plan.create_time.as_ref().map(timestamp_from_wire).unwrap_or_default(),
        plan.author.clone(),
    ];
    if wide {
        let price = Price(totals.price_micros).to_string();
        cells.extend([status.skipped.to_string(), status.failed.to_string(), price, dash_or(&status.detail).to_owned()]);
    }
    cells
}
