//! The result of one check.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Verdict {
    Passed,
    /// Tenants can run, but some of them may meet a limit.
    Warning,
    Failed,
    /// Nothing was tried, so nothing is known.
    Skipped,
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// What was checked, as in `dns` or `storage/gp3`.
    pub check: String,
    pub result: Verdict,
    /// What was observed, in one line.
    pub detail: String,
    /// The next step for people; never empty after a failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remedy: String,
    /// Whether the check has failed because the agent's image is too old for checks.
    #[serde(skip)]
    pub(super) has_old_image: bool,
}

impl Finding {
    pub(super) fn new(result: Verdict, check: &str, detail: impl AsRef<str>, remedy: &str) -> Self {
        let detail = detail.as_ref().split_whitespace().collect::<Vec<_>>().join(" ");
        Self { check: check.to_owned(), result, detail, remedy: remedy.to_owned(), has_old_image: false }
    }

    pub(super) fn passed(check: &str, detail: impl AsRef<str>) -> Self {
        Self::new(Verdict::Passed, check, detail, "")
    }

    pub(super) fn warning(check: &str, detail: impl AsRef<str>, remedy: &str) -> Self {
        Self::new(Verdict::Warning, check, detail, remedy)
    }

    pub(super) fn failed(check: &str, detail: impl AsRef<str>, remedy: &str) -> Self {
        Self::new(Verdict::Failed, check, detail, remedy)
    }

    pub(super) fn skipped(check: &str, why: impl AsRef<str>) -> Self {
        Self::new(Verdict::Skipped, check, why, "")
    }

    /// A check that is skipped because `other` has not passed.
    pub(super) fn needs(check: &str, other: &str) -> Self {
        Self::skipped(check, format!("needs `{other}`"))
    }
}
