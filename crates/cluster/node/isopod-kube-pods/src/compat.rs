//! The released functions and types, which take objects as JSON. The agent uses none of them.
//!
//! Each decodes its input, without the values that do not fit their type, and calls the typed code.
#![allow(deprecated)]

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use isopod_base::times::Timestamp;
use isopod_kube_schema::{Object, Quantity};
use isopod_kube_types::core::{self, EnvVarSource};
use isopod_kube_types::{Json, decode_lossy};
use serde_json::Value;

use crate::names::Resolver;
use crate::resources::{Amounts, CgroupLimits, Qos, differing, to_amount, to_amounts};
use crate::{
    Environment, Health, Progress, Reason, Role, Sandbox, Signal, SourceData, SourceKind, State,
    Step, Threshold, Unsupported, conditions, typed,
};

fn decode<T: Json + Default>(json: &Value) -> T {
    decode_lossy(json).0
}

/// Typed reads of a JSON object's fields, besides those of [`Object`].
#[deprecated = "use the module `typed`"]
pub trait Fields {
    /// Returns an integer field, if it is set.
    fn number(&self, key: &str) -> Option<i64>;
    /// Returns whether a boolean field is true.
    fn flag(&self, key: &str) -> bool;
    /// Returns a list of strings.
    fn strings(&self, key: &str) -> Vec<String>;
    /// Returns a map of strings, such as labels.
    fn string_map(&self, key: &str) -> BTreeMap<String, String>;
    /// Returns a quantity field, or `None` if it is missing or malformed.
    fn quantity(&self, key: &str) -> Option<Quantity>;
    /// Returns an RFC 3339 time field, or `None` if it is missing or malformed.
    fn time(&self, key: &str) -> Option<Timestamp>;
    /// Returns the first element of a list field whose `field` equals `value`.
    fn find(&self, key: &str, field: &str, value: &str) -> Option<&Value>;
}

impl Fields for Value {
    fn number(&self, key: &str) -> Option<i64> {
        self[key].as_i64()
    }

    fn flag(&self, key: &str) -> bool {
        self[key] == true
    }

    fn strings(&self, key: &str) -> Vec<String> {
        self[key].items().iter().filter_map(|item| item.as_str().map(str::to_owned)).collect()
    }

    fn string_map(&self, key: &str) -> BTreeMap<String, String> {
        let entries = self[key].as_object().into_iter().flatten();
        entries.map(|(key, value)| (key.clone(), value.as_str().unwrap_or("").to_owned())).collect()
    }

    fn quantity(&self, key: &str) -> Option<Quantity> {
        self[key].as_str()?.parse().ok()
    }

    fn time(&self, key: &str) -> Option<Timestamp> {
        Timestamp::parse(self[key].as_str()?).ok()
    }

    fn find(&self, key: &str, field: &str, value: &str) -> Option<&Value> {
        self[key].items().iter().find(|item| item[field] == value)
    }
}

/// A defaulted and validated Pod. Clones share the object.
#[derive(Debug, Clone, PartialEq)]
#[deprecated = "use the module `typed`"]
pub struct Pod(pub Arc<Value>);

impl From<Value> for Pod {
    fn from(object: Value) -> Self {
        Self(Arc::new(object))
    }
}

impl Pod {
    /// The annotation that names a pod's source; it is `file` for a static pod.
    pub const SOURCE_ANNOTATION: &str = typed::Pod::SOURCE_ANNOTATION;
    /// The annotation of a mirror pod, which holds its static pod's UID.
    pub const MIRROR_ANNOTATION: &str = typed::Pod::MIRROR_ANNOTATION;

    /// Returns `metadata`.
    pub fn metadata(&self) -> &Value {
        &self.0["metadata"]
    }

    /// Returns `spec`.
    pub fn spec(&self) -> &Value {
        &self.0["spec"]
    }

