//! The command lines and credentials of the processes that a server or a joined agent supervises.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_command::{Flag, Parsed};

use crate::kubeconfig::Access;
use crate::pki::{BUNDLE, MASTERS, Pki, SIGNER};
use crate::supervisor::Child;
use crate::{agent, component, control, network, offers, process};

/// Cluster DNS is at this offset in each Service range.
const DNS_OFFSET: u128 = 10;

/// The running server, as its children need to know it.
pub(crate) struct Parent<'a> {
    pub(crate) flags: &'a Parsed,
    pub(crate) pki: &'a Pki,
    /// The absolute path of the data directory.
    pub(crate) data: &'a Path,
    pub(crate) cluster: Access<'a>,
}

impl Parent<'_> {
    /// Writes the children's credentials, and returns their command lines. The server calls it
    /// again to renew the credentials, and when the list of servers changes.
    pub(crate) fn children(&self) -> Result<Vec<Child>> {
        let (flags, has_node) = (self.flags, has_node(self.flags));
        let directory = self.data.join("server");
        let processes =
            NodeProcesses { flags, data: self.data, directory: &directory, url: self.cluster.url };
        let has_controllers = !flags.on("disable-controller-manager");
        let control = (has_controllers || !flags.on("disable-scheduler")).then(|| self.control());
        let children = [
            ("kube-control", control),
            ("agent", has_node.then(|| self.agent(&processes))),
            (
                "kube-network",
                (has_node || has_controllers).then(|| self.network(&processes, has_node)),
            ),
            ("kube-offers", offers::listen_address(flags)?.map(|listen| self.offers(listen.ip()))),
        ];
        let child = |(name, arguments): (&'static str, Option<Result<_>>)| {
            Ok(processes.child(name, arguments.transpose()?))
        };
        children.into_iter().map(child).collect()
    }

    fn control(&self) -> Result<Vec<OsString>> {
        // The child looks at the signer when its kubeconfig changes, so that comes second.
        self.pki.write_signer()?;
        let mut arguments = self.access("control", "system:kube-controller-manager", MASTERS)?;
        arguments.extend(given(self.flags, &[control::FLAGS, control::CLUSTER_CIDR]));
        arguments.extend([
            flag("identity", control_identity(self.flags, self.data)?),
            flag("cluster-signing-cert-file", self.pki.path(SIGNER).with_extension("crt")),
            flag("cluster-signing-key-file", self.pki.path(SIGNER).with_extension("key")),
        ]);
        Ok(arguments)
    }

    fn agent(&self, processes: &NodeProcesses<'_>) -> Result<Vec<OsString>> {
        let name = component::node_name(self.flags)?;
        let addresses = component::node_ips(self.flags)?.into_iter().map(|ip| ip.to_string());
        let names = addresses.chain([name.clone(), "localhost".into(), "127.0.0.1".into()]);
        self.pki.issue_server("kubelet", &name, names.collect())?;
        self.access("node", &format!("system:node:{name}"), "system:nodes")?;
        processes.agent()
    }

    fn network(&self, processes: &NodeProcesses<'_>, has_node: bool) -> Result<Vec<OsString>> {
        let user = format!("system:isopod-network:{}", component::node_name(self.flags)?);
        self.access("addons", &user, "system:isopod-network")?;
        self.access("cluster-addons", "system:isopod-addons", "system:isopod-servers")?;
        self.access("manifests", "system:isopod-manifests", "system:isopod-servers")?;
        let names = vec!["metrics-server.kube-system.svc".into()];
        self.pki.issue_server("metrics-server", "metrics-server", names)?;
        let mut arguments = processes.network(has_node)?;
        arguments.extend(given(self.flags, &[network::ACME_FLAGS]));
        arguments.extend([
            flag("cluster-kubeconfig", processes.kubeconfig("cluster-addons")),
            flag("manifests-kubeconfig", processes.kubeconfig("manifests")),
            flag("metrics-cert-file", self.pki.path("metrics-server.crt")),
            flag("metrics-key-file", self.pki.path("metrics-server.key")),
        ]);
        Ok(arguments)
    }

    fn offers(&self, listen: IpAddr) -> Result<Vec<OsString>> {
        let (flags, name) = (self.flags, component::node_name(self.flags)?);
        let bind = process::bind_address(flags, "offers-relay-port", 5052)?.ip();
        let mut addresses = Vec::from_iter(Some(bind).filter(|ip| !ip.is_unspecified()));
        addresses.extend(process::addresses(flags, "advertise-address")?);
        addresses.extend(component::node_ips(flags)?);
        let names = addresses.iter().chain([&listen]).map(IpAddr::to_string);
        let names = names.chain([name.clone(), "localhost".into(), "127.0.0.1".into()]);
        self.pki.issue_server(
            "offers",
            "offers",
            names.chain(process::split(flags, "tls-san")).collect(),
        )?;
        let mut arguments = self.access("offers", "system:offers:master", "system:offers")?;
        arguments.extend(given(flags, &[offers::FLAGS]));
        let place = isopod_base::Digest::sha256(self.data.as_os_str().as_encoded_bytes());
        arguments.extend([
            flag("identity", format!("{name}_{}", place.short())),
            flag("advertise-address", addresses[0].to_string()),
            flag("bind-address", bind.to_string()),
            flag("tls-cert-file", self.pki.path("offers.crt")),
            flag("tls-private-key-file", self.pki.path("offers.key")),
            flag("client-ca-file", self.pki.path(BUNDLE)),
        ]);
        Ok(arguments)
    }

    /// Writes a kubeconfig for a user in a group, and returns the flags that make a child use it.
    fn access(&self, file: &str, user: &str, group: &str) -> Result<Vec<OsString>> {
        let path = self.data.join(format!("server/cred/{file}.kubeconfig"));
        self.cluster.write_internal(&path, &self.pki.sign_client(user, group)?)?;
        Ok(connection_flags(self.flags, &path, self.cluster.url))
    }
}

