//! Gives every server the limited keys, the repositories' settings and the pushed files of the
//! cluster's applications, so that CI and `git push` work through any of them.
//!
//! The accounts' files stay what people and commands edit. Each server merges its changes since its
//! last exchange into the [`shared`] copy, and then brings its files into line with that.

mod exchange;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use isopod_app_source::{Access, Account, Pushes, Sources};
use isopod_kube_client::{Client, Query, Resource};
use isopod_kube_workload::MANAGER_LABEL;

use self::exchange::Progress;
use crate::Address;
use crate::server::{self, Policy};

const INTERVAL: Duration = Duration::from_secs(3);
/// The time after which an exchange is repeated without a change of the fingerprint, which misses
/// such changes as a new rule of sudo.
const REPETITION: Duration = Duration::from_secs(3600);
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The state of an application's files and shared copy. A change calls for another exchange.
#[derive(PartialEq)]
struct Fingerprint {
    /// The revision of the shared copy, if there is one.
    revision: Option<String>,
    /// The modification times of each account's files.
    times: Vec<[Option<SystemTime>; 2]>,
    /// `None` if they cannot be read, which the exchange reports.
    pushes: Option<Pushes>,
}

/// Each application's fingerprint before its last exchange, and the time at which the exchange is
/// repeated even without a change.
type Settled = BTreeMap<String, (Fingerprint, Instant)>;

/// Makes one exchange for a project, if this is root on one of several servers.
pub async fn share_pushes(project: &str) -> Result<()> {
    let address = Address::default();
    if !rustix::process::geteuid().is_root() || !address.is_local() {
        return Ok(());
    }
    if let Some(connection) = server::connect_here(&address, Policy::OwnOnly).await?
        && has_other_servers(&connection.client).await?
    {
        exchange::run(&connection.client, project).await?;
    }
    Ok(())
}

/// Keeps this server's files and the shared copies alike.
pub(super) async fn maintain(client: &Client) -> Infallible {
    let mut settled = Settled::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = Box::pin(round(client, &mut settled)).await {
            // The server reports an outage of its own API.
            tracing::debug!("cannot look for pushes to share: {error:#}");
        }
    }
}

async fn round(client: &Client, settled: &mut Settled) -> Result<()> {
    // A server with another data directory is not the one that pushes to this machine reach.
    if !rustix::process::geteuid().is_root()
        || !Address::default().kubeconfig_path().try_exists()?
    {
        return Ok(());
    }
    let revisions = shared::revisions(client).await?;
    let mut all = blocking(move || fingerprints(revisions)).await?;
    settled.retain(|name, (fingerprint, until)| {
        all.get(name) == Some(fingerprint) && Instant::now() < *until
    });
    all.retain(|name, _| !settled.contains_key(name));
    if all.is_empty() || !has_other_servers(client).await? {
        return Ok(());
    }

    for (name, fingerprint) in all {
        let pause = match exchange::run(client, &name).await {
            Ok(Progress::Done) => REPETITION,
            Ok(Progress::Later) => continue,
            Err(error) => {
                tracing::warn!(application = name, "cannot share keys and pushes: {error:#}");
                RETRY_DELAY
            }
        };
        settled.insert(name, (fingerprint, Instant::now() + pause));
    }
    Ok(())
}

/// Returns the fingerprint of each project that this machine or the cluster has anything of.
fn fingerprints(revisions: BTreeMap<String, String>) -> Result<BTreeMap<String, Fingerprint>> {
    let accounts = Account::all()?;
    let sources = Sources::of_root(&accounts)?;
    let mut names = BTreeSet::from_iter(revisions.keys().cloned().chain(sources.names()?));
    for account in &accounts {
        match Access::applications(account) {
            Ok(applications) => names.extend(applications),
            // An account with unreadable files must not hold up the others.
            Err(error) => {
                tracing::debug!("cannot list the applications of {}: {error:#}", account.name);
            }
        }
    }

    let fingerprint = |name: &String| Fingerprint {
        revision: revisions.get(name).cloned(),
        times: accounts.iter().map(|account| Access::times(account, name)).collect(),
        pushes: sources.pushes(name).ok(),
    };
    Ok(names.iter().map(|name| (name.clone(), fingerprint(name))).collect())
}

async fn has_other_servers(client: &Client) -> Result<bool> {
    let query = Query { labels: MANAGER_LABEL.into(), ..Query::default() };
    Ok(client.list(&Resource::NODES, &query).await?.len() > 1)
}

/// Works on files, which may be slow, apart from the server's other tasks.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}