    /// Returns `status`.
    pub fn status(&self) -> &Value {
        &self.0["status"]
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        self.metadata()["name"].text()
    }

    /// Returns the namespace.
    pub fn namespace(&self) -> &str {
        self.metadata()["namespace"].text()
    }

    /// Returns the UID.
    pub fn uid(&self) -> &str {
        self.metadata()["uid"].text()
    }

    /// Returns `NAME_NAMESPACE(UID)`, as upstream's messages name a pod.
    pub fn describe(&self) -> String {
        self.typed().describe()
    }

    /// Returns whether deletion was requested.
    pub fn is_deleting(&self) -> bool {
        self.metadata()["deletionTimestamp"].is_string()
    }

    /// Returns whether the pod comes from a file on the node.
    pub fn is_static(&self) -> bool {
        self.typed().is_static()
    }

    /// Returns whether the pod is exempt from eviction.
    pub fn is_critical(&self) -> bool {
        self.typed().is_critical()
    }

    /// Returns the restart policy. A workload's template can only say `Always`, so an annotation
    /// may override it: the pod then ends with its containers, and its controller replaces it.
    pub fn restart_policy(&self) -> &str {
        match self.metadata()["annotations"]["isopod.io/restart-policy"].text() {
            "Never" => "Never",
            _ => self.spec()["restartPolicy"].text(),
        }
    }

    /// Returns the scheduling priority.
    pub fn priority(&self) -> i64 {
        self.spec().number("priority").unwrap_or(0)
    }

    /// Returns the seconds that containers get to stop.
    pub fn grace_period_s(&self) -> i64 {
        self.typed().grace_period_s()
    }

    /// Returns all containers in the order in which they start.
    pub fn containers(&self) -> impl Iterator<Item = (Role, &Value)> {
        let init = self.spec()["initContainers"].items().iter().map(|spec| {
            (if spec["restartPolicy"] == "Always" { Role::Sidecar } else { Role::Init }, spec)
        });
        let regular = self.spec()["containers"].items().iter().map(|spec| (Role::Regular, spec));
        let ephemeral = self.spec()["ephemeralContainers"].items().iter();
        init.chain(regular).chain(ephemeral.map(|spec| (Role::Ephemeral, spec)))
    }

    /// Returns the container with this name.
    pub fn container(&self, name: &str) -> Option<(Role, &Value)> {
        self.containers().find(|(_, spec)| spec["name"].text() == name)
    }

    /// Returns a field of a container's security context, or else of the pod's.
    pub fn security<'a>(&'a self, container: &'a Value, field: &str) -> &'a Value {
        match &container["securityContext"][field] {
            Value::Null => &self.spec()["securityContext"][field],
            own => own,
        }
    }

    /// Returns the parts of the spec that this node does not carry out.
    pub fn unsupported(&self) -> Unsupported {
        self.typed().unsupported()
    }

    fn typed(&self) -> typed::Pod {
        typed::Pod::decode(&self.0)
    }
}

/// A pod's sandboxes and containers, each newest first.
#[derive(Debug, Clone, Default, PartialEq)]
#[deprecated = "use the module `typed`"]
pub struct Observation {
    /// The sandboxes.
    pub sandboxes: Vec<Sandbox>,
    /// The containers of all sandboxes.
    pub containers: Vec<Container>,
}

/// One run of a container.
#[derive(Debug, Clone, Default, PartialEq)]
#[deprecated = "use the module `typed`"]
pub struct Container {
    /// The runtime's ID.
    pub id: String,
    /// The sandbox's ID; empty if only the pod's status remembers the container.
    pub sandbox_id: String,
    /// The name in the pod.
    pub name: String,
    /// The state.
    pub state: State,
    /// The restart count.
    pub attempt: u32,
    /// The number of short runs directly before this one, which sets the back-off.
    pub crashes: u32,
    /// The [`container_hash`] of the spec that it was created from.
    pub hash: String,
    /// The start time; zero if it never started.
    pub started_at: Timestamp,
    /// The end time.
    pub finished_at: Timestamp,
    /// The exit code.
    pub exit_code: i32,
    /// The runtime's reason for the exit, such as `OOMKilled`.
    pub reason: String,
    /// The termination message.
    pub message: String,
    /// The image's name.
    pub image: String,
    /// The image's digest or ID.
    pub image_ref: String,
    /// The `resources` that are in force.
    pub resources: Value,
    /// The results of probes and hooks.
    pub health: Health,
}