/// The command lines of a node's processes, which are the same on servers and agents.
pub(crate) struct NodeProcesses<'a> {
    pub(crate) flags: &'a Parsed,
    pub(crate) data: &'a Path,
    /// The directory with `cred`, `pki` and the pid files.
    pub(crate) directory: &'a Path,
    pub(crate) url: &'a str,
}

impl NodeProcesses<'_> {
    pub(crate) fn child(&self, name: &'static str, arguments: Option<Vec<OsString>>) -> Child {
        let serves_pods = name == "kube-network" && has_node(self.flags);
        Child {
            name,
            pid_file: self.directory.join(format!("{name}.pid")),
            arguments,
            serves_pods,
            handover_directory: serves_pods.then(|| self.data.join(network::INGRESS_DIRECTORY)),
        }
    }

    pub(crate) fn kubeconfig(&self, file: &str) -> PathBuf {
        self.directory.join(format!("cred/{file}.kubeconfig"))
    }

    pub(crate) fn agent(&self) -> Result<Vec<OsString>> {
        let mut arguments = self.common("node")?;
        arguments.extend(given(self.flags, &[agent::FLAGS, control::CLUSTER_CIDR]));
        arguments.extend([
            flag("flannel-backend", self.flags.get("flannel-backend").unwrap_or("vxlan")),
            flag("peer-kubeconfig", self.kubeconfig("addons")),
            flag("tls-cert-file", self.directory.join("pki/kubelet.crt")),
            flag("tls-private-key-file", self.directory.join("pki/kubelet.key")),
            flag("client-ca-file", self.directory.join("pki").join(BUNDLE)),
        ]);
        Ok(arguments)
    }

    pub(crate) fn network(&self, has_node: bool) -> Result<Vec<OsString>> {
        network::backend(self.flags)?;
        let mut arguments = self.common("addons")?;
        arguments.extend(given(self.flags, &[network::FLAGS, control::CLUSTER_CIDR]));
        arguments.push(flag("disable-agent", (!has_node).to_string()));
        Ok(arguments)
    }

    fn common(&self, kubeconfig: &str) -> Result<Vec<OsString>> {
        let mut arguments = connection_flags(self.flags, &self.kubeconfig(kubeconfig), self.url);
        arguments.extend(given(self.flags, &[component::NODE_FLAGS]));
        arguments.push(flag("data-dir", self.data));
        for (name, addresses) in [
            ("node-ip", component::node_ips(self.flags)?),
            ("cluster-dns", cluster_dns(self.flags)?),
        ] {
            if !self.flags.given(name) {
                arguments.extend(addresses.iter().map(|ip| flag(name, ip.to_string())));
            }
        }
        Ok(arguments)
    }
}

/// Returns the name of a server's controllers and scheduler in leader election. Their pid file keeps
/// it from running twice.
pub(crate) fn control_identity(flags: &Parsed, data: &Path) -> Result<String> {
    let place = isopod_base::Digest::sha256(data.as_os_str().as_encoded_bytes());
    Ok(format!("{}_{}", component::node_name(flags)?, &place.hex()[..12]))
}

/// Returns whether this machine runs pods.
pub(crate) fn has_node(flags: &Parsed) -> bool {
    rustix::process::geteuid().is_root() && !flags.on("disable-agent")
}

/// Returns the addresses of cluster DNS: those given, or one in each Service range.
pub(crate) fn cluster_dns(flags: &Parsed) -> Result<Vec<IpAddr>> {
    if flags.given("cluster-dns") {
        return component::cluster_dns(flags);
    }
    let ranges = process::ranges(flags, "service-cidr", "10.43.0.0/16")?;
    Ok(ranges.iter().map(|range| range.address(DNS_OFFSET)).collect())
}

/// The URL is repeated, so that a child from before a change of port is replaced.
fn connection_flags(flags: &Parsed, kubeconfig: &Path, url: &str) -> Vec<OsString> {
    let debug = flags.on("debug").to_string();
    vec![flag("kubeconfig", kubeconfig), flag("server", url), flag("debug", debug)]
}

/// Repeats those flags of the tables that the supervisor was given.
fn given(flags: &Parsed, tables: &[&[Flag]]) -> Vec<OsString> {
    let names = tables.iter().copied().flatten().map(|flag| flag.long);
    names.flat_map(|name| flags.list(name).iter().map(move |value| flag(name, value))).collect()
}

fn flag(name: &str, value: impl AsRef<std::ffi::OsStr>) -> OsString {
    let mut word = OsString::from(format!("--{name}="));
    word.push(value);
    word
}
