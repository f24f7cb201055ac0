//! Users and groups of a container, by the files in its root file system.

use std::io::Read;
use std::os::fd::BorrowedFd;

use isopod_oci::runtime::User;
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use crate::error::{Error, Result};

/// Most bytes read of a file of the container.
const LIMIT_BYTES: u64 = 4 << 20;

/// The user that `user[:group]` names, with its groups and those that `extra` names.
pub(crate) fn resolve(root: BorrowedFd<'_>, user: &str, extra: &[String]) -> Result<User> {
    look_up(&read(root, "etc/passwd")?, &read(root, "etc/group")?, user, extra)
}

/// Returns the UID and GID for files of `user[:group]`. A number without a group stands for both.
pub(crate) fn owner(root: BorrowedFd<'_>, user: &str) -> Result<(u32, u32)> {
    if let Ok(id) = user.parse::<u32>()
        && i32::try_from(id).is_ok()
    {
        return Ok((id, id));
    }
    let user = resolve(root, user, &[])?;
    Ok((user.uid, user.gid))
}

fn look_up(passwd: &str, group: &str, user: &str, extra: &[String]) -> Result<User> {
    let (user, own_group) = match user.split_once(':') {
        Some((user, group)) => (user, Some(group).filter(|group| !group.is_empty())),
        None => (user, None),
    };
    let user = if user.is_empty() { "0" } else { user };
    let Account { uid, mut gid, name } = find_account(passwd, user)?;

    let mut additional_gids = Vec::new();
    match own_group {
        Some(own_group) => gid = group_id(group, own_group)?,
        None => {
            // Without an explicit group, the user also gets the groups that list it as a member.
            for [_, _, other_gid, members] in groups(group) {
                let is_member =
                    name.is_some_and(|name| members.split(',').any(|member| member == name));
                if is_member {
                    additional_gids.push(id(other_gid)?);
                }
            }
        }
    }
    for name in extra {
        additional_gids.push(group_id(group, name)?);
    }

    // As Docker has it, and as `id` shows it: the process's own group is among them.
    additional_gids.insert(0, gid);
    let mut seen = std::collections::BTreeSet::new();
    additional_gids.retain(|gid| seen.insert(*gid));
    Ok(User { uid, gid, additional_gids, ..User::default() })
}

/// A user's IDs, and its name if the passwd file has a line for it.
struct Account<'a> {
    uid: u32,
    gid: u32,
    name: Option<&'a str>,
}

/// Finds a user by number or by name. A number without a line gets the group root.
fn find_account<'a>(passwd: &'a str, user: &str) -> Result<Account<'a>> {
    let number = numeric_id(user)?;
    let entry = passwd.lines().map(fields).find(|[name, _, uid, _]| match number {
        Some(number) => uid.parse::<u32>() == Ok(number),
        None => *name == user,
    });

    match (entry, number) {
        (Some([name, _, uid, gid]), _) => {
            Ok(Account { uid: id(uid)?, gid: id(gid)?, name: Some(name) })
        }
        (None, Some(uid)) => Ok(Account { uid, gid: 0, name: None }),
        (None, None) => Err(Error::invalid(format_args!(
            "unable to find user {user}: no matching entries in passwd file"
        ))),
    }
}

fn group_id(group: &str, name: &str) -> Result<u32> {
    if let Some(gid) = numeric_id(name)? {
        return Ok(gid);
    }
    match groups(group).find(|[known, ..]| *known == name) {
        Some([_, _, gid, _]) => id(gid),
        None => Err(Error::invalid(format_args!(
            "unable to find group {name}: no matching entries in group file"
        ))),
    }
}

/// Parses a user or group that is given as a number. Returns `None` for a name.
///
/// A number is never looked up as a name. Otherwise an image with the line `1000:x:0:0` would run
/// as root in spite of `--user 1000`, or of a pod's `runAsUser` and `runAsNonRoot`.
fn numeric_id(text: &str) -> Result<Option<u32>> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(None);
    }
    match text.parse::<u32>() {
        Ok(number) if i32::try_from(number).is_ok() => Ok(Some(number)),
        _ => Err(Error::invalid("uids and gids must be in range 0-2147483647")),
    }
}

