//! The fields of Kubernetes objects that a diagnosis reads.

use std::collections::BTreeMap;
use std::fmt;

use isopod_diagnosis::{Cause, Problem};
use isopod_kube_schema::{LabelSelector, parse_time};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub(crate) type Labels = BTreeMap<String, String>;

/// Declares structs whose fields are optional and in camel case, as in the API.
macro_rules! views {
    ($($(#[$doc:meta])* struct $name:ident { $($(#[$meta:meta])* $field:ident: $kind:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(crate) struct $name { $($(#[$meta])* pub(crate) $field: $kind,)* }
    )*};
}

views! {
    struct Metadata {
        name: String,
        namespace: String,
        uid: String,
        resource_version: String,
        labels: Labels,
        annotations: Labels,
        creation_timestamp: Time,
        deletion_timestamp: Option<Time>,
        finalizers: Vec<String>,
        owner_references: Vec<Owner>,
    }
    struct Owner { uid: String, controller: bool, }
    struct Condition {
        #[serde(rename = "type")]
        kind: String,
        status: String,
        message: String,
    }
    struct Named { name: String, }

    struct Pod { spec: PodSpec, status: PodStatus, }
    struct PodSpec {
        node_name: String,
        restart_policy: String,
        host_network: bool,
        dns_policy: String,
        host_aliases: Vec<HostAlias>,
        scheduling_gates: Vec<Named>,
        init_containers: Vec<Container>,
        containers: Vec<Container>,
        volumes: Vec<Volume>,
    }
    struct HostAlias { hostnames: Vec<String>, }
    struct PodStatus {
        phase: String,
        reason: String,
        message: String,
        #[serde(rename = "podIP")]
        pod_ip: String,
        init_container_statuses: Vec<ContainerStatus>,
        container_statuses: Vec<ContainerStatus>,
    }
    struct Container {
        name: String,
        command: Vec<String>,
        args: Vec<String>,
        env: Vec<Variable>,
        env_from: Vec<VariableGroup>,
        ports: Vec<ContainerPort>,
        volume_mounts: Vec<VolumeMount>,
        restart_policy: String,
        liveness_probe: Option<Probe>,
        readiness_probe: Option<Probe>,
        startup_probe: Option<Probe>,
        security_context: SecurityContext,
        resources: Resources,
    }
    struct Variable { name: String, value: String, value_from: Option<ValueSource>, }
    struct ValueSource { config_map_key_ref: Option<KeySelector>, secret_key_ref: Option<KeySelector>, }
    struct KeySelector { name: String, key: String, }
    struct VariableGroup { prefix: String, config_map_ref: Option<Named>, secret_ref: Option<Named>, }
    struct ContainerPort { name: String, container_port: u16, }
    struct VolumeMount { name: String, mount_path: String, read_only: bool, }
    struct SecurityContext { read_only_root_filesystem: bool, }
    struct Resources { limits: Limits, }
    struct Limits { memory: Option<String>, }
    struct Probe {
        http_get: Option<ProbeTarget>,
        tcp_socket: Option<ProbeTarget>,
        grpc: Option<ProbeTarget>,
        initial_delay_seconds: i64,
        period_seconds: i64,
        failure_threshold: i64,
    }
    struct ProbeTarget { host: String, port: Option<Port>, }
    struct Volume {
        name: String,
        persistent_volume_claim: Option<ClaimSource>,
        empty_dir: Option<Present>,
        config_map: Option<Present>,
        secret: Option<Present>,
        projected: Option<Present>,
        #[serde(rename = "downwardAPI")]
        downward_api: Option<Present>,
    }
    /// An object whose fields do not matter.
    struct Present {}
    struct ClaimSource { claim_name: String, read_only: bool, }
    struct ContainerStatus {
        name: String,
        #[serde(rename = "containerID")]
        container_id: String,
        ready: bool,
        restart_count: i64,
        state: ContainerState,
        last_state: ContainerState,
    }
    struct ContainerState {
        waiting: Option<Waiting>,
        running: Option<Running>,
        terminated: Option<Terminated>,
    }
    struct Waiting { reason: String, message: String, }
    struct Running { started_at: Time, }
    struct Terminated { exit_code: i64, reason: String, message: String, started_at: Time, }

    /// A Deployment, ReplicaSet, StatefulSet, DaemonSet, Job or CronJob.
    struct Workload { spec: WorkloadSpec, status: WorkloadStatus, }
    struct WorkloadSpec {
        replicas: Option<i64>,
        paused: bool,
        template: Template,
        job_template: JobTemplate,
    }
    struct JobTemplate { spec: JobSpec, }
    struct JobSpec { template: Template, }
    struct Template { metadata: Metadata, }
    struct WorkloadStatus {
        ready_replicas: i64,
        desired_number_scheduled: Option<i64>,
        number_ready: i64,
    }

    struct Service { spec: ServiceSpec, status: BalancedStatus, }
    struct ServiceSpec {
        #[serde(rename = "type")]
        kind: String,
        #[serde(rename = "clusterIP")]
        cluster_ip: String,
        selector: Labels,
        ports: Vec<ServicePort>,
    }
    struct ServicePort {
        name: String,
        protocol: String,
        port: u16,
        target_port: Option<Port>,
        node_port: u16,
    }
    struct BalancedStatus { load_balancer: LoadBalancer, }
    struct LoadBalancer { ingress: Vec<BalancerAddress>, }
    struct BalancerAddress { ip: String, }

    struct Ingress { spec: IngressSpec, status: BalancedStatus, }
    struct IngressSpec {
        ingress_class_name: Option<String>,
        default_backend: Option<Backend>,
        rules: Vec<IngressRule>,
    }
    struct IngressRule { host: String, http: HttpRules, }
    struct HttpRules { paths: Vec<HttpPath>, }
    struct HttpPath { path: String, path_type: String, backend: Backend, }
    struct Backend { service: Option<ServiceBackend>, }
    struct ServiceBackend { name: String, port: BackendPort, }
    struct BackendPort { name: String, number: u16, }

    struct Policy { spec: PolicySpec, }
    struct PolicySpec {
        pod_selector: Selector,
        policy_types: Vec<String>,
        ingress: Vec<PolicyRule>,
        egress: Vec<PolicyRule>,
    }
    struct PolicyRule {
        #[serde(rename = "from", alias = "to")]
        peers: Vec<PolicyPeer>,
        ports: Vec<PolicyPort>,
    }
    struct PolicyPeer {
        pod_selector: Option<Selector>,
        namespace_selector: Option<Selector>,
        ip_block: Option<IpBlock>,
    }
    struct IpBlock { cidr: String, except: Vec<String>, }
    struct PolicyPort { protocol: String, port: Option<Port>, end_port: Option<u16>, }

    struct Claim { spec: ClaimSpec, status: ClaimStatus, }
    struct ClaimSpec { storage_class_name: String, volume_name: String, }
    struct ClaimStatus { phase: String, }

    struct Node { spec: NodeSpec, status: NodeStatus, }
    struct NodeSpec { taints: Vec<Taint>, }
    struct Taint { key: String, value: String, effect: String, }
    struct NodeStatus { addresses: Vec<NodeAddress>, }
    struct NodeAddress { address: String, }

    struct Event {
        metadata: Metadata,
        involved_object: Involved,
        #[serde(rename = "type")]
        kind: String,
        reason: String,
        message: String,
        last_timestamp: Time,
    }
    struct Involved { uid: String, field_path: String, }

    /// The fields that every kind may have.
    struct Common { kind: String, metadata: Metadata, status: CommonStatus, }
    struct CommonStatus { conditions: Vec<Condition>, }
}

/// Seconds since the epoch. A time that is missing or malformed is 0, so that the rest of its
/// object can still be diagnosed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Time(pub(crate) i64);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Ok(Self(parse_time(&text).map_or(0, |(seconds, _)| seconds)))
    }
}

