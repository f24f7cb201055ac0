//! Lets container traffic through the host's own firewall.
//!
//! A packet must be accepted by every chain on the forward hook, so our own table cannot override
//! the `DROP` policy that Docker and ufw set. We append accept rules for our bridges to iptables'
//! `FORWARD` chain and keep them last. They replace only the policy: every rule of the host comes
//! first, and our own table still decides what may reach a container. Native nftables chains are
//! never changed, since a drop policy there is the administrator's own choice.

pub(crate) mod firewalld;
pub(crate) mod input;
pub(crate) mod legacy;
mod nftables;
mod removal;
pub(crate) mod user_chain;

pub(crate) use removal::{HostRule, own_rules};

use crate::error::{Error, Result};
use crate::firewall::Zone;
use crate::links::Links;
use crate::nft::{Subnet, ruleset};
use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Start of the comment that marks our rules in the host's chains.
const MARKER: &str = "isopod:";

/// The engine's treatment of the host's firewall.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FirewallMode {
    /// Container traffic is exempt from the host's default forward policy, and other software can
    /// enable forwarding at any time.
    #[default]
    Cooperative,
    /// The host's chains are never changed. If forwarding was off, only container traffic is
    /// forwarded until the next boot.
    Strict,
}

/// The traffic of a bridge that one rule accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    From,
    To,
    Within,
}

/// An accept rule in a host's chain. It displays as its comment, such as `isopod:from:isopod0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Exemption {
    /// The name of a bridge, or a cluster's pod CIDR. No interface has a slash in its name.
    bridge: String,
    traffic: Traffic,
}

impl Exemption {
    fn from_comment(comment: &str) -> Option<Self> {
        let (traffic, bridge) = comment.strip_prefix(MARKER)?.split_once(':')?;
        let traffic = match traffic {
            "from" => Traffic::From,
            "to" => Traffic::To,
            "within" => Traffic::Within,
            _ => return None,
        };
        Some(Self { bridge: bridge.to_owned(), traffic })
    }

    fn cidr(&self) -> Option<Subnet> {
        self.bridge.contains('/').then(|| self.bridge.parse().ok())?
    }

    fn input(&self) -> Option<&str> {
        (self.traffic != Traffic::To).then_some(&self.bridge)
    }

    fn output(&self) -> Option<&str> {
        (self.traffic != Traffic::From).then_some(&self.bridge)
    }
}

impl fmt::Display for Exemption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let traffic = match self.traffic {
            Traffic::From => "from",
            Traffic::To => "to",
            Traffic::Within => "within",
        };
        write!(f, "{MARKER}{traffic}:{}", self.bridge)
    }
}

/// The state that the host's chains are brought to.
#[derive(Debug)]
struct Target<'a> {
    zones: &'a [Zone],
    /// The cluster's pod CIDRs, if the zones hold pods. A node forwards for other nodes' pods too.
    cluster: Option<&'a [Subnet]>,
    mode: FirewallMode,
    /// Existing interfaces that are not our bridges. Rules for them belong to another engine.
    foreign: BTreeSet<String>,
}

/// Changes to one chain.
#[derive(Debug, Default, PartialEq, Eq)]
struct Edit {
    append: Vec<Exemption>,
    /// Positions in the chain.
    delete: Vec<usize>,
}

impl Target<'_> {
    fn owns(&self, rule: &Exemption) -> bool {
        if rule.cidr().is_some() {
            self.cluster.is_some()
        } else {
            !self.foreign.contains(&rule.bridge)
        }
    }

    /// Plans the changes to a chain. `rules` has `None` for each rule of the host.
    fn plan(&self, rules: &[Option<Exemption>], drops_by_default: bool, v6: bool) -> Edit {
        let mut missing = BTreeSet::new();
        if drops_by_default && self.mode == FirewallMode::Cooperative {
            let applies = |zone: &&Zone| zone.subnets.iter().any(|subnet| subnet.is_v6() == v6);
            missing.extend(self.zones.iter().filter(applies).flat_map(exemptions));
            for cidr in self.cluster.into_iter().flatten().filter(|cidr| cidr.is_v6() == v6) {
                let exemption = |traffic| Exemption { bridge: cidr.to_string(), traffic };
                missing.extend([Traffic::From, Traffic::To].map(exemption));
            }
        }
        let tail = rules.iter().rposition(Option::is_none).map_or(0, |last| last + 1);
        let mut delete = Vec::new();
        for (position, rule) in rules.iter().enumerate() {
            let Some(rule) = rule.as_ref().filter(|rule| self.owns(rule)) else {
                continue;
            };
            if position < tail || !missing.remove(rule) {
                delete.push(position);
            }
        }
        Edit { append: missing.into_iter().collect(), delete }
    }
}

fn exemptions(zone: &Zone) -> impl Iterator<Item = Exemption> {
    let traffic: &[Traffic] =
        if zone.internal { &[Traffic::Within] } else { &[Traffic::From, Traffic::To] };
    traffic.iter().map(|&traffic| Exemption { bridge: zone.bridge.clone(), traffic })
}

