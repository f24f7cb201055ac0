//! Credentials that a build asks for once it knows which registries it needs.

use crate::RegistryAuth;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

type Answer = Pin<Box<dyn Future<Output = Option<RegistryAuth>> + Send>>;

/// Knows the credentials of a registry, or asks somebody.
#[derive(Clone)]
pub struct Keychain(Arc<dyn Fn(String) -> Answer + Send + Sync>);

impl Keychain {
    /// One that asks by a function, which is given the registry's domain.
    pub fn new<A>(ask: impl Fn(String) -> A + Send + Sync + 'static) -> Self
    where
        A: Future<Output = Option<RegistryAuth>> + Send + 'static,
    {
        Self(Arc::new(move |registry| Box::pin(ask(registry))))
    }

    /// Asks for the credentials of a registry, by its domain.
    pub async fn ask(&self, registry: String) -> Option<RegistryAuth> {
        (self.0)(registry).await
    }
}

impl fmt::Debug for Keychain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keychain")
    }
}
