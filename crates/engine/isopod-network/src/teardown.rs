//! Finds and removes what an engine and its node have left in the host's network.
//!
//! Everything is recognised by a mark: a bridge by its alias, a table by its name, a rule by its
//! comment and a route by its protocol. The engine must not run, or it repairs what is removed.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use crate::error::Result;
use crate::host_firewall::{self, HostRule};
use crate::links::{Link, Links, Route};
use crate::nft::{Batch, INET, Subnet, ruleset};
use crate::{forwarding, sysctl};

/// The owner in the alias of the pods' bridge, and the table of its rules.
const POD_OWNER: &str = "pods";
const POD_TABLE: &str = "isopod-pods";
/// The start of the names of a node's other tables: Services, policies and the overlay.
const NODE_TABLES: &str = "isopod-kube";
/// The table that cuts a recovered server's containers off.
pub(crate) const REHEARSAL_TABLE: &str = "isopod-rehearsal";
/// The kinds and names of a node's tunnels.
pub(crate) const NODE_TUNNELS: [(&str, &str); 2] =
    [("vxlan", "isopod-vxlan"), ("wireguard", "isopod-wg")];
/// The protocol of a node's routes.
const RTPROT_ISOPOD: u8 = 105;
/// The kinds of interface that show other software which may rely on forwarding.
const ROUTED_KINDS: [&str; 3] = ["bridge", "tun", "wireguard"];

/// The engine whose changes are looked for.
#[derive(Debug, Clone, Default)]
pub struct Owner {
    /// The name in the aliases of its bridges, and its table, as given to [`crate::HostNetwork::new`].
    pub engine: Option<(String, String)>,
    /// The cluster's pod CIDRs, if this engine has the node of the network namespace.
    pub node: Option<Vec<Subnet>>,
    /// The state directories of its networks.
    pub state_directories: Vec<PathBuf>,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Survey {
    /// The changes, in an order in which they can be undone.
    pub leftovers: Vec<Leftover>,
    /// Whether forwarding stays enabled, because other software may rely on it by now.
    pub keeps_forwarding: bool,
}

/// A change to the host's network. It displays as the action that undoes it.
#[derive(Debug)]
pub struct Leftover(Kind);

#[derive(Debug)]
enum Kind {
    /// A switch that we have raised, by its path below `/proc/sys/net`.
    Switch(Vec<String>),
    Rule(HostRule),
    Table(String),
    Route(Route),
    Link(String),
}

impl Owner {
    /// Lists the changes in the network namespace of the calling thread.
    pub fn survey(&self) -> Result<Survey> {
        let links = Links::open()?;
        let (ours, others): (Vec<_>, Vec<_>) =
            links.list()?.into_iter().partition(|link| self.owns(link));
        let has_other_engine = others.iter().any(|link| link.alias.starts_with("isopod "));

        // Forwarding ends before the table that guards it is deleted.
        let (switches, keeps_forwarding) = self.switches(&others, has_other_engine);
        let mut kinds = Vec::from_iter(switches.into_iter().map(Kind::Switch));

        let bridges = ours.iter().filter(|link| link.kind == "bridge");
        let bridges = Vec::from_iter(bridges.map(|link| link.name.as_str()));
        // A rule for somebody else's bridge is ours unless another engine may have added it.
        let foreign = others.iter().filter(|_| has_other_engine || self.engine.is_none());
        let foreign = foreign.map(|link| link.name.clone()).collect();
        let is_last_engine = self.engine.is_some() && !has_other_engine;
        let rules =
            host_firewall::own_rules(&bridges, foreign, self.node.as_deref(), is_last_engine)?;
        kinds.extend(rules.into_iter().map(Kind::Rule));

        let tables = ruleset::chains()?.into_iter().filter(|chain| chain.family == INET);
        let tables = BTreeSet::from_iter(tables.map(|chain| chain.table));
        kinds.extend(tables.into_iter().filter(|name| self.owns_table(name)).map(Kind::Table));

        if self.node.is_some() {
            kinds.extend(links.routes_of_protocol(RTPROT_ISOPOD)?.into_iter().map(Kind::Route));
        }

        // The kernel takes its time to delete the interfaces of a namespace that has ended.
        let is_port = |link: &&Link| ours.iter().any(|bridge| bridge.index == link.master);
        let ports = others.iter().filter(is_port).filter(|link| link.kind == "veth");
        kinds.extend(ports.chain(&ours).map(|link| Kind::Link(link.name.clone())));

        Ok(Survey { leftovers: kinds.into_iter().map(Leftover).collect(), keeps_forwarding })
    }

