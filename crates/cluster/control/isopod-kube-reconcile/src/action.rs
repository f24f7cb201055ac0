//! The requests that reconcilers ask a driver to make, as data.

use serde_json::Value;

use crate::Key;

/// An HTTP method that changes something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// A POST.
    Create,
    /// A PUT.
    Update,
    /// A JSON merge patch.
    Patch,
    /// A DELETE, whose body is a `DeleteOptions`.
    Delete,
}

/// An Event to record about the reconciled object.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The `apiVersion`, `kind`, name and UID of the object.
    pub regarding: Value,
    /// Whether the type is `Warning`.
    pub is_warning: bool,
    /// The reason.
    pub reason: &'static str,
    /// The message.
    pub message: String,
}

/// A write to the API server.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    /// The method.
    pub verb: Verb,
    /// The object. The name is empty if the server generates it, or if a collection is deleted.
    pub key: Key,
    /// The subresource, or empty.
    pub subresource: &'static str,
    /// The URL path.
    pub path: String,
    /// The body.
    pub body: Value,
    /// Whether it is skipped after an earlier write of the plan has failed.
    pub needs_success: bool,
    /// The Event for a success. The written object's name replaces `{}` in its message.
    pub on_success: Option<Event>,
    /// The Event for a failure. The error replaces `{}` in its message.
    pub on_failure: Option<Event>,
}

impl Write {
    /// Whether it may run at the same time as the write before it.
    pub fn is_batched_with(&self, previous: &Self) -> bool {
        self.verb == previous.verb && self.key.kind == "Pod" && previous.key.kind == "Pod"
    }
}

/// A question that the cache cannot answer. The reconciler runs again with the answer.
#[derive(Debug, Clone, PartialEq)]
pub enum Query {
    /// A GET of this path.
    Get(String),
    /// A POST that stores nothing, such as a TokenRequest.
    Post(String, Value),
    /// A certificate for the `spec` of a CertificateSigningRequest, as base64 of PEM.
    Sign(Value),
}

/// A request that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The HTTP status, or 0 if there was no answer.
    pub code: u16,
    /// The server's message.
    pub message: String,
}

/// The result of a request.
pub type Answer = Result<Value, Failure>;
