//! The results of replays as one HTML file with plots. It has no script, and loads nothing.

use roadstead_core::model::Timestamp;
use roadstead_replay::Sample;

use super::report::{Grid, Results, Run, date};

const STYLE: &str = "\
    :root{color-scheme:light dark;font:15px/1.5 system-ui,sans-serif}body{max-width:72rem;margin:2rem auto;padding:0 1rem}\
    h2,figcaption{font-size:1.05rem;font-weight:600}section{overflow-x:auto}table{border-collapse:collapse;font-variant-numeric:tabular-nums}\
    th,td{padding:.3rem 1.5rem .3rem 0;text-align:left;border-bottom:1px solid #8884}th{font-size:.8rem;opacity:.7}\
    .plots{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(26rem,100%),1fr));gap:1.5rem;margin:1.5rem 0}figure{margin:0}\
    text{fill:currentColor;font-size:12px;opacity:.7}line{stroke:#8884}polyline{fill:none;stroke-width:2}.key{margin-right:1.5rem}";
/// The size of a plot without its labels.
const WIDTH: f64 = 440.0;
const HEIGHT: f64 = 180.0;
/// The gaps between the labels of an axis.
const GAPS: u64 = 4;
/// A date stands where its day begins.
const DAY_MS: u64 = 24 * 3_600_000;
const DASHES: [&str; 3] = ["none", "7 3", "2 3"];

pub(super) fn page(results: &Results) -> String {
    let mut tables = results.grids().into_iter().map(table);
    let (summary, details) = (tables.next().unwrap_or_default(), tables.collect::<String>());
    let remarks: String = results.remarks().map(|remark| format!("<p>{}</p>", escaped(&remark))).collect();
    let key = |(index, run): (usize, &Run)| {
        format!("<span class=key><svg width=30 height=10>{}</svg> {}</span> ", curve(index, "0,5 30,5"), escaped(&run.name()))
    };
    let keys: String = results.runs.iter().filter(|run| !run.settings.is_empty()).enumerate().map(key).collect();
    let plots = [
        plot(results, "Tenants in own clusters", |it| it.own),
        plot(results, "Tenants in rented clusters", |it| it.rented),
        plot(results, "Rented nodes", |it| it.nodes),
        plot(results, &format!("Bill so far {}", results.runs[0].outcome.currency), |it| it.bill / 1_000_000),
        plot(results, "Tenants that have waited so far", |it| it.waited),
        plot(results, "Tenants without a place", |it| it.pending),
    ]
    .concat();
    format!(
        "<!doctype html>\n<html lang=en><meta charset=utf-8><meta name=viewport content='width=device-width'><title>Roadstead replay</title>\n\
         <style>{STYLE}</style>\n<h1>Roadstead replay</h1><p>{}</p>{remarks}\n{summary}<p>{keys}</p><div class=plots>{plots}</div>\n{details}</html>\n",
        results.headline()
    )
}

fn table(Grid { title, headings, rows }: Grid) -> String {
    let row = |cells: &Vec<String>| format!("<tr><td>{}\n", cells.iter().map(|cell| escaped(cell)).collect::<Vec<_>>().join("<td>"));
    format!(
        "<section><h2>{title}</h2><table><tr><th>{}\n{}</table></section>\n",
        headings.join("<th>"),
        rows.iter().map(row).collect::<String>()
    )
}

fn plot(results: &Results, title: &str, value: fn(&Sample) -> u64) -> String {
    let (start, length, title) = (results.period.0, results.period.1.since(results.period.0).0, escaped(title));
    let step = round_step(results.runs.iter().flat_map(|run| &run.outcome.samples).map(value).max().unwrap_or(0));
    let (x, y) = (
        |at: Timestamp| WIDTH * at.since(start).0 as f64 / length as f64,
        |value: u64| HEIGHT * (1.0 - value as f64 / (GAPS * step) as f64),
    );
    let labels = (0..=GAPS).map(|gap| {
        let (at, value) = (Timestamp(start.0 + length * gap / GAPS / DAY_MS * DAY_MS), gap * step);
        let (x, y, day) = (x(at), y(value), date(at));
        format!(
            "<line x2='{WIDTH}' y1='{y}' y2='{y}'/><text x='-8' y='{y}' dy='4' text-anchor='end'>{value}</text>\
             <text x='{x:.0}' y='{HEIGHT}' dy='22' text-anchor='middle'>{day}</text>"
        )
    });
    let points = |run: &Run| run.outcome.samples.iter().map(|it| format!("{:.1},{:.1} ", x(it.at), y(value(it)))).collect::<String>();
    let shapes: String = labels.chain(results.runs.iter().enumerate().map(|(index, run)| curve(index, &points(run)))).collect();
    let frame = format!("-70 -15 {} {}", WIDTH + 110.0, HEIGHT + 45.0);
    format!("<figure><figcaption>{title}</figcaption><svg viewBox='{frame}' role=img aria-label=\"{title}\">{shapes}</svg></figure>\n")
}

/// The smallest round distance of labels with which an axis reaches `highest`.
fn round_step(highest: u64) -> u64 {
    let least = highest.div_ceil(GAPS).max(1);
    least.next_multiple_of(10_u64.pow(least.ilog10()))
}

/// Hues that are 137 degrees apart never repeat. Dashes tell curves apart that lie on each other.
fn curve(run: usize, points: &str) -> String {
    format!("<polyline stroke='hsl({} 65% 50%)' stroke-dasharray='{}' points='{points}'/>", 215 + 137 * run, DASHES[run % DASHES.len()])
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}
