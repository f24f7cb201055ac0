//! A recovered server that has not taken over yet. It is a copy of production with all its credentials,
//! so its containers have no route out, and its agent makes no backups and sends nothing.
//!
//! Meanwhile the engine also keeps containers off the host's network and off macvlans.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_network::{cut_off, reopen};

use crate::{STATE_DIRECTORY, block_on, document, engine, store};

pub(crate) const PROBLEM: &str = "this server is a rehearsal: its containers have no route out, and it \
    makes no backups and sends no alerts. Once the old server is off, run `isopod site take-over`";

fn mark() -> PathBuf {
    Path::new(STATE_DIRECTORY).join("rehearsal.json")
}

/// Reports whether this server is a rehearsal.
pub(crate) fn is_on() -> Result<bool> {
    mark().try_exists().with_context(|| format!("cannot examine {}", mark().display()))
}

/// Cuts this server off, unless it has something that would be cut off too.
pub(crate) fn begin() -> Result<()> {
    if !is_on()? {
        let containers = block_on(engine(true).containers().list(true, &Default::default()))?;
        ensure!(
            containers.is_empty() && store::local()?.is_none(),
            "this server is in use, so it cannot be cut off for a rehearsal: take a new one, or add --take-over"
        );
        document::write(&mark(), &serde_json::Map::new())?;
    }
    Ok(cut_off()?)
}

/// Cuts a rehearsal off again after a reboot. Call it before the engine starts any container.
pub fn resume_rehearsal() -> Result<()> {
    // A rootless engine may be root in its own namespace, but cannot write to the site's directory.
    let is_system = rustix::fs::access(STATE_DIRECTORY, rustix::fs::Access::WRITE_OK).is_ok();
    if is_system && is_on()? { Ok(cut_off()?) } else { Ok(()) }
}

/// Restores the table, which a reload of the host's firewall deletes. Returns whether this server is
/// a rehearsal.
pub(crate) fn maintain() -> Result<bool> {
    let Some(_lock) = lock_mark()? else { return Ok(false) };
    cut_off()?;
    Ok(true)
}

/// Locks the mark, so that a server which is taking over is not cut off again. Returns `None` if this
/// server is no rehearsal.
fn lock_mark() -> Result<Option<File>> {
    if !is_on()? {
        return Ok(None);
    }
    let context = || format!("cannot lock {}", mark().display());
    let file = File::open(mark()).with_context(context)?;
    file.lock().with_context(context)?;
    Ok(is_on()?.then_some(file))
}

/// Makes this server production. Returns whether it was a rehearsal.
pub(crate) fn end() -> Result<bool> {
    let Some(_lock) = lock_mark()? else { return Ok(false) };
    // The mark goes last. While it exists, `status` fails and the command can be repeated.
    // An engine writes the table when it starts, so that comes first.
    block_on(engine(true).version())?;
    reopen()?;
    block_on(reconnect())?;
    std::fs::remove_file(mark()).with_context(|| format!("cannot delete {}", mark().display()))?;
    isopod_base::files::sync_directory(STATE_DIRECTORY.as_ref())?;
    Ok(true)
}

/// Restarts the containers that the engine has kept off their networks, and then those that share one's.
async fn reconnect() -> Result<()> {
    let client = engine(false);
    let mut macvlans = client.networks().list(&Default::default()).await?;
    macvlans.retain(|network| network.driver == "macvlan");

    let running = client.containers().list(false, &Default::default()).await?;
    let isolated = Vec::from_iter(running.iter().filter(|it| {
        it.host_config.network_mode == "host"
            || macvlans
                .iter()
                .any(|network| it.network_settings.networks.contains_key(&network.name))
    }));
    let guests = running.iter().filter(|guest| {
        let owner = guest.host_config.network_mode.strip_prefix("container:");
        owner.is_some_and(|owner| {
            let name = format!("/{owner}");
            isolated.iter().any(|it| it.id.starts_with(owner) || it.names.contains(&name))
        })
    });

    for container in isolated.iter().copied().chain(guests) {
        let restarted = client.containers().restart(&container.id, None).await;
        restarted.with_context(|| format!("cannot restart the container {:.12}", container.id))?;
    }
    Ok(())
}