/// Our additions to the host's firewall.
#[derive(Debug, Default)]
pub(crate) struct HostFirewall {
    firewalld: firewalld::Bindings,
    /// Failures of the last update, so that a lasting one is logged once.
    failures: Vec<String>,
}

impl HostFirewall {
    /// Brings the host's chains in line with `zones`. Failures are only logged: containers still
    /// run, and the administrator can allow their traffic by hand.
    pub(crate) fn update(
        &mut self,
        zones: &[Zone],
        cluster: Option<&[Subnet]>,
        mode: FirewallMode,
    ) {
        let errors = self.try_update(zones, cluster, mode).unwrap_or_else(|error| vec![error]);
        let failures: Vec<_> =
            errors.iter().map(|error| isopod_base::chain(error).to_string()).collect();
        for error in failures.iter().filter(|failure| !self.failures.contains(failure)) {
            tracing::warn!(%error, "cannot update the host's firewall; run `isopod doctor`");
        }
        self.failures = failures;
    }

    fn try_update(
        &mut self,
        zones: &[Zone],
        cluster: Option<&[Subnet]>,
        mode: FirewallMode,
    ) -> Result<Vec<Error>> {
        let mut foreign: BTreeSet<_> = Links::open()?.bridge_names()?.into_iter().collect();
        foreign.retain(|name| zones.iter().all(|zone| zone.bridge != *name));
        let target = Target { zones, cluster, mode, foreign };
        let chains = ruleset::chains()?;

        // The administrator's restrictions must hold before any exemption does.
        let mut errors = Vec::new();
        if mode == FirewallMode::Cooperative && cluster.is_none() {
            errors = user_chain::update(&chains);
        }

        let forward = chains.iter().filter(|chain| chain.is_iptables_forward());
        let mut outcomes: Vec<_> = forward.map(|chain| nftables::update(chain, &target)).collect();
        outcomes.extend(legacy::families().map(|v6| legacy::update(v6, &target)));
        if mode == FirewallMode::Cooperative {
            outcomes.push(self.firewalld.update(&chains, &target));
        }
        errors.extend(outcomes.into_iter().filter_map(Result::err));
        Ok(errors)
    }
}

/// Finds an administration program. A service's `PATH` may lack the `sbin` directories.
fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let standard = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(PathBuf::from);
    let directories = std::env::split_paths(&path).filter(|directory| directory.is_absolute());
    directories.chain(standard).map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// Runs a program and returns its standard output.
fn run(program: &Path, arguments: &[&str]) -> Result<String> {
    let failed = Error::system(format!("run {} {}", program.display(), arguments.join(" ")));
    match Command::new(program).args(arguments).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        }
        Ok(output) => {
            let message = String::from_utf8_lossy(&output.stderr);
            Err(failed(std::io::Error::other(format!("{}: {}", output.status, message.trim()))))
        }
        Err(error) => Err(failed(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GatewayMode;

    fn zone(bridge: &str, internal: bool) -> Zone {
        Zone {
            bridge: bridge.into(),
            subnets: vec!["172.17.0.0/16".parse().unwrap()],
            internal,
            egress: None,
            masquerade: true,
            source_v4: None,
            source_v6: None,
            gateway_v4: GatewayMode::Nat,
            gateway_v6: GatewayMode::Nat,
        }
    }

    /// Returns `chain` after the planned edit. `host` stands for a rule of the host.
    fn edited(chain: &str, drops: bool, v6: bool, mode: FirewallMode) -> String {
        let zones = [zone("a", false), zone("b", true)];
        let target =
            Target { zones: &zones, cluster: None, mode, foreign: ["other".to_owned()].into() };
        let parse = |word| Exemption::from_comment(&format!("{MARKER}{word}"));
        let rules: Vec<_> = chain.split_whitespace().map(parse).collect();
        let edit = target.plan(&rules, drops, v6);
        let kept = chain.split_whitespace().enumerate().filter(|(at, _)| !edit.delete.contains(at));
        let appended = edit.append.iter().map(|rule| rule.to_string().replace(MARKER, ""));
        kept.map(|(_, word)| word.to_owned()).chain(appended).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn exemptions_stay_behind_the_hosts_rules() {
        for (before, after) in [
            ("", "from:a to:a within:b"),
            ("host to:a from:a within:b", "host to:a from:a within:b"),
            ("to:10.42.0.0/16 from:a to:a within:b", "to:10.42.0.0/16 from:a to:a within:b"),
            ("from:a to:a host within:b", "host within:b from:a to:a"),
            ("from:a from:a to:a within:b to:gone", "from:a to:a within:b"),
            ("from:a to:a within:b from:other", "from:a to:a within:b from:other"),
            ("from:b", "from:a to:a within:b"),
        ] {
            assert_eq!(edited(before, true, false, FirewallMode::Cooperative), after, "{before}");
        }
    }

    #[test]
    fn exemptions_are_removed_where_they_are_not_needed() {
        let chain = "host from:a to:other";
        assert_eq!(edited(chain, false, false, FirewallMode::Cooperative), "host to:other");
        assert_eq!(edited(chain, true, true, FirewallMode::Cooperative), "host to:other");
        assert_eq!(edited(chain, true, false, FirewallMode::Strict), "host to:other");
    }
}
