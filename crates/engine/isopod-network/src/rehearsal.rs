//! The isolation of a recovered server that has not taken over yet.
//!
//! Its table filters only what the host forwards. A container on the host's network or on a macvlan
//! would pass that, so the engine asks before it connects one. A reload of the host's firewall deletes
//! the table, so a file is the mark, and the table returns before any rule that masquerades.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;

use crate::error::{Error, Result};
use crate::links::BRIDGE_GROUP;
use crate::nft::{Batch, Direction, Hook, INET, Rule, ruleset};
use crate::teardown::REHEARSAL_TABLE;

const MARK: &str = "/var/lib/isopod/site/cut-off";
const CHAIN: &str = "forward";
const POD_BRIDGE: &str = "cni0";

/// Reports whether this host's containers are cut off.
pub fn is_rehearsal() -> Result<bool> {
    Ok(lock_mark()?.is_some())
}

/// Lets connections be forwarded only to this machine's own containers and pods.
pub fn cut_off() -> Result<()> {
    File::create(MARK).map_err(Error::system(format!("create {MARK}")))?;
    maintain()
}

/// Ends [`cut_off`].
pub fn reopen() -> Result<()> {
    let mark = lock_mark()?;
    without_table().commit("open the containers' route out")?;
    if mark.is_some() {
        std::fs::remove_file(MARK).map_err(Error::system(format!("delete {MARK}")))?;
    }
    Ok(())
}

/// Restores the table if this host is cut off.
pub(crate) fn maintain() -> Result<()> {
    let Some(_lock) = lock_mark()? else { return Ok(()) };
    if !ruleset::rules(INET, REHEARSAL_TABLE, Some(CHAIN))?.is_empty() {
        return Ok(());
    }

    let mut batch = without_table();
    batch.add_table();
    batch.add_chain(CHAIN, "filter", Hook::Forward, 0);
    for rule in [
        Rule::new().known_connection().accept(),
        Rule::new().in_group(Direction::Destination, BRIDGE_GROUP).accept(),
        Rule::new().interface(Direction::Destination, POD_BRIDGE).accept(),
        Rule::new().reject(),
    ] {
        batch.add_rule(CHAIN, &rule);
    }
    Ok(batch.commit("cut the containers off for a rehearsal")?)
}

/// Locks the mark, so that a host which is being reopened is not cut off again. Returns `None` if there is
/// none, and to a rootless engine, which may not write to it.
fn lock_mark() -> Result<Option<File>> {
    let lock = || {
        let file = File::options().write(true).open(MARK)?;
        file.lock()?;
        std::io::Result::Ok((file.metadata()?.nlink() > 0).then_some(file))
    };
    match lock() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            Ok(None)
        }
        locked => locked.map_err(Error::system(format!("lock {MARK}"))),
    }
}

/// Returns a batch that deletes the table. It adds it first, so that a missing one is no error.
fn without_table() -> Batch {
    let mut batch = Batch::new(INET, REHEARSAL_TABLE);
    batch.add_table();
    batch.delete_table();
    batch
}