fn id(text: &str) -> Result<u32> {
    text.parse().map_err(|_| {
        Error::invalid(format_args!(
            "the container's user files have an id that is no number: {text:?}"
        ))
    })
}

/// Returns the entries of a group file, without its comment lines.
fn groups(group: &str) -> impl Iterator<Item = [&str; 4]> {
    group.lines().map(fields).filter(|[name, ..]| !name.starts_with('#'))
}

/// Returns the first four fields of a line; absent ones are empty. They are name, password, UID and
/// GID in `passwd`, and name, password, GID and members in `group`.
fn fields(line: &str) -> [&str; 4] {
    let mut parts = line.trim().splitn(7, ':');
    [(); 4].map(|()| parts.next().unwrap_or_default())
}

/// Reads a file of the container. It counts as empty if it is missing or no regular file, and
/// with a warning if access is denied, so that such an image still starts.
/// Any other failure is an error, since a numeric user without a line gets the group root.
fn read(root: BorrowedFd<'_>, path: &str) -> Result<String> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let failed = || Error::io(format!("cannot read the container's /{path}"));
    let file = match openat2(root, path, flags, Mode::empty(), resolve) {
        Ok(fd) => std::fs::File::from(fd),
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO | Errno::NODEV) => {
            return Ok(String::new());
        }
        Err(Errno::ACCESS) => {
            tracing::warn!("access to the container's /{path} is denied, so it counts as empty");
            return Ok(String::new());
        }
        Err(error) => return Err(failed()(error.into())),
    };

    let mut text = Vec::new();
    if file.metadata().map_err(failed())?.is_file() {
        file.take(LIMIT_BYTES).read_to_end(&mut text).map_err(failed())?;
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str =
        "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/srv:/bin/false\n100:x:5:6::/:\n";
    const GROUP: &str = "root:x:0:\nweb:x:34:\nssl:x:101:web,other\naudio:x:29:root\n";

    #[test]
    fn users_are_found_by_name_and_number() {
        for (text, uid, gid, additional) in [
            ("", 0, 0, vec![0, 29]),
            ("web", 33, 34, vec![34, 101]),
            ("33", 33, 34, vec![34, 101]),
            ("web:ssl", 33, 101, vec![101]),
            ("web:7", 33, 7, vec![7]),
            ("1234", 1234, 0, vec![0]),
            ("1234:5", 1234, 5, vec![5]),
            ("100", 100, 0, vec![0]),
        ] {
            let user = look_up(PASSWD, GROUP, text, &[]).expect(text);
            assert_eq!(
                (user.uid, user.gid, user.additional_gids),
                (uid, gid, additional),
                "{text}"
            );
        }
        let user =
            look_up(PASSWD, GROUP, "1234", &["ssl".into(), "9".into(), "9".into()]).expect("valid");
        assert_eq!(user.additional_gids, [0, 101, 9]);
    }

    #[test]
    fn unknown_names_are_told() {
        let error = look_up(PASSWD, GROUP, "nobody", &[]).expect_err("unknown");
        assert_eq!(
            error.to_string(),
            "unable to find user nobody: no matching entries in passwd file"
        );
        assert!(look_up(PASSWD, GROUP, "web:nogroup", &[]).is_err());
        assert!(look_up("", "", "4294967295", &[]).is_err());
    }

    #[test]
    fn an_image_cannot_turn_a_numeric_id_into_root() {
        let passwd = "1000:x:0:0::/:\n4294967296:x:0:0::/:\n";
        let group = "2000:x:0:\n3000:x:0:\n";

        let user = look_up(passwd, group, "1000:2000", &["3000".into()]).expect("valid");
        assert_eq!((user.uid, user.gid, user.additional_gids), (1000, 2000, vec![2000, 3000]));
        assert!(look_up(passwd, group, "4294967296", &[]).is_err());
    }

    #[test]
    fn a_group_that_is_commented_out_has_no_members() {
        let user = look_up(PASSWD, " #disk:x:6:web\nssl:x:101:web\n", "web", &[]).expect("valid");
        assert_eq!(user.additional_gids, [34, 101]);
    }
}
