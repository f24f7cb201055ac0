//! The member's state, and the background tasks that run while it is in a swarm.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use isopod_kube_client::{Client, Config};
use isopod_swarm_model::{Error, Result};
use tokio::net::UnixListener;
use tokio::sync::OnceCell;
use tokio::task::JoinSet;

use crate::events::Events;
use crate::member::{Member, Paths};
use crate::store::Store;
use crate::{
    attachments, autolock, encryption, events, http, leases, lock, plugins, process, reconciler,
    roles,
};

const NOT_A_MANAGER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
const NOT_A_MEMBER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

/// The process's shared state.
pub(crate) struct Daemon {
    pub(crate) paths: Paths,
    pub(crate) events: Events,
    /// Held by whoever changes the membership, the role or the sealed keys.
    pub(crate) transition: tokio::sync::Mutex<()>,
    /// Held by a write that checks other objects first, such as the ports of other services.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// Shared by the requests that change a container's networks, and exclusive to the sweep.
    pub(crate) attaching: tokio::sync::RwLock<()>,
    state: Mutex<State>,
    tasks: Mutex<JoinSet<()>>,
}

/// Docker's `LocalNodeState`.
#[derive(Clone)]
pub(crate) enum State {
    Inactive,
    Locked(Member),
    Active(Arc<Session>),
    /// The membership cannot be read.
    Failed(Error),
}

/// An active membership.
pub(crate) struct Session {
    pub(crate) member: Member,
    /// The last time that a worker got no answer for its list of networks.
    pub(crate) timed_out: Mutex<Option<Instant>>,
    kubeconfig: std::path::PathBuf,
    store: OnceCell<Store>,
}

/// Resumes the membership, and serves the engine's requests.
pub(crate) async fn run(paths: Paths) -> io::Result<Infallible> {
    let daemon = Arc::new(Daemon {
        paths,
        events: Events::default(),
        transition: Default::default(),
        writing: Default::default(),
        attaching: Default::default(),
        state: Mutex::new(State::Inactive),
        tasks: Mutex::default(),
    });

    match Member::load(&daemon.paths) {
        Ok(None) => {}
        Ok(Some(member)) if autolock::is_sealed(&daemon.paths) => {
            process::stop_all(&daemon.paths, rustix::process::Signal::TERM).await;
            autolock::forget_keys(&daemon.paths);
            daemon.set_state(State::Locked(member));
        }
        Ok(Some(member)) => daemon.activate(member),
        Err(error) => daemon.set_state(State::Failed(error)),
    }

    let (_directory, path) = daemon.paths.socket("api.sock")?;
    // An earlier member's socket may be there. If it cannot be removed, binding fails.
    std::fs::remove_file(&path).ok();
    let listener = UnixListener::bind(path)?;
    let connection = |stream| http::serve(Arc::clone(&daemon), stream);
    Ok(isopod_http::server::serve_forever(listener, usize::MAX, connection).await)
}

impl Daemon {
    pub(crate) fn state(&self) -> State {
        lock(&self.state).clone()
    }

    fn set_state(&self, state: State) {
        *lock(&self.state) = state;
    }

    /// Starts the tasks of a membership.
    pub(crate) fn activate(self: &Arc<Self>, member: Member) {
        let session = Arc::new(Session::new(&self.paths, member));
        let mut tasks = lock(&self.tasks);
        tasks.spawn(process::keep_running(self.paths.clone(), session.member.clone()));
        tasks.spawn(roles::follow(Arc::clone(self), Arc::clone(&session)));
        tasks.spawn(attachments::sweep(Arc::clone(self)));
        tasks.spawn(leases::follow(self.paths.clone(), Arc::clone(&session)));
        tasks.spawn(plugins::report(self.paths.clone(), Arc::clone(&session)));
        if session.member.is_manager {
            tasks.spawn(reconciler::run(Arc::clone(&session)));
            tasks.spawn(encryption::follow(self.paths.clone(), Arc::clone(&session)));
            tasks.spawn(events::collect(Arc::clone(self), Arc::clone(&session)));
            tasks.spawn(autolock::follow(Arc::clone(self), Arc::clone(&session)));
        }
        self.set_state(State::Active(session));
    }

    /// Ends the tasks of the membership. The cluster's process keeps running.
    pub(crate) async fn deactivate(&self) {
        let mut tasks = std::mem::take(&mut *lock(&self.tasks));
        tasks.shutdown().await;
    }

    pub(crate) fn set_inactive(&self) {
        self.set_state(State::Inactive);
    }

    /// Returns the swarm's objects, or says why this node cannot serve them.
    pub(crate) async fn manager(&self) -> Result<Store> {
        let message = match self.state() {
            State::Active(session) if session.member.is_manager => {
                let store = tokio::time::timeout(Duration::from_secs(20), session.store()).await;
                let cause =
                    || format!("the manager has not started: {}", process::last_words(&self.paths));
                return store.map_err(|_| Error::new(503, cause()));
            }
            State::Active(_) => NOT_A_MANAGER,
            State::Inactive => NOT_A_MEMBER,
            State::Locked(_) => LOCKED,
            State::Failed(error) => return Err(error),
        };
        Err(Error::new(503, message))
    }

    pub(crate) fn is_manager(&self) -> bool {
        matches!(self.state(), State::Active(session) if session.member.is_manager)
    }
}

impl Session {
    pub(crate) fn new(paths: &Paths, member: Member) -> Self {
        Self {
            kubeconfig: paths.kubeconfig(member.is_manager),
            member,
            timed_out: Mutex::default(),
            store: OnceCell::new(),
        }
    }

    /// Waits until the cluster's process has written its credentials.
    pub(crate) async fn store(&self) -> Store {
        let connect = async || loop {
            let config = Config::load(Some(&self.kubeconfig), None);
            match config.and_then(|config| Client::new(&config, "isopod-swarm")) {
                Ok(client) => return Store { client },
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        };
        self.store.get_or_init(connect).await.clone()
    }
}
