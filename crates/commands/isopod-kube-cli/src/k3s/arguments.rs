//! The flags of Kubernetes' components, as `--kubelet-arg` and its like pass them, that have no
//! effect. Most come from k3s's hardening guide and the CIS benchmark.

use super::Accepts::{self, Any, Only, When};
use super::Rule;
use super::flags::NO_CLOUD;

/// A flag that passes flags on to a component.
pub(super) struct Component {
    pub(super) flag: &'static str,
    pub(super) rules: &'static [Rule],
    /// Whether the component honours other flags, and itself refuses the rest.
    pub(super) has_own_flags: bool,
}

pub(super) const COMPONENTS: &[Component] = &[
    Component { flag: "kube-apiserver-arg", rules: API_SERVER, has_own_flags: true },
    Component {
        flag: "kube-controller-manager-arg",
        rules: CONTROLLER_MANAGER,
        has_own_flags: true,
    },
    Component { flag: "kubelet-arg", rules: KUBELET, has_own_flags: true },
    Component { flag: "kube-scheduler-arg", rules: CONTROLLER_MANAGER, has_own_flags: true },
    Component {
        flag: "kube-cloud-controller-manager-arg",
        rules: CLOUD_CONTROLLER,
        has_own_flags: false,
    },
    Component { flag: "kube-proxy-arg", rules: PROXY, has_own_flags: false },
];

const VERBOSITY: Rule = Rule::new("v", Any, "--debug adds detail to the log");
const PROFILING: Rule = Rule::new("profiling", Any, "there is no Go profiler");
const FEATURE_GATES: Rule = Rule::new(
    "feature-gates",
    When(agrees_with_features),
    "features cannot be switched; docs/reference/differences/k3s.md lists the gates that are always on or off",
);
/// Gates of Kubernetes, past and present, whose features isopod always has.
const FEATURES_ON: &str = "\
    AuthorizePodWebsocketUpgradeCreatePermission ClusterTrustBundle ClusterTrustBundleProjection \
    ConstrainedImpersonation ContainerRestartRules CSIStorageCapacity \
    DeploymentReplicaSetTerminatingReplicas EnvFiles EphemeralContainers HostnameOverride \
    HPAConfigurableTolerance HPAScaleToZero ImageVolume InPlacePodLevelResourcesVerticalScaling \
    InPlacePodVerticalScaling InPlacePodVerticalScalingInitContainers IPv6DualStack \
    KubeletFineGrainedAuthz MaxUnavailableStatefulSet MixedProtocolLBService \
    MutableCSINodeAllocatableCount MutatingAdmissionPolicy NodeDeclaredFeatures \
    PodCertificateRequest PodLevelResources PodObservedGenerationTracking PodSecurity \
    PodTopologyLabelsAdmission RecursiveReadOnlyMounts RelaxedServiceNameValidation \
    ResourceHealthStatus RestartAllContainersOnContainerExits RotateKubeletServerCertificate \
    ServerSideApply SidecarContainers StorageVersionMigrator StrictIPCIDRValidation \
    TTLAfterFinished UserNamespacesSupport ValidatingAdmissionPolicy WatchList";
/// Gates whose features it never has.
const FEATURES_OFF: &str = "\
    AllAlpha ManifestBasedAdmissionControlConfig MemoryQoS NodeLogQuery NodeSwap PodsAPI \
    SELinuxMount WatchListCompression";
/// Gates that isopod 0.2 accepted as `false`. They are on now, but guard nothing, and an upgraded
/// server must still start.
const FEATURES_ONCE_OFF: &str = "ClusterTrustBundle ImageVolume MutatingAdmissionPolicy";
const TLS_VERSION: Rule = Rule::new(
    "tls-min-version",
    Only(&["VersionTLS10", "VersionTLS11", "VersionTLS12"]),
    "TLS 1.2 and 1.3 are served",
);
const TLS_SUITES: Rule = Rule::new(
    "tls-cipher-suites",
    When(lists_all_suites),
    "TLS 1.2 is served with exactly the six ECDHE suites that use AES-GCM or ChaCha20",
);

#[rustfmt::skip]
pub(crate) const API_SERVER: &[Rule] = &[
    VERBOSITY, FEATURE_GATES, PROFILING, TLS_VERSION, TLS_SUITES,
    Rule::new("allow-privileged", Only(&["true"]), "privileged pods are refused only by the PodSecurity plugin"),
    Rule::new("audit-log-format", Only(&["json"]), "the audit log is JSON"),
    Rule::new("audit-log-mode", Only(&["batch", "blocking"]), "each event is written at once, and a failure does not fail its request"),
    Rule::new("authorization-mode", Only(&["Node,RBAC", "RBAC,Node"]), "the authorizers are Node and RBAC"),
    Rule::new("enable-aggregator-routing", Any, "extension servers are always reached at an endpoint"),
    Rule::new("encryption-provider-config", Accepts::None, "Secrets, and nothing else, are always encrypted with the server's own key"),
    Rule::new("max-mutating-requests-inflight", Any, "each user has a fixed number of requests in flight"),
    Rule::new("max-requests-inflight", Any, "each user has a fixed number of requests in flight"),
    Rule::new("request-timeout", Any, "a request ends after 60 seconds"),
    Rule::new("service-account-lookup", Any, "a token always ends with its service account"),
];

