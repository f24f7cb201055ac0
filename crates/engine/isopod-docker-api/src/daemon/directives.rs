//! The directives: settings that a flag and the configuration file can both give. All of dockerd's
//! are here; what has no meaning for this engine says why.

/// The type of a directive's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One text or number.
    Text,
    /// On or off.
    Switch,
    /// Any number of texts; a map in the file becomes `key=value`.
    List,
    /// A document of JSON, in the file only.
    Document,
}

/// A directive's effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It works as its help says.
    Honoured,
    /// The same, and a reload of the file changes it while the engine runs.
    Reloaded,
    /// Nothing; the text says why.
    Idle(&'static str),
    /// It is taken with one of these values only, which change nothing; the text says why.
    Only(&'static [&'static str], &'static str),
}

/// A directive.
#[derive(Debug)]
pub(crate) struct Directive {
    /// The flag without dashes.
    pub(crate) flag: &'static str,
    /// The key in the file.
    pub(crate) key: &'static str,
    /// A one-letter flag.
    pub(crate) short: Option<char>,
    pub(crate) kind: Kind,
    pub(crate) effect: Effect,
    /// The description in help; empty for directives without effect.
    pub(crate) help: &'static str,
}

impl Directive {
    const fn new(flag: &'static str, key: &'static str, kind: Kind, help: &'static str) -> Self {
        Self { flag, key, short: None, kind, effect: Effect::Honoured, help }
    }

    const fn short(mut self, letter: char) -> Self {
        self.short = Some(letter);
        self
    }

    const fn reloaded(mut self) -> Self {
        self.effect = Effect::Reloaded;
        self
    }

    const fn idle(name: &'static str, kind: Kind, why: &'static str) -> Self {
        Self { effect: Effect::Idle(why), ..Self::new(name, name, kind, "") }
    }

    const fn only(
        name: &'static str,
        kind: Kind,
        values: &'static [&'static str],
        why: &'static str,
    ) -> Self {
        Self { effect: Effect::Only(values, why), ..Self::new(name, name, kind, "") }
    }
}

use Directive as D;
use Kind::{Document, List, Switch, Text};

const NO_CONTAINERD: &str = "there is no containerd";
const NO_SWARM: &str = "isopod's swarm mode does not use it";
const OWN_INIT: &str = "--init uses a built-in init";
const RUNTIME: &str = "the OCI runtime is built in; --runtime accepts isopod and runc as its names";

