//! Field ownership across the versions of a resource.
//!
//! A manager's fields are paths in the version that it used, and a field may have another path in
//! another version. So paths are never translated: the objects are converted, and compared there.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use serde_json::Value;

use crate::managers::Entry;

use crate::{PatchError, Schema};

/// The versions of one resource. The implementation may call a webhook; this crate only awaits it.
pub trait Versions: Sync {
    /// A failed conversion, or a failed patch.
    type Error: From<PatchError> + Send;

    /// Returns the schema of an `apiVersion`, or `None` if the resource no longer has it.
    fn schema(&self, api_version: &str) -> Option<Schema<'_>>;

    /// Returns an object in a version that has a schema, without new defaults.
    fn convert(
        &self,
        object: &Value,
        api_version: &str,
    ) -> impl Future<Output = Result<Value, Self::Error>> + Send;
}

/// An object, and the version that it is in.
#[derive(Clone)]
pub(crate) struct Versioned<'a> {
    pub(crate) api_version: &'a str,
    pub(crate) object: Value,
}

impl Versioned<'_> {
    /// Converts the object. In its own version it stays as it is, with its zero values.
    pub(crate) async fn convert<'a, V: Versions>(
        self,
        versions: &V,
        api_version: &'a str,
    ) -> Result<Versioned<'a>, V::Error> {
        let object = match api_version == self.api_version {
            true => self.object,
            false => versions.convert(&self.object, api_version).await?,
        };
        Ok(Versioned { api_version, object })
    }
}

/// A resource whose versions all have the same fields.
pub(crate) struct Uniform<'a>(pub(crate) Schema<'a>);

impl Versions for Uniform<'_> {
    type Error = PatchError;

    fn schema(&self, _: &str) -> Option<Schema<'_>> {
        Some(self.0)
    }

    async fn convert(&self, object: &Value, _: &str) -> Result<Value, PatchError> {
        Ok(object.clone())
    }
}

/// Returns the result of a future that awaits only [`Uniform`].
pub(crate) fn finish_now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a uniform conversion never waits"),
    }
}

/// Returns the versions other than `own` in which some manager has fields.
pub(crate) fn others<'a>(entries: &'a [Entry], own: &str) -> BTreeSet<&'a str> {
    entries.iter().map(|entry| entry.api_version.as_str()).filter(|other| *other != own).collect()
}
