//! Tests that every common spelling of a history gives the same tenants, and that doubtful files are refused.

use proptest::prelude::*;

use super::*;

/// 30 April 2031, 14:05 UTC.
const AT: Timestamp = Timestamp(1_935_324_300_000);

fn created(file: &[u8]) -> Vec<Option<Timestamp>> {
    read(file, None).unwrap().entries.into_iter().map(|entry| entry.created).collect()
}

#[test]
fn all_spellings_of_a_time_are_equal() {
    for text in [
        "2031-04-30T14:05:00Z",
        "2031-04-30 16:05:00.000+02",
        "2031-04-30T09:05:00-05:00",
        "2031-04-30 14:05:00 UTC",
        "30.04.2031 14:05",
        "30.4.31 14:05",
        "4/30/2031 2:05 PM",
        "4/30/31 14:05",
        "30/04/2031 14:05:00",
        "30-Apr-31 14:05",
        "April 30, 2031, 2:05\u{202f}pm",
        "Wed, 30 Apr 2031 14:05:00 +0000",
        "1935324300",
        "1935324300000",
        "47968,5868055556",
    ] {
        assert_eq!(created(format!("name;created\na;{text}").as_bytes()), [Some(AT)], "{text}");
    }
}

#[test]
fn titles_totals_and_encodings_change_no_tenant() {
    let text = "sep=;\r\nKunden f\u{fc}r 2031;;\r\n\r\nPlan;Created At;Name\r\nx;NULL;old\r\n;;\r\ny;1935324300;\"a;b\"\r\nTotal;;2\r\n";
    let wide: Vec<u8> = "\u{feff}".encode_utf16().chain(text.replace(';', "\t").encode_utf16()).flat_map(u16::to_le_bytes).collect();
    for file in [text.as_bytes(), &wide, &encoding_rs::WINDOWS_1252.encode(text).0] {
        assert_eq!(created(file), [None, Some(AT)]);
        assert_eq!(read(file, None).unwrap().notes.len(), 2, "the column and the row are named");
    }
}

#[test]
fn a_row_that_is_cut_short_is_named() {
    for row in ["c", "c;1935324300,"] {
        let notes = read(format!("name,created\na,1935324300\nb,\n{row}").as_bytes(), None).unwrap().notes;
        assert!(matches!(&notes[..], [note] if note.contains("line 4")), "{notes:?}");
    }
}

#[test]
fn a_batch_at_midnight_stays_one_burst() {
    assert_eq!(created(b"name,created\na,2031-04-30T00:00:00Z\nb,2031-04-30T00:00:00Z"), [Some(Timestamp(AT.0 - AT.0 % DAY_MS)); 2]);
}

#[test]
fn a_doubtful_row_is_refused_with_its_line() {
    for (rows, expected) in [
        ("\na,03/04/2031", "3: \"03/04/2031\" may begin with the day"),
        ("a,30/04/2031\nb,04/30/2031", "3: `created` is \"04/30/2031\""),
        ("a,2031-04-30,#N/A\nb,#N/A", "3: `created` is"),
        ("a,2031-02-30", "2: `created` is"),
        ("a,1.93532E+09", "2: `created` is"),
        ("a,2031-04-30,2031-04-29", "2: `deleted` is before"),
        ("a,2031-04-30,2099-01-01", "2: the date is more than 20 years"),
        ("\"a,2031-04-30\nb,2031-04-30", "2: a cell goes on"),
        ("a,b,2031-04-30,2031-05-01", "2: the row has more cells"),
        ("a,,", "1: no row has a date"),
    ] {
        let problem = read(format!("name,created,deleted\n{rows}").as_bytes(), None).unwrap_err().to_string();
        assert!(problem.starts_with(expected), "{problem}");
    }
}

#[test]
fn na_is_a_missing_time_but_a_name_in_other_columns() {
    let entry = read(b"name,created,deleted,class,region\na,2031-04-30,NA,na,NA", None).unwrap().entries.remove(0);
    assert_eq!((entry.deleted, &*entry.class, &*entry.region), (None, "na", "NA"));
}

#[test]
fn dates_without_times_are_spread_over_their_day() {
    let expected = ["2031-04-30 06:00", "2031-04-30 18:00"].map(time);
    assert_eq!(created(b"name,created,deleted\na,2031-04-30\nb,2031-04-30,2031-04-30"), expected);
}

proptest! {
    #[test]
    fn a_written_time_is_read_back_after_any_other(
        times in prop::array::uniform2((1_500_000_000_i64..2_000_000_000, prop::sample::select(&["%FT%TZ", "%-d.%-m.%y %T", "%-m/%-d/%y %-I:%M:%S %p", "%-d %B %Y %T", "%s"][..])))
    ) {
        let mut dates = Dates::new(DateOrder::MonthFirst);
        for (second, format) in times {
            let text = jiff::Timestamp::from_second(second).unwrap().strftime(format).to_string();
            prop_assert_eq!(dates.read(&text).map(|it| it.at.0), Some(1000 * second.unsigned_abs()), "{}", text);
        }
    }

    #[test]
    fn no_accepted_tenant_leaves_before_it_arrives(rows in "([a\"#]?,(2031-04-0[1-3]( 0[0-9]:00)?)?,(2031-04-0[2-4]( 0[0-9]:00)?|.)?\n){0,4}") {
        for entry in read(format!("name,created,deleted\n{rows}").as_bytes(), None).into_iter().flat_map(|trace| trace.entries) {
            prop_assert!(entry.deleted.is_none() || entry.deleted >= entry.created);
        }
    }
}
