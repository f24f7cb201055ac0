//! Notices changes to the host's firewall and to its IPv4 forwarding switch.

use crate::error::{Error, Result};
use crate::host_firewall::legacy;
use crate::netlink::{Attributes, Reader, Socket, number};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::netlink::NETFILTER;
use rustix::net::{RecvFlags, recv};
use std::time::Duration;

const NFNLGRP_NFTABLES: u32 = 7;
const RTNLGRP_IPV4_NETCONF: u32 = 24;
/// `NFT_MSG_NEWTABLE` to `NFT_MSG_DELRULE`: tables, chains and rules, but not sets.
const RULESET_MESSAGES: std::ops::RangeInclusive<u16> = 0x0a00..=0x0a08;
const RTM_NEWNETCONF: u16 = 80;
const NETCONFA_IFINDEX: u16 = 1;
const NETCONFA_FORWARDING: u16 = 2;
const NETCONFA_IFINDEX_ALL: u32 = u32::MAX;
/// iptables-legacy sends no notifications, so it is polled at this interval.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };
/// Collects a burst of changes, such as a firewall's reload, into few updates.
const SETTLE: Duration = Duration::from_millis(10);

/// A subscription to the changes that call for [`crate::HostNetwork::repair`].
#[derive(Debug)]
pub struct Watch {
    nftables: Socket,
    netconf: Socket,
}

impl Watch {
    /// Subscribes in the network namespace of the calling thread.
    pub fn open() -> Result<Self> {
        let open = |protocol, group: u32| {
            Socket::open_groups(protocol, 1 << (group - 1))
                .map_err(Error::system("subscribe to firewall changes"))
        };
        Ok(Self {
            nftables: open(Some(NETFILTER), NFNLGRP_NFTABLES)?,
            netconf: open(None, RTNLGRP_IPV4_NETCONF)?,
        })
    }

    /// Waits a few seconds at most, and returns whether anything may have changed.
    pub fn wait(&self) -> Result<bool> {
        let mut sockets =
            [&self.nftables, &self.netconf].map(|socket| PollFd::new(socket, PollFlags::IN));
        match poll(&mut sockets, Some(&POLL_INTERVAL)) {
            Ok(0) | Err(Errno::INTR) => return Ok(legacy::families().next().is_some()),
            Ok(_) => std::thread::sleep(SETTLE),
            Err(errno) => return Err(Error::system("wait for firewall changes")(errno)),
        }
        let rules = drain(&self.nftables, |kind, _| RULESET_MESSAGES.contains(&kind));
        Ok(drain(&self.netconf, is_forwarding_change) || rules)
    }
}

/// Whether `ip_forward` changed, or an interface does not forward.
fn is_forwarding_change(kind: u16, body: &[u8]) -> bool {
    let find = |attribute| Attributes::find(body, 4, attribute).and_then(number);
    let is_global = find(NETCONFA_IFINDEX) == Some(NETCONFA_IFINDEX_ALL);
    kind == RTM_NEWNETCONF && find(NETCONFA_FORWARDING).is_some_and(|on| is_global || on == 0)
}

/// Reads the queued notifications and returns whether one matters or was lost.
fn drain(socket: &Socket, matters: impl Fn(u16, &[u8]) -> bool) -> bool {
    let mut buffer = vec![0; 1 << 16];
    let mut changed = false;
    loop {
        match recv(socket, &mut buffer, RecvFlags::DONTWAIT) {
            Ok((length, _)) => {
                changed |= Reader::new(&buffer[..length]).any(|m| matters(m.kind, m.body));
            }
            Err(Errno::NOBUFS) => changed = true,
            Err(_) => return changed,
        }
    }
}