/// Converts between [`Container`] and [`typed::Container`].
///
/// `$resources` is the function that converts the field `resources`. `$absent` lists the fields
/// that only the target has, which become `None`.
macro_rules! convert_run {
    ($run:expr => $($target:ident)::+, $resources:expr $(, $absent:ident)*) => {{
        let run = $run;
        $($target)::+ {
            id: run.id,
            sandbox_id: run.sandbox_id,
            name: run.name,
            state: run.state,
            attempt: run.attempt,
            crashes: run.crashes,
            hash: run.hash,
            started_at: run.started_at,
            finished_at: run.finished_at,
            exit_code: run.exit_code,
            reason: run.reason,
            message: run.message,
            image: run.image,
            image_ref: run.image_ref,
            health: run.health,
            resources: $resources(&run.resources),
            $($absent: None,)*
        }
    }};
}

impl Container {
    /// Returns whether it may have processes.
    pub fn is_active(&self) -> bool {
        self.typed().is_active()
    }

    /// Returns whether it runs and has passed its postStart hook and startup probe.
    pub fn has_started(&self, spec: &Value) -> bool {
        self.typed().has_started(&decode(spec))
    }

    /// Returns whether it has started and passes its readiness probe.
    pub fn is_ready(&self, spec: &Value) -> bool {
        self.typed().is_ready(&decode(spec))
    }

    /// Returns whether it exited with status 0.
    pub fn has_succeeded(&self) -> bool {
        self.typed().has_succeeded()
    }

    /// Returns whether the restart policy starts it again after its exit.
    pub fn will_restart(&self, pod: &Pod, role: Role) -> bool {
        self.typed().will_restart(&pod.typed(), role)
    }

    fn typed(&self) -> typed::Container {
        convert_run!(self.clone() => typed::Container, decode, user, epoch)
    }
}

impl Observation {
    /// Returns the newest sandbox if it is ready.
    pub fn ready_sandbox(&self) -> Option<&Sandbox> {
        self.sandboxes.first().filter(|sandbox| sandbox.ready)
    }

    /// Returns the runs of a container, newest first.
    pub fn runs<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Container> {
        self.containers.iter().filter(move |container| container.name == name)
    }

    /// Returns the newest run of a container.
    pub fn latest(&self, name: &str) -> Option<&Container> {
        self.runs(name).next()
    }

    /// Returns the newest run of a container, if it is in the newest sandbox.
    pub fn current(&self, name: &str) -> Option<&Container> {
        let sandbox = self.sandboxes.first()?;
        self.latest(name).filter(|container| container.sandbox_id == sandbox.id)
    }

    /// Adds the containers that `status` reports and the runtime no longer has, so that a finished
    /// container does not run again and restart counts do not fall.
    pub fn recall(&mut self, pod: &Pod, status: &Value) {
        let pod = &pod.typed();
        let mut observed = self.typed(pod);
        observed.recall(pod, &decode(status));

        // `recall` has put the lost runs in front. Only those are converted back, so that the
        // other runs keep their JSON as it is.
        observed.containers.truncate(observed.containers.len() - self.containers.len());
        let lost = observed.containers.into_iter();
        self.containers.splice(0..0, lost.map(|it| convert_run!(it => Container, |_| Value::Null)));
    }

