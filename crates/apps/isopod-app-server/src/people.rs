//! The site's people for the routes: their storage, and the watch over a caller's credential.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use isopod_app::ACCOUNTS_FILE;
use isopod_app_api::{Caller, Code, Problem};
use isopod_base::times::Timestamp;
use isopod_people::{Document, People, Storage, Throttle};
use isopod_site::SharedDocument;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::{Machine, problem_of};

const TOKENS_FILE: &str = "access/tokens.json";
/// The threads that each kind of call may block. Strangers cause these calls, and must leave the other
/// threads to the engine's socket.
const THREADS_MAX: usize = 4;
/// The time after which a stream notices that its caller has lost a right.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const COPY_INTERVAL: Duration = Duration::from_secs(60);

/// [`People`] for asynchronous callers.
pub(crate) struct Registry {
    people: Arc<People>,
    pub(crate) throttle: Throttle,
    call_slots: Arc<Semaphore>,
    /// A provider that hangs must not hold up those who are signed in.
    sign_in_slots: Arc<Semaphore>,
}

/// The proof of a caller's rights, which may end at any time.
#[derive(Clone)]
pub(crate) enum Credential {
    /// The secret of a token or a session.
    Secret(String),
    /// A caller as the forced command of an SSH key has stated it.
    Key(Box<Caller>),
}

/// A credential, and the caller that it has stood for at the start of a request.
#[derive(Clone)]
pub(crate) struct Watch {
    pub(crate) registry: Arc<Registry>,
    pub(crate) credential: Credential,
    pub(crate) admitted: Caller,
}

struct Documents {
    accounts: SharedDocument,
    tokens: SharedDocument,
}

impl Registry {
    pub(crate) fn of(machine: &Machine) -> Self {
        let document = |file: &str, secret: &'static str| {
            SharedDocument::new(machine.data_root.join(file), machine.is_system.then_some(secret))
        };
        let documents = Documents {
            accounts: document(ACCOUNTS_FILE, "isopod-accounts"),
            tokens: document(TOKENS_FILE, "isopod-tokens").without_copy(),
        };
        Self {
            people: Arc::new(People::new(documents)),
            throttle: Throttle::default(),
            call_slots: Arc::new(Semaphore::new(THREADS_MAX)),
            sign_in_slots: Arc::new(Semaphore::new(THREADS_MAX)),
        }
    }

    /// Runs `work` with the present time, on a thread that may block.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&People, Timestamp) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run(&self.call_slots, work).await
    }

    /// The same for work that may wait for the provider.
    pub(crate) async fn call_provider<T: Send + 'static>(
        &self,
        work: impl FnOnce(&People, Timestamp) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.run(&self.sign_in_slots, work).await
    }

    /// Returns the caller that a credential stands for now.
    pub(crate) async fn identify(&self, credential: Credential) -> Result<Caller, Problem> {
        let identified = self.call(move |people, now| match credential {
            Credential::Secret(secret) => people.identify(&secret, now),
            Credential::Key(caller) => people.admit_key(*caller, now),
        });
        identified.await.map_err(for_stranger)
    }

    /// Reads the documents now and then. On a cluster that renews this server's copy, which its backups have.
    pub(crate) async fn keep_copies(&self) -> std::convert::Infallible {
        loop {
            if let Err(error) = self.call(|people, now| people.tokens(now)).await {
                // Each request that fails for it says so at a higher level.
                tracing::debug!("cannot read the accounts: {error:#}");
            }
            tokio::time::sleep(COPY_INTERVAL).await;
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        slots: &Arc<Semaphore>,
        work: impl FnOnce(&People, Timestamp) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let slot = Arc::clone(slots).acquire_owned().await?;
        let people = Arc::clone(&self.people);
        let blocking = move || {
            let _slot = slot;
            work(&people, Timestamp::now())
        };
        tokio::task::spawn_blocking(blocking).await?
    }
}

impl Watch {
    /// Fails if the credential has ended, its role has changed, or it can no longer be checked.
    pub(crate) async fn check(&self) -> Result<(), Problem> {
        if self.registry.identify(self.credential.clone()).await?.role == self.admitted.role {
            return Ok(());
        }
        Err(Problem::new(Code::Forbidden, "your role has changed"))
    }

    /// Returns once [`Self::check`] fails.
    pub(crate) async fn wait(self) -> Problem {
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            if let Err(problem) = self.check().await {
                return problem;
            }
        }
    }
}

impl Documents {
    fn of(&self, document: Document) -> &SharedDocument {
        match document {
            Document::Accounts => &self.accounts,
            Document::Tokens => &self.tokens,
        }
    }
}

impl Storage for Documents {
    fn read(&self, document: Document) -> Result<Value> {
        self.of(document).read()
    }

    fn update(
        &self,
        document: Document,
        edit: &mut dyn FnMut(Value) -> Result<Value>,
    ) -> Result<()> {
        self.of(document).update(edit)
    }
}

/// Describes an error for somebody who may be anybody. The cause of a failure names files and hosts of the
/// server, so only the log gets it.
pub(crate) fn for_stranger(error: anyhow::Error) -> Problem {
    let problem = problem_of(&error);
    if problem.code != Code::Failed {
        return problem;
    }
    tracing::error!("cannot check a caller: {}", problem.message);
    Problem::new(Code::Failed, "the server cannot check who you are: see the engine's log")
}
