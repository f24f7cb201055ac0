//! Checks the host's firewall, DNS and routes for problems that containers would meet.
//!
//! The checks only read: they change nothing and send no packet.

use crate::error::Result;
use crate::host_firewall::{firewalld, legacy, user_chain};
use crate::links::{BRIDGE_GROUP, Links};
use crate::nft::ruleset::{self, CatchAll, Chain};
use crate::pools;
use serde::Serialize;
use std::net::IpAddr;

/// The kernel allows jumps this deep.
const MAX_JUMPS: usize = 16;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nothing needs to be done.
    Ok,
    /// Some container traffic may fail.
    Warning,
    /// Bridge networks do not work.
    Error,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The subject: `firewall`, `dns` or `address pools`.
    pub check: &'static str,
    /// The severity.
    pub severity: Severity,
    /// The observation, in one line.
    pub message: String,
    /// The remedy, unless nothing needs to be done.
    pub advice: Option<String>,
}

impl Finding {
    fn ok(check: &'static str, message: impl Into<String>) -> Self {
        Self { check, severity: Severity::Ok, message: message.into(), advice: None }
    }

    fn warning(check: &'static str, message: impl Into<String>, advice: impl Into<String>) -> Self {
        let (message, advice) = (message.into(), Some(advice.into()));
        Self { check, severity: Severity::Warning, message, advice }
    }
}

/// Examines the network namespace of the calling thread. Each check gives at least one finding.
#[must_use]
pub fn diagnose() -> Vec<Finding> {
    let mut findings = firewall().unwrap_or_else(|error| {
        vec![if error.errno() == Some(libc::EPERM) {
            Finding::ok("firewall", "not checked without root; rootless mode does not depend on it")
        } else {
            let message = format!("nftables is not usable: {}", isopod_base::chain(&error));
            let advice = "run `modprobe nf_tables`, or boot a kernel with CONFIG_NF_TABLES";
            Finding { severity: Severity::Error, ..Finding::warning("firewall", message, advice) }
        }]
    });
    // If the routes cannot be read, the check of the address pools reports it.
    let has_ipv6 = Links::open().and_then(|links| links.has_only_ipv6()).unwrap_or(false);
    findings.push(dns(&pools::name_servers("/etc/resolv.conf"), has_ipv6));
    findings.push(address_pools());
    findings
}

fn firewall() -> Result<Vec<Finding>> {
    let chains = ruleset::chains()?;
    let mut findings = Vec::new();
    let firewalld = firewalld::find(&chains);
    if firewalld.is_some() {
        findings.push(match firewalld::program() {
            Ok(_) => Finding::ok(
                "firewall",
                "firewalld is active; isopod adds its bridges to the trusted zone",
            ),
            Err(error) => Finding::warning("firewall", error.to_string(), "install firewall-cmd"),
        });
    }
    let is_firewallds = |chain: &Chain| firewalld.is_some_and(|own| own.table == chain.table);
    for chain in chains.iter().filter(|chain| chain.is_forward && !is_firewallds(chain)) {
        let blocking = blocking_chain(chain, &chain.name, MAX_JUMPS)?;
        if blocking.is_none() && chain.drops_by_default && !chain.is_iptables_forward() {
            findings.push(native_policy(chain));
        } else {
            findings.extend(forward_chain(&chain.to_string(), blocking, chain.drops_by_default));
        }
    }
    for v6 in legacy::families() {
        let name = if v6 { "ip6tables-legacy FORWARD" } else { "iptables-legacy FORWARD" };
        match legacy::ForwardChain::read(v6) {
            Ok(chain) => {
                let blocking = chain.has_catch_all().then(|| "FORWARD".to_owned());
                findings.extend(forward_chain(name, blocking, chain.drops_by_default()));
            }
            Err(error) => findings.push(Finding::warning(
                "firewall",
                isopod_base::chain(&error).to_string(),
                "install iptables, so that isopod can exempt its bridges from a DROP policy",
            )),
        }
    }
    if user_chain::is_bypassed()? {
        findings.push(Finding::warning(
            "firewall",
            "the chain DOCKER-USER has rules, but FORWARD does not jump to it",
            "run `iptables -I FORWARD -j DOCKER-USER`; the engine does so unless firewall-mode is strict or iptables is false",
        ));
    }
    if findings.is_empty() {
        findings.push(Finding::ok("firewall", "no firewall blocks forwarding by default"));
    }
    Ok(findings)
}