#[rustfmt::skip]
pub(crate) const CONTROLLER_MANAGER: &[Rule] = &[
    VERBOSITY, FEATURE_GATES, PROFILING,
    Rule::new("cloud-provider", Only(&["", "external"]), "no controller talks to a cloud"),
    Rule::new("leader-elect", Any, "a leader is always elected"),
    Rule::new("use-service-account-credentials", Only(&["false"]), "all controllers share one certificate"),
];

#[rustfmt::skip]
const CLOUD_CONTROLLER: &[Rule] = &[
    VERBOSITY, PROFILING,
    Rule::new("bind-address", Any, NO_CLOUD),
    Rule::new("leader-elect", Any, NO_CLOUD),
    Rule::new("secure-port", Any, NO_CLOUD),
    Rule::new("tls-cipher-suites", Any, NO_CLOUD),
    Rule::new("tls-min-version", Any, NO_CLOUD),
    Rule::new("use-service-account-credentials", Any, NO_CLOUD),
];

#[rustfmt::skip]
pub(crate) const KUBELET: &[Rule] = &[
    VERBOSITY, FEATURE_GATES, TLS_VERSION, TLS_SUITES,
    Rule::new("anonymous-auth", Any, "the node's API always needs credentials"),
    Rule::new("authentication-token-webhook", Only(&["true"]), "the node's API always accepts tokens"),
    Rule::new("authorization-mode", Any, "the API server always authorizes requests to the node"),
    Rule::new("event-burst", Any, "Events are sent as they come, and repeated ones are counted"),
    Rule::new("event-qps", Any, "Events are sent as they come, and repeated ones are counted"),
    Rule::new("fail-cgroupv1", Only(&["false"]), "the node runs on cgroup v1 and v2"),
    Rule::new("fail-swap-on", Any, "the node may have swap, which pods with a memory limit do not use"),
    Rule::new("make-iptables-util-chains", Any, "the node needs no iptables chains"),
    Rule::new("read-only-port", Any, "there is no read-only port"),
    Rule::new("rotate-certificates", Any, "`isopod server` and a joined agent always renew certificates"),
    Rule::new("rotate-server-certificates", Any, "`isopod server` and a joined agent always renew certificates"),
    Rule::new("serialize-image-pulls", Any, "four images are pulled at a time"),
    Rule::new("streaming-connection-idle-timeout", Any, "the kubelet ignores it too"),
];

#[rustfmt::skip]
const PROXY: &[Rule] = &[
    VERBOSITY, FEATURE_GATES,
    Rule::new("healthz-bind-address", Any, "Services are routed without a port for health or metrics"),
    Rule::new("metrics-bind-address", Any, "Services are routed without a port for health or metrics"),
    Rule::new("proxy-mode", Any, "Services are routed with nftables"),
    Rule::new("ipvs-scheduler", Any, "each connection goes to a random endpoint"),
    Rule::new("ipvs-strict-arp", Any, "Service addresses are on no interface"),
];

/// Splits `NAME=VALUE`. As in k3s, dashes may come first, and a name alone is true.
pub(crate) fn split_argument(argument: &str) -> (&str, &str) {
    let argument = argument.trim_start_matches('-');
    argument.split_once('=').unwrap_or((argument, "true"))
}

/// Returns whether each gate of a list such as `A=true,B=false` has a value that isopod accepts.
fn agrees_with_features(list: &str) -> bool {
    list.split(',').map(str::trim).filter(|gate| !gate.is_empty()).all(|gate| {
        let (name, value) = gate.split_once('=').unwrap_or((gate, ""));
        let is_in = |gates: &str| gates.split_whitespace().any(|own| own == name);
        match value.to_ascii_lowercase().as_str() {
            "true" => is_in(FEATURES_ON),
            "false" => is_in(FEATURES_OFF) || is_in(FEATURES_ONCE_OFF),
            _ => false,
        }
    })
}

/// Returns whether a list allows each suite that is served, so that nothing outside it is used.
fn lists_all_suites(list: &str) -> bool {
    let is_listed = |suite: String| {
        // Go has ChaCha20's names with and without the hash.
        list.split(',')
            .map(str::trim)
            .any(|it| it == suite || it.strip_suffix("_SHA256") == Some(&suite))
    };
    ["ECDSA", "RSA"].iter().all(|key| {
        let ciphers = ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305"];
        ciphers.iter().all(|cipher| is_listed(format!("TLS_ECDHE_{key}_WITH_{cipher}")))
    })
}
