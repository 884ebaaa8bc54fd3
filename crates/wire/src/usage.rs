//! Converts the usage of tenants.

use roadstead_api::v1;
use roadstead_core::model::TenantId;
use roadstead_core::model::capacity::Month;
use roadstead_core::model::usage::Usage;

use crate::check::{At, Check, excerpt};

const HOUR_MS: f64 = 3_600_000.0;
const GIB: f64 = (1_u64 << 30) as f64;
/// Figures are rounded to millionths, so that they stay short in JSON.
const PRECISION: f64 = 1e6;

/// A month that is written as `2027-01`.
pub fn month(check: &mut Check, at: At<'_>, text: &str) -> Option<Month> {
    let read = || {
        let (year, month) = text.split_once('-')?;
        let (years, month) = (year.parse::<u16>().ok()?.checked_sub(1970)?, month.parse::<u8>().ok()?.checked_sub(1)?);
        Some(Month(u64::from(years) * 12 + u64::from(month))).filter(|month| text.len() == 7 && month.to_string() == text)
    };
    read().or_else(|| check.refuse(at, format_args!("{:?} is not a month: write it as in 2027-01", excerpt(text))))
}

/// The rows of one tenant: one for each class that it had.
#[must_use]
pub fn wire_rows(id: TenantId, usage: &Usage) -> Vec<v1::UsageRow> {
    let hours = |amount_ms: u128, unit: f64| (amount_ms as f64 / unit / HOUR_MS * PRECISION).round() / PRECISION;
    let rows = usage.classes.iter().map(|(class, sums)| v1::UsageRow {
        tenant: usage.name.to_string(),
        uid: id.to_string(),
        owner: usage.owner.to_string(),
        class: class.to_string(),
        labels: usage.labels.to_map(),
        awake_hours: hours(sums.awake_ms.into(), 1.0),
        asleep_hours: hours(sums.asleep_ms.into(), 1.0),
        stopped_hours: hours(sums.stopped_ms.into(), 1.0),
        cpu_core_hours: hours(sums.millicore_ms, 1000.0),
        memory_gib_hours: hours(sums.memory_byte_ms, GIB),
        storage_gib_hours: hours(sums.storage_byte_ms, GIB),
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::usage::Sums;

    use super::*;

    #[test]
    fn a_month_has_one_spelling() {
        let read = |text| month(&mut Check::default(), At::Top("month"), text);
        assert_eq!(["1970-01", "2027-12"].map(read), [Some(Month(0)), Some(Month(57 * 12 + 11))]);
        assert_eq!(["2027-1", "2027-00", "2027-13", "1969-12", "+2027-01", "12027-01", "2027-01-01", "May"].map(read), [None; 8]);
    }

    #[test]
    fn rows_are_in_hours_cpus_and_gibibytes() {
        let ms = 5_400_000_u128;
        let sums =
            Sums { awake_ms: 5_400_000, millicore_ms: 500 * ms, memory_byte_ms: ms << 31, storage_byte_ms: ms << 33, ..Sums::default() };
        let classes = [("shop".parse().unwrap(), sums)].into();
        let usage = Usage { name: "a".parse().unwrap(), owner: "acme".parse().unwrap(), labels: Default::default(), classes };
        let row = &wire_rows(TenantId(1), &usage)[0];
        assert_eq!([row.awake_hours, row.cpu_core_hours, row.memory_gib_hours, row.storage_gib_hours], [1.5, 0.75, 3.0, 12.0]);
    }
}
