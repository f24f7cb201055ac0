//! Users, groups and SSH keys, written straight to the account files of a root.

use std::fs;
use std::os::unix::fs::MetadataExt;

use isopod_ignition_config::{Group, Owner, Passwd, User};

use crate::root::{Root, create_directory, create_parents, set_owner};
use crate::{Result, refuse};

/// A colon-separated file such as `/etc/passwd`.
struct Table {
    path: &'static str,
    rows: Vec<Vec<String>>,
    /// The IDs that the configuration sets. An account without one must not take them first.
    claimed: Vec<i64>,
}

impl Table {
    fn read(root: &Root, path: &'static str) -> Result<Self> {
        let text = root.read(path)?;
        let rows = text.lines().map(|line| line.split(':').map(String::from).collect()).collect();
        Ok(Self { path, rows, claimed: Vec::new() })
    }

    fn get(&self, name: &str, column: usize) -> Option<&str> {
        Some(self.rows.iter().find(|row| row[0] == name)?.get(column)?)
    }

    fn id(&self, name: &str, column: usize) -> Option<u32> {
        self.get(name, column)?.parse().ok()
    }

    fn has_id(&self, id: u32) -> bool {
        let id = id.to_string();
        self.rows.iter().any(|row| row.get(2) == Some(&id))
    }

    /// Returns the requested id, or a free one from the range that useradd takes them from.
    fn allocate(&self, name: &str, requested: Option<i64>, system: bool) -> Result<u32> {
        let is_free = |id: &u32| !self.has_id(*id);
        let is_unclaimed = |id: &u32| is_free(id) && !self.claimed.contains(&i64::from(*id));
        let id = match requested {
            Some(id) => u32::try_from(id).ok().filter(is_free),
            None if system => (100..1000).rev().find(is_unclaimed),
            None => (1000..60_000).find(is_unclaimed),
        };
        id.ok_or_else(|| refuse(name, "its id is taken or out of range"))
    }

    fn add(&mut self, line: &str) {
        self.rows.push(line.split(':').map(String::from).collect());
    }

    fn set(&mut self, name: &str, column: usize, value: Option<&str>) {
        let row = self.rows.iter_mut().find(|row| row[0] == name);
        if let (Some(field), Some(value)) = (row.and_then(|row| row.get_mut(column)), value) {
            *field = value.into();
        }
    }

    fn remove(&mut self, name: &str) {
        self.rows.retain(|row| row[0] != name);
    }

    fn save(&self, root: &Root, default_mode: u32) -> Result<()> {
        if Self::read(root, self.path)?.rows == self.rows {
            return Ok(());
        }
        let old = fs::metadata(root.follow(self.path)?).ok();
        let text: String = self.rows.iter().map(|row| row.join(":") + "\n").collect();
        root.write(
            self.path,
            text.as_bytes(),
            old.as_ref().map_or(default_mode, |old| old.mode()),
        )?;
        set_owner(&root.join(self.path)?, None, old.map(|old| old.gid()))
    }
}

/// The accounts of a root.
pub(crate) struct Accounts {
    users: Table,
    groups: Table,
    shadow: Table,
}

impl Accounts {
    /// Creates, changes and deletes accounts, and returns the result.
    pub(crate) fn provision(root: &Root, passwd: &Passwd) -> Result<Self> {
        let mut accounts = Self {
            users: Table::read(root, "/etc/passwd")?,
            groups: Table::read(root, "/etc/group")?,
            shadow: Table::read(
                root,
                if passwd.users.is_empty() { "/etc/passwd" } else { "/etc/shadow" },
            )?,
        };
        accounts.users.claimed = passwd.users.iter().filter_map(|user| user.uid).collect();
        accounts.groups.claimed = passwd.groups.iter().filter_map(|group| group.gid).collect();

        // Groups come first, because users name them.
        passwd.groups.iter().try_for_each(|group| accounts.ensure_group(group))?;
        passwd.users.iter().try_for_each(|user| accounts.ensure_user(user))?;

        // A user is saved last, so that it never exists without its group and its password.
        accounts.groups.save(root, 0o644)?;
        accounts.shadow.save(root, 0o600)?;
        accounts.users.save(root, 0o644)?;

        for user in passwd.users.iter().filter(|user| user.should_exist != Some(false)) {
            accounts.write_home(root, user)?;
        }
        Ok(accounts)
    }

    pub(crate) fn uid(&self, owner: &Owner) -> Result<Option<u32>> {
        look_up(&self.users, owner)
    }

    pub(crate) fn gid(&self, owner: &Owner) -> Result<Option<u32>> {
        look_up(&self.groups, owner)
    }

    fn ensure_group(&mut self, group: &Group) -> Result<()> {
        let name = &group.name;
        check_fields(name, &[&group.password_hash])?;
        if group.should_exist == Some(false) {
            self.groups.remove(name);
        } else if self.groups.get(name, 0).is_none() {
            let gid = self.groups.allocate(name, group.gid, group.system)?;
            let password = group.password_hash.as_deref().unwrap_or("x");
            self.groups.add(&format!("{name}:{password}:{gid}:"));
        }
        Ok(())
    }