/// Reports a drop policy in a chain that isopod does not change.
fn native_policy(chain: &Chain) -> Finding {
    Finding::warning(
        "firewall",
        format!(
            "nftables chain {chain} has policy drop, which blocks containers unless a rule accepts them"
        ),
        format!(
            "add the rules `iifgroup {BRIDGE_GROUP} accept` and `oifgroup {BRIDGE_GROUP} accept` to it; they match isopod's bridges"
        ),
    )
}

/// Judges a forward chain. `blocking` names the chain that holds a catch-all drop or reject rule.
fn forward_chain(name: &str, blocking: Option<String>, drops_by_default: bool) -> Option<Finding> {
    let Some(blocking) = blocking else {
        let message = format!(
            "chain {name} has policy drop; isopod appends accept rules for its bridges unless firewall-mode is strict"
        );
        return drops_by_default.then(|| Finding::ok("firewall", message));
    };
    let message = format!(
        "a rule in {blocking} blocks all remaining traffic of chain {name}, and isopod never overrides a rule"
    );
    let advice = if blocking.starts_with("ufw") {
        "run `ufw default deny routed`, or `ufw route allow in on BRIDGE` and `ufw route allow out on BRIDGE` for each bridge"
    } else {
        "replace the rule by a drop policy, or accept traffic from and to isopod0 and the br-* bridges before it"
    };
    Some(Finding::warning("firewall", message, advice))
}

/// Follows unconditional jumps from the chain `name` in `base`'s table, and returns the chain that
/// drops or rejects every packet that reaches it.
fn blocking_chain(base: &Chain, name: &str, jumps: usize) -> Result<Option<String>> {
    for rule in ruleset::rules(base.family, &base.table, Some(name))? {
        match rule.catch_all() {
            Some(CatchAll::Block) => return Ok(Some(name.to_owned())),
            Some(CatchAll::Pass) => break,
            Some(CatchAll::Jump(target)) if jumps > 0 => {
                if let Some(found) = blocking_chain(base, &target, jumps - 1)? {
                    return Ok(Some(found));
                }
            }
            _ => {}
        }
    }
    Ok(None)
}

/// `has_ipv6` says whether the default network gets IPv6 without a setting.
fn dns(servers: &[IpAddr], has_ipv6: bool) -> Finding {
    let list = servers.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
    if servers.is_empty() {
        let advice = "add a nameserver line to /etc/resolv.conf, or set \"dns\" in daemon.json";
        Finding::warning("dns", "/etc/resolv.conf names no usable name server", advice)
    } else if servers.iter().all(|server| crate::dns::is_host_only(*server)) {
        Finding::ok(
            "dns",
            format!("the engine forwards containers' queries to the local resolver at {list}"),
        )
    } else if !has_ipv6 && servers.iter().all(|server| server.is_ipv6() || server.is_loopback()) {
        Finding::warning(
            "dns",
            format!("the default network has no IPv6 and cannot reach the name servers {list}"),
            "use a user-defined network, or set \"dns\" or \"ipv6\" in daemon.json",
        )
    } else {
        Finding::ok("dns", format!("containers use the name servers {list}"))
    }
}

fn address_pools() -> Finding {
    let (check, pools) = ("address pools", pools::default_pools());
    let advice = "set \"default-address-pools\" in daemon.json to a range that your network and VPN do not use";
    let routes = crate::HostNetwork::host_routes().unwrap_or_default();
    match pools::choose_on_host(&pools, false, &[]) {
        Ok(subnet) => {
            match routes.iter().find(|route| route.prefix() >= 8 && route.overlaps(&subnet)) {
                Some(route) => Finding::warning(
                    check,
                    format!(
                        "every default pool is routed; the next network, {subnet}, hides part of {route}"
                    ),
                    advice,
                ),
                None => Finding::ok(check, format!("the next free default subnet is {subnet}")),
            }
        }
        Err(_) => {
            Finding::warning(check, "every default pool overlaps a network of the host", advice)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_are_judged_by_reachability() {
        for (servers, severity, text) in [
            ("", Severity::Warning, "no usable name server"),
            ("127.0.0.53", Severity::Ok, "local resolver at 127.0.0.53"),
            ("fe80::1", Severity::Ok, "local resolver at fe80::1"),
            ("fd00::1", Severity::Warning, "no IPv6"),
            ("fd00::1 10.0.0.1", Severity::Ok, "fd00::1, 10.0.0.1"),
        ] {
            let servers: Vec<_> = servers.split_whitespace().map(|s| s.parse().unwrap()).collect();
            let finding = dns(&servers, false);
            assert!(finding.severity == severity && finding.message.contains(text), "{finding:?}");
            assert_eq!(finding.advice.is_some(), severity != Severity::Ok);
        }
    }
}
