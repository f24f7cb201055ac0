//! The labels and annotations that tie Kubernetes objects to swarm's.

/// The namespace of all of the swarm's objects.
pub const NAMESPACE: &str = "swarm";

/// Label of a record: its kind.
pub const KIND: &str = "swarm.isopod.io/kind";
/// Annotation of a record: the version of its format.
pub const FORMAT: &str = "swarm.isopod.io/format";
/// Annotation of a record: its document.
pub const RECORD: &str = "swarm.isopod.io/record";

/// Label of a service's workload, pods and task records: the service's ID.
pub const SERVICE: &str = "swarm.isopod.io/service";
/// Label of a pod: the digest of the parts of the service that it runs.
pub const REVISION: &str = "swarm.isopod.io/revision";
/// Label of a pod: its slot's number.
pub const SLOT: &str = "swarm.isopod.io/slot";
/// Label of a pod that is a task: the task's ID.
pub const TASK: &str = "swarm.isopod.io/task";
/// Annotation of a pod: its `TaskTemplate`.
pub const TASK_SPEC: &str = "swarm.isopod.io/task-spec";
/// Annotation of a job's pod: the job's iteration.
pub const ITERATION: &str = "swarm.isopod.io/job-iteration";
/// Annotation of a pod: when it became a task.
pub const CREATED: &str = "swarm.isopod.io/created";
/// Annotation of a pod: the times of the restarts in its slot that count towards `MaxAttempts`.
pub const RESTARTS: &str = "swarm.isopod.io/restarts";
/// Annotation of a pod template: the settings that only the engine knows.
pub(crate) const SETTINGS: &str = "isopod.io/swarm-task";
/// Annotation of a pod: its networks, resolver and file templates, for the engine.
pub(crate) const ASSIGNMENT: &str = "swarm.isopod.io/assignment";
/// Annotation of a pod: when it was first running and healthy.
pub(crate) const STARTED: &str = "swarm.isopod.io/started";
/// Label of a pod that resolves names through its engine, and so needs no access to cluster DNS.
pub(crate) const EMBEDDED_DNS: &str = "swarm.isopod.io/embedded-dns";
/// Label of the pod of an attached container. As an annotation: its name, networks and ports.
pub const ATTACHMENT: &str = "swarm.isopod.io/attachment";
/// The scheduling gate that holds a pod until its slot is free and its restart policy allows it.
pub const GATE: &str = "swarm.isopod.io/slot";
/// The finalizer that keeps a pod, and its container, until its task has left the history.
pub const FINALIZER: &str = "swarm.isopod.io/history";

/// Label that a member gives its own Node: its host name.
pub const HOSTNAME: &str = "swarm.isopod.io/hostname";
/// Label that a member gives its own Node: its first availability. Also the key of the taint.
pub const AVAILABILITY: &str = "swarm.isopod.io/availability";
/// Label that a member gives its own Node: the port on which it listens as a manager.
pub const PORT: &str = "swarm.isopod.io/port";
/// Prefix of the labels that a member gives its own Node for its engine's labels.
pub const ENGINE_PREFIX: &str = "engine.swarm.isopod.io/";
/// Prefix of the Node labels that constraints test. A node cannot set them itself.
pub const ATTRIBUTE_PREFIX: &str = "swarm.node-restriction.kubernetes.io/";