    fn ensure_user(&mut self, user: &User) -> Result<()> {
        let name = &user.name;
        check_fields(name, &[&user.password_hash, &user.gecos, &user.home_dir, &user.shell])?;
        if user.should_exist == Some(false) {
            self.users.remove(name);
            self.shadow.remove(name);
            return self.set_memberships(name, &[]);
        }
        let primary = user.primary_group.as_deref().filter(|group| !group.is_empty());
        let primary = primary.map(|group| self.group_id(group)).transpose()?;
        if self.users.get(name, 0).is_none() {
            let uid = self.users.allocate(name, user.uid, user.system)?;
            let gid = match primary.or(self.groups.id(name, 2)) {
                Some(gid) => gid,
                None if user.no_user_group => 100,
                None => {
                    let same = Some(uid.into()).filter(|_| !self.groups.has_id(uid));
                    let gid = self.groups.allocate(name, same, user.system)?;
                    self.groups.add(&format!("{name}:x:{gid}:"));
                    gid
                }
            };
            self.users.add(&format!("{name}:x:{uid}:{gid}::/home/{name}:/bin/sh"));
        } else if user.uid.is_some() && user.uid != self.users.id(name, 2).map(i64::from) {
            let uid = self.users.allocate(name, user.uid, false)?;
            self.users.set(name, 2, Some(&uid.to_string()));
        }
        if self.shadow.get(name, 0).is_none() {
            self.shadow.add(&format!("{name}:*:::::::"));
        }
        // An empty hash must lock the password, not remove it.
        let hash =
            user.password_hash.as_deref().map(|hash| if hash.is_empty() { "*" } else { hash });
        self.shadow.set(name, 1, hash);
        let primary = primary.map(|gid| gid.to_string());
        for (column, value) in
            [(3, &primary), (4, &user.gecos), (5, &user.home_dir), (6, &user.shell)]
        {
            self.users.set(name, column, value.as_deref().filter(|value| !value.is_empty()));
        }
        if user.groups.is_empty() { Ok(()) } else { self.set_memberships(name, &user.groups) }
    }

    fn group_id(&self, group: &str) -> Result<u32> {
        let id =
            self.groups.id(group, 2).or(group.parse().ok().filter(|&id| self.groups.has_id(id)));
        id.ok_or_else(|| refuse(group, "there is no such group: add it to passwd.groups"))
    }

    fn set_memberships(&mut self, user: &str, groups: &[String]) -> Result<()> {
        let ids = groups.iter().map(|group| Ok(self.group_id(group)?.to_string()));
        let ids = ids.collect::<Result<Vec<_>>>()?;
        for row in self.groups.rows.iter_mut().filter(|row| row.len() > 3) {
            let mut members: Vec<_> =
                row[3].split(',').filter(|member| !member.is_empty() && *member != user).collect();
            members.extend(ids.contains(&row[2]).then_some(user));
            row[3] = members.join(",");
        }
        Ok(())
    }

    fn write_home(&self, root: &Root, user: &User) -> Result<()> {
        let uid = self.users.id(&user.name, 2);
        let gid = self.users.id(&user.name, 3);
        let home = self.users.get(&user.name, 5).unwrap_or("/");
        let ensure = |path: &str| {
            let place = root.follow(path)?;
            if !place.exists() {
                create_parents(&place)?;
                create_directory(&place, 0o700)?;
                set_owner(&place, uid, gid)?;
            }
            Ok::<_, crate::Error>(())
        };
        let file = format!("{home}/.ssh/authorized_keys.d/ignition");
        let has_keys = !user.ssh_authorized_keys.is_empty() || root.join(&file)?.exists();
        if !user.no_create_home || has_keys {
            ensure(home)?;
        }
        if !has_keys {
            return Ok(());
        }
        for directory in [format!("{home}/.ssh"), format!("{home}/.ssh/authorized_keys.d")] {
            // The user owns these, and must not steer root's writes elsewhere.
            if root.join(&directory)?.is_symlink() {
                return Err(refuse(directory, "it is a symbolic link, so no keys are written"));
            }
            ensure(&directory)?;
        }
        let keys = user.ssh_authorized_keys.iter().map(|key| format!("{}\n", key.trim_end()));
        root.write(&file, keys.collect::<String>().as_bytes(), 0o600)?;
        set_owner(&root.join(&file)?, uid, gid)
    }
}

fn look_up(table: &Table, owner: &Owner) -> Result<Option<u32>> {
    match (owner.id, owner.name.as_deref()) {
        (Some(id), _) => {
            u32::try_from(id).map(Some).map_err(|_| refuse(id, "it is not a valid id"))
        }
        (None, None | Some("")) => Ok(None),
        (None, Some(name)) => table
            .id(name, 2)
            .map(Some)
            .ok_or_else(|| refuse(name, format!("not in {}", table.path))),
    }
}

fn check_fields(name: &str, fields: &[&Option<String>]) -> Result<()> {
    if name.is_empty() || name.starts_with(['-', '.']) || name.contains([':', ',', '/', ' ', '\n'])
    {
        return Err(refuse(format!("{name:?}"), "it is not a valid account name"));
    }
    if fields.iter().copied().flatten().any(|field| field.contains([':', '\n'])) {
        return Err(refuse(name, "an account's fields cannot contain a colon or a line break"));
    }
    Ok(())
}
