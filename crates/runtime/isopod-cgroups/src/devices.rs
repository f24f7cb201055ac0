//! Device rules: which devices a container may open or create.

mod program;
mod rules;

use isopod_oci::runtime::LinuxDeviceCgroup;

pub(crate) use program::Program;
pub(crate) use rules::{Access, Kind, Rules};

/// Returns the rules that follow every container's own. It may create any device node, and use the
/// default devices of `config-linux.md`, PTYs and its console.
pub(crate) fn default_rules() -> impl Iterator<Item = LinuxDeviceCgroup> {
    const MAKE: &str = "m";
    const ALL: &str = "rwm";
    [
        ("c", None, None, MAKE),
        ("b", None, None, MAKE),
        ("c", Some(1), Some(3), ALL), // null
        ("c", Some(1), Some(5), ALL), // zero
        ("c", Some(1), Some(7), ALL), // full
        ("c", Some(1), Some(8), ALL), // random
        ("c", Some(1), Some(9), ALL), // urandom
        ("c", Some(5), Some(0), ALL), // tty
        ("c", Some(5), Some(1), ALL), // console
        ("c", Some(5), Some(2), ALL), // ptmx
        ("c", Some(136), None, ALL),  // pts/*
        // net/tun, as in runc: VPN images create the node themselves. Using it needs NET_ADMIN.
        ("c", Some(10), Some(200), ALL),
    ]
    .into_iter()
    .map(|(kind, major, minor, access)| LinuxDeviceCgroup {
        allow: true,
        kind: Some(kind.to_owned()),
        major,
        minor,
        access: Some(access.to_owned()),
    })
}

/// The inode number of the initial user namespace (`PROC_USER_INIT_INO` in `linux/proc_ns.h`).
const INITIAL_USER_NAMESPACE: u64 = 0xEFFF_FFFD;

/// Returns whether this process is in a user namespace other than the initial one.
///
/// It can then change only the cgroups that were delegated to it, and cannot set device rules.
pub fn in_user_namespace() -> bool {
    if rustix::fs::stat("/proc/self/ns/user")
        .is_ok_and(|stat| stat.st_ino == INITIAL_USER_NAMESPACE)
    {
        return false;
    }

    // A namespace that maps every ID to itself has the same access to files as the initial one.
    std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| {
        let fields: Vec<&str> = map.split_ascii_whitespace().collect();
        fields != ["0", "0", "4294967295"]
    })
}

/// Returns this process's user ID outside its user namespace.
pub(crate) fn uid_outside() -> u32 {
    let map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    outside(&map, rustix::process::geteuid().as_raw())
}

/// Translates `id` through a `uid_map`, whose lines are `INSIDE OUTSIDE COUNT`.
fn outside(map: &str, id: u32) -> u32 {
    let find = |line: &str| {
        let mut numbers = line.split_ascii_whitespace().map(|number| number.parse::<u32>().ok());
        let inside = numbers.next()??;
        let outside = numbers.next()??;
        let count = numbers.next()??;
        id.checked_sub(inside).filter(|offset| *offset < count).map(|offset| outside + offset)
    };
    map.lines().find_map(find).unwrap_or(id)
}

#[cfg(test)]
mod tests {
    #[test]
    fn ids_have_others_outside() {
        let map = "         0       1000          1\n         1     100000      65536\n";
        assert_eq!([0, 1, 33].map(|id| super::outside(map, id)), [1000, 100_000, 100_032]);
        assert_eq!(super::outside("0 0 4294967295\n", 7), 7);
    }
}
