//! Finds the table in a CSV file as spreadsheets save it: with any common encoding and separator, below titles and above totals.

use csv::{ReaderBuilder, StringRecord, Trim};
use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The headings must be within this number of rows.
const MAX_TITLE_ROWS: usize = 50;
/// The most rows: as many tenants as one placement service holds.
const MAX_ROWS: usize = 1_000_000;
/// The headings of each column, in lower case and without other characters than letters. Earlier ones are preferred.
const HEADINGS: [&[&str]; 5] = [
    &["name", "tenant", "tenantname", "id"],
    &["created", "createdat", "createdon", "createddate", "datecreated", "creationtime", "creationdate", "creationtimestamp"],
    &["deleted", "deletedat", "deletedon", "deleteddate", "datedeleted", "deletiontime", "deletiondate", "deletiontimestamp"],
    &["class"],
    &["region"],
];
/// How exports write a missing value.
const MISSING: [&str; 6] = ["null", "<none>", "n/a", "\\n", "-", "\u{2014}"];
/// A failed lookup in a spreadsheet. In `created`, it would turn a sign-up into a tenant that exists at the start.
const NOT_FOUND: &str = "#n/a";
/// These count only in place of a time, because they may also be names: `NA` is a common region.
const MISSING_TIME: [&str; 5] = ["none", "nil", "na", "nan", "nat"];

/// A problem of the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}: {message}")]
pub struct Problem {
    pub line: usize,
    pub message: String,
}

pub(super) struct Row {
    pub(super) line: usize,
    /// Name, created, deleted, class and region.
    pub(super) cells: [String; 5],
}

/// The rows of the table. Adds a note for whatever is left out.
pub(super) fn rows(bytes: &[u8], notes: &mut Vec<String>) -> Result<Vec<Row>, Problem> {
    let problem = |line, message: &str| Problem { line, message: message.to_owned() };
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(problem(1, "this is a workbook or an archive: save the table as CSV"));
    }
    let text = decode(bytes);
    let headings_with = |separator| {
        let mut records = records(&text, separator);
        let (line, headings) = records.by_ref().take(MAX_TITLE_ROWS).find(|(_, it)| columns(it)[..2].iter().all(Option::is_some))?;
        Some((line, headings, separator, records))
    };
    let found = SEPARATORS.into_iter().find_map(headings_with);
    let (line, headings, separator, records) =
        found.ok_or_else(|| problem(1, "no row has the headings `name` and `created`: add them above the tenants"))?;
    let columns = columns(&headings);
    let unused: Vec<&str> =
        headings.iter().enumerate().filter(|(at, it)| !it.is_empty() && !columns.contains(&Some(*at))).map(|it| it.1).collect();
    if let Some(twin) = unused.iter().find(|it| columns.iter().flatten().any(|at| letters(&headings[*at]) == letters(it))) {
        return Err(problem(line, &format!("two columns have the heading {twin:?}: remove one")));
    }
    if !unused.is_empty() {
        notes.push(format!("these columns are not used: {}", unused.join(", ")));
    }
    let (mut rows, mut skipped, mut short) = (Vec::new(), Vec::new(), None);
    for (line, record) in records.filter(|(_, it)| *it != headings && it.iter().any(|cell| !cell.is_empty() && cell != "\x1a")) {
        let missing = |at| MISSING.iter().chain(MISSING_TIME.iter().filter(move |_| columns[1..3].contains(&at)));
        let missing = |at| missing(at).chain((at != columns[1]).then_some(&NOT_FOUND));
        let cell = |at: Option<usize>| record.get(at?).filter(|cell| !missing(at).any(|word| cell.eq_ignore_ascii_case(word)));
        let cells = columns.map(|at| cell(at).unwrap_or_default().to_owned());
        // An open quotation mark swallows the following rows.
        if record.iter().any(|cell| cell.lines().skip(1).any(|line| line.split(char::from(separator)).count() >= headings.len()))
            || record.len() < headings.len() && record.iter().any(|cell| cell.contains('\n'))
        {
            return Err(problem(line, "a cell goes on in the next line: close its quotation marks"));
        } else if is_remark(&record, &cells) {
            skipped.push(line);
        } else if record.iter().skip(headings.len()).any(|cell| !cell.is_empty()) {
            return Err(problem(line, "the row has more cells than headings: put quotation marks around cells that contain the separator"));
        } else if rows.len() == MAX_ROWS {
            return Err(problem(line, &format!("a trace may have at most {MAX_ROWS} tenants")));
        } else {
            let is_joined = cells[1].is_empty() && cells[0].contains(SEPARATORS.map(char::from));
            short = short.or((is_joined || Some(record.len()) <= columns[1]).then_some(line));
            rows.push(Row { line, cells });
        }
    }
    notes.extend(
        skipped.first().map(|line| format!("rows that are left out as remarks or totals: {}, the first in line {line}", skipped.len())),
    );
    notes.extend(short.map(|line| {
        format!("rows that end before `created` or have another separator, as in line {line}, count as tenants that exist at the start")
    }));
    Ok(rows)
}

/// Without this check, such a row would be a tenant that exists at the start.
fn is_remark(record: &StringRecord, [name, created, ..]: &[String; 5]) -> bool {
    let is_total = ["total", "totals", "grandtotal", "subtotal", "sum"].contains(&&*letters(&record[0])) && created.len() < "1.1.25".len();
    let is_alone = record.iter().skip(1).all(str::is_empty) && (created.is_empty() || name.is_empty());
    let is_prose = record[0].contains(": ") || record.len() == 1 && record[0].contains([' ', '#', '`']);
    is_total || is_alone && is_prose || record[0].starts_with("# ")
}

/// A byte order mark overrides the guess.
fn decode(bytes: &[u8]) -> String {
    let guess = match bytes {
        [_, 0, ..] => UTF_16LE,
        [0, ..] => UTF_16BE,
        _ if str::from_utf8(bytes).is_ok() => UTF_8,
        _ => WINDOWS_1252,
    };
    guess.decode(bytes).0.replace("\r\n", "\n").replace('\r', "\n").replace(['\u{feff}', '\u{200b}'], "")
}

/// Each record with its line.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (usize, StringRecord)> {
    let reader = ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).trim(Trim::All).from_reader(text.as_bytes());
    // Reading valid text from memory does not fail.
    reader.into_records().flatten().map(|record| {
        let (line, byte) = record.position().map_or((1, 0), |at| (at.line() as usize, at.byte() as usize));
        // A record's position includes the empty lines before it.
        (line + text.bytes().skip(byte).take_while(|byte| *byte == b'\n').count(), record)
    })
}

fn columns(headings: &StringRecord) -> [Option<usize>; 5] {
    let headings: Vec<String> = headings.iter().map(letters).collect();
    HEADINGS.map(|names| names.iter().find_map(|name| headings.iter().position(|heading| heading.trim_end_matches("utc") == *name)))
}

fn letters(heading: &str) -> String {
    heading.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}
