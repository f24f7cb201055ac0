//! Moves the image's user `core` aside if a configuration gives its ID, 1000, to another account.

use anyhow::Result;
use isopod_ignition::Root;
use isopod_ignition_config::Passwd;

const NAME: &str = "core";
const IMAGE_ID: i64 = 1000;

/// Renumbers the user and the group `core` as needed. Only a first boot may call this: `core` owns
/// no file yet, and so loses none.
pub(crate) fn make_room(passwd: &Passwd, root: &Root) -> Result<()> {
    let users = passwd.users.iter().map(|user| (&user.name, user.uid));
    let groups = passwd.groups.iter().map(|group| (&group.name, group.gid));
    let claimed = users.chain(groups).filter(|(name, _)| *name != NAME).filter_map(|(_, id)| id);
    let mut taken: Vec<i64> = claimed.collect();
    if !taken.contains(&IMAGE_ID) {
        return Ok(());
    }

    // The choice depends on the configuration alone, so that an interrupted boot repeats it.
    taken.sort_unstable();
    let free = taken.iter().fold(IMAGE_ID, |id, other| if id == *other { id + 1 } else { id });
    for (path, old, new) in [
        ("/etc/group", format!("{NAME}:x:{IMAGE_ID}:"), format!("{NAME}:x:{free}:")),
        (
            "/etc/passwd",
            format!("{NAME}:x:{IMAGE_ID}:{IMAGE_ID}:"),
            format!("{NAME}:x:{free}:{free}:"),
        ),
    ] {
        let renumber = |line: &str| match line.strip_prefix(&old) {
            Some(rest) => format!("{new}{rest}\n"),
            None => format!("{line}\n"),
        };
        let table: String = root.read(path)?.lines().map(renumber).collect();
        root.write(path, table.as_bytes(), 0o644)?;
    }
    tracing::info!("{NAME} gets the ID {free}, because another account has {IMAGE_ID}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use isopod_ignition_config::{NoLocalFiles, parse};

    use super::*;
    use crate::image::{GROUPS, USERS};

    #[test]
    fn core_takes_the_first_id_that_nobody_claims() {
        for (accounts, id) in [
            ("users: [{name: a, uid: 1001}]", 1000),
            ("users: [{name: core, uid: 1000}]", 1000),
            ("users: [{name: a, uid: 1000}]", 1001),
            ("users: [{name: a, uid: 1001}], groups: [{name: a, gid: 1000}]", 1002),
        ] {
            let scratch = tempfile::tempdir().unwrap();
            let root = Root::new(scratch.path());
            root.write("/etc/passwd", USERS.as_bytes(), 0o644).unwrap();
            root.write("/etc/group", GROUPS.as_bytes(), 0o644).unwrap();
            let text = format!("variant: fcos\nversion: 1.5.0\npasswd: {{{accounts}}}");
            let config = parse(text.as_bytes(), &NoLocalFiles).0.unwrap().config();

            make_room(&config.passwd, &root).unwrap();

            assert!(
                root.read("/etc/passwd").unwrap().contains(&format!("core:x:{id}:{id}:")),
                "{accounts}"
            );
            assert!(
                root.read("/etc/group").unwrap().contains(&format!("core:x:{id}:")),
                "{accounts}"
            );
        }
    }
}
