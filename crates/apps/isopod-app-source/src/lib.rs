//! All that a server keeps for `git push` and `up -`: the pushed files, the repositories and the
//! limited SSH keys. They are files of accounts, since sshd and Git read them.
//!
//! A [`Bundle`] takes the files of one application to another machine, and a [`Snapshot`] keeps them
//! alike on the servers of a cluster. The crate's items are plumbing between isopod's crates.
//!
//! ```
//! assert!(isopod_app_source::check_name("shop").is_ok());
//! assert!(isopod_app_source::check_name("shop--preview").is_err());
//! ```

mod access;
mod account;
mod bundle;
mod keys;
mod repository;
mod snapshot;
mod source;
mod tree;

use isopod_app::PREVIEW_INFIX;
use isopod_compose::normalize_name;

pub use {
    access::Access,
    account::Account,
    bundle::Bundle,
    keys::{AuthorizedKeys, LimitedKey, PublicKey},
    repository::{Repository, git},
    snapshot::Snapshot,
    source::{AcceptedPush, Deployment, Pushes, Source, Sources, Tip},
    tree::{PACKED_BYTES_MAX, Version},
};

/// Fails unless a name can be an application's. Those of previews are reserved.
pub fn check_name(name: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        !name.is_empty() && normalize_name(name) == name && !name.contains(PREVIEW_INFIX),
        "invalid name {name:?}: expected lowercase letters, digits, single hyphens and underscores"
    );
    Ok(())
}
