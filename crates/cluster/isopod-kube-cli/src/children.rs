//! The command lines and credentials of the processes that `isopod server` runs beside itself.

use std::ffi::OsString;
use std::path::Path;

use anyhow::Result;
use isopod_command::{Flag, Parsed};
use isopod_kube_apiserver::Config;

use crate::pki::{MASTERS, Pki};
use crate::supervisor::Child;
use crate::{agent, component, control, kubeconfig, network};

/// Cluster DNS is at this offset in each Service range.
const DNS_OFFSET: u128 = 10;

/// The running server, as its children need to know it.
pub(crate) struct Parent<'a> {
    pub(crate) flags: &'a Parsed,
    pub(crate) config: &'a Config,
    pub(crate) pki: &'a Pki,
    /// The absolute path of the data directory.
    pub(crate) data: &'a Path,
    pub(crate) url: &'a str,
}

impl Parent<'_> {
    /// Writes the children's credentials, and returns their command lines.
    pub(crate) fn children(&self) -> Result<Vec<Child>> {
        let (flags, is_root) = (self.flags, rustix::process::geteuid().is_root());
        if !is_root && !flags.on("disable-agent") {
            tracing::warn!("a node needs root, so this server runs no pods");
        }
        let has_node = is_root && !flags.on("disable-agent");
        let has_controllers = !flags.on("disable-controller-manager");
        let control = (has_controllers || !flags.on("disable-scheduler")).then(|| self.control());
        let children = [
            ("kube-control", control),
            ("agent", has_node.then(|| self.agent())),
            ("kube-network", (has_node || has_controllers).then(|| self.network(has_node))),
        ];
        let child = |(name, arguments): (&'static str, Option<Result<_>>)| {
            let pid_file = self.data.join(format!("server/{name}.pid"));
            Ok(Child { name, pid_file, arguments: arguments.transpose()? })
        };
        children.into_iter().map(child).collect()
    }

    fn control(&self) -> Result<Vec<OsString>> {
        let mut arguments = self.access("control", "system:kube-controller-manager", MASTERS)?;
        arguments.extend(self.given(&[control::FLAGS, control::CLUSTER_CIDR]));
        // The pid file keeps this identity from running twice.
        let place = isopod_base::Digest::sha256(self.data.as_os_str().as_encoded_bytes());
        arguments.extend([
            flag(
                "identity",
                format!("{}_{}", component::node_name(self.flags)?, &place.hex()[..12]),
            ),
            flag("cluster-signing-cert-file", self.pki.path("ca.crt")),
            flag("cluster-signing-key-file", self.pki.path("ca.key")),
        ]);
        Ok(arguments)
    }

    fn agent(&self) -> Result<Vec<OsString>> {
        let name = component::node_name(self.flags)?;
        let addresses = component::node_ips(self.flags)?.into_iter().map(|ip| ip.to_string());
        let names = addresses.chain([name.clone(), "localhost".into(), "127.0.0.1".into()]);
        self.pki.issue_server("kubelet", &name, names.collect())?;
        let mut arguments = self.access("node", &format!("system:node:{name}"), "system:nodes")?;
        arguments.extend(self.node()?);
        arguments.extend(self.given(&[agent::FLAGS, control::CLUSTER_CIDR]));
        arguments.extend([
            flag("tls-cert-file", self.pki.path("kubelet.crt")),
            flag("tls-private-key-file", self.pki.path("kubelet.key")),
            flag("client-ca-file", self.pki.path("ca.crt")),
        ]);
        Ok(arguments)
    }

    fn network(&self, has_node: bool) -> Result<Vec<OsString>> {
        let mut arguments = self.access("addons", "system:isopod-addons", MASTERS)?;
        arguments.extend(self.node()?);
        arguments.extend(self.given(&[network::FLAGS, control::CLUSTER_CIDR]));
        arguments.push(flag("disable-agent", (!has_node).to_string()));
        Ok(arguments)
    }

    fn access(&self, file: &str, user: &str, group: &str) -> Result<Vec<OsString>> {
        let path = self.data.join(format!("server/cred/{file}.kubeconfig"));
        let issued = self.pki.sign_client(user, group)?;
        kubeconfig::write(&path, 0o600, self.url, self.pki.ca.certificate(), &issued)?;
        // The URL is repeated, so that a child from before a change of port is replaced.
        let debug = self.flags.on("debug").to_string();
        Ok(vec![flag("kubeconfig", path), flag("server", self.url), flag("debug", debug)])
    }

    fn node(&self) -> Result<Vec<OsString>> {
        let mut arguments = self.given(&[component::NODE_FLAGS]);
        arguments.push(flag("data-dir", self.data));
        if !self.flags.given("node-ip") {
            let addresses = component::node_ips(self.flags)?;
            arguments.extend(addresses.iter().map(|ip| flag("node-ip", ip.to_string())));
        }
        if !self.flags.given("cluster-dns") {
            let ranges = self.config.service_ranges.iter();
            arguments.extend(
                ranges.map(|range| flag("cluster-dns", range.address(DNS_OFFSET).to_string())),
            );
        }
        Ok(arguments)
    }

    /// Repeats those flags of the tables that the server was given.
    fn given(&self, tables: &[&[Flag]]) -> Vec<OsString> {
        let names = tables.iter().copied().flatten().map(|flag| flag.long);
        names
            .flat_map(|name| self.flags.list(name).iter().map(move |value| flag(name, value)))
            .collect()
    }
}

fn flag(name: &str, value: impl AsRef<std::ffi::OsStr>) -> OsString {
    let mut word = OsString::from(format!("--{name}="));
    word.push(value);
    word
}
