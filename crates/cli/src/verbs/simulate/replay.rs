//! `simulate --trace`: reads the files, replays each variant, and prints the results.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use roadstead_agent::whole_file::{self, USUAL_MODE, WholeFile};
use roadstead_core::model::Timestamp;
use roadstead_documents::files::Loaded;
use roadstead_replay::trace::{self, DateOrder, Problem};
use roadstead_replay::{Error, Life, Scenario, Service, replay};
use roadstead_server::services::class_obstacle;

use super::report::{Results, Run, date};
use super::variants::{self, Variant, Vary};
use super::{fleet, page, tenants};
use crate::failure::Failure;
use crate::output::flags::Report;
use crate::output::print_note;

#[derive(Debug, Args)]
pub(super) struct Replay {
    /// Replay this history on the fleet of the documents: CSV with name, created, and optionally deleted, class, region.
    #[arg(long, group = "load", value_name = "FILE")]
    pub(super) trace: Option<PathBuf>,
    /// Class of the rows that name none. Not needed if the fleet has one class.
    #[arg(long, requires = "trace")]
    class: Option<String>,
    /// How 03/04/2031 is read. Not needed if any date of the trace shows it.
    #[arg(long, requires = "trace", value_name = "ORDER")]
    dates: Option<Dates>,
    /// Compare values of a field in the pools' `cloud`; repeatable.
    #[arg(long, requires = "trace", value_name = "FIELD=A,B", value_parser = Vary::parse)]
    vary: Vec<Vary>,
    /// Apply further documents on a date, such as new clusters; repeatable.
    #[arg(long, requires = "trace", value_name = "DATE=FILE", value_parser = dated_file)]
    then: Vec<(Timestamp, PathBuf)>,
    /// Chooses the random lead times of orders, or the wakes of --density.
    #[arg(long, requires = "load", default_value_t = 1)]
    pub(super) seed: u64,
    /// Also write a page with plots.
    #[arg(long, requires = "trace", value_name = "FILE")]
    html: Option<PathBuf>,
    #[command(flatten)]
    pub(super) report: Report,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Dates {
    Dmy,
    Mdy,
}

fn dated_file(text: &str) -> Result<(Timestamp, PathBuf), &'static str> {
    let parts = text.split_once('=').and_then(|(date, file)| Some((trace::time(date)?, file.into())));
    parts.ok_or("write a date and a file, as in 2031-03-01=more-racks.yaml")
}

impl Replay {
    pub(super) fn run(&self, file: &Path, loaded: Vec<Loaded>) -> Result<(), Failure> {
        let in_file = |problem: Problem| Failure::usage(format!("{}:{problem}", file.display()));
        let bytes = read(file).map_err(|error| Failure::usage(format!("{}: cannot be read: {error}", file.display())))?;
        let order = self.dates.map(|dates| match dates {
            Dates::Dmy => DateOrder::DayFirst,
            Dates::Mdy => DateOrder::MonthFirst,
        });
        let trace::Trace { entries, period, mut notes } = trace::read(&bytes, order).map_err(in_file)?;
        let (changes, mut documents) = self.changes(loaded, period)?;
        notes.extend(documents.iter_mut().flat_map(fleet::prepare));
        let tenants = tenants::lives(&entries, &documents, self.class.as_deref()).map_err(in_file)?;
        if !self.vary.is_empty() && !self.then.is_empty() {
            notes.push("--vary also replaces its fields in the files of --then".to_owned());
        }
        let variants = variants::all(documents, &self.vary)?;
        // A mistake shows before the first replay, which may take a minute.
        for variant in &variants {
            fleet::declare(&variant.documents.concat(), &mut Service::new(period.0)).map_err(failure)?;
        }
        self.html.as_deref().map(check_page).transpose()?;

        let runs = self.replay_all(variants, &tenants, period, &changes)?;
        let results = Results { period, existing: tenants.iter().filter(|it| it.created.is_none()).count(), notes, runs };
        self.report.text(&results.text());
        results.remarks().for_each(|remark| print_note!("{remark}"));
        if let Some(path) = &self.html {
            whole_file::replace(path, page::page(&results).as_bytes(), USUAL_MODE)?;
        }
        self.report.document(&results.document())
    }

    /// The fleet and its later changes, with their times.
    fn changes(&self, fleet: Vec<Loaded>, (start, end): (Timestamp, Timestamp)) -> Result<(Vec<Timestamp>, Vec<Vec<Loaded>>), Failure> {
        let mut all = vec![(Timestamp(0), fleet)];
        for (at, file) in &self.then {
            if !(start..end).contains(at) {
                return Err(Failure::usage(format!(
                    "--then {}: the trace begins on {}, and ends before {}",
                    date(*at),
                    date(start),
                    date(end)
                )));
            }
            all.push((*at, crate::input::load(std::slice::from_ref(file))?));
        }
        all.sort_by_key(|(at, _)| *at);
        Ok(all.into_iter().unzip())
    }

    fn replay_all(
        &self,
        variants: Vec<Variant>,
        tenants: &[Life],
        period: (Timestamp, Timestamp),
        changes: &[Timestamp],
    ) -> Result<Vec<Run>, Failure> {
        let (length, style) =
            (period.1.since(period.0).0, ProgressStyle::with_template("{bar:40} {percent:>3}%  {msg}").expect("a valid template"));
        let bar = ProgressBar::new(length * variants.len() as u64).with_style(style).with_finish(ProgressFinish::AndClear);
        let run = |(done, Variant { settings, documents }): (u64, Variant)| {
            let declare = &|index: usize, service: &mut Service| fleet::declare(&documents[index], service);
            let scenario = Scenario { tenants, period, changes, declare, obstacle: class_obstacle, seed: self.seed };
            let progress = |now: Timestamp| {
                bar.set_position(done * length + now.since(period.0).0);
                bar.set_message(date(now));
            };
            Ok(Run { settings, outcome: replay(&scenario, &progress).map_err(failure)? })
        };
        (0..).zip(variants).map(run).collect()
    }
}

/// Reads one byte more than a trace may have. `-` is stdin.
fn read(file: &Path) -> io::Result<Vec<u8>> {
    let source: Box<dyn Read> = if file == Path::new("-") { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(file)?) };
    let mut bytes = Vec::new();
    source.take(trace::MAX_BYTES as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
}

/// The page's folder must be writable, and the page must not replace a trace or a document by mistake.
fn check_page(path: &Path) -> Result<(), Failure> {
    if path.exists() && path.extension().is_none_or(|end| end != "html" && end != "htm") {
        return Err(Failure::usage(format!("--html {}: it exists, and its name does not end in .html", path.display())));
    }
    WholeFile::begin(path, USUAL_MODE).map(drop).map_err(|error| Failure::usage(format!("--html {}: {error}", path.display())))
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Refused(why) => Failure::usage(why),
        Error::Broken(_) => Failure::failed(error.to_string()),
    }
}