    fn typed(&self, pod: &typed::Pod) -> typed::Observation {
        let mut containers = Vec::from_iter(self.containers.iter().map(Container::typed));
        // Callers record only a container's own resources, but the typed code expects the pod-level
        // limits in them too.
        containers.iter_mut().for_each(|it| it.resources = pod.effective_resources(&it.resources));
        typed::Observation { sandboxes: self.sandboxes.clone(), containers }
    }
}

/// The node, as admission sees it.
#[derive(Debug, Clone, Copy)]
#[deprecated = "use the module `typed`"]
pub struct Admission<'a> {
    /// The Node object, for its name and labels.
    pub node: &'a Value,
    /// The resources that pods may reserve.
    pub allocatable: &'a Amounts,
    /// The other pods that hold resources.
    pub others: &'a [Pod],
    /// The node's pressure conditions that are true.
    pub pressure: &'a [&'static str],
    /// Further sysctls that pods may set; a name may end with `*`.
    pub unsafe_sysctls: &'a [String],
}

impl Admission<'_> {
    /// Checks a new pod.
    pub fn admit(&self, pod: &Pod) -> Result<(), Reason> {
        self.with_typed(|node| node.admit(&pod.typed()))
    }

    /// Checks a running pod's new resources. The reason is `Infeasible` or `Deferred`.
    pub fn admit_resize(&self, pod: &Pod) -> Result<(), Reason> {
        self.with_typed(|node| node.admit_resize(&pod.typed()))
    }

    fn with_typed<T>(&self, check: impl FnOnce(typed::Admission<'_>) -> T) -> T {
        let Self { node, allocatable, others, pressure, unsafe_sysctls } = *self;
        let node = &decode::<core::Node>(node).metadata;
        let others = &Vec::from_iter(others.iter().map(Pod::typed));
        check(typed::Admission { node, allocatable, others, pressure, unsafe_sysctls })
    }
}

/// A pod and its place on the node.
#[derive(Debug, Clone, Copy)]
#[deprecated = "use the module `typed`"]
pub struct Downward<'a> {
    /// The pod.
    pub pod: &'a Pod,
    /// The pod's addresses.
    pub pod_ips: &'a [String],
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The node's allocatable resources, which stand in for limits that are not set.
    pub allocatable: &'a Amounts,
}

impl Downward<'_> {
    /// Returns the value of a `fieldRef` or a `resourceFieldRef` in `source`. `container` is the
    /// one meant by a `resourceFieldRef` that names none.
    pub fn resolve(&self, source: &Value, container: &str) -> Result<String, String> {
        let source: EnvVarSource = decode(source);
        let field = source.field_ref.as_deref();
        let resource = source.resource_field_ref.as_deref();
        self.with_typed(|it| it.resolve(field, resource, container)).map_err(|it| it.to_string())
    }

    fn with_typed<T>(&self, read: impl FnOnce(typed::Downward<'_>) -> T) -> T {
        let Self { pod, pod_ips, host_ips, allocatable } = *self;
        read(typed::Downward { pod: &pod.typed(), pod_ips, host_ips, allocatable })
    }
}

/// The inputs of [`pod_status`].
#[derive(Debug, Clone, Copy)]
#[deprecated = "use the module `typed`"]
pub struct StatusInput<'a> {
    /// The pod, with the resources that the node has allocated.
    pub pod: &'a Pod,
    /// The runtime's state.
    pub observed: &'a Observation,
    /// The agent's state.
    pub progress: &'a Progress,
    /// The last status.
    pub previous: &'a Value,
    /// The runtime's name, the scheme of container IDs.
    pub runtime: &'a str,
    /// The node's addresses.
    pub host_ips: &'a [String],
    /// The current time.
    pub now: Timestamp,
}

