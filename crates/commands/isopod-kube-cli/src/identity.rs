//! The name and the address under which the cluster knows this machine.
//!
//! DHCP and cloud-init change the host name, and a default route may come late. Local volumes and
//! the Raft group depend on both, so the data directory remembers them.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Result;
use isopod_command::{Flag, Parsed};
use isopod_kube_join::state;
use serde::{Deserialize, Serialize};

use crate::{component, host, join, pki, process};

/// A server has this directory too, so an agent that becomes a server keeps its name.
const FILE: &str = "agent/identity.json";
/// The certificates that have the node's name in a data directory of an earlier release.
const NAMED_CERTIFICATES: [&str; 2] = ["server/pki/kubelet.crt", "agent/pki/kubelet.crt"];

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Identity {
    /// The node's name. A server without a node may have no valid one.
    name: Option<String>,
    /// The address with which the machine last reached its cluster; `None` if a flag chose it.
    address: Option<IpAddr>,
}

/// The evidence that an address works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The machine has reached other members of its cluster.
    Contact,
    /// A server has started without needing another member. That succeeds with any address, so it
    /// does not replace a remembered address, which the machine may yet get from DHCP.
    Alone,
}

impl Identity {
    fn read(data: &Path) -> Result<Option<Self>> {
        Ok(state::read(&data.join(FILE))?)
    }
}

/// Returns the flags with a `--node-name`, so that it holds for this run and for its children: the
/// given name, or else the remembered one, or else the host name.
pub(crate) fn with_node_name(flags: &Parsed, tables: &[&'static [Flag]]) -> Result<Parsed> {
    if flags.given("node-name") {
        return join::with_value(flags, tables, "node-name", None);
    }

    let host_name = host::hostname();
    let name = remembered_name(&process::data_directory(flags)?)?;
    if let Some(name) = name.as_ref().filter(|name| **name != host_name) {
        tracing::info!(
            "this node keeps its name {name}, although the host name is {host_name}; only \
             --node-name changes it"
        );
    }
    let name = name.or(Some(host_name)).filter(|name| host::is_host_name(name));
    join::with_value(flags, tables, "node-name", name.as_deref())
}

fn remembered_name(data: &Path) -> Result<Option<String>> {
    if let Some(identity) = Identity::read(data)? {
        return Ok(identity.name);
    }

    for path in NAMED_CERTIFICATES.map(|file| data.join(file)) {
        let Some(pem) = state::read_bytes(&path)? else { continue };
        match pki::describe(&pem) {
            Ok(certificate) => return Ok(Some(certificate.subject)),
            // A power cut may have damaged it, and the start issues a new one.
            Err(error) => tracing::warn!("{} gives no node name: {error:#}", path.display()),
        }
    }
    Ok(None)
}

/// Returns the address with which this machine has last reached its cluster, if it still has it.
pub(crate) fn confirmed_address(flags: &Parsed) -> Result<Option<IpAddr>> {
    // Without a supervisor, the data directory may be that of another cluster.
    if flags.given("kubeconfig") {
        return Ok(None);
    }
    let identity = Identity::read(&process::data_directory(flags)?)?;
    Ok(identity.and_then(|identity| identity.address).filter(|address| host::has_address(*address)))
}

/// Remembers the name and the address, now that the cluster has accepted them. A failure is only
/// logged: a full disk must not keep the machine out of its cluster.
pub(crate) fn confirm(flags: &Parsed, addresses: &[IpAddr], evidence: Evidence) {
    // If the machine would now choose other addresses, the contact may have come through those, and
    // proves nothing about `addresses`. If it cannot tell, no new address is remembered either.
    let is_best = component::node_ips(flags).is_ok_and(|best| best == addresses);
    let address = if is_best { addresses.first().copied() } else { None };
    if let Err(error) = write(flags, address, evidence) {
        tracing::warn!("cannot remember this machine's name and address: {error:#}");
    }
}

fn write(flags: &Parsed, address: Option<IpAddr>, evidence: Evidence) -> Result<()> {
    let data = process::data_directory(flags)?;
    let stored = Identity::read(&data)?;

    let earlier = stored.as_ref().and_then(|identity| identity.address);
    let present = address.filter(|address| !address.is_loopback());
    let address = match evidence {
        _ if flags.given("node-ip") || flags.given("flannel-iface") => None,
        Evidence::Contact => present.or(earlier),
        Evidence::Alone => earlier.or(present),
    };

    // `node_name` fails only for an invalid name, which a server without a node may have.
    let identity = Identity { name: component::node_name(flags).ok(), address };
    if stored.as_ref() != Some(&identity) {
        std::fs::create_dir_all(data.join("agent"))?;
        state::write(&data.join(FILE), &identity)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use isopod_command::{Dialect, Syntax};

    use super::*;
    use crate::pki::Pki;
    use crate::server::FLAGS;

    fn flags(data: &Path, words: &[&str]) -> Parsed {
        let mut words = Vec::from_iter(words.iter().map(ToString::to_string));
        words.push(format!("--data-dir={}", data.display()));
        let given = isopod_command::parse(Syntax::new(Dialect::Pflag), FLAGS, &words, true);
        with_node_name(&given.unwrap(), FLAGS).unwrap()
    }

    fn name(data: &Path, words: &[&str]) -> String {
        component::node_name(&flags(data, words)).unwrap()
    }

    #[test]
    fn a_name_stays_until_a_flag_gives_another() -> Result<()> {
        let directory = isopod_testkit::temp_dir("identity")?;
        let data = directory.path();

        // An earlier release has left only its certificates.
        Pki::open(&data.join("server/pki"))?.issue_server("kubelet", "first", Vec::new())?;
        assert_eq!(name(data, &[]), "first");

        assert_eq!(name(data, &["--node-name=refused"]), "refused");
        assert_eq!(name(data, &[]), "first");

        confirm(&flags(data, &["--node-name=Second"]), &[], Evidence::Alone);
        assert_eq!(name(data, &[]), "second");
        Ok(())
    }

    #[test]
    fn an_address_is_replaced_by_one_that_has_worked_or_by_a_flag() -> Result<()> {
        let directory = isopod_testkit::temp_dir("identity")?;
        let data = directory.path();

        for (words, used, evidence, expected) in [
            (&[][..], "192.0.2.3", Evidence::Alone, Some("192.0.2.3")),
            (&[], "127.0.0.1", Evidence::Contact, Some("192.0.2.3")),
            (&[], "198.51.100.1", Evidence::Alone, Some("192.0.2.3")),
            (&[], "192.0.2.13", Evidence::Contact, Some("192.0.2.13")),
            (&["--node-ip=192.0.2.7"], "192.0.2.7", Evidence::Contact, None),
        ] {
            write(&flags(data, words), Some(used.parse()?), evidence)?;
            let stored = Identity::read(data)?.and_then(|identity| identity.address);
            assert_eq!(stored.map(|address| address.to_string()).as_deref(), expected, "{used}");
        }
        Ok(())
    }

    #[test]
    fn an_unreadable_name_does_not_give_way_to_the_host_name() -> Result<()> {
        for file in [FILE, NAMED_CERTIFICATES[1]] {
            let directory = isopod_testkit::temp_dir("identity")?;
            let path = directory.path().join(file);
            std::fs::create_dir_all(directory.path().join("agent/pki"))?;
            std::os::unix::fs::symlink(&path, &path)?;

            assert!(remembered_name(directory.path()).is_err(), "{file}");
        }
        Ok(())
    }
}