/// A port by its number or its name.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub(crate) enum Port {
    Number(u16),
    Name(String),
}

impl fmt::Display for Port {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(formatter, "{number}"),
            Self::Name(name) => write!(formatter, "{name:?}"),
        }
    }
}

/// A label selector. An empty one selects everything.
#[derive(Debug, Default)]
pub(crate) struct Selector(LabelSelector);

impl<'de> Deserialize<'de> for Selector {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let selector = LabelSelector::from_json(&Value::deserialize(deserializer)?);
        selector.map(Self).map_err(serde::de::Error::custom)
    }
}

impl Selector {
    pub(crate) fn matches(&self, labels: &Labels) -> bool {
        self.0.matches(|key| labels.get(key).map(String::as_str))
    }
}

/// The fields that depend on an object's kind.
#[derive(Debug)]
pub(crate) enum Body {
    Pod(Box<Pod>),
    Workload(Box<Workload>),
    Service(Service),
    Ingress(Ingress),
    Policy(Policy),
    Claim(Claim),
    Node(Node),
    Other,
}

/// An object of any kind.
#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) kind: String,
    pub(crate) metadata: Metadata,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) body: Body,
}

/// An object together with its body of a known kind.
#[derive(Debug)]
pub(crate) struct Typed<'a, T> {
    pub(crate) object: &'a Object,
    body: &'a T,
}

impl<T> Clone for Typed<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Typed<'_, T> {}

impl<'a, T> std::ops::Deref for Typed<'a, T> {
    type Target = &'a T;

    fn deref(&self) -> &&'a T {
        &self.body
    }
}

macro_rules! accessors {
    ($($method:ident: $kind:ident,)*) => {
        impl Object {$(
            pub(crate) fn $method(&self) -> Option<Typed<'_, $kind>> {
                match &self.body {
                    Body::$kind(body) => Some(Typed { object: self, body }),
                    _ => None,
                }
            }
        )*}
    };
}

accessors! {
    pod: Pod,
    workload: Workload,
    service: Service,
    ingress: Ingress,
    policy: Policy,
    claim: Claim,
    node: Node,
}

