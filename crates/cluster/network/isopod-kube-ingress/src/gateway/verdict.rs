//! The reasons why a part of an object is not served, and the conditions that report them.

use isopod_kube_network::unknown_fields;
use isopod_kube_types::{Condition, OtherFields};

pub(super) const ACCEPTED: &str = "Accepted";
pub(super) const CONFLICTED: &str = "Conflicted";
pub(super) const PROGRAMMED: &str = "Programmed";
pub(super) const RESOLVED_REFS: &str = "ResolvedRefs";

/// The reason and the message of a condition that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Objection {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Objection {
    pub(super) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// Returns the objection to a field or a value that the controller cannot honour.
    pub(super) fn unsupported(what: impl std::fmt::Display) -> Self {
        Self::new("UnsupportedValue", format!("{what} is not supported"))
    }

    pub(super) fn with_reason(self, reason: &'static str) -> Self {
        Self { reason, ..self }
    }
}

/// Fails if an object has a field that this version does not know, since that may be a guard.
pub(super) fn require_known(place: &str, other: &OtherFields) -> Result<(), Objection> {
    unknown_fields(place, other).next().map_or(Ok(()), |field| Err(Objection::unsupported(field)))
}

/// Returns a condition that holds unless there is an objection. Its reason then repeats its type.
pub(super) fn condition(name: &str, objection: Option<&Objection>) -> Condition {
    match objection {
        Some(Objection { reason, message }) => Condition::new(name.into(), false, reason, message),
        None => Condition::new(name.into(), true, name, ""),
    }
}
