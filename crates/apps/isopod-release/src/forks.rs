//! The forks as the site's server sees them: the request for one, and their expiry.

use isopod_app::{Fork, is_fork};
use isopod_base::times::Timestamp;
use isopod_checkpoint::Checkpoints;

use crate::action::Directories;
use crate::error::Result;
use crate::lock::LockFiles;

/// The request of `fork`.
pub struct ForkRequest {
    /// The end of its name. The default is random.
    pub label: Option<String>,
    /// The instant of its data.
    pub start: Start,
    /// The time after which it is deleted.
    pub lifetime_s: u64,
    /// The application that gets its data after a scrub, which ends the fork.
    pub into: Option<String>,
}

/// The checkpoint from which a fork starts.
pub enum Start {
    /// A new one.
    Now,
    /// The last one before this time, with PostgreSQL's rows of that time if it keeps its log.
    Before(Timestamp),
    /// The one with this ID.
    Checkpoint(String),
}

/// Returns the forks that are to be deleted: those that have expired, or all if the disk is short.
///
/// One that a command has locked waits for the next call. On a short disk its release is canceled,
/// since a rehearsed migration may be what fills it.
pub fn expired(directories: Directories<'_>) -> Result<Vec<String>> {
    let mut expired = Vec::new();
    for name in directories.applications()?.into_iter().filter(|name| is_fork(name)) {
        // A record that cannot be read must not keep the others.
        let Ok(Some(record)) = directories.store(&name).and_then(|it| it.find()) else { continue };
        let Some(Fork { request_id, expires, .. }) = record.fork else { continue };

        let is_short = !Checkpoints::of(directories.data_root).can_spare(0);
        let is_wanted = Timestamp::parse(&expires).is_ok_and(|time| Timestamp::now() < time);
        let locks = LockFiles::new(directories.run_directory, &name);
        match locks.is_held() {
            true if is_short => locks.cancel(&request_id)?,
            false if is_short || !is_wanted => expired.push(name),
            true | false => {}
        }
    }
    Ok(expired)
}
