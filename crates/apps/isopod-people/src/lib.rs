//! A site's people, their sessions, tokens and keys, and their sign-in.
//!
//! The crate says who a caller is. The site's server decides what that caller may do, and supplies the
//! [`Storage`] and the time. Every call may block. `DESIGN.md` has the promises.

mod accounts;
mod keys;
mod passkeys;
mod provider;
mod sign_in;
#[cfg(test)]
mod tests;
mod throttle;
mod tokens;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::Result;
use isopod_app_api::{Code, Problem};
use isopod_base::times::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use self::sign_in::SignedIn;
pub use self::throttle::Throttle;

/// One of the two stored documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Document {
    /// The people and the provider, which backups have.
    Accounts,
    /// The digests of all secrets. No backup has them, so a restore revives no token.
    Tokens,
}

/// The place of the documents, which all servers of a site share.
pub trait Storage: Send + Sync {
    /// Returns a document, or `null` if there is none. It may be up to a second old.
    fn read(&self, document: Document) -> Result<Value>;

    /// Replaces a document with the result of `edit`, atomically. `edit` is called again after a lost race.
    fn update(
        &self,
        document: Document,
        edit: &mut dyn FnMut(Value) -> Result<Value>,
    ) -> Result<()>;
}

/// The people of a site, as one server sees them.
pub struct People {
    storage: Box<dyn Storage>,
    ceremonies: sign_in::Ceremonies,
    /// The time at which this server last tried to store the use of each token or key.
    noted_uses: Mutex<BTreeMap<String, Timestamp>>,
}

/// The content of a [`Document`].
trait Content: Default + Serialize + DeserializeOwned {
    const DOCUMENT: Document;

    fn decode(value: Value) -> Result<Self> {
        Ok(serde_json::from_value::<Option<Self>>(value)?.unwrap_or_default())
    }
}

impl People {
    /// Returns the people that a storage holds.
    pub fn new(storage: impl Storage + 'static) -> Self {
        Self {
            storage: Box::new(storage),
            ceremonies: Default::default(),
            noted_uses: Mutex::default(),
        }
    }

    fn read<C: Content>(&self) -> Result<C> {
        C::decode(self.storage.read(C::DOCUMENT)?)
    }

    fn change<C: Content, T>(&self, edit: impl Fn(&mut C) -> Result<T>) -> Result<T> {
        let mut result = None;
        self.storage.update(C::DOCUMENT, &mut |value| {
            let mut content = C::decode(value)?;
            result = Some(edit(&mut content)?);
            Ok(serde_json::to_value(content)?)
        })?;
        Ok(result.expect("an update that succeeds has called its edit"))
    }
}

fn after(start: Timestamp, span: Duration) -> Timestamp {
    Timestamp::from_nanos(start.nanos() + i128::from(span.as_secs()) * 1_000_000_000)
}

fn unauthorized(message: impl Into<String>) -> Problem {
    Problem::new(Code::Unauthorized, message)
}

fn invalid(message: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, message)
}
