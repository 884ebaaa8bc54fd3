//! `get usage`: what each tenant was allocated in a month, as a table, as a document or as CSV.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::quantity::duration_from_wire;
use serde::Serialize;

use super::Query;
use crate::failure::Failure;
use crate::output::listing::{Listing, Row};
use crate::output::{Cells, dash_or};

/// Tenants per page: the service's maximum.
const PAGE_SIZE: u32 = 5000;
const CSV_HEADINGS: &str = "tenant,uid,owner,class,labels,awake_hours,asleep_hours,stopped_hours,cpu_core_hours,memory_gib_hours,\
    storage_gib_hours,start,end,incomplete";

#[derive(Serialize)]
struct Month {
    month: String,
    start: Option<String>,
    end: Option<String>,
    incomplete: bool,
    rows: Vec<Used>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Used {
    tenant: String,
    uid: String,
    owner: String,
    class: String,
    labels: BTreeMap<String, String>,
    awake_hours: f64,
    asleep_hours: f64,
    stopped_hours: f64,
    cpu_core_hours: f64,
    memory_gib_hours: f64,
    storage_gib_hours: f64,
}

impl From<v1::UsageRow> for Used {
    fn from(row: v1::UsageRow) -> Self {
        Self {
            tenant: row.tenant,
            uid: row.uid,
            owner: row.owner,
            class: row.class,
            labels: row.labels,
            awake_hours: row.awake_hours,
            asleep_hours: row.asleep_hours,
            stopped_hours: row.stopped_hours,
            cpu_core_hours: row.cpu_core_hours,
            memory_gib_hours: row.memory_gib_hours,
            storage_gib_hours: row.storage_gib_hours,
        }
    }
}

impl Used {
    fn figures(&self) -> [f64; 6] {
        [self.awake_hours, self.asleep_hours, self.stopped_hours, self.cpu_core_hours, self.memory_gib_hours, self.storage_gib_hours]
    }

    fn joined_labels(&self, separator: &str) -> String {
        self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(separator)
    }
}

impl Row for Used {
    const HEADINGS: &'static [&'static str] =
        &["TENANT", "OWNER", "CLASS", "AWAKE-H", "ASLEEP-H", "STOPPED-H", "CPU-H", "MEMORY-GIB-H", "STORAGE-GIB-H"];
    const MORE_HEADINGS: &'static [&'static str] = &["UID", "LABELS"];

    fn identity(&self) -> String {
        format!("tenant/{}", self.tenant)
    }

    fn cells(&self, wide: bool) -> Cells {
        let mut cells = vec![self.tenant.clone(), self.owner.clone(), self.class.clone()];
        cells.extend(self.figures().map(|figure| format!("{figure:.2}")));
        if wide {
            cells.extend([self.uid.clone(), dash_or(&self.joined_labels(",")).to_owned()]);
        }
        cells
    }
}

impl Query {
    /// The usage of the tenants with these names; of all tenants if there are no names.
    pub(super) async fn usage(&self, client: &Client, names: &[String]) -> Result<Listing, Failure> {
        let labels = &self.filters.labels;
        let mut request = v1::GetUsageRequest {
            month: self.month.clone().unwrap_or_default(),
            owner: self.filters.owner.clone().unwrap_or_default(),
            label: labels.first().map(|(key, value)| format!("{key}={value}")).unwrap_or_default(),
            page_size: PAGE_SIZE,
            page_token: String::new(),
        };
        let is_wanted = |row: &v1::UsageRow| {
            (names.is_empty() || names.contains(&row.tenant)) && labels.iter().all(|(key, value)| row.labels.get(key) == Some(value))
        };
        let mut rows = Vec::new();
        let last = loop {
            let mut page = send!(client, "get the usage", usage, get_usage, &request)?;
            rows.extend(std::mem::take(&mut page.rows).into_iter().filter(&is_wanted).map(Used::from));
            if page.next_page_token.is_empty() {
                break page;
            }
            request.page_token = page.next_page_token;
        };
        rows.sort_by(|a, b| a.tenant.cmp(&b.tenant));
        let [start, end] =
            [last.start_time, last.end_time].map(|time| time.map(|time| prost_types::Timestamp { nanos: 0, ..time }.to_string()));
        let month = Month { month: last.month, start, end, incomplete: last.incomplete, rows };
        let text = if self.is_csv { as_csv(&month, self.style.headings)? } else { self.style.rows(&month.rows, &month)? };
        let mut notes = Vec::new();
        match month.start.as_ref().zip(month.end.as_ref()) {
            None => notes
                .push(format!("warning: {} has no usage: it is in the future, before the counting began, or no longer kept", month.month)),
            Some(_) if month.incomplete => {
                notes.push(format!("warning: {} is incomplete: the service was restored, or began to count in this month", month.month));
            }
            Some(_) => {}
        }
        if let Some((start, end)) = month.start.zip(month.end).filter(|_| !self.is_csv && self.style.format.is_for_people()) {
            notes.push(format!("counted from {start} to {end}"));
        }
        if let Some(lag) = last.clock_lag.filter(|lag| lag.seconds > 0) {
            notes.push(format!("note: the service's clock stops during outages, and is now {} behind", duration_from_wire(&lag)));
        }
        Ok(Listing { text, notes, missing: Vec::new() })
    }
}

fn as_csv(month: &Month, has_headings: bool) -> Result<String, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::failed(format!("write CSV: {error}"));
    let mut writer = csv::Writer::from_writer(if has_headings { format!("{CSV_HEADINGS}\n").into_bytes() } else { Vec::new() });
    let period = [month.start.clone().unwrap_or_default(), month.end.clone().unwrap_or_default(), month.incomplete.to_string()];
    for row in &month.rows {
        let texts = [&row.tenant, &row.uid, &row.owner, &row.class, &row.joined_labels(" ")].map(|text| as_text(text));
        let figures = row.figures().map(|figure| figure.to_string());
        writer.write_record(texts.iter().chain(&figures).chain(&period)).map_err(|error| failed(&error))?;
    }
    String::from_utf8(writer.into_inner().map_err(|error| failed(&error))?).map_err(|error| failed(&error))
}

/// Puts an apostrophe before a text that a spreadsheet could read as a formula or as a number.
fn as_text(text: &str) -> String {
    if text.starts_with(|first: char| !first.is_ascii_alphabetic()) { format!("'{text}") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_caller_becomes_a_formula_or_a_number() {
        let labels = [("a", "+1"), ("b", "")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let [tenant, uid, owner, class] = ["1e5", "0007", "@sum", "shop"].map(str::to_owned);
        let rows = vec![Used { tenant, uid, owner, class, labels, awake_hours: 1.5, ..Used::default() }];
        let month = Month { month: String::new(), start: Some("s".to_owned()), end: Some("e".to_owned()), incomplete: false, rows };
        let text = as_csv(&month, true).expect("CSV");
        assert_eq!(text, format!("{CSV_HEADINGS}\n'1e5,'0007,'@sum,shop,a=+1 b=,1.5,0,0,0,0,0,s,e,false\n"));
        assert!(text.lines().all(|line| line.split(',').count() == 14), "{text}");
    }
}
