//! Finds the account behind a TCP connection from this machine.
//!
//! TCP has no `SO_PEERCRED`, so this asks the kernel who owns the socket at the other end, as
//! `ss -e` and identd do.

use std::io;
use std::net::{IpAddr, SocketAddr};

use isopod_diagnosis::socket_address;
use isopod_netlink::{Socket, Writer};
use isopod_offers_master::Account;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const IPPROTO_TCP: u8 = 6;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const TCP_LISTEN: u8 = 10;

/// A row of the kernel's table of TCP sockets.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    state: u8,
    uid: u32,
    inode: u64,
}

impl Entry {
    /// A socket that its process has closed has no inode, and the kernel shows it as root's.
    /// A lookup that finds no connection may return a listener instead.
    fn owner(&self) -> Option<u32> {
        (self.inode != 0 && self.state != TCP_LISTEN).then_some(self.uid)
    }
}

/// Returns the user ID of the socket at `client` that is connected to `server`.
pub(crate) fn socket_owner(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    // Without the module tcp_diag, the kernel answers as if there were no such socket.
    let entry = ask_kernel(client, server).ok().flatten().or_else(|| {
        let mut tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter();
        tables.find_map(|path| search_table(&std::fs::read_to_string(path).ok()?, client, server))
    });
    entry?.owner()
}

/// Looks up one socket, as sock_diag(7) describes it.
fn ask_kernel(client: SocketAddr, server: SocketAddr) -> io::Result<Option<Entry>> {
    let mut request = Writer::default();
    request.message(SOCK_DIAG_BY_FAMILY, 0, |writer| {
        // struct inet_diag_req_v2, for any state, any interface and no cookie.
        let family = if client.is_ipv4() { AF_INET } else { AF_INET6 };
        let mut body = vec![family, IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff];
        body.extend(client.port().to_be_bytes());
        body.extend(server.port().to_be_bytes());
        body.extend(padded(client.ip()));
        body.extend(padded(server.ip()));
        body.extend([0; 4]);
        body.extend([0xff; 8]);
        writer.raw(&body);
    });

    let socket = Socket::open(Some(rustix::net::netlink::SOCK_DIAG))?;
    // struct inet_diag_msg
    let read = |message: Vec<u8>| {
        let number =
            |at: usize| Some(u32::from_ne_bytes(message.get(at..at + 4)?.try_into().ok()?));
        Some(Entry { state: *message.get(1)?, uid: number(64)?, inode: number(68)?.into() })
    };
    Ok(socket.get(&request)?.and_then(read))
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

/// Searches the text of `/proc/net/tcp` or `tcp6`.
fn search_table(table: &str, client: SocketAddr, server: SocketAddr) -> Option<Entry> {
    table.lines().find_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [_, local, remote, state, _, _, _, uid, _, inode, ..] = fields[..] else {
            return None;
        };
        if socket_address(local)? != client || socket_address(remote)? != server {
            return None;
        }
        let state = u8::from_str_radix(state, 16).ok()?;
        Some(Entry { state, uid: uid.parse().ok()?, inode: inode.parse().ok()? })
    })
}

/// Returns the account with a user ID, and its name if `/etc/passwd` has one.
pub(crate) fn account(uid: u32) -> (Account, Option<String>) {
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    parse_account(uid, &read("/etc/passwd"), &read("/etc/group"))
}

fn parse_account(uid: u32, passwd: &str, group: &str) -> (Account, Option<String>) {
    let listed = passwd.lines().find_map(|line| {
        let [name, _, own, gid, ..] = line.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        (own.parse() == Ok(uid)).then_some((name, gid.parse().ok()?))
    });
    let Some((name, gid)) = listed else {
        return (Account { uid, ..Account::nobody() }, None);
    };

    let groups = group.lines().filter_map(|line| {
        let [_, _, gid, members] = line.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        gid.parse().ok().filter(|_| members.split(',').any(|member| member == name))
    });
    (Account { uid, gid, groups: groups.collect() }, Some(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_connection_has_an_owner_only_while_its_client_holds_it() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let server = listener.local_addr()?;
        let connection = TcpStream::connect(server)?;
        let (_accepted, client) = listener.accept()?;
        assert_eq!(socket_owner(client, server), Some(rustix::process::geteuid().as_raw()));
        assert_eq!(socket_owner(server, SocketAddr::new(client.ip(), 1)), None, "a listener");

        drop(connection);
        assert_eq!(socket_owner(client, server), None);
        Ok(())
    }

    #[test]
    fn the_tables_of_both_families_are_read() {
        let client = SocketAddr::from(([127, 0, 0, 1], 40_000));
        let server = SocketAddr::from(([127, 0, 0, 1], 5050));
        for address in ["0100007F", "0000000000000000FFFF00000100007F"] {
            let table = format!(
                "sl local_address rem_address st\n\
                 0: {address}:13BA {address}:9C40 01 0:0 00:0 0 0 0 7 1\n\
                 1: {address}:9C40 {address}:13BA 01 0:0 00:0 0 1000 0 8 1\n"
            );
            let entry = search_table(&table, client, server);
            assert_eq!(entry, Some(Entry { state: 1, uid: 1000, inode: 8 }));
        }
    }

    #[test]
    fn an_account_has_the_groups_that_list_it() {
        let passwd = "root:x:0:0::/:/bin/sh\nal:x:1000:100::/:/bin/sh\n";
        let group = "disk:x:6:alice\nstaff:x:50:bo,al\n";
        let al = Account { uid: 1000, gid: 100, groups: vec![50] };
        assert_eq!(parse_account(1000, passwd, group), (al, Some("al".into())));
        assert_eq!(
            parse_account(7, passwd, group),
            (Account { uid: 7, ..Account::nobody() }, None)
        );
    }
}
