//! Checks the links between Markdown pages: each link must lead to an existing file and heading, and every page must be reachable from
//! the manual's index.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::command::root;
use crate::step::{Outcome, Step};

/// Files and folders that contain the pages.
const PLACES: [&str; 5] = ["README.md", "SECURITY.md", "deploy", "docs", "examples"];
const START: &str = "docs/README.md";
/// The most links that a reader has to follow from [`START`] to any page.
const MAX_LINKS: usize = 2;

/// The step `links`: fails if a link is broken or a page cannot be reached.
pub(crate) fn check(step: &Step) -> Result<Outcome> {
    let root = root().canonicalize().context("failed to resolve the workspace's root")?;
    let mut pages = BTreeMap::new();
    for place in PLACES {
        read_pages(&root, Path::new(place), &mut pages)?;
    }
    let mut problems = Vec::new();
    let mut targets: BTreeMap<&Path, Vec<PathBuf>> = BTreeMap::new();
    for (path, page) in &pages {
        for link in &page.links {
            match resolve(&root, &pages, path, &link.url) {
                Ok(target) => targets.entry(path).or_default().push(target),
                Err(why) => problems.push(format!("{}:{}: {}: {why}", path.display(), link.line, link.url)),
            }
        }
    }
    let reached = reachable(&targets);
    let unreached = pages.keys().filter(|path| !reached.contains(path.as_path()));
    problems.extend(unreached.map(|path| format!("{}: more than {MAX_LINKS} links away from {START}", path.display())));
    for problem in &problems {
        step.log(problem)?;
    }
    Ok(match problems.first() {
        None => Outcome::ok(""),
        Some(first) => Outcome::failed(format!("{} problems, the first: {first}", problems.len())),
    })
}

/// Reads the page `path`, or all pages below the folder `path`. `path` is relative to the root.
fn read_pages(root: &Path, path: &Path, pages: &mut BTreeMap<PathBuf, Page>) -> Result<()> {
    let full = root.join(path);
    let failed = || format!("failed to read {}", path.display());
    if full.is_dir() {
        for entry in full.read_dir().with_context(failed)? {
            read_pages(root, &path.join(entry.with_context(failed)?.file_name()), pages)?;
        }
    } else if path.extension().is_some_and(|extension| extension == "md") {
        pages.insert(path.to_owned(), Page::parse(&std::fs::read_to_string(full).with_context(failed)?));
    }
    Ok(())
}

struct Link {
    line: usize,
    url: String,
}

#[derive(Default)]
struct Page {
    /// Links without a scheme. They lead to files of this repository.
    links: Vec<Link>,
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let mut heading = None;
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Heading { .. }) => heading = Some(String::new()),
                Event::Text(piece) | Event::Code(piece) => {
                    if let Some(heading) = &mut heading {
                        heading.push_str(&piece);
                    }
                }
                Event::End(TagEnd::Heading(_)) => page.add_anchor(&heading.take().unwrap_or_default()),
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) if !dest_url.contains("://") => {
                    page.links.push(Link { line: text[..range.start].matches('\n').count() + 1, url: dest_url.into_string() });
                }
                _ => {}
            }
        }
        page
    }

    /// Adds the anchor that GitHub creates for a heading. Anchors of repeated headings end with a number.
    fn add_anchor(&mut self, heading: &str) {
        let kept = heading.chars().filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'));
        let anchor = kept.collect::<String>().to_lowercase().replace(' ', "-");
        let numbered = (1..).map(|number| format!("{anchor}-{number}"));
        let free = std::iter::once(anchor.clone()).chain(numbered).find(|anchor| !self.anchors.contains(anchor));
        self.anchors.extend(free);
    }
}

/// The existing file that a link on the page `from` leads to, relative to the root.
fn resolve(root: &Path, pages: &BTreeMap<PathBuf, Page>, from: &Path, url: &str) -> Result<PathBuf, &'static str> {
    let (file, anchor) = url.split_once('#').unwrap_or((url, ""));
    let path = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    let full = root.join(path).canonicalize().map_err(|_| "no such file")?;
    let target = full.strip_prefix(root).map_err(|_| "outside of the repository")?;
    let has_anchor = anchor.is_empty() || pages.get(target).is_some_and(|page| page.anchors.contains(anchor));
    if has_anchor { Ok(target.to_owned()) } else { Err("no such heading") }
}

/// All files that can be reached from [`START`] over at most [`MAX_LINKS`] links.
fn reachable(targets: &BTreeMap<&Path, Vec<PathBuf>>) -> BTreeSet<PathBuf> {
    let mut reached = BTreeSet::from([PathBuf::from(START)]);
    let mut queue = VecDeque::from([(PathBuf::from(START), 0)]);
    while let Some((page, distance)) = queue.pop_front() {
        if distance == MAX_LINKS {
            continue;
        }
        for target in targets.get(page.as_path()).into_iter().flatten() {
            if reached.insert(target.clone()) {
                queue.push_back((target.clone(), distance + 1));
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_get_the_anchors_of_github() {
        let page = Page::parse("# What: the `ClusterRole`\n## A\n## A\n```sh\n# no heading\n```\n");
        assert_eq!(page.anchors.iter().map(String::as_str).collect::<Vec<_>>(), ["a", "a-1", "what-the-clusterrole"]);
    }

    #[test]
    fn links_in_code_and_to_other_sites_are_ignored() {
        let page = Page::parse("a\n\n[b](b.md#c) `[d](d.md)` [e](https://example.com)\n");
        assert_eq!(page.links.iter().map(|link| (link.line, link.url.as_str())).collect::<Vec<_>>(), [(3, "b.md#c")]);
    }
}
