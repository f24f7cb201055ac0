//! End-to-end tests of the binary: dispatch, and every command that the documentation shows.

mod build_cache;
mod compose;
mod dispatch;
mod documentation;
mod histories;
mod host;
mod init;
mod kills;
mod kubernetes;
mod machine;
mod private_host;
mod reference;
mod release;
mod released;
mod rootless;
mod shop;
mod site;
mod slow_link;
mod soak;
mod stock_host;
mod stored_cluster;
mod stored_data;
mod team;
mod upgrade;
mod users;
mod wireguard;

use std::path::PathBuf;

/// The binary under test: the one that `ISOPOD_BIN` names, else cargo's own.
fn isopod() -> PathBuf {
    std::env::var_os("ISOPOD_BIN")
        .map_or_else(|| env!("CARGO_BIN_EXE_isopod").into(), PathBuf::from)
}