    fn owns(&self, link: &Link) -> bool {
        let is_of = |owner: &str| link.alias.starts_with(&format!("isopod {owner} "));
        let is_tunnel = NODE_TUNNELS.contains(&(link.kind.as_str(), link.name.as_str()));

        self.engine.as_ref().is_some_and(|(owner, _)| is_of(owner))
            || (self.node.is_some() && (is_of(POD_OWNER) || is_tunnel))
    }

    fn owns_table(&self, name: &str) -> bool {
        self.engine.as_ref().is_some_and(|(_, table)| table == name || name == REHEARSAL_TABLE)
            || (self.node.is_some() && (name == POD_TABLE || name.starts_with(NODE_TABLES)))
    }

    /// Returns the switches to turn off, and whether any is left on for others.
    fn switches(&self, others: &[Link], has_other_engine: bool) -> (Vec<Vec<String>>, bool) {
        let directories = || self.state_directories.iter();
        let global = BTreeSet::from_iter(directories().flat_map(|path| sysctl::turned_on(path)));
        let by_interface = Vec::from_iter(directories().flat_map(|it| forwarding::turned_on(it)));

        // Software that needs forwarding sets the global switch, and cannot be seen to do so once
        // it is on. Only another engine relies on the switches of single interfaces.
        let has_router = others.iter().any(|link| ROUTED_KINDS.contains(&link.kind.as_str()));
        let keeps_global = has_router && !global.is_empty();
        let keeps_interfaces = has_other_engine && !by_interface.is_empty();

        let mut switches = Vec::from_iter(global.into_iter().filter(|_| !keeps_global));
        switches.extend(by_interface.into_iter().filter(|_| !keeps_interfaces));
        (switches, keeps_global || keeps_interfaces)
    }
}

impl Leftover {
    /// Undoes the change. One that is gone already is no error.
    pub fn remove(&self) -> Result<()> {
        let outcome = match &self.0 {
            Kind::Switch(name) => {
                let name = Vec::from_iter(name.iter().map(String::as_str));
                sysctl::set(&name, sysctl::values(&name).original)
            }
            Kind::Rule(rule) => rule.delete(),
            Kind::Table(name) => {
                let mut batch = Batch::new(INET, name);
                batch.delete_table();
                batch.commit(&format!("delete table {name}")).map_err(Into::into)
            }
            Kind::Route(route) => Links::open()?.remove_route(route),
            Kind::Link(name) => Links::open()?.remove(name),
        };
        match outcome {
            Err(error) if matches!(error.errno(), Some(libc::ENOENT | libc::ESRCH)) => Ok(()),
            outcome => outcome,
        }
    }
}

impl fmt::Display for Leftover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Switch(name) => {
                let name = Vec::from_iter(name.iter().map(String::as_str));
                write!(f, "set net.{} to {}", name.join("."), sysctl::values(&name).original)
            }
            Kind::Rule(rule) => write!(f, "delete {rule}"),
            Kind::Table(name) => write!(f, "delete nftables table {name}"),
            Kind::Route(route) => write!(f, "delete the route to {}", route.destination),
            Kind::Link(name) => write!(f, "delete interface {name}"),
        }
    }
}
