//! The mounts of a device, and the pods that have them. Nothing here touches the device itself.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use crate::{Error, Result, at};

/// The most passes over all processes. A pass can miss a child that is forked while it runs.
const KILL_PASSES: usize = 100;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mount {
    pub(super) target: PathBuf,
    /// Whether this is a bind mount of one volume, and not the whole file system.
    pub(super) is_volume: bool,
}

/// Returns the mounts of the device `MAJOR:MINOR` in this process's namespace.
pub(super) fn mounts(device: &str) -> Result<Vec<Mount>> {
    Ok(parse_mounts(&read_of_process("self", "mountinfo")?, device))
}

/// Sends SIGKILL to each process of a pod that has the device mounted. A process that waits
/// for frozen IO lives on until the IO ends, but never runs its own code again.
pub(super) fn kill_pods(device: &str) -> Result<()> {
    let proc = Path::new("/proc");
    let mut killed = BTreeSet::new();
    for _ in 0..KILL_PASSES {
        let before = killed.len();
        for entry in fs::read_dir(proc).map_err(at("list", proc))? {
            let name = entry.map_err(at("list", proc))?.file_name().to_string_lossy().into_owned();
            let Some(pid) = name.parse().ok().and_then(Pid::from_raw) else { continue };
            if !is_pod(&read_of_process(&name, "cgroup")?) || !has_own_mounts(&name) {
                continue;
            }
            if parse_mounts(&read_of_process(&name, "mountinfo")?, device).is_empty() {
                continue;
            }
            match kill_process(pid, Signal::KILL) {
                Ok(()) | Err(Errno::SRCH) => killed.insert(name),
                Err(error) => return Err(at("kill", &proc.join(name))(error)),
            };
        }
        if killed.len() == before {
            return Ok(());
        }
    }
    Err(Error::Refused("pods keep starting processes on the lost copy".into()))
}

/// Returns whether a process is in another mount namespace than ours. A runtime's helper may be in
/// a pod's cgroup and see the host's mounts, and must not be killed for that.
///
/// A process whose namespace cannot be read counts as in another, so that no writer is spared.
fn has_own_mounts(process: &str) -> bool {
    let namespace = |process| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
    namespace(process).is_none_or(|theirs| Some(theirs) != namespace("self"))
}

/// Reads a file of a process. The text is empty if the process has ended.
fn read_of_process(process: &str, file: &str) -> Result<String> {
    let path = Path::new("/proc").join(process).join(file);
    match fs::read(&path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) => match Errno::from_io_error(&error) {
            Some(Errno::NOENT | Errno::SRCH | Errno::INVAL) => Ok(String::new()),
            _ => Err(at("read", &path)(error)),
        },
    }
}

/// A pod's cgroup is named `pod` and its UID, with either cgroup driver.
fn is_pod(cgroups: &str) -> bool {
    let is_uid = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 8;
    cgroups.split(['/', '-']).filter_map(|part| part.strip_prefix("pod")).any(is_uid)
}

/// Parses the lines of a device, which begin `ID PARENT-ID MAJOR:MINOR ROOT MOUNT-POINT`.
fn parse_mounts(mountinfo: &str, device: &str) -> Vec<Mount> {
    let parse = |line: &str| {
        let mut fields = line.split(' ');
        if fields.nth(2)? != device {
            return None;
        }
        let is_volume = fields.next()? != "/";
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let escaped = fields.next()?.to_owned();
        let target = escapes.iter().fold(escaped, |text, (from, to)| text.replace(from, to));
        Some(Mount { target: target.into(), is_volume })
    };
    mountinfo.lines().filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_and_only_this_device_are_selected() {
        assert!(is_pod("0::/kubepods/besteffort/pod0b6f1c4e-11aa/1f"));
        assert!(is_pod("0::/kubepods.slice/kubepods-pod0b6f1c4e_11aa.slice/cri-1f.scope"));
        assert!(!is_pod("0::/system.slice/isopod-0b6f1c4e11aa.scope"));
        assert!(!is_pod("0::/system.slice/podman.service"));

        let mountinfo = "30 1 147:77001 / /other rw - ext4 /dev/drbd77001 rw\n\
                         31 1 147:7700 /volumes/pvc-1 /my\\040data rw - ext4 /dev/drbd7700 rw";
        let expected = Mount { target: "/my data".into(), is_volume: true };
        assert_eq!(parse_mounts(mountinfo, "147:7700"), [expected]);
    }
}
