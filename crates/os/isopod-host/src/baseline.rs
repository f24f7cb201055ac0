//! The addresses and workloads that a host had before an update, and must have again after it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::host::Host;
use crate::workloads::{self, Condition, Workloads};

const BASELINE: &str = "/var/lib/isopod-host/baseline.json";
const VERSION: u32 = 1;
/// A container with so many restarts ends by design or by a fault of its own, and proves nothing.
const HABITUAL_RESTARTS: u32 = 10;
/// The starts of the names of the interfaces that come and go with containers and pods.
const CONTAINER_INTERFACES: [&str; 11] =
    ["br-", "cali", "cilium", "cni", "docker", "flannel", "isopod", "kube", "lxc", "tunl", "veth"];

/// The state before an update.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Baseline {
    version: u32,
    /// The root hash of the release that is held to it.
    release: String,
    addresses: Vec<Address>,
    workloads: BTreeMap<String, Condition>,
    /// The workloads that the engine has had since the boot.
    #[serde(skip)]
    seen: BTreeSet<String>,
}

/// An address of global scope.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Address {
    interface: String,
    address: IpAddr,
    /// Whether it is from DHCP or a router advertisement, which may give another one next time.
    is_dynamic: bool,
}

impl Baseline {
    /// Records the present state for the release with this root hash.
    pub(crate) fn record(host: &Host, release: &str) -> Result<()> {
        let old = Self::read(host, release);
        let workloads = match workloads::list(host) {
            Ok(mut workloads) => {
                // A pod's count also grows with each reboot.
                workloads.retain(|name, workload| {
                    name.starts_with("pod ") || workload.restarts < HABITUAL_RESTARTS
                });
                workloads.into_iter().map(|(name, workload)| (name, workload.condition)).collect()
            }
            Err(error) => {
                tracing::debug!("no new list of the workloads: {error:#}");
                old.as_ref().map(|old| old.workloads.clone()).unwrap_or_default()
            }
        };
        let mut new = Self {
            version: VERSION,
            release: release.into(),
            addresses: addresses()?,
            workloads,
            seen: BTreeSet::new(),
        };
        new.workloads.retain(|_, condition| *condition != Condition::Down);

        if old.as_ref() != Some(&new) {
            host.root.write(BASELINE, &serde_json::to_vec(&new)?, 0o644)?;
        }
        Ok(())
    }

    /// Returns the record for a release. There is none if an older isopod has staged it.
    pub(crate) fn read(host: &Host, release: &str) -> Option<Self> {
        let baseline: Self = serde_json::from_str(&host.root.read(BASELINE).ok()?).ok()?;
        (baseline.version == VERSION && baseline.release == release).then_some(baseline)
    }

    /// Fails unless everything is back. Returns the number of the workloads' restarts so far.
    pub(crate) fn check(&mut self, host: &Host) -> Result<u32> {
        self.check_addresses(&addresses()?)?;
        if self.workloads.is_empty() {
            return Ok(0);
        }
        self.check_workloads(&workloads::list(host)?)
    }

    /// Each interface needs one of its addresses of each family. A floating address may have moved
    /// to another host, so the others are not required.
    fn check_addresses(&self, present: &[Address]) -> Result<()> {
        // Without a record, the host at least had a network to fetch the release from.
        let has_record = self.version == VERSION;
        ensure!(has_record || !present.is_empty(), "the host has no address");

        let is_alike = |one: &Address, other: &Address| {
            one.interface == other.interface && one.address.is_ipv4() == other.address.is_ipv4()
        };
        let is_back = |old: &Address| {
            present
                .iter()
                .any(|new| new.address == old.address || (old.is_dynamic && is_alike(old, new)))
        };
        for old in &self.addresses {
            let mut siblings = self.addresses.iter().filter(|other| is_alike(old, other));
            ensure!(siblings.any(is_back), "{} lacks its address {}", old.interface, old.address);
        }
        Ok(())
    }

