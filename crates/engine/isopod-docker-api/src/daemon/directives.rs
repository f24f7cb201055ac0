//! The directives: settings that a flag and the configuration file can both give. All of dockerd's
//! are here; what has no meaning for this engine says why.

/// What a directive's values look like.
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

/// What a directive does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// What its help says.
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
    /// What it does; empty for those that do nothing.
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
const NO_SWARM: &str = "there is no swarm mode";
const OWN_INIT: &str = "the init of --init is the engine's own";
const RULES: &str = "networks do not work without rules: use default-network=none";
const RUNTIME: &str =
    "the engine runs containers itself: --runtime takes isopod and runc, which are the same";

/// All of them, in the order of the help text.
pub(crate) const DIRECTIVES: &[Directive] = &[
    D::new(
        "host",
        "hosts",
        List,
        "Listen on unix://PATH, fd://, or tcp://ADDRESS:PORT with --tlsverify (repeatable)",
    )
    .short('H'),
    D::new("tls", "tls", Switch, "Accepted with --tlsverify; alone it lets anybody in"),
    D::new("tlsverify", "tlsverify", Switch, "Let in clients with certificates by TCP"),
    D::new(
        "tlscacert",
        "tlscacert",
        Text,
        "Authority of the clients' certificates (default \"/etc/isopod/tls/ca.pem\")",
    ),
    D::new(
        "tlscert",
        "tlscert",
        Text,
        "The engine's certificate (default \"/etc/isopod/tls/server-cert.pem\")",
    ),
    D::new("tlskey", "tlskey", Text, "Its key (default \"/etc/isopod/tls/server-key.pem\")"),
    D::new("data-root", "data-root", Text, "Directory of images, containers and volumes"),
    D::new("exec-root", "exec-root", Text, "Directory of what need not survive a reboot"),
    D::new("pidfile", "pidfile", Text, "File for the engine's process id").short('p'),
    D::new("group", "group", Text, "Group that may use the sockets (default \"docker\", if it exists)")
        .short('G'),
    D::new("log-level", "log-level", Text, "debug, info, warn, error or fatal (default \"info\")")
        .short('l')
        .reloaded(),
    D::new("debug", "debug", Switch, "The same as --log-level debug").short('D').reloaded(),
    D::only("log-format", Text, &["", "text"], "the engine's log is text"),
    D::new("raw-logs", "raw-logs", Switch, "No colours in the engine's log"),
    D::new(
        "disk-budget",
        "disk-budget",
        List,
        "What may be kept: images=SIZE, build-cache=SIZE or logs=SIZE; 0 is without limit (repeatable)",
    )
    .reloaded(),
    D::new("", "builder", Document, "gc.enabled and gc.defaultKeepStorage: the build cache's budget")
        .reloaded(),
    D::new("cgroup-parent", "cgroup-parent", Text, "Parent of the containers' cgroups"),
    D::new("exec-opt", "exec-opts", List, "native.cgroupdriver=cgroupfs|systemd"),
    D::new("log-driver", "log-driver", Text, "Default log driver (default \"json-file\")"),
    D::new("log-opt", "log-opts", List, "Default log option, KEY=VALUE (repeatable)"),
    D::new("init", "init", Switch, "Run an init in containers by default"),
    D::new("default-shm-size", "default-shm-size", Text, "Default size of /dev/shm (default 64MiB)"),
    D::new(
        "default-ulimit",
        "default-ulimits",
        List,
        "Default limit, NAME=SOFT[:HARD] (repeatable)",
    ),
    D::new(
        "default-stop-timeout",
        "default-stop-timeout",
        Text,
        "Seconds that containers have to stop (default 10)",
    )
    .reloaded(),
    D::new(
        "default-ipc-mode",
        "default-ipc-mode",
        Text,
        "IPC namespace by default: private or shareable (default \"private\")",
    ),
    D::new(
        "default-cgroupns-mode",
        "default-cgroupns-mode",
        Text,
        "Cgroup namespace by default: private or host",
    ),
    D::new(
        "seccomp-profile",
        "seccomp-profile",
        Text,
        "Default filter of system calls: a file, builtin or unconfined (default \"builtin\")",
    ),
    D::new(
        "no-new-privileges",
        "no-new-privileges",
        Switch,
        "Containers gain no privileges by default",
    ),
    D::new(
        "default-network",
        "default-network",
        Text,
        "Network of containers that name none: bridge, none or host (default \"bridge\")",
    ),
    D::new("bridge", "bridge", Text, "Bridge of the default network; \"none\" for no such network")
        .short('b'),
    D::new("bip", "bip", Text, "Address and subnet of the default bridge, ADDRESS/PREFIX"),
    D::new("bip6", "bip6", Text, "Likewise in IPv6"),
    D::new("fixed-cidr", "fixed-cidr", Text, "Part of its subnet that is given out"),
    D::new("fixed-cidr-v6", "fixed-cidr-v6", Text, "Likewise in IPv6"),
    D::new("default-gateway", "default-gateway", Text, "Gateway on the default network"),
    D::new("default-gateway-v6", "default-gateway-v6", Text, "Likewise in IPv6"),
    D::new("ipv6", "ipv6", Switch, "Give the default network IPv6"),
    D::new("mtu", "mtu", Text, "Largest packet on the default network (default 1500)"),
    D::new("icc", "icc", Switch, "Containers of the default network reach each other (default true)"),
    D::new("ip", "ip", Text, "Address that ports are published on (default 0.0.0.0)"),
    D::new(
        "ip-masq",
        "ip-masq",
        Switch,
        "Change the source of what leaves the default network (default true)",
    ),
    D::new(
        "default-address-pool",
        "default-address-pools",
        List,
        "Pool of subnets, base=SUBNET,size=PREFIX (repeatable)",
    ),
    D::new(
        "default-network-opt",
        "default-network-opts",
        List,
        "Option of new networks, DRIVER=KEY=VALUE (repeatable)",
    ),
    D::new("dns", "dns", List, "Name server of containers (repeatable)"),
    D::new("dns-opt", "dns-opts", List, "Option of containers' resolvers (repeatable)"),
    D::new("dns-search", "dns-search", List, "Search domain of containers (repeatable)"),
    D::new(
        "host-gateway-ip",
        "host-gateway-ips",
        List,
        "What host-gateway stands for in --add-host (default: the default network's gateway)",
    ),
    D::new("", "host-gateway-ip", Text, "The same, one address"),
    D::new("label", "labels", List, "Label of the engine, KEY=VALUE (repeatable)").reloaded(),
    D::new(
        "insecure-registry",
        "insecure-registries",
        List,
        "Registry that may be spoken to without TLS (repeatable)",
    )
    .reloaded(),
    D::new("registry-mirror", "registry-mirrors", List, "Mirror of Docker Hub (repeatable)")
        .reloaded(),
    D::new(
        "max-concurrent-downloads",
        "max-concurrent-downloads",
        Text,
        "Layers that are downloaded at once (default 3)",
    )
    .reloaded(),
    D::new(
        "max-concurrent-uploads",
        "max-concurrent-uploads",
        Text,
        "Layers that are uploaded at once (default 5)",
    )
    .reloaded(),
    D::new(
        "max-download-attempts",
        "max-download-attempts",
        Text,
        "How often a download is tried (default 5)",
    )
    .reloaded(),
    D::new("http-proxy", "http-proxy", Text, "Proxy towards registries (default $HTTP_PROXY)"),
    D::new("https-proxy", "https-proxy", Text, "Likewise for HTTPS (default $HTTPS_PROXY)"),
    D::new("no-proxy", "no-proxy", Text, "Hosts that are spoken to directly (default $NO_PROXY)"),
    D::idle("live-restore", Switch, "containers always outlive the engine"),
    D::idle("shutdown-timeout", Text, "containers go on when the engine stops"),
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
    D::idle("ip-forward-no-drop", Switch, "isopod never changes the FORWARD policy"),
    D::new("experimental", "experimental", Switch, "Have docker's command offer build --squash"),
    Directive {
        effect: Effect::Idle("they choose between parts of dockerd"),
        ..D::new("feature", "features", List, "")
    },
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
    Directive {
        effect: Effect::Idle("devices by CDI are not supported"),
        ..D::new("cdi-spec-dir", "cdi-spec-dirs", List, "")
    },
    D::idle("min-api-version", Text, "versions from 1.40 on are always served"),
    D::idle("allow-nondistributable-artifacts", List, "all layers are pushed, as in docker"),
    D::idle("deprecated-key-path", Text, "the engine needs no key of its own"),
    D::idle("rootless", Switch, "who starts the engine decides"),
    D::only("network-diagnostic-port", Text, &["0"], "there is no such server"),
    D::only("iptables", Switch, &["true"], RULES),
    D::only("ip6tables", Switch, &["true"], RULES),
    D::only("ip-forward", Switch, &["true"], "networks need it: use default-network=none"),
    D::only("firewall-backend", Text, &["", "nftables"], "rules are made by nftables"),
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
        "the engine chooses: overlay, or plain copies",
    )
    .short('s'),
    Directive {
        effect: Effect::Only(
            &["overlay2.override_kernel_check=true", "overlay2.override_kernel_check=1"],
            "a size is given to each container: run --storage-opt size=10g",
        ),
        ..D::new("storage-opt", "storage-opts", List, "")
    },
    Directive {
        effect: Effect::Only(&[], "use limited sockets: isopod socket create --help"),
        ..D::new("authorization-plugin", "authorization-plugins", List, "")
    },
    D::only("userns-remap", Text, &[""], "containers share the host's user namespace"),
    D::only("selinux-enabled", Switch, &["false"], "SELinux labels are not supported"),
    D::only("metrics-addr", Text, &[""], "there are no metrics to serve: isopod stats shows them"),
    D::only("cpu-rt-period", Text, &["0"], "set it for a container: --cpu-rt-period"),
    D::only("cpu-rt-runtime", Text, &["0"], "set it for a container: --cpu-rt-runtime"),
    D::only("nri-opts", List, &["enable=false"], "there is no Node Resource Interface"),
    D::only("resolv-conf", Text, &["", "/etc/resolv.conf"], "the host's own file counts: use dns"),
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
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique() {
        let keys: BTreeSet<&str> = DIRECTIVES.iter().map(|one| one.key).collect();
        assert_eq!(keys.len(), DIRECTIVES.len());
        let flags: Vec<&str> =
            DIRECTIVES.iter().map(|one| one.flag).filter(|flag| !flag.is_empty()).collect();
        assert_eq!(flags.iter().collect::<BTreeSet<_>>().len(), flags.len());
    }

    /// The table in the guide is the one here.
    #[test]
    fn the_guide_names_them_all() {
        let guide = include_str!("../../../../../docs/settings.md");
        let mut expected = String::new();
        for one in DIRECTIVES {
            let flag =
                if one.flag.is_empty() { String::new() } else { format!("`--{}`", one.flag) };
            let (mark, text) = match one.effect {
                Effect::Honoured => ("", one.help.to_owned()),
                Effect::Reloaded => (" ↻", one.help.to_owned()),
                Effect::Idle(why) => ("", format!("no effect: {why}")),
                Effect::Only([], why) => ("", format!("refused: {why}")),
                Effect::Only(values, why) => {
                    let values: Vec<String> =
                        values.iter().map(|value| format!("`{value:?}`")).collect();
                    ("", format!("{} only: {why}", values.join(", ")))
                }
            };
            let text = text.replace('|', "\\|");
            expected.push_str(&format!("| `{}`{mark} | {flag} | {text} |\n", one.key));
        }
        assert!(guide.contains(&expected), "docs/settings.md should contain:\n{expected}");
    }
}