/// All of them, in the order of the help text.
pub(crate) const DIRECTIVES: &[Directive] = &[
    D::new(
        "host",
        "hosts",
        List,
        "Listen on unix://PATH, fd://, or tcp://ADDRESS:PORT with --tlsverify (repeatable)",
    )
    .short('H'),
    D::new("tls", "tls", Switch, "Use TLS; requires --tlsverify"),
    D::new("tlsverify", "tlsverify", Switch, "Use TLS and verify client certificates"),
    D::new(
        "tlscacert",
        "tlscacert",
        Text,
        "CA that signs client certificates (default \"/etc/isopod/tls/ca.pem\")",
    ),
    D::new(
        "tlscert",
        "tlscert",
        Text,
        "TLS server certificate (default \"/etc/isopod/tls/server-cert.pem\")",
    ),
    D::new("tlskey", "tlskey", Text, "TLS server key (default \"/etc/isopod/tls/server-key.pem\")"),
    D::new(
        "data-root",
        "data-root",
        Text,
        "Directory for persistent state: images, containers and volumes",
    ),
    D::new("exec-root", "exec-root", Text, "Directory for runtime state"),
    D::new("pidfile", "pidfile", Text, "Path of the PID file").short('p'),
    D::new(
        "group",
        "group",
        Text,
        "Group that may use the sockets (default \"docker\", if it exists)",
    )
    .short('G'),
    D::new("log-level", "log-level", Text, "debug, info, warn, error or fatal (default \"info\")")
        .short('l')
        .reloaded(),
    D::new("debug", "debug", Switch, "Same as --log-level debug").short('D').reloaded(),
    D::new("log-format", "log-format", Text, "Format of the engine's log: text (default) or json"),
    D::new("raw-logs", "raw-logs", Switch, "Disable colours in the engine's log"),
    D::new(
        "disk-budget",
        "disk-budget",
        List,
        "Disk budget: images=SIZE, build-cache=SIZE or logs=SIZE; 0 is unlimited (repeatable)",
    )
    .reloaded(),
    D::new(
        "",
        "builder",
        Document,
        "gc.enabled and gc.defaultKeepStorage: the build cache's budget",
    )
    .reloaded(),
    D::new("cgroup-parent", "cgroup-parent", Text, "Default parent cgroup of containers"),
    D::new("exec-opt", "exec-opts", List, "native.cgroupdriver=cgroupfs|systemd"),
    D::new("log-driver", "log-driver", Text, "Default log driver (default \"json-file\")"),
    D::new("log-opt", "log-opts", List, "Default log option, KEY=VALUE (repeatable)"),
    D::new("init", "init", Switch, "Run an init in containers by default"),
    D::new(
        "default-shm-size",
        "default-shm-size",
        Text,
        "Default size of /dev/shm (default 64MiB)",
    )
    .reloaded(),
    D::new(
        "default-ulimit",
        "default-ulimits",
        List,
        "Default ulimit, NAME=SOFT[:HARD] (repeatable)",
    ),
    D::new(
        "default-stop-timeout",
        "default-stop-timeout",
        Text,
        "Default stop timeout in seconds (default 10)",
    )
    .reloaded(),
    D::new(
        "default-ipc-mode",
        "default-ipc-mode",
        Text,
        "Default IPC mode: private or shareable (default \"private\")",
    ),
    D::new(
        "default-cgroupns-mode",
        "default-cgroupns-mode",
        Text,
        "Default cgroup namespace mode: private or host",
    ),
    D::new(
        "seccomp-profile",
        "seccomp-profile",
        Text,
        "Default seccomp profile: a file, builtin or unconfined (default \"builtin\")",
    ),
    D::new(
        "no-new-privileges",
        "no-new-privileges",
        Switch,
        "Set no-new-privileges on containers by default",
    ),
    D::new(
        "default-network",
        "default-network",
        Text,
        "Default network of containers: bridge, none or host (default \"bridge\")",
    ),
    D::new(
        "bridge",
        "bridge",
        Text,
        "Bridge interface of the default network; \"none\" disables it",
    )
    .short('b'),
    D::new("bip", "bip", Text, "Address and subnet of the default bridge, ADDRESS/PREFIX"),
    D::new("bip6", "bip6", Text, "IPv6 address and subnet of the default bridge"),
    D::new("fixed-cidr", "fixed-cidr", Text, "IPv4 range for containers on the default bridge"),
    D::new(
        "fixed-cidr-v6",
        "fixed-cidr-v6",
        Text,
        "IPv6 range for containers on the default bridge",
    ),
    D::new("default-gateway", "default-gateway", Text, "IPv4 gateway of the default network"),
    D::new("default-gateway-v6", "default-gateway-v6", Text, "IPv6 gateway of the default network"),
    D::new("ipv6", "ipv6", Switch, "Enable IPv6 on the default network"),
    D::new("mtu", "mtu", Text, "MTU of the default network (default 1500)"),
    D::new(
        "icc",
        "icc",
        Switch,
        "Allow inter-container traffic on the default network (default true)",
    ),
    D::new("ip", "ip", Text, "Default host address of published ports (default 0.0.0.0)"),
    D::new(
        "ip-masq",
        "ip-masq",
        Switch,
        "Masquerade traffic that leaves the default network (default true)",
    ),
    D::new(
        "default-address-pool",
        "default-address-pools",
        List,
        "Address pool for new networks, base=SUBNET,size=PREFIX (repeatable)",
    ),
    D::new(
        "default-network-opt",
        "default-network-opts",
        List,
        "Default network option, DRIVER=KEY=VALUE (repeatable)",
    ),
    D::new("dns", "dns", List, "DNS server for containers (repeatable)"),
    D::new("dns-opt", "dns-opts", List, "DNS resolver option for containers (repeatable)"),
    D::new("dns-search", "dns-search", List, "DNS search domain for containers (repeatable)"),
    D::new(
        "host-gateway-ip",
        "host-gateway-ips",
        List,
        "Address of host-gateway in --add-host (default: the default network's gateway)",
    ),
    D::new("", "host-gateway-ip", Text, "Single-address form of host-gateway-ips"),
    D::new("label", "labels", List, "Engine label, KEY=VALUE (repeatable)").reloaded(),
    D::new(
        "insecure-registry",
        "insecure-registries",
        List,
        "Registry allowed to use plain HTTP or an unverified certificate (repeatable)",
    )
    .reloaded(),
    D::new("registry-mirror", "registry-mirrors", List, "Docker Hub mirror (repeatable)")
        .reloaded(),
    D::new(
        "max-concurrent-downloads",
        "max-concurrent-downloads",
        Text,
        "Maximum concurrent layer downloads (default 3)",
    )
    .reloaded(),
    D::new(
        "max-concurrent-uploads",
        "max-concurrent-uploads",
        Text,
        "Maximum concurrent layer uploads (default 5)",
    )
    .reloaded(),
    D::new(
        "max-download-attempts",
        "max-download-attempts",
        Text,
        "Maximum attempts for each download (default 5)",
    )
    .reloaded(),
    D::new(
        "http-proxy",
        "http-proxy",
        Text,
        "HTTP proxy for registry requests (default $HTTP_PROXY)",
    ),
    D::new(
        "https-proxy",
        "https-proxy",
        Text,
        "HTTPS proxy for registry requests (default $HTTPS_PROXY)",
    ),
    D::new("no-proxy", "no-proxy", Text, "Hosts that bypass the proxy (default $NO_PROXY)"),
    D::idle("live-restore", Switch, "containers always outlive the engine"),
    D::idle("shutdown-timeout", Text, "containers keep running when the engine stops"),
    D::new(
        "userland-proxy",
        "userland-proxy",
        Switch,
        "Proxy published ports from IPv6 to IPv4-only containers (default true)",
    ),
    D::new(
        "firewall-mode",
        "firewall-mode",
        Text,
        "cooperative (default) exempts containers from the host's FORWARD policy; strict does not",
    ),
    D::idle("userland-proxy-path", Text, "the proxy is built in"),
    D::new(
        "ip-forward-no-drop",
        "ip-forward-no-drop",
        Switch,
        "Forward IPv6 between all interfaces once a network has IPv6",
    ),
    D::new(
        "experimental",
        "experimental",
        Switch,
        "Report experimental mode, which enables docker build --squash",
    ),
    D::new(
        "feature",
        "features",
        List,
        "cdi=false turns CDI devices off, and buildkit=false tells older clients to use the classic builder; other features have no effect",
    ),
    Directive { effect: Effect::Idle(RUNTIME), ..D::new("add-runtime", "runtimes", List, "") },
    D::only("default-runtime", Text, &["runc", "isopod", "io.containerd.runc.v2"], RUNTIME),
    D::idle("init-path", Text, OWN_INIT),
    D::idle("default-init", Text, OWN_INIT),
    D::idle("containerd", Text, NO_CONTAINERD),
    D::idle("containerd-namespace", Text, NO_CONTAINERD),
    Directive {
        effect: Effect::Idle(NO_CONTAINERD),
        ..D::new("containerd-plugins-namespace", "containerd-plugin-namespace", Text, "")
    },
    D::only("cri-containerd", Switch, &["false"], NO_CONTAINERD),
    D::idle("swarm-default-advertise-addr", Text, NO_SWARM),
    D::idle("swarm-raft-heartbeat-tick", Text, NO_SWARM),
    D::idle("swarm-raft-election-tick", Text, NO_SWARM),
    D::idle("network-control-plane-mtu", Text, NO_SWARM),
    Directive {
        effect: Effect::Idle(NO_SWARM),
        ..D::new("node-generic-resource", "node-generic-resources", List, "")
    },
    D::new("cdi-spec-dir", "cdi-spec-dirs", List, "Directory of CDI specifications (repeatable)"),
    D::idle("min-api-version", Text, "API versions from 1.24 on are always served"),
    D::idle("allow-nondistributable-artifacts", List, "all layers are pushed, as in docker"),
    D::idle("oom-score-adjust", Text, "set OOMScoreAdjust in the systemd unit"),
    D::only("api-cors-header", Text, &[""], "the API sends no CORS headers"),
    D::only("cluster-store", Text, &[""], NO_SWARM),
    D::only("cluster-advertise", Text, &[""], NO_SWARM),
    D::only("cluster-store-opts", List, &[], NO_SWARM),
    D::only("graph", Text, &[""], "this setting is now called data-root"),
    D::idle("deprecated-key-path", Text, "the engine needs no key of its own"),
    D::idle("rootless", Switch, "rootless mode is used when the engine is not started as root"),
    D::only("network-diagnostic-port", Text, &["0"], "there is no network diagnostic server"),
    D::new(
        "iptables",
        "iptables",
        Switch,
        "Add firewall rules; without them, published ports are proxied and nothing is masqueraded or isolated (default true)",
    ),
    D::new("ip6tables", "ip6tables", Switch, "The same for IPv6; it must equal iptables"),
    D::only("ip-forward", Switch, &["true"], "networks need it: use default-network=none"),
    D::only("firewall-backend", Text, &["", "nftables"], "isopod always uses nftables"),
    D::only(
        "allow-direct-routing",
        Switch,
        &["false"],
        "give the network the option com.docker.network.bridge.gateway_mode_ipv4=nat-unprotected",
    ),
    D::only("bridge-accept-fwmark", Text, &[""], "accept marked packets by rules of your own"),
    D::only(
        "storage-driver",
        Text,
        &["", "overlay2", "overlay", "overlayfs"],
        "the engine uses overlayfs, or copies layers where that is unavailable",
    )
    .short('s'),
    Directive {
        effect: Effect::Only(
            &["overlay2.override_kernel_check=true", "overlay2.override_kernel_check=1"],
            "set a size per container: run --storage-opt size=10g",
        ),
        ..D::new("storage-opt", "storage-opts", List, "")
    },
    Directive {
        effect: Effect::Only(&[], "use limited sockets: isopod socket create --help"),
        ..D::new("authorization-plugin", "authorization-plugins", List, "")
    },
    D::only("userns-remap", Text, &[""], "containers share the host's user namespace"),
    D::only("selinux-enabled", Switch, &["false"], "SELinux labels are not supported"),
    D::only("metrics-addr", Text, &[""], "there is no metrics endpoint: use isopod stats"),
    D::only("cpu-rt-period", Text, &["0"], "set it for a container: --cpu-rt-period"),
    D::only("cpu-rt-runtime", Text, &["0"], "set it for a container: --cpu-rt-runtime"),
    D::only("nri-opts", List, &["enable=false"], "there is no Node Resource Interface"),
    D::only(
        "resolv-conf",
        Text,
        &["", "/etc/resolv.conf"],
        "the host's resolv.conf is used: set dns instead",
    ),
];

