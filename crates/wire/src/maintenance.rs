//! Converts maintenance windows, whose times are written as in `Sat,Sun 22:00-04:00 Europe/Berlin`.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_core::model::maintenance::{EVERY_DAY, MAX_NAMES, MAX_TIMES, MaintenanceWindow, WeeklyTime, WindowSpec};
use roadstead_core::model::{Name, Timestamp};

use crate::check::{At, Check, excerpt};
use crate::values::{wire_duration, wire_revision};
use crate::window;

/// The days of the week, in the order of their bits.
const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
/// The longest text of one time, in bytes: enough for all days and the longest name of a time zone.
const MAX_TIME_BYTES: usize = 128;

/// A maintenance window.
pub fn spec(check: &mut Check, wire: Option<&v1::MaintenanceWindow>) -> Option<WindowSpec> {
    let top = At::Top("window");
    let wire = check.required(top, wire)?;
    let name = check.name(top.field("name"), &wire.name);
    let at = top.field("spec");
    let spec = check.required(at, wire.spec.as_ref())?;
    let times = check.list(at.field("times"), &spec.times, MAX_TIMES, |check, at, text| {
        let text = check.nonempty_text(at, text, MAX_TIME_BYTES)?;
        check.accept(at, weekly_time(&text))
    });
    let mut names = |field, texts: &[String]| -> Option<BTreeSet<Name>> {
        Some(check.list(at.field(field), texts, MAX_NAMES, |check, at, text| check.name(at, text))?.into_iter().collect())
    };
    let (clusters, classes, tenants) =
        (names("clusters", &spec.clusters), names("classes", &spec.classes), names("tenants", &spec.tenants));
    if spec.times.is_empty() {
        return check.refuse(at.field("times"), "must not be empty");
    }
    Some(WindowSpec { name: name?, times: times?, clusters: clusters?, classes: classes?, tenants: tenants? })
}

/// Reads one time of a window: days if any, two times of day, and a time zone.
///
/// # Errors
/// What is wrong with the text, and how to write it.
pub fn weekly_time(text: &str) -> Result<WeeklyTime, String> {
    let (names, hours) = text.split_at(text.find(|letter: char| letter.is_ascii_digit()).unwrap_or(0));
    let days = if names.trim().is_empty() { EVERY_DAY } else { days(names)? };
    Ok(WeeklyTime { text: text.to_owned(), days, hours: window::hours(hours, jiff::Timestamp::now())? })
}

/// Reads days and ranges of days, as in `Mon-Wed,Sat`. A range may pass the end of the week.
fn days(text: &str) -> Result<u8, String> {
    let number = |day: &str| {
        let wrong = || format!("{:?} is no day; write days as in Mon-Fri or Sat,Sun", excerpt(day));
        DAYS.iter().position(|known| known.eq_ignore_ascii_case(day)).ok_or_else(wrong)
    };
    let mut days = 0;
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (number(first.trim())?, number(last.trim())?);
        (0..=(last + DAYS.len() - first) % DAYS.len()).for_each(|offset| days |= 1 << ((first + offset) % DAYS.len()));
    }
    Ok(days)
}

/// A maintenance window, with the time until it opens. `now` is the time of a wall clock.
#[must_use]
pub fn wire(window: &MaintenanceWindow, now: Timestamp) -> v1::MaintenanceWindow {
    let WindowSpec { name, times, clusters, classes, tenants } = &window.spec;
    let [clusters, classes, tenants] = [clusters, classes, tenants].map(|names| names.iter().map(ToString::to_string).collect());
    let times = times.iter().map(|time| time.text.clone()).collect();
    v1::MaintenanceWindow {
        name: name.to_string(),
        spec: Some(v1::MaintenanceWindowSpec { times, clusters, classes, tenants }),
        revision: Some(wire_revision(window.changed)),
        opens_in: Some(wire_duration(window.opens_in(now))),
    }
}
