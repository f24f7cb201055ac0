//! Accounts from `/etc/passwd` and `/etc/group`. Unlike a unit's user, they must be listed there.

use anyhow::{Context, Result};
use isopod_init_config::sudoers::Identity;
use rustix::process::{Gid, Uid};

use super::read_trusted;

pub(super) struct Account {
    pub(super) identity: Identity,
    pub(super) uid: Uid,
    pub(super) home: String,
    pub(super) shell: String,
    gid: Gid,
    groups: Vec<Gid>,
}

impl Account {
    pub(super) fn by_id(uid: Uid) -> Result<Self> {
        let account = Self::find(|_, other| other == uid.as_raw())?;
        account.with_context(|| format!("the user {} is not in /etc/passwd", uid.as_raw()))
    }

    pub(super) fn by_name(name: &str) -> Result<Self> {
        Self::find(|other, _| other == name)?.with_context(|| format!("unknown user {name}"))
    }

    /// Gives up all other identities for good. The process must have one thread.
    pub(super) fn assume(&self) -> Result<()> {
        rustix::thread::set_thread_groups(&self.groups)?;
        rustix::thread::set_thread_res_gid(self.gid, self.gid, self.gid)?;
        Ok(rustix::thread::set_thread_res_uid(self.uid, self.uid, self.uid)?)
    }

    fn find(is_wanted: impl Fn(&str, u32) -> bool) -> Result<Option<Self>> {
        let users = read_trusted("/etc/passwd")?;
        let groups = read_trusted("/etc/group")?;
        let mut accounts = users.lines().filter_map(Self::parse);
        let account =
            accounts.find(|account| is_wanted(&account.identity.name, account.uid.as_raw()));
        Ok(account.map(|account| account.with_groups(&groups)))
    }

    fn parse(line: &str) -> Option<Self> {
        let [name, _, uid, gid, _, home, shell] = line.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        let gid = Gid::from_raw(id(gid)?);
        Some(Self {
            identity: Identity { name: name.into(), groups: Vec::new() },
            uid: Uid::from_raw(id(uid)?),
            home: home.into(),
            shell: if shell.is_empty() { "/bin/sh" } else { shell }.into(),
            gid,
            groups: vec![gid],
        })
    }

    fn with_groups(mut self, text: &str) -> Self {
        for line in text.lines() {
            let [name, _, gid, members] = line.split(':').collect::<Vec<_>>()[..] else { continue };
            let Some(gid) = id(gid).map(Gid::from_raw) else { continue };
            if gid == self.gid || members.split(',').any(|member| member == self.identity.name) {
                self.identity.groups.push(name.into());
                self.groups.extend((gid != self.gid).then_some(gid));
            }
        }
        self
    }
}

/// Parses an id. To `setresuid(2)`, the largest one means "stay root" (CVE-2019-14287).
fn id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|&id| id != u32::MAX)
}