/// Returns the fields of `status` that the node owns.
#[deprecated = "use the module `typed`"]
pub fn pod_status(input: &StatusInput<'_>) -> Value {
    let StatusInput { pod, observed, progress, previous, runtime, host_ips, now } = *input;
    let pod = &pod.typed();
    let input = typed::StatusInput {
        pod,
        observed: &observed.typed(pod),
        previous: &decode(previous),
        progress,
        runtime,
        has_recursive_read_only: false,
        is_cgroup_outdated: false,
        host_ips,
        now,
    };
    typed::pod_status(&input).to_json()
}

/// Returns `current` with the node's fields replaced by those of `owned`. Conditions and fields
/// that belong to others are kept.
#[deprecated = "use the module `typed`"]
pub fn merge_status(current: &Value, owned: &Value) -> Value {
    // This stays on JSON, so that the result has exactly the members of its inputs.
    let mut merged = owned.clone();
    for field in ["qosClass", "resourceClaimStatuses", "extendedResourceClaimStatus"] {
        if !current[field].is_null() {
            merged[field] = current[field].clone();
        }
    }

    let foreign = current["conditions"].items().iter().filter(|condition| {
        let kind = condition["type"].text();
        !conditions::OWNED.contains(&kind.into())
            && owned.find("conditions", "type", kind).is_none()
    });
    let conditions = Vec::from_iter(foreign.chain(owned["conditions"].items()).cloned());
    if !conditions.is_empty() {
        merged["conditions"] = conditions.into();
    }
    merged
}

/// Returns whether a status has the phase `Succeeded` or `Failed`.
#[deprecated = "use the module `typed`"]
pub fn is_terminal(status: &Value) -> bool {
    typed::is_terminal(&decode(status))
}

/// Returns the steps for a pod that is meant to run.
#[deprecated = "use the module `typed`"]
pub fn plan(pod: &Pod, observed: &Observation, now: Timestamp) -> Vec<Step> {
    let pod = &pod.typed();
    typed::plan(pod, &observed.typed(pod), now)
}

/// Returns a hash of the fields whose change replaces a running container.
#[deprecated = "use the module `typed`"]
pub fn container_hash(spec: &Value) -> String {
    typed::container_hash(&decode(spec))
}

/// Returns the objects that a container's environment refers to.
#[deprecated = "use the module `typed`"]
pub fn environment_sources(spec: &Value) -> Vec<(SourceKind, String)> {
    typed::environment_sources(&decode(spec))
}

/// Chooses among pods and their use of the scarce resource. Critical pods are never chosen.
#[deprecated = "use the module `typed`"]
pub fn eviction_victim(signal: Signal, usage: &[(Pod, u64)]) -> Option<&Pod> {
    let decoded = Vec::from_iter(usage.iter().map(|(pod, used)| (pod.typed(), *used)));
    let victim = typed::eviction_victim(signal, &decoded)?;
    let index = decoded.iter().position(|(pod, _)| pod.is_clone_of(victim))?;
    Some(&usage[index].0)
}

/// Returns whether the pod's DNS policy asks for the cluster's DNS.
#[deprecated = "use the module `typed`"]
pub fn uses_cluster_dns(pod: &Pod) -> bool {
    pod.typed().uses_cluster_dns()
}

/// Returns the name for the pod's UTS namespace.
#[deprecated = "use the module `typed`"]
pub fn hostname(pod: &Pod, domain: &str) -> Result<String, String> {
    pod.typed().hostname(domain).map_err(|error| error.to_string())
}

/// Returns the pod's `/etc/hosts`. `node_hosts` is the node's file, used on the host network.
#[deprecated = "use the module `typed`"]
pub fn hosts_file(pod: &Pod, ips: &[String], domain: &str, node_hosts: &str) -> String {
    pod.typed().hosts_file(ips, domain, node_hosts)
}

/// Parses a resource list.
#[deprecated = "use the module `typed`"]
pub fn amounts(list: &Value) -> Amounts {
    to_amounts(&decode(list))
}

/// Returns one entry of a resource list.
#[deprecated = "use the module `typed`"]
pub fn amount(list: &Value, name: &str) -> Option<i64> {
    to_amount(&decode(list), name)
}