    fn check_workloads(&mut self, present: &Workloads) -> Result<u32> {
        self.seen.extend(present.keys().cloned());
        let mut restarts = 0;
        for (name, before) in &self.workloads {
            match present.get(name) {
                Some(now) if now.condition >= *before => restarts += now.restarts,
                Some(now) if now.condition == Condition::Down => bail!("the {name} is not running"),
                Some(_) => bail!("the {name} is not healthy"),
                // The cluster has moved the pod, or a user has removed the container.
                None if name.starts_with("pod ") || self.seen.contains(name) => {}
                None => bail!("the {name} is gone"),
            }
        }
        Ok(restarts)
    }
}

fn addresses() -> Result<Vec<Address>> {
    let output = Command::new("ip").args(["-o", "address", "show"]).output();
    let output = output.context("cannot run ip")?;
    ensure!(output.status.success(), "ip: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).lines().filter_map(parse_address).collect())
}

/// Reads a line such as `2: eth0 inet 10.0.0.2/24 scope global dynamic eth0`.
fn parse_address(line: &str) -> Option<Address> {
    let words: Vec<_> = line.split_whitespace().collect();
    let [_, interface, _, prefix, flags @ ..] = &words[..] else { return None };
    if !flags.contains(&"global")
        || CONTAINER_INTERFACES.iter().any(|prefix| interface.starts_with(prefix))
    {
        return None;
    }
    Some(Address {
        interface: (*interface).into(),
        address: prefix.split('/').next()?.parse().ok()?,
        is_dynamic: flags.contains(&"dynamic"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::Workload;

    /// Parses `INTERFACE PREFIX [dynamic]`, separated by commas.
    fn parse(text: &str) -> Vec<Address> {
        let line =
            |entry: &str| format!("1: {} scope global", entry.trim().replacen(' ', " inet ", 1));
        text.split(',').filter_map(|entry| parse_address(&line(entry))).collect()
    }

    #[test]
    fn each_interface_needs_its_addresses_back() {
        for (before, after, is_back) in [
            ("eth0 10.0.0.2/24 dynamic", "eth0 10.0.0.3/24 dynamic", true),
            ("eth0 10.0.0.2/24 dynamic", "isopod0 172.17.0.1/16", false),
            ("eth0 10.0.0.2/24 dynamic", "eth0 fd00::2/64 dynamic", false),
            ("eth0 10.0.0.2/24", "eth0 10.0.0.3/24 dynamic", false),
            ("eth0 10.0.0.2/24", "eth1 10.0.0.2/24", true),
            ("eth0 10.0.0.2/24, eth0 10.0.0.100/32", "eth0 10.0.0.2/24", true),
            ("eth0 10.0.0.2/24, wg0 10.1.0.2/24", "eth0 10.0.0.2/24", false),
            ("eth0 10.0.0.2/24, br-1234 172.18.0.1/16", "eth0 10.0.0.2/24", true),
            ("", "", true),
        ] {
            let baseline =
                Baseline { version: VERSION, addresses: parse(before), ..Baseline::default() };
            let outcome = baseline.check_addresses(&parse(after));
            assert_eq!(outcome.is_ok(), is_back, "{before} => {after}");
        }

        assert!(Baseline::default().check_addresses(&[]).is_err());
        assert!(Baseline::default().check_addresses(&parse("eth0 10.0.0.2/24")).is_ok());
    }

    #[test]
    fn a_workload_must_be_as_well_as_before() {
        let before =
            [("container db".into(), Condition::Healthy), ("pod a/b/c".into(), Condition::Healthy)];
        let mut baseline = Baseline { workloads: before.into(), ..Baseline::default() };
        let mut check = |present: &[(&str, Condition)]| {
            let workload = |&(name, condition): &(&str, _)| {
                (name.to_owned(), Workload { condition, restarts: 2 })
            };
            baseline
                .check_workloads(&present.iter().map(workload).collect())
                .map_err(|error| error.to_string())
        };

        assert_eq!(check(&[]), Err("the container db is gone".into()));
        assert_eq!(
            check(&[("container db", Condition::Down)]),
            Err("the container db is not running".into())
        );
        assert_eq!(
            check(&[("container db", Condition::Running)]),
            Err("the container db is not healthy".into())
        );
        assert_eq!(check(&[("container db", Condition::Healthy)]), Ok(2));
        assert_eq!(
            check(&[("pod a/b/c", Condition::Down)]),
            Err("the pod a/b/c is not running".into())
        );
        assert_eq!(check(&[]), Ok(0));
    }
}
