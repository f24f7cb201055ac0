//! One exchange between a server's files and the shared copy of an application's pushes.

use std::fs::File;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_app_source::{Access, Account, Snapshot, Source, Sources};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::PREVIEW_INFIX;
use isopod_compose::normalize_name;
use isopod_kube_client::{Client, Query, Resource, default_data_directory};
use isopod_kube_join::state;
use serde::{Deserialize, Serialize};

use super::blocking;
use super::shared::Shared;
use crate::Address;
use crate::compose::history::RECORD_TYPE;
use crate::compose::{status_of, warn};

pub(super) enum Progress {
    Done,
    /// The application is not on the cluster, or somebody else is changing it.
    Later,
}

/// A snapshot with its generation. On disk it holds the server's files as its last exchange has left
/// them, which is the base of the next three-way merge.
#[derive(Default, Serialize, Deserialize)]
struct Checkpoint {
    /// The generation of the shared copy, or 0 before the first exchange.
    generation: u64,
    snapshot: Snapshot,
}

/// The server's side of an exchange.
struct Local {
    name: String,
    path: PathBuf,
    _lock: File,
    sources: Sources,
    base: Checkpoint,
    now: Snapshot,
    /// The accounts that take part.
    accounts: Vec<Account>,
    /// The faults of single accounts, which stop nothing else.
    faults: Vec<String>,
}

/// Merges this server's changes into an application's shared copy, and then applies the result here.
pub(super) async fn run(client: &Client, name: &str) -> Result<Progress> {
    ensure!(!name.is_empty() && normalize_name(name) == name, "invalid project name {name:?}");
    let path = default_data_directory().join("pushes").join(format!("{name}.json"));
    let is_deployed = has_record(client, name).await?;
    let is_known =
        is_deployed || path.try_exists()? || Shared::read(client, name).await?.is_stored();
    if !is_known {
        return Ok(Progress::Later);
    }

    let own_name = name.to_owned();
    let local = blocking(move || Local::open(own_name, path)).await?;
    let mut shared = Shared::read(client, name).await?;
    let is_preview = name.contains(PREVIEW_INFIX);
    let was_pushed = local.base.snapshot.pushes.last.is_some();
    let is_gone = local.now.pushes.last.is_none() || !shared.is_stored();
    if is_preview && !is_deployed && was_pushed && is_gone {
        // Its branch was deleted, here or through another server.
        shared.delete(client).await?;
        return blocking(move || local.delete()).await;
    }

    let known = shared.content.snapshot.clone();
    let local = blocking(move || local.read_accounts(&known)).await?;
    match publish(client, &local, &mut shared).await {
        Err(error) if status_of(&error) == Some(409) => return Ok(Progress::Later),
        published => published?,
    }

    // The keys come first, so that no fault of the files delays a revocation.
    let wanted = Checkpoint {
        generation: shared.content.generation,
        snapshot: shared.content.snapshot.clone(),
    };
    let mut local = blocking(move || local.write_accounts(wanted)).await?;
    let faults = std::mem::take(&mut local.faults);
    let progress = fetch(client, local, shared).await?;
    ensure!(faults.is_empty(), faults.join("; "));
    Ok(progress)
}

async fn has_record(client: &Client, name: &str) -> Result<bool> {
    let labels = Address::default().query(name).labels;
    let query = Query { labels, ..Query::with_fields(format!("type={RECORD_TYPE}")) };
    Ok(!client.list(&Resource::SECRETS, &query).await?.is_empty())
}

/// Stores this server's changes in the shared copy.
async fn publish(client: &Client, local: &Local, shared: &mut Shared) -> Result<()> {
    let before = shared.content.snapshot.clone();
    // A copy from a restored snapshot of the cluster must not bring a revoked key back.
    let is_behind = shared.content.generation < local.base.generation;
    let base = if is_behind { &before } else { &local.base.snapshot };
    shared.content.snapshot.merge(base, &local.now);
    if shared.content.snapshot == before && !is_behind {
        return Ok(());
    }

    // The store keeps its objects in memory, so previews have their files only where they were pushed.
    let is_preview = local.name.contains(PREVIEW_INFIX);
    if !is_preview
        && let Some(version) = last_version(&shared.content.snapshot)
        && Some(version) != last_version(&before)
    {
        let version = version.to_owned();
        upload_files(client, local, shared, version).await?;
    }
    if !shared.is_stored() {
        // A server that was away may still have a deleted preview of the same name. Starting at the
        // present time puts the new copy ahead of the old preview's generation.
        shared.content.generation = Timestamp::now().seconds().unsigned_abs();
    }
    shared.content.generation = shared.content.generation.max(local.base.generation) + 1;
    shared.save(client).await
}