impl Object {
    pub(crate) fn parse(value: &Value) -> Result<Self, serde_json::Error> {
        let value = without_nulls(value);
        let Common { kind, metadata, status } = Common::deserialize(&value)?;

        // A custom resource may share a built-in kind's name, as Knative's Service does.
        let group = value["apiVersion"].as_str().and_then(|version| version.split_once('/'));
        let is_built_in =
            group.is_none_or(|(group, _)| ["apps", "batch", "networking.k8s.io"].contains(&group));
        let body = match kind.as_str() {
            _ if !is_built_in => Body::Other,
            "Pod" => Body::Pod(Box::deserialize(&value)?),
            "Service" => Body::Service(Service::deserialize(&value)?),
            "Ingress" => Body::Ingress(Ingress::deserialize(&value)?),
            "NetworkPolicy" => Body::Policy(Policy::deserialize(&value)?),
            "PersistentVolumeClaim" => Body::Claim(Claim::deserialize(&value)?),
            "Node" => Body::Node(Node::deserialize(&value)?),
            "Deployment"
            | "ReplicaSet"
            | "ReplicationController"
            | "StatefulSet"
            | "DaemonSet"
            | "Job"
            | "CronJob" => Body::Workload(Box::deserialize(&value)?),
            _ => Body::Other,
        };
        Ok(Self { kind, metadata, conditions: status.conditions, body })
    }

    pub(crate) fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    /// Returns the kind and name as kubectl writes them, such as `pod/web`.
    pub(crate) fn label(&self) -> String {
        format!("{}/{}", self.kind.to_lowercase(), self.name())
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Returns the UID of the owner that controls the object.
    pub(crate) fn controller(&self) -> Option<&str> {
        let owner = self.metadata.owner_references.iter().find(|owner| owner.controller)?;
        Some(&owner.uid)
    }

    pub(crate) fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.kind == kind)
    }

    /// Returns whether the condition of this type, such as `Ready`, has the status `True`.
    pub(crate) fn is(&self, kind: &str) -> bool {
        self.condition(kind).is_some_and(|condition| condition.status == "True")
    }

    /// Returns a problem of this object, from its description and the advice for it.
    pub(crate) fn problem(&self, problem: impl Into<String>, advice: impl Into<String>) -> Problem {
        self.has(Cause::new(problem, advice))
    }

    /// Returns the problem that this object has because of `cause`.
    pub(crate) fn has(&self, cause: Cause) -> Problem {
        Problem { namespace: self.namespace().to_owned(), ..cause.of(self.label()) }
    }
}

impl Event {
    pub(crate) fn parse(value: &Value) -> Result<Self, serde_json::Error> {
        Self::deserialize(without_nulls(value))
    }
}

impl Pod {
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.status.phase.as_str(), "Succeeded" | "Failed")
    }

    pub(crate) fn all_containers(&self) -> impl Iterator<Item = &Container> {
        self.spec.init_containers.iter().chain(&self.spec.containers)
    }

    pub(crate) fn declared_ports(&self) -> impl Iterator<Item = &ContainerPort> {
        self.all_containers().flat_map(|container| &container.ports)
    }

    /// Returns a port's number, or `None` for a name that no container of the pod declares.
    pub(crate) fn resolve(&self, port: &Port) -> Option<u16> {
        match port {
            Port::Number(number) => Some(*number),
            Port::Name(name) => self
                .declared_ports()
                .find(|port| port.name == *name)
                .map(|port| port.container_port),
        }
    }

    pub(crate) fn claim_names(&self) -> impl Iterator<Item = &str> {
        let sources = self.spec.volumes.iter().flat_map(|volume| &volume.persistent_volume_claim);
        sources.map(|source| source.claim_name.as_str())
    }
}

impl Workload {
    /// Returns the ready and the desired number of pods, unless the kind runs to completion.
    pub(crate) fn readiness(&self) -> Option<(i64, i64)> {
        // Only a DaemonSet has this field, and it has no `replicas`.
        if let Some(desired) = self.status.desired_number_scheduled {
            return Some((self.status.number_ready, desired));
        }
        self.spec.replicas.map(|desired| (self.status.ready_replicas, desired))
    }

    /// Returns the labels of the pod template, which a CronJob has within its Job template.
    pub(crate) fn pod_labels(&self) -> &Labels {
        let own = &self.spec.template.metadata.labels;
        if own.is_empty() { &self.spec.job_template.spec.template.metadata.labels } else { own }
    }
}

impl ServicePort {
    pub(crate) fn target(&self) -> Port {
        self.target_port.clone().unwrap_or(Port::Number(self.port))
    }

    pub(crate) fn is_tcp(&self) -> bool {
        matches!(self.protocol.as_str(), "" | "TCP")
    }
}

/// Copies a value without its null members, which Go writes for empty lists and times. It also
/// leaves out `managedFields`, which no diagnosis reads.
fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(members) => members
            .iter()
            .filter(|(name, member)| !member.is_null() && *name != "managedFields")
            .map(|(name, member)| (name.clone(), without_nulls(member)))
            .collect(),
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        other => other.clone(),
    }
}
