//! Changes to the host outside our own tables: routes, and one rule in iptables' `INPUT` chain.

use std::io;
use std::net::IpAddr;

use isopod_kube_network::services::MARK;
use isopod_netfilter::{Batch, INET, Rule, Subnet, octets, ruleset};
use isopod_netlink::{ACK, CREATE, REPLACE, Socket, Writer};
use rustix::io::Errno;

use crate::error::Result;

const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_PRIORITY: u16 = 6;
/// Marks our routes, so that no other is deleted.
const RTPROT_ISOPOD: u8 = 105;
const LOOPBACK_INDEX: u32 = 1;
/// Higher than any route that an administrator would add for the same range.
const METRIC: u32 = 50_000;
const COMMENT: &str = "isopod-kube:services";

/// A route on the loopback interface.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// Lets the host connect to Services without a default route. NAT then routes the packet again.
    Services(Subnet),
    /// Makes an address local without assigning it, so that nothing takes it for the node's.
    Local(IpAddr),
}

impl Route {
    pub(crate) fn add(self) -> io::Result<()> {
        self.request(RTM_NEWROUTE, CREATE | REPLACE)
    }

    /// Removes the route if it exists.
    pub(crate) fn remove(self) {
        // The kernel reports a missing route as `ESRCH`, and a host without IPv6 as `EOPNOTSUPP`.
        if let Err(error) = self.request(RTM_DELROUTE, 0)
            && !matches!(Errno::from_io_error(&error), Some(Errno::SRCH | Errno::OPNOTSUPP))
        {
            tracing::warn!(%error, "cannot remove a route for Services");
        }
    }

    fn request(self, kind: u16, flags: u16) -> io::Result<()> {
        // The table, scope and type: main, link and unicast, or local, host and local.
        let (address, prefix, [table, scope, route_type]) = match self {
            Self::Services(range) => (range.network().address(), range.prefix(), [254, 253, 1]),
            Self::Local(address) => {
                (address, if address.is_ipv6() { 128 } else { 32 }, [255, 254, 2])
            }
        };
        let family = if address.is_ipv6() { 10 } else { 2 };
        let mut request = Writer::default();
        request.message(kind, ACK | flags, |w| {
            w.raw(&[family, prefix, 0, 0, table, RTPROT_ISOPOD, scope, route_type, 0, 0, 0, 0]);
            w.put(RTA_DST, &octets(address));
            w.put_u32(RTA_OIF, LOOPBACK_INDEX);
            w.put_u32(RTA_PRIORITY, METRIC);
        });
        Socket::open(None)?.execute(&request).map_err(|(_, error)| error)
    }
}

/// Exempts Service connections that end on this node, such as those to DNS and the API server,
/// from the `DROP` policy that ufw sets. The rule stays last, so all of the host's rules come first.
pub(crate) fn exempt_services(is_enabled: bool) -> Result<()> {
    let is_input = |chain: &ruleset::Chain| {
        chain.family != INET && chain.table == "filter" && chain.name == "INPUT"
    };
    for chain in ruleset::chains()?.into_iter().filter(is_input) {
        let rules = ruleset::rules(chain.family, &chain.table, Some(&chain.name))?;
        let ours: Vec<_> = rules.iter().filter(|rule| rule.find_text(COMMENT).is_some()).collect();
        let is_needed = is_enabled && chain.drops_by_default;
        let is_in_place =
            ours.first().map(|rule| rule.handle) == rules.last().map(|rule| rule.handle);
        let is_current = if is_needed { !ours.is_empty() && is_in_place } else { ours.is_empty() };
        if is_current {
            continue;
        }
        let mut batch = Batch::new(chain.family, &chain.table);
        ours.iter().for_each(|rule| batch.delete_rule(&chain.name, rule.handle));
        if is_needed {
            let rule = Rule::new().marked(MARK).counter().accept().comment(COMMENT.to_owned());
            batch.add_rule(&chain.name, &rule);
        }
        batch.commit(&format!("update chain {chain}"))?;
    }
    Ok(())
}
