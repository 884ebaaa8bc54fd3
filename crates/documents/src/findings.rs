//! Collects the problems that the checks of one document find.

/// Problems of a document, each with its field and a message.
#[derive(Debug, Default)]
pub struct Findings(pub(crate) Vec<(String, String)>);

impl Findings {
    /// Adds a problem.
    pub fn add(&mut self, field: impl Into<String>, message: impl Into<String>) {
        self.0.push((field.into(), message.into()));
    }

    /// Whether there are no problems.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
