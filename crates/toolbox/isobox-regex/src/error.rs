//! Errors in an expression, in the words that users of the originals know.

/// An error in a regular expression. One pointer wide, as it passes through many hands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(Box<Reason>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Reason {
    message: String,
    offset: usize,
}

impl Error {
    pub(crate) fn new(offset: usize, message: impl Into<String>) -> Self {
        Self(Box::new(Reason { message: message.into(), offset }))
    }

    /// The offset in the expression, in bytes.
    #[must_use]
    pub fn offset(&self) -> usize {
        self.0.offset
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Error {}

/// A match that took more steps than [`crate::STEP_LIMIT`] allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooComplex;

impl std::fmt::Display for TooComplex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("backtracking limit exceeded")
    }
}

impl std::error::Error for TooComplex {}
