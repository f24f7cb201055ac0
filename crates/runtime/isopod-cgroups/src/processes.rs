//! Listing the processes of a cgroup.

use rustix::io::Errno;

use crate::error::Result;
use crate::group::Group;

/// The deepest nesting of cgroups that is followed.
const DEPTH: usize = 128;

/// Lists the PIDs in `group`, and with `recursive` in its descendants. A removed group has none.
pub(crate) fn list(group: &Group, recursive: bool) -> Result<Vec<i32>> {
    let mut pids = Vec::new();
    collect(group, if recursive { DEPTH } else { 0 }, &mut pids)?;
    Ok(pids)
}

fn collect(group: &Group, depth: usize, pids: &mut Vec<i32>) -> Result<()> {
    let text = match group.read("cgroup.procs") {
        // A threaded group lists threads only.
        Err(error) if error.is(Errno::OPNOTSUPP) => group.read("cgroup.threads"),
        other => other,
    };
    match text {
        Ok(text) => {
            for line in text.lines() {
                let pid = line
                    .parse()
                    .map_err(|_| group.content("cgroup.procs", line, "a process id"))?;
                // A process of another pid namespace reads as 0.
                if pid != 0 {
                    pids.push(pid);
                }
            }
        }
        Err(error) if error.is(Errno::NOENT) || error.is(Errno::NODEV) => return Ok(()),
        Err(error) => return Err(error),
    }

    if depth == 0 {
        return Ok(());
    }
    for below in children(group) {
        collect(&below, depth - 1, pids)?;
    }
    Ok(())
}

/// Returns a group's children, or none if it cannot be listed.
pub(crate) fn children(group: &Group) -> Vec<Group> {
    let Ok(entries) = std::fs::read_dir(group.path()) else { return Vec::new() };
    entries
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| Group::new(entry.path()))
        .collect()
}
