//! Callers without credentials, and the limits on their tasks.
//!
//! All of them are the Kubernetes user [`LOCAL_USER`]. The account behind the connection travels
//! in that user's groups, so it is stored with the framework and appears in the audit log.

use crate::{LOCAL_USER, User};

const UID_PREFIX: &str = "system:offers:uid:";
/// The first group with this prefix is the primary one.
const GID_PREFIX: &str = "system:offers:gid:";
const TRUSTED_GROUP: &str = "system:offers:trusted";
pub(crate) const NOBODY: u32 = 65_534;

/// An account of the machine that a call comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The user ID.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
}

impl Account {
    /// Returns the account of a caller of whom nothing is known.
    pub fn nobody() -> Self {
        Self { uid: NOBODY, gid: NOBODY, groups: Vec::new() }
    }

    /// Returns the user that stands for this account. A trusted one counts as authenticated.
    pub fn user(&self, is_trusted: bool) -> User {
        let mut groups = vec![format!("{UID_PREFIX}{}", self.uid)];
        let gids = [self.gid].into_iter().chain(self.groups.iter().copied());
        groups.extend(gids.map(|gid| format!("{GID_PREFIX}{gid}")));
        groups.extend(is_trusted.then(|| TRUSTED_GROUP.to_owned()));
        User { name: LOCAL_USER.into(), groups }
    }

    pub(crate) fn is_in_group(&self, gid: u32) -> bool {
        self.gid == gid || self.groups.contains(&gid)
    }
}

/// The most that a caller's tasks may have, before the API server's admission has its say.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rights {
    /// Whatever admission allows.
    Full,
    /// Any user within the container, but no privileges, host paths or Secrets.
    Container,
    /// The same, and only as this account.
    Account(Account),
}

impl User {
    fn numbers<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = u32> + 'a {
        let groups = self.groups.iter().filter(|_| self.name == LOCAL_USER);
        groups.filter_map(move |group| group.strip_prefix(prefix)?.parse().ok())
    }

    /// Returns the user ID of a caller without credentials.
    pub(crate) fn uid(&self) -> Option<u32> {
        self.numbers(UID_PREFIX).next()
    }

    /// Returns whether this is a caller without credentials that is neither root nor trusted.
    pub fn is_unprivileged(&self) -> bool {
        matches!(self.rights(), Rights::Account(_))
    }

    /// Returns whether this is a caller without credentials that runs, or is taken to run, as `nobody`.
    fn is_anonymous(&self) -> bool {
        self.uid() == Some(NOBODY) && self.rights() != Rights::Full
    }

    pub(crate) fn rights(&self) -> Rights {
        if self.name != LOCAL_USER || self.groups.iter().any(|group| group == TRUSTED_GROUP) {
            return Rights::Full;
        }
        match self.uid() {
            None | Some(0) => Rights::Container,
            Some(uid) => {
                let mut gids = self.numbers(GID_PREFIX);
                let gid = gids.next().unwrap_or(NOBODY);
                Rights::Account(Account { uid, gid, groups: gids.collect() })
            }
        }
    }

    /// Returns whether `caller` may act for a framework of this user.
    ///
    /// A framework that an older release stored has no user ID, and belongs to the first local
    /// caller that subscribes for it again. An anonymous one could not have made it.
    pub(crate) fn is_owner(&self, caller: &Self) -> bool {
        let is_same_account =
            self.uid().map_or(!caller.is_anonymous(), |uid| caller.uid() == Some(uid));
        self.name == caller.name && is_same_account
    }
}