/// The directive of a key in the file.
pub(crate) fn by_key(key: &str) -> Option<&'static Directive> {
    DIRECTIVES.iter().find(|directive| directive.key == key)
}

/// The directive of a flag.
pub(crate) fn by_flag(flag: &str) -> Option<&'static Directive> {
    DIRECTIVES.iter().find(|directive| !flag.is_empty() && directive.flag == flag)
}

/// Under which name a directive's values are kept, whichever way they came.
pub(crate) fn name(directive: &'static Directive) -> &'static str {
    match directive.flag {
        "" if directive.key == "host-gateway-ip" => "host-gateway-ip",
        "" => directive.key,
        flag => flag,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn names_are_unique() {
        let keys: BTreeSet<&str> = DIRECTIVES.iter().map(|one| one.key).collect();
        assert_eq!(keys.len(), DIRECTIVES.len());
        let flags: Vec<&str> =
            DIRECTIVES.iter().map(|one| one.flag).filter(|flag| !flag.is_empty()).collect();
        assert_eq!(flags.iter().collect::<BTreeSet<_>>().len(), flags.len());
    }

    /// Returns what the manual says about a setting, beyond the flag's help.
    fn remark(one: &Directive) -> Option<String> {
        Some(match one.effect {
            Effect::Honoured if one.flag.is_empty() => one.help.to_owned(),
            Effect::Reloaded if one.flag.is_empty() => format!("{}; reloaded", one.help),
            Effect::Honoured => return None,
            Effect::Reloaded => "reloaded".to_owned(),
            Effect::Idle(why) => format!("no effect: {why}"),
            Effect::Only([], why) => format!("refused: {why}"),
            Effect::Only(values, why) => {
                let values = Vec::from_iter(values.iter().map(|value| format!("`{value:?}`")));
                format!("{} only: {why}", values.join(", "))
            }
        })
    }

    /// The manual's table is generated from this one. `UPDATE_EXPECT=1` rewrites it.
    #[test]
    fn the_guide_has_what_the_help_lacks() {
        let mut keys_by_remark: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for one in DIRECTIVES {
            let is_renamed = one.key != one.flag;
            let renamed = is_renamed.then(|| "the key differs from its flag".to_owned());
            if let Some(remark) = remark(one).or(renamed) {
                let keys = keys_by_remark.entry(remark.replace('|', "\\|")).or_default();
                keys.push(format!("`{}`", one.key));
            }
        }
        let row =
            |(remark, keys): (&String, &Vec<_>)| format!("| {} | {remark} |\n", keys.join(", "));
        let expected = String::from_iter(keys_by_remark.iter().rev().map(row));

        // The table ends the page.
        let path =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/engine/settings.md");
        let page = std::fs::read_to_string(path).unwrap();
        let rule = "| --- | --- |\n";
        let (head, rows) = page.rsplit_once(rule).unwrap();
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            return std::fs::write(path, format!("{head}{rule}{expected}")).unwrap();
        }
        assert_eq!(rows, expected, "{path} is stale; UPDATE_EXPECT=1 rewrites it");
    }
}
