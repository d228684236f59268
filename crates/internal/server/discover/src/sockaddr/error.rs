//! Errors of templates.

/// Error of parsing or evaluating a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TemplateError {
    /// The text is no template.
    #[error("it is no address template at character {at}: {what}")]
    Syntax {
        /// From 1.
        at: usize,
        /// Description of the error.
        what: String,
    },
    /// A function or another part of the template failed, or a limit was exceeded.
    #[error("{0}")]
    Failed(String),
}

impl TemplateError {
    pub(crate) fn failed(why: impl Into<String>) -> Self {
        Self::Failed(why.into())
    }
}
