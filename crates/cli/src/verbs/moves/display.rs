//! Shows the progress of moves.

use std::collections::BTreeMap;

use indicatif::ProgressBar;
use roadstead_api::v1;

use super::document::{bar_line, is_done, is_ready, sentence, stage_name};
use super::troubles::News;
use crate::output::flags::Report;
use crate::verbs::waiting::Waiting;

/// The stage of a held migration that only lacks the switch.
const READY: &str = "Ready";
/// The maximum number of progress bars at a time.
const MAX_BARS: usize = 20;

/// Shows the progress of moves: as progress bars, or as a line for each new stage.
pub(super) struct Display {
    bars: Option<ProgressBar>,
    /// The stage and the text of each tenant's last line.
    stages: BTreeMap<String, (&'static str, String)>,
    news: News,
    report: Report,
}

impl Display {
    /// A display with progress bars for `--watch` on a terminal, and otherwise with lines.
    pub(super) fn new(waiting: Option<Waiting>, report: Report) -> Self {
        let bars = waiting.filter(|_| report.format.is_for_people()).and_then(Waiting::progress_bar);
        Self { bars, stages: BTreeMap::new(), news: News::default(), report }
    }

    /// Shows the present state of moves. `summary` is shown below the bars.
    pub(super) fn show(&mut self, migrations: &[v1::Migration], summary: &str) {
        let with_waits = self.bars.is_none();
        let news: String = migrations.iter().map(|migration| self.news.lines(migration, with_waits)).collect();
        if !news.is_empty() {
            self.print(&news);
        }
        if let Some(bars) = &self.bars {
            let is_active = |migration: &&v1::Migration| migration.stage() != v1::MigrationStage::Queued && !is_done(migration);
            let shown: Vec<&v1::Migration> = migrations.iter().filter(is_active).take(MAX_BARS).collect();
            let width = shown.iter().map(|migration| migration.tenant.chars().count()).max().unwrap_or(0);
            let lines: Vec<String> = shown.into_iter().map(|migration| bar_line(migration, width)).collect();
            return bars.set_message([lines, vec![summary.to_owned()]].concat().join("\n"));
        }
        for migration in migrations {
            let (stage, text) = stage_and_text(migration);
            if self.stages.get(&migration.tenant).is_none_or(|(shown, _)| *shown != stage) {
                self.print(&format!("tenant/{} {text}\n", migration.tenant));
                self.stages.insert(migration.tenant.clone(), (stage, text));
            }
        }
    }

    /// Prints no line for the present stage of a migration.
    pub(super) fn skip_stage(&mut self, migration: &v1::Migration) {
        self.stages.insert(migration.tenant.clone(), stage_and_text(migration));
    }

    /// Prints the last line about a move that has reached its goal, unless the tenant's last line has that text. `last` is the last known
    /// state: the migration may have ended, and its tenant become ready, since then.
    pub(super) fn conclude(&self, last: &v1::Migration, is_held: bool) {
        let text = match last.target.as_str() {
            _ if is_held => stage_and_text(last).1,
            _ if is_done(last) => sentence(&v1::Migration { unready: false, ..last.clone() }),
            "" => "has moved".to_owned(),
            target => format!("has moved to {target}"),
        };
        if self.stages.get(&last.tenant).is_none_or(|(_, shown)| *shown != text) {
            self.print(&format!("tenant/{} {text}\n", last.tenant));
        }
    }

    /// Prints a line for people.
    pub(super) fn print(&self, line: &str) {
        match &self.bars {
            Some(bars) => bars.suspend(|| self.report.text(line)),
            None => self.report.text(line),
        }
    }

    /// Removes the progress bars.
    pub(super) fn finish(&self) {
        if let Some(bars) = &self.bars {
            bars.finish_and_clear();
        }
    }
}

fn stage_and_text(migration: &v1::Migration) -> (&'static str, String) {
    if is_ready(migration) {
        (READY, format!("is ready for `roadstead migration switch {}`", migration.tenant))
    } else {
        (stage_name(migration.stage()), sentence(migration))
    }
}
