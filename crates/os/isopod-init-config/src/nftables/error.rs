//! The reasons why a firewall file is refused.

use std::io;

use super::parser::{MAX_FILES, MAX_NAME_BYTES, MAX_RULES};

/// A line that is invalid or not supported.
#[derive(Debug, thiserror::Error)]
#[error("{file}: line {line}")]
pub struct RulesetError {
    /// The file's path.
    pub file: String,
    /// The line's number, from 1.
    pub line: usize,
    /// The fault.
    #[source]
    pub reason: ParseError,
}

/// The fault of a line. Each variant's message says what it is.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ParseError {
    #[error(transparent)]
    UnreadableMainFile(io::Error),
    #[error("cannot read {path}")]
    UnreadableInclude { path: String, source: io::Error },
    #[error("include needs an absolute path without wildcards")]
    IncludePath,
    #[error("more than {MAX_FILES} files are included")]
    TooManyFiles,

    #[error("the file ends too early")]
    UnexpectedEnd,
    #[error("expected {expected}, found {found}")]
    Expected { expected: &'static str, found: String },
    #[error("unexpected {0}")]
    Unexpected(String),
    #[error("{0} is not supported here")]
    Unsupported(String),
    #[error("a word holds a NUL byte")]
    NulByte,
    #[error("a quote is not closed")]
    UnclosedQuote,
    #[error("a {{ is not closed")]
    UnclosedBrace,

    #[error("tables named isopod… are reserved")]
    ReservedTable,
    #[error("a name must have 1 to {MAX_NAME_BYTES} bytes")]
    NameLength,
    #[error("{0} is not defined above")]
    Undefined(String),
    #[error("{0} is not a priority")]
    Priority(String),
    #[error("the chain {chain} has a policy, but no hook")]
    PolicyWithoutHook { chain: String },
    #[error("the table has no regular chain {0}")]
    UnknownChain(String),

    #[error("{0} follows the verdict")]
    AfterVerdict(String),
    #[error("the table's family has no such field")]
    FieldOfOtherFamily,
    #[error("{0} is not a value of this field")]
    FieldValue(String),
    #[error("{0} is not a rate such as 5/second")]
    Rate(String),
    #[error("the burst is not a number")]
    Burst,
    #[error("a rule with a limit cannot have a set: jump to a chain with the limit")]
    LimitWithSet,

    #[error("a value is too long")]
    ValueTooLong,
    #[error("the prefix is too long")]
    LogPrefixTooLong,
    #[error("the set is too large")]
    SetTooLarge,
    #[error("the rule has too many matches, or too large a set after !=")]
    TooManyMatches,
    #[error("with its sets expanded, it is more than {MAX_RULES} rules")]
    RuleTooLarge,
    #[error("with its sets expanded, it has more than {MAX_RULES} rules")]
    TooManyRules,
}
