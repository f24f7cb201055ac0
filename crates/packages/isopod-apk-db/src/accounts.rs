//! The users and groups of a root.

use isopod_archive::Entry;

use crate::Directory;

/// The names and ids in a root's `etc/passwd` and `etc/group`.
#[derive(Debug, Clone, Default)]
pub struct Accounts {
    users: Vec<(String, u32)>,
    groups: Vec<(String, u32)>,
}

impl Accounts {
    /// Parses the two files.
    #[must_use]
    pub fn parse(passwd: &str, group: &str) -> Self {
        let ids = |text: &str| {
            let entry = |line: &str| {
                let mut fields = line.split(':');
                Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
            };
            text.lines().filter_map(entry).collect()
        };
        Self { users: ids(passwd), groups: ids(group) }
    }

    /// Reads the files of a root; missing ones are empty.
    #[must_use]
    pub fn read(root: &Directory) -> Self {
        let text = |path| root.read_text(path).unwrap_or_default();
        Self::parse(&text("etc/passwd"), &text("etc/group"))
    }

    /// Returns the owner of an entry: by its names if the root knows them, else by its numbers.
    #[must_use]
    pub fn owner(&self, entry: &Entry) -> (u32, u32) {
        let id = |ids: &[(String, u32)], name: &[u8]| {
            ids.iter().find(|(known, _)| known.as_bytes() == name).map(|&(_, id)| id)
        };
        (
            id(&self.users, &entry.uname).unwrap_or(entry.uid),
            id(&self.groups, &entry.gname).unwrap_or(entry.gid),
        )
    }

    /// Returns whether a user has this id.
    #[must_use]
    pub fn has_user(&self, id: u32) -> bool {
        self.users.iter().any(|(_, known)| *known == id)
    }

    /// Returns whether a group has this id.
    #[must_use]
    pub fn has_group(&self, id: u32) -> bool {
        self.groups.iter().any(|(_, known)| *known == id)
    }

    /// Sets the names of an entry's owner from its numbers. An unknown id becomes `nobody`.
    pub fn name_owner(&self, entry: &mut Entry) {
        let name = |ids: &[(String, u32)], id: u32| {
            let known = ids.iter().find(|(_, known)| *known == id).map(|(name, _)| name.as_str());
            Vec::from(known.unwrap_or(if id == 0 { "root" } else { "nobody" }))
        };
        (entry.uname, entry.gname) = (name(&self.users, entry.uid), name(&self.groups, entry.gid));
    }
}
