//! Reads dates as databases and spreadsheets write them. Times without an offset are UTC.

use jiff::fmt::strtime;
use jiff::tz::Offset;
use roadstead_core::model::Timestamp;

pub(super) const DAY_MS: u64 = 86_400_000;
/// 1990 to 2100. Other dates stand for a missing value, or are misread.
const PLAUSIBLE_MS: std::ops::Range<i64> = 631_152_000_000..4_102_444_800_000;
/// The number that spreadsheets give 1 January 1970.
const SERIAL_OF_1970: f64 = 25_569.0;
/// No spelling is longer.
const MAX_BYTES: usize = 64;

const DATES: [&str; 14] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%Y%m%d",
    "%d.%m.%Y",
    "%d.%m.%y",
    "%d %b %Y",
    "%d %B %Y",
    "%d-%b-%Y",
    "%d-%b-%y",
    "%b %d %Y",
    "%B %d %Y",
    "%a %d %b %Y",
    "%A %B %d %Y",
];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d/%m/%y", "%d-%m-%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m/%d/%y", "%m-%d-%Y"];
const TIMES: [&str; 8] = ["", "T%H:%M:%S%.f", " %H:%M:%S%.f", "T%H:%M", " %H:%M", " %I:%M:%S%.f %p", " %I:%M %p", "T%H%M%S"];
const OFFSETS: [&str; 4] = ["", " %:z", " %z", " %:::z"];

/// How `03/04/2031` is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    pub(super) at: Timestamp,
    pub(super) has_time: bool,
}

/// All formats, the last one that has matched first.
pub(super) struct Dates(Vec<String>);

impl Dates {
    pub(super) fn new(order: DateOrder) -> Self {
        let dates = DATES.into_iter().chain(if order == DateOrder::DayFirst { DAY_FIRST } else { MONTH_FIRST });
        let times =
            || TIMES.into_iter().flat_map(|time| OFFSETS.map(|offset| (time, offset))).filter(|it| !it.0.is_empty() || it.1.is_empty());
        Self(dates.flat_map(|date| times().map(move |(time, offset)| [date, time, offset].concat())).collect())
    }

    pub(super) fn read(&mut self, text: &str) -> Option<Moment> {
        let text = Some(text.trim_matches(['\'', '"', '='])).filter(|text| text.len() <= MAX_BYTES)?;
        // A number with an exponent has lost its last digits.
        if let Some(moment) = text.replace(',', ".").parse().ok().filter(|_| !text.contains(['e', 'E'])).and_then(of_number) {
            return Some(moment);
        }
        let text = text.replace([',', '\u{a0}', '\u{202f}'], " ");
        let text = ["Z", "UTC", "GMT"].into_iter().find_map(|zone| text.strip_suffix(zone)).unwrap_or(&text).trim();
        let (index, moment) = self.0.iter().enumerate().find_map(|(index, format)| Some((index, of_format(format, text)?)))?;
        self.0[..=index].rotate_right(1);
        Some(moment)
    }
}

/// Days as spreadsheets count them, or seconds or milliseconds since 1970. No number is plausible in two of these units.
fn of_number(number: f64) -> Option<Moment> {
    let days = plausible((((number - SERIAL_OF_1970) * 86_400.0).round() * 1000.0) as i64, number.fract() != 0.0);
    days.or_else(|| plausible((number * 1000.0) as i64, true)).or_else(|| plausible(number as i64, true))
}

fn of_format(format: &str, text: &str) -> Option<Moment> {
    let parts = strtime::parse(format, text).ok()?;
    let at = parts.offset().unwrap_or(Offset::UTC).to_timestamp(parts.to_datetime().ok()?).ok()?;
    plausible(at.as_millisecond(), parts.hour().is_some())
}

fn plausible(ms: i64, has_time: bool) -> Option<Moment> {
    PLAUSIBLE_MS.contains(&ms).then_some(Moment { at: Timestamp(ms.unsigned_abs()), has_time })
}
