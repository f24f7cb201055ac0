//! Redirects inside a container, by which a service's address outlives the container that had it.
//!
//! The client's own namespace changes the destination, so the server sees the client's address, and
//! open connections keep their server. Connection tracking knows those already, because the rule for
//! the container's DNS has had it on since the start.

use crate::nft::{self, Batch, DataType, Direction, Field, Hook, IPV4, Rule};
use crate::{Namespace, Protocol, Result};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

const TABLE: &str = "isopod-services";
const MAP: &str = "targets";
const DESTINATION_NAT: i32 = -100;

impl Namespace {
    /// Sends new connections for each key of `redirects` to its value, in place of earlier rules.
    /// UDP flows to the addresses in `moved` follow at once.
    pub fn redirect(
        &self,
        redirects: &BTreeMap<Ipv4Addr, Ipv4Addr>,
        moved: &[Ipv4Addr],
    ) -> Result<()> {
        let mut batch = Batch::new(IPV4, TABLE);
        batch.add_table();
        batch.delete_table();
        batch.add_table();
        batch.add_map(MAP, &[DataType::Ipv4], &[DataType::Ipv4]);
        if !redirects.is_empty() {
            let elements =
                redirects.iter().map(|(from, to)| (from.octets().into(), to.octets().into()));
            batch.add_elements(MAP, &Vec::from_iter(elements));
        }

        let rule = Rule::new().load(&[Field::Address(Direction::Destination, false)]).look_up(MAP);
        batch.add_chain("output", "nat", Hook::Output, DESTINATION_NAT);
        batch.add_rule("output", &rule.translate(Direction::Destination));

        let is_stale = |flow: &nft::conntrack::Flow| {
            flow.original.protocol == Protocol::Udp.number()
                && matches!(flow.original.destination.ip(), IpAddr::V4(to) if moved.contains(&to))
        };
        self.run(|| {
            batch.commit("redirect the addresses of services")?;
            if !moved.is_empty() {
                nft::conntrack::delete_where(&is_stale)?;
            }
            Ok(())
        })
    }
}
