//! Reads a history of tenants from a CSV file. `table` finds the cells, and `dates` reads the times.

mod table;
mod dates;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use roadstead_core::model::{Millis, Timestamp, one_line};

pub use self::dates::DateOrder;
use self::dates::{DAY_MS, Dates, Moment};
pub use self::table::Problem;
use self::table::Row;

/// The largest file.
pub const MAX_BYTES: usize = 128 << 20;
/// The longest history. A longer one usually has a wrong year, and would take minutes to replay.
const MAX_YEARS: u64 = 20;
/// The most bytes of a cell that a message quotes.
const QUOTED_BYTES: usize = 60;

/// One row of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub line: usize,
    pub name: String,
    /// `None` if the tenant exists at the start.
    pub created: Option<Timestamp>,
    pub deleted: Option<Timestamp>,
    /// Empty if the row names none, like `region`.
    pub class: String,
    pub region: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// In the order of their creation.
    pub entries: Vec<Entry>,
    /// The whole days that contain all times.
    pub period: (Timestamp, Timestamp),
    /// What was assumed or left out, for people.
    pub notes: Vec<String>,
}

type Moments = Vec<[Option<Moment>; 2]>;

/// Reads a file. Without an `order`, the file's dates must allow only one.
///
/// # Errors
/// The first problem of the file.
pub fn read(bytes: &[u8], order: Option<DateOrder>) -> Result<Trace, Problem> {
    if bytes.len() > MAX_BYTES {
        return Err(Problem { line: 1, message: format!("a trace may have at most {} MiB", MAX_BYTES >> 20) });
    }
    let mut notes = Vec::new();
    let rows = table::rows(bytes, &mut notes)?;
    let mut moments = order.map_or_else(|| in_any_order(&rows), |order| in_order(&rows, order))?;
    // Spreadsheets and databases add midnight to plain dates, but after a space.
    let is_exact = rows.iter().any(|row| row.cells[1].contains("T0"));
    if !is_exact && moments.iter().flatten().flatten().all(|moment| moment.at.0.is_multiple_of(DAY_MS)) {
        moments.iter_mut().flatten().flatten().for_each(|moment| moment.has_time = false);
    }
    let is_reversed = |[created, deleted]: &[Option<Moment>; 2]| {
        created.zip(*deleted).is_some_and(|(created, deleted)| deleted.at.0 + if deleted.has_time { 0 } else { DAY_MS - 1 } < created.at.0)
    };
    if let Some(index) = moments.iter().position(is_reversed) {
        return Err(Problem { line: rows[index].line, message: "`deleted` is before `created`".to_owned() });
    }
    if spread_over_days(&mut moments) {
        notes.push(
            "dates without a time are spread evenly over their day, so bursts are missing, and more tenants may really wait; for midnight, \
             write 2031-04-30T00:00:00Z".to_owned(),
        );
    }
    let entry = |(Row { line, cells: [name, _, _, class, region] }, moments): (Row, [Option<Moment>; 2])| {
        let [created, deleted] = moments.map(|moment| Some(moment?.at));
        Entry { line, name, created, deleted: deleted.and(deleted.max(created)), class, region }
    };
    let mut entries: Vec<Entry> = rows.into_iter().zip(moments).map(entry).collect();
    entries.sort_by(|one, other| (one.created, &one.name).cmp(&(other.created, &other.name)));
    notes.extend(repeated_name(&entries));
    Ok(Trace { period: period(&entries)?, entries, notes })
}

/// Reads one time whose day and month cannot be confused.
#[must_use]
pub fn time(text: &str) -> Option<Timestamp> {
    let [one, other] = [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| Dates::new(order).read(text));
    Some(one.filter(|_| one == other)?.at)
}

fn in_any_order(rows: &[Row]) -> Result<Moments, Problem> {
    match (in_order(rows, DateOrder::DayFirst), in_order(rows, DateOrder::MonthFirst)) {
        (Ok(one), Ok(other)) => match (0..rows.len()).find(|index| one[*index] != other[*index]) {
            Some(index) => {
                let cell = &rows[index].cells[if one[index][0] == other[index][0] { 2 } else { 1 }];
                let message = format!("{cell:?} may begin with the day or with the month: add `--dates dmy` or `--dates mdy`");
                Err(Problem { line: rows[index].line, message })
            }
            None => Ok(one),
        },
        (Ok(moments), Err(_)) | (Err(_), Ok(moments)) => Ok(moments),
        (Err(one), Err(other)) => Err(std::cmp::max_by_key(one, other, |problem| problem.line)),
    }
}

fn in_order(rows: &[Row], order: DateOrder) -> Result<Moments, Problem> {
    let mut dates = Dates::new(order);
    let mut read = |line, column: &str, cell: &str| {
        let wrong = || {
            let form = "write a time from 1990 to 2099 as in 2031-04-30 or 2031-04-30T14:05:00+02:00, or leave the cell empty";
            Problem { line, message: format!("`{column}` is {:?}: {form}", one_line(cell, QUOTED_BYTES)) }
        };
        (!cell.is_empty()).then(|| dates.read(cell).ok_or_else(wrong)).transpose()
    };
    rows.iter()
        .map(|Row { line, cells: [_, created, deleted, ..] }| Ok([read(*line, "created", created)?, read(*line, "deleted", deleted)?]))
        .collect()
}

/// Gives times to dates without one: otherwise all tenants of a day would arrive at midnight. Returns whether there were any.
fn spread_over_days(moments: &mut Moments) -> bool {
    let mut days = BTreeMap::<_, Vec<&mut Moment>>::new();
    for (column, moment) in moments.iter_mut().flat_map(|pair| pair.iter_mut().enumerate()) {
        if let Some(moment) = moment.as_mut().filter(|moment| !moment.has_time) {
            days.entry((column, moment.at)).or_default().push(moment);
        }
    }
    for day in days.values_mut() {
        let gap = DAY_MS / day.len() as u64;
        (0..).zip(day).for_each(|(index, moment)| moment.at = moment.at.after(Millis(index * gap + gap / 2)));
    }
    !days.is_empty()
}

fn repeated_name(entries: &[Entry]) -> Option<String> {
    let mut earlier = BTreeMap::new();
    entries.iter().filter(|entry| !entry.name.is_empty()).find_map(|entry| {
        let twin = earlier.insert(&entry.name, entry).filter(|twin| twin.deleted.is_none() || twin.deleted > entry.created)?;
        Some(format!("tenants with the same name exist at the same time, as in lines {} and {}; each row counts", twin.line, entry.line))
    })
}

fn period(entries: &[Entry]) -> Result<(Timestamp, Timestamp), Problem> {
    let times =
        || entries.iter().flat_map(|entry| [entry.created, entry.deleted].into_iter().flatten().map(|at| (at.0 / DAY_MS, entry.line)));
    let Some(((first, first_line), (last, line))) = times().min().zip(times().max()) else {
        return Err(Problem { line: 1, message: "no row has a date, so there is nothing to replay".to_owned() });
    };
    if last - first > MAX_YEARS * 366 {
        return Err(Problem { line, message: format!("the date is more than {MAX_YEARS} years after that in line {first_line}") });
    }
    Ok((Timestamp(first * DAY_MS), Timestamp((last + 1) * DAY_MS)))
}
