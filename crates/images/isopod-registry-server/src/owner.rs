//! Tells the registry's own account from this machine's other users. TCP has no `SO_PEERCRED`.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;

use isopod_diagnosis::socket_address;

/// Reports whether a client is a process on this machine, of root or of this process's user.
pub(crate) fn is_owner(peer: SocketAddr) -> bool {
    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
    let Ok(process) = std::fs::metadata("/proc/self") else { return false };
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    peer.ip().is_loopback()
        && belongs_to(
            &(read("/proc/self/net/tcp") + &read("/proc/self/net/tcp6")),
            peer,
            process.uid(),
        )
}

/// Reports whether the open sockets at an address are all root's or a user's, and there is one.
fn belongs_to(tables: &str, address: SocketAddr, user: u32) -> bool {
    let owner = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let [_, local, _, state, _, _, _, uid, _, inode, ..] = fields[..] else { return None };
        // A listener (0A) is no client, and the kernel shows a closed socket as root's.
        let is_client = socket_address(local)? == address && state != "0A" && inode != "0";
        uid.parse::<u32>().ok().filter(|_| is_client)
    };
    let owners = Vec::from_iter(tables.lines().filter_map(owner));
    !owners.is_empty() && owners.iter().all(|uid| [0, user].contains(uid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_user_is_no_owner() {
        for (uid, inode, expected) in
            [(0, 7, true), (1000, 7, true), (1001, 7, false), (0, 0, false)]
        {
            let table = format!("1: 0100007F:D000 0100007F:1388 01 0:0 00:0 0 {uid} 0 {inode}");
            let peer = SocketAddr::from(([127, 0, 0, 1], 0xd000));
            assert_eq!(belongs_to(&table, peer, 1000), expected, "{uid}, {inode}");
        }
    }
}
