//! Our rules in the host's firewall, for taking them out when isopod is uninstalled.

use std::collections::BTreeSet;
use std::fmt;

use super::{Exemption, FirewallMode, MARKER, Target, firewalld, legacy, user_chain};
use crate::error::Result;
use crate::nft::ruleset::{self, Chain};
use crate::nft::{Batch, INET, IPV6, Subnet};

/// The start of the comment of a node's rule in iptables' `INPUT` chain.
const NODE_MARKER: &str = "isopod-kube:";

/// One of our additions to the host's firewall.
#[derive(Debug)]
pub(crate) struct HostRule(Place);

#[derive(Debug)]
enum Place {
    Nftables {
        family: u8,
        table: String,
        chain: String,
        handle: u64,
        comment: String,
    },
    Legacy {
        v6: bool,
        exemption: Exemption,
    },
    /// The jump to `DOCKER-USER` in iptables-nft.
    UserJump {
        family: u8,
        handle: u64,
    },
    /// The same in iptables-legacy.
    LegacyUserJump {
        v6: bool,
    },
    /// An `interface` or a `source` in firewalld's trusted zone.
    Firewalld {
        kind: &'static str,
        value: String,
    },
}

/// Lists the rules for `bridges`, for the pod CIDRs of `cluster`, and for every other interface that
/// is not `foreign`. The jumps to `DOCKER-USER` serve all engines, and go with the last one.
pub(crate) fn own_rules(
    bridges: &[&str],
    foreign: BTreeSet<String>,
    cluster: Option<&[Subnet]>,
    is_last_engine: bool,
) -> Result<Vec<HostRule>> {
    let target = Target { zones: &[], cluster, mode: FirewallMode::Strict, foreign };
    let chains = ruleset::chains()?;
    let mut places = Vec::new();
    let mut jumps = Vec::new();

    for chain in chains.iter().filter(|chain| is_of_iptables(chain)) {
        for rule in ruleset::rules(chain.family, &chain.table, Some(&chain.name))? {
            if rule.find_text(user_chain::COMMENT).is_some() {
                jumps.push(Place::UserJump { family: chain.family, handle: rule.handle });
            }
            let is_ours = |text: &String| {
                Exemption::from_comment(text).is_some_and(|exemption| target.owns(&exemption))
            };
            let of_node = rule.find_text(NODE_MARKER).filter(|_| cluster.is_some());
            let Some(comment) = rule.find_text(MARKER).filter(is_ours).or(of_node) else {
                continue;
            };
            places.push(Place::Nftables {
                family: chain.family,
                table: chain.table.clone(),
                chain: chain.name.clone(),
                handle: rule.handle,
                comment,
            });
        }
    }

    for v6 in legacy::families() {
        // Without the program, the engine could not add a rule either.
        let Ok(chain) = legacy::ForwardChain::read(v6) else { continue };
        let ours = chain.exemptions().filter(|exemption| target.owns(exemption));
        places.extend(ours.map(|exemption| Place::Legacy { v6, exemption }));
        if chain.has_comment(user_chain::COMMENT) {
            jumps.push(Place::LegacyUserJump { v6 });
        }
    }
    if is_last_engine {
        places.extend(jumps);
    }

    if firewalld::find(&chains).is_some() && !bridges.is_empty() {
        let sources = cluster.into_iter().flatten().map(|cidr| ("source", cidr.to_string()));
        let interfaces = bridges.iter().map(|name| ("interface", (*name).to_owned()));
        places.extend(
            sources.chain(interfaces).map(|(kind, value)| Place::Firewalld { kind, value }),
        );
    }
    Ok(places.into_iter().map(HostRule).collect())
}

fn is_of_iptables(chain: &Chain) -> bool {
    chain.family != INET
        && chain.table == "filter"
        && matches!(chain.name.as_str(), "FORWARD" | "INPUT")
}

impl HostRule {
    pub(crate) fn delete(&self) -> Result<()> {
        match &self.0 {
            Place::Nftables { family, table, chain, handle, .. } => {
                let mut batch = Batch::new(*family, table);
                batch.delete_rule(chain, *handle);
                Ok(batch.commit(&format!("update chain {chain}"))?)
            }
            Place::Legacy { v6, exemption } => {
                legacy::ForwardChain::read(*v6)?.change("-D", exemption)
            }
            Place::UserJump { family, handle } => {
                user_chain::remove_from_nftables(*family, *handle)
            }
            Place::LegacyUserJump { v6 } => user_chain::remove_from_legacy(*v6),
            Place::Firewalld { kind, value } => firewalld::unbind(kind, value),
        }
    }
}

impl fmt::Display for HostRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Place::Nftables { chain, comment, .. } => write!(f, "rule {comment} in {chain}"),
            Place::Legacy { exemption, .. } => write!(f, "rule {exemption} in legacy FORWARD"),
            Place::UserJump { family, .. } => {
                let version = if *family == IPV6 { 6 } else { 4 };
                write!(f, "the IPv{version} jump to {}", user_chain::CHAIN)
            }
            Place::LegacyUserJump { v6 } => {
                let version = if *v6 { 6 } else { 4 };
                write!(f, "the legacy IPv{version} jump to {}", user_chain::CHAIN)
            }
            Place::Firewalld { kind, value } => {
                write!(f, "{kind} {value} from firewalld's trusted zone")
            }
        }
    }
}
