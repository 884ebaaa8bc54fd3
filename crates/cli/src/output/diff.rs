//! Shows the difference of two texts line by line, like `diff -u`.

use similar::{ChangeTag, TextDiff};

use super::{Paint, paint};

/// Number of unchanged lines that are shown before and after a change.
const CONTEXT: usize = 3;
/// Time limit for finding the shortest difference. If the time is over, unchanged lines may be shown as changed.
const SEARCH_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

/// The changed lines with the lines around them; empty if the texts are equal.
#[must_use]
pub fn lines(old: &str, new: &str, colour: bool) -> String {
    let diff = TextDiff::configure().timeout(SEARCH_TIMEOUT).diff_lines(old, new);
    let mut text = String::new();
    for (index, hunk) in diff.grouped_ops(CONTEXT).iter().enumerate() {
        if index > 0 {
            text.push_str("...\n");
        }
        for change in hunk.iter().flat_map(|op| diff.iter_changes(op)) {
            let line = change.value().trim_end_matches('\n');
            text.push_str(&match change.tag() {
                ChangeTag::Equal => format!("  {line}"),
                ChangeTag::Delete => paint(&format!("- {line}"), Paint::Red, colour),
                ChangeTag::Insert => paint(&format!("+ {line}"), Paint::Green, colour),
            });
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_and_lines_around_them_are_shown() {
        let old = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\n";
        let new = "a\nB\nc\nd\ne\nf\ng\nh\ni\nj\nk\n";
        assert_eq!(lines(old, new, false), "  a\n- b\n+ B\n  c\n  d\n  e\n...\n  h\n  i\n  j\n+ k\n");
        assert_eq!(lines(old, old, false), "");
    }
}
