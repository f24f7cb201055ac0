//! The mark of a recovered server that has not taken over yet.
//!
//! Its table filters only what the host forwards. A container on the host's network or on a macvlan
//! would pass that, so the engine asks before it connects one.

use rustix::io::Errno;

use crate::error::Result;
use crate::nft::{INET, ruleset};
use crate::teardown::REHEARSAL_TABLE;

/// The answers of a kernel without nftables, and to a process that may not use it. No table can have
/// been written there.
const UNAVAILABLE: [Errno; 6] = [
    Errno::ACCESS,
    Errno::AFNOSUPPORT,
    Errno::INVAL,
    Errno::OPNOTSUPP,
    Errno::PERM,
    Errno::PROTONOSUPPORT,
];

/// Reports whether this host's containers are cut off.
pub fn is_rehearsal() -> Result<bool> {
    match ruleset::rules(INET, REHEARSAL_TABLE, None) {
        Err(error) if UNAVAILABLE.iter().any(|it| error.errno() == Some(it.raw_os_error())) => {
            Ok(false)
        }
        rules => Ok(!rules?.is_empty()),
    }
}