fn last_version(snapshot: &Snapshot) -> Option<&str> {
    snapshot.pushes.last.as_ref().map(|deployment| deployment.version.as_str())
}

/// Replaces the shared files by those of a version.
async fn upload_files(
    client: &Client,
    local: &Local,
    shared: &mut Shared,
    version: String,
) -> Result<()> {
    let (sources, name) = (local.sources.clone(), local.name.clone());
    if let Some(archive) = blocking(move || sources.pack(&name, &version)).await? {
        return shared.upload(client, &archive).await;
    }

    warn(format!(
        "the files of {0} are over 16 MiB, so `up -p {0}` needs a push on other servers",
        local.name
    ));
    // An empty upload removes the files of the version before, which must not pass for this one's.
    shared.upload(client, &[]).await
}

/// Gives this server the deployments that were pushed to others.
async fn fetch(client: &Client, local: Local, shared: Shared) -> Result<Progress> {
    let pushes = &shared.content.snapshot.pushes;
    if *pushes == local.now.pushes {
        return Ok(Progress::Done);
    }
    let Some(last) = &pushes.last else { return Ok(Progress::Done) };
    let Some(source) = local.open_unchanged_source()? else { return Ok(Progress::Later) };

    // If the version cannot be examined, the cost is only a needless download.
    let has_files = source.version(&last.version).exists();
    let archive = if has_files { None } else { shared.download(client).await? };
    let pushes = pushes.clone();
    blocking(move || {
        let mut local = local;
        source.adopt(pushes.clone(), archive.as_deref())?;
        local.base.snapshot.pushes = pushes;
        state::write(&local.path, &local.base)?;
        Ok(Progress::Done)
    })
    .await
}

impl Local {
    /// Takes the lock that allows one exchange at a time on this machine, and reads the local state.
    fn open(name: String, path: PathBuf) -> Result<Self> {
        let directory = path.parent().unwrap_or(&path);
        state::create_directory(directory)?;
        let lock = File::open(directory).and_then(|file| file.lock().map(|()| file));
        let lock = lock.with_context(|| format!("cannot lock {}", directory.display()))?;

        let accounts = Account::all()?;
        let sources = Sources::of_root(&accounts)?;
        let now = Snapshot { pushes: sources.pushes(&name)?, ..Snapshot::default() };
        let base = state::read(&path)?.unwrap_or_default();
        Ok(Self { name, path, _lock: lock, sources, base, now, accounts, faults: Vec::new() })
    }

    /// Keeps only the accounts that take part, and adds their access to `now`.
    fn read_accounts(mut self, shared: &Snapshot) -> Result<Self> {
        // Each refusal by sudo is logged, so only accounts that have a part in this are tried.
        self.accounts.retain(|account| {
            // Unreadable files are reported below, if the shared copy has keys of the account.
            let has_any = Access::applications(account).is_ok_and(|all| all.contains(&self.name));
            (has_any || shared.accounts.contains_key(&account.name)) && account.is_administrator()
        });
        for account in &self.accounts {
            match Access::read(account, &self.name) {
                Ok(access) => drop(self.now.accounts.insert(account.name.clone(), access)),
                Err(error) => self.faults.push(format!("{}: {error:#}", account.name)),
            }
        }
        Ok(self)
    }

    /// Gives the accounts the access of the shared copy, and saves the result as the next base.
    fn write_accounts(mut self, mut shared: Checkpoint) -> Result<Self> {
        for account in &self.accounts {
            let Some(mut access) = self.now.accounts.remove(&account.name) else { continue };
            let wanted = shared.snapshot.accounts.remove(&account.name).unwrap_or_default();
            if let Err(error) = access.change_to(&wanted, account, &self.name) {
                self.faults.push(format!("{}: {error:#}", account.name));
            }
            self.base.snapshot.accounts.insert(account.name.clone(), access);
        }

        self.base.generation = shared.generation;
        self.base.snapshot.pushes.clone_from(&self.now.pushes);
        state::write(&self.path, &self.base)?;
        Ok(self)
    }

    /// Returns `None` if a push is under way, or has ended since the exchange began.
    fn open_unchanged_source(&self) -> Result<Option<Source>> {
        let Some(source) = self.sources.open_if_idle(&self.name)? else { return Ok(None) };
        Ok((source.pushes()? == self.now.pushes).then_some(source))
    }

    fn delete(self) -> Result<Progress> {
        let Some(source) = self.open_unchanged_source()? else { return Ok(Progress::Later) };
        source.delete()?;
        std::fs::remove_file(&self.path)?;
        Ok(Progress::Done)
    }
}