/// Returns the resources that a pod reserves, with its overhead.
#[deprecated = "use the module `typed`"]
pub fn pod_requests(pod: &Pod) -> Amounts {
    pod.typed().requests()
}

/// Returns the limits of a whole pod.
#[deprecated = "use the module `typed`"]
pub fn pod_limits(pod: &Pod) -> Amounts {
    pod.typed().limits()
}

/// Returns the resizable resources whose request or limit differs between two `resources`.
#[deprecated = "use the module `typed`"]
pub fn resized(old: &Value, new: &Value) -> Vec<&'static str> {
    differing(&decode(old), &decode(new))
}

/// Returns a container's `oom_score_adj`.
#[deprecated = "use the module `typed`"]
pub fn oom_score_adj(pod: &Pod, spec: &Value, node_memory_bytes: i64) -> i64 {
    pod.typed().oom_score_adj(&decode(spec), node_memory_bytes)
}

/// Returns `pod` with each container's resources replaced by those that `allocated` returns.
#[deprecated = "use the module `typed`"]
pub fn with_resources<'a>(pod: &Pod, allocated: impl Fn(Role, &str) -> Option<&'a Value>) -> Pod {
    let mut copy = pod.clone();
    for (role, spec) in pod.containers() {
        let Some(resources) = allocated(role, spec["name"].text()) else { continue };
        if resized(resources, &spec["resources"]).is_empty() {
            continue;
        }
        let list = &mut Arc::make_mut(&mut copy.0)["spec"][role.spec_field()];
        let mut members = list.as_array_mut().into_iter().flatten();
        if let Some(member) = members.find(|member| member["name"] == spec["name"]) {
            member["resources"] = resources.clone();
        }
    }
    copy
}

impl Qos {
    /// Returns the class that the API server has assigned.
    #[deprecated = "use the module `typed`"]
    pub fn of(pod: &Pod) -> Self {
        pod.typed().qos()
    }
}

impl CgroupLimits {
    /// Returns a container's settings. Pod-level limits apply where it has none.
    #[deprecated = "use the module `typed`"]
    pub fn of_container(pod: &Pod, spec: &Value) -> Self {
        pod.typed().container_limits(&decode(spec))
    }

    /// Returns a pod's settings.
    #[deprecated = "use the module `typed`"]
    pub fn of_pod(pod: &Pod) -> Self {
        pod.typed().cgroup_limits()
    }
}

impl Resolver {
    /// Returns a pod's settings, given the node's in `self`.
    #[deprecated = "use the module `typed`"]
    #[must_use]
    pub fn for_pod(self, pod: &Pod, cluster_dns: &[String], domain: &str) -> Self {
        pod.typed().resolver(self, cluster_dns, domain)
    }
}

impl Environment {
    /// Builds a container's environment on top of the variables for Services.
    #[deprecated = "use the module `typed`"]
    pub fn build(
        downward: &Downward<'_>,
        spec: &Value,
        sources: &SourceData,
        services: Self,
    ) -> Result<Self, String> {
        let files = &typed::EnvFiles::new();
        let built =
            downward.with_typed(|it| it.environment(&decode(spec), sources, files, services));
        built.map_err(|error| error.to_string())
    }

    /// Returns the variables for the API's Service and for the Services of the pod's namespace.
    #[deprecated = "use the module `typed`"]
    pub fn of_services<'a>(pod: &Pod, services: impl Iterator<Item = &'a Value>) -> Self {
        pod.typed().service_links(Vec::from_iter(services.map(decode)).iter())
    }

    /// Expands a `subPathExpr`, in which every variable must have a value.
    #[deprecated = "use the module `typed`"]
    pub fn expand_strictly(&self, text: &str) -> Result<String, String> {
        self.expand_all(text).map_err(|error| error.to_string())
    }
}

impl FromStr for Threshold {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}
