//! The CAs of clients, which a rotation replaces while the server runs.

use std::sync::Arc;

use tokio::sync::watch;

/// The current value of [`crate::Config::client_ca`], in PEM. Clones share it.
#[derive(Clone)]
pub(crate) struct ClientCa(Arc<watch::Sender<String>>);

impl ClientCa {
    pub(crate) fn new(pem: String) -> Self {
        Self(Arc::new(watch::Sender::new(pem)))
    }

    pub(crate) fn pem(&self) -> String {
        self.0.borrow().clone()
    }

    pub(crate) fn replace(&self, pem: &str) {
        self.0.send_if_modified(|current| std::mem::replace(current, pem.to_owned()) != pem);
    }

    /// Returns a receiver of the changes from now on.
    pub(crate) fn changes(&self) -> watch::Receiver<String> {
        self.0.subscribe()
    }
}
