//! The flags of `k3s server` and `k3s agent` that have no effect or are refused.

use isopod_command::{Flag, boolean, list, text};

use super::Accepts::{self, Any, Only};
use super::Rule;

const NO_EFFECT: &str = "Accepted for k3s's sake, without effect";
const REFUSED: &str = "k3s's flag, which is refused unless it asks for the default";

const LOGS: &str = "the log goes to standard error, and --debug adds detail";
pub(super) const NO_CLOUD: &str = "there is no cloud controller";
const NO_FLANNEL: &str = "the pod network is built in; see --flannel-backend";
const NO_PROVIDERS: &str =
    "credential providers are not run; use --private-registry or imagePullSecrets";
const NO_VPN: &str =
    "isopod starts no VPN; start it first, and name its interface in --flannel-iface";
const RESTORE: &str = "stop the server and run `isopod cluster restore`";

/// A flag and its treatment.
#[derive(Clone, Copy)]
struct Entry {
    flag: Flag,
    rule: Rule,
}

const fn help(accepts: Accepts) -> &'static str {
    if matches!(accepts, Any) { NO_EFFECT } else { REFUSED }
}

const fn switch(name: &'static str, accepts: Accepts, reason: &'static str) -> Entry {
    Entry { flag: boolean(name, ' ', help(accepts)), rule: Rule::new(name, accepts, reason) }
}

const fn value(name: &'static str, accepts: Accepts, reason: &'static str) -> Entry {
    Entry { flag: text(name, ' ', help(accepts)), rule: Rule::new(name, accepts, reason) }
}

const fn with_letter(mut entry: Entry, letter: char) -> Entry {
    entry.flag.short = Some(letter);
    entry
}

#[rustfmt::skip]
const NODE: &[Entry] = &[
    switch("alsologtostderr", Any, LOGS),
    value("default-runtime", Only(&["", "runc", "crun"]), "pods get another runtime only through a RuntimeClass"),
    switch("disable-apiserver-lb", Any, "clients fail over between the servers by themselves"),
    switch("docker", Any, "the engine that runs the pods serves Docker's API too"),
    switch("enable-pprof", Any, "there is no Go profiler"),
    value("flannel-cni-conf", Accepts::None, NO_FLANNEL),
    value("flannel-conf", Accepts::None, NO_FLANNEL),
    value("image-credential-provider-bin-dir", Any, NO_PROVIDERS),
    value("image-credential-provider-config", Any, NO_PROVIDERS),
    value("image-service-endpoint", Accepts::None, "images come from --container-runtime-endpoint"),
    value("lb-server-port", Any, "clients fail over between the servers by themselves"),
    with_letter(value("log", Any, LOGS), 'l'),
    switch("nonroot-devices", Any, "devices keep the owner that they have on the host"),
    value("pause-image", Any, "a pod needs no pause image"),
    switch("prefer-bundled-bin", Any, "no programs are bundled"),
    switch("rootless", Accepts::None, "a node needs root; without root, `isopod server` runs no pods"),
    switch("selinux", Accepts::None, "the engine does not label containers for SELinux"),
    value("snapshotter", Any, "the engine chooses its storage driver"),
    with_letter(value("v", Any, LOGS), 'v'),
    value("vmodule", Any, LOGS),
    value("vpn-auth", Accepts::None, NO_VPN),
    value("vpn-auth-file", Accepts::None, NO_VPN),
    switch("with-node-id", Accepts::None, "give each machine a name of its own with --node-name"),
];

#[rustfmt::skip]
const SERVER: &[Entry] = &[
    value("advertise-port", Only(&["0"]), "a server advertises the port that it listens on"),
    switch("cluster-reset", Accepts::None, RESTORE),
    value("cluster-reset-restore-path", Accepts::None, RESTORE),
    switch("disable-apiserver", Accepts::None, "every server serves the API; for one that only votes, use --witness"),
    switch("disable-cloud-controller", Any, NO_CLOUD),
    switch("disable-etcd", Accepts::None, "every server has a member of the store, unless --datastore-endpoint is set"),
    value("egress-selector-mode", Any, "the API server connects to nodes and pods directly"),
    switch("embedded-registry", Any, "nodes share images without a registry"),
    switch("etcd-expose-metrics", Any, "the embedded store has no port for clients or metrics"),
    switch("flannel-ipv6-masq", Any, "traffic that leaves the cluster is always masqueraded"),
    value("secrets-encryption-provider", Any, "Secrets are always encrypted with AES-256-GCM"),
    value("servicelb-namespace", Any, "the load balancer runs no pods"),
    switch("supervisor-metrics", Any, "the API server's /metrics has the server's metrics"),
    value("system-default-registry", Any, "the add-ons are built in, and need no images"),
    switch("tls-san-security", Any, "the certificate has only the names of the server and of --tls-san"),
];

/// The flags of servers and agents.
pub(crate) const NODE_FLAGS: &[Flag] = &flags::<{ NODE.len() + 1 }>(
    NODE,
    &[list("kube-proxy-arg", ' ', "A kube-proxy flag, as NAME=VALUE; a few are accepted")],
);

/// The flags of servers alone.
pub(crate) const SERVER_FLAGS: &[Flag] = &flags::<{ SERVER.len() + 1 }>(
    SERVER,
    &[list(
        "kube-cloud-controller-manager-arg",
        ' ',
        "A cloud controller's flag, as NAME=VALUE; a few are accepted",
    )],
);

/// Returns the flags of `entries`, followed by `others`.
const fn flags<const N: usize>(entries: &[Entry], others: &[Flag]) -> [Flag; N] {
    let mut all = [entries[0].flag; N];
    let mut index = 0;
    while index < N {
        all[index] =
            if index < entries.len() { entries[index].flag } else { others[index - entries.len()] };
        index += 1;
    }
    all
}

pub(super) fn rules() -> impl Iterator<Item = Rule> {
    NODE.iter().chain(SERVER).map(|entry| entry.rule)
}
