//! Annotations by which isopod's node and add-ons provide Docker's behaviour.
//!
//! Other Kubernetes distributions ignore them. No annotation gives a pod more access to its node
//! than the pod's spec could ask for.

/// On a Service: names in [`ZONE`], separated by spaces, without the namespace and the zone. A
/// pod can have this annotation too, if it also has a label with the same key.
pub const DNS_NAMES: &str = "isopod.io/dns-names";
/// On a Service: its cluster IP forwards every protocol and port.
pub const ALL_PORTS: &str = "isopod.io/all-ports";
/// On a pod: the user of containers without `runAsUser`, by its name in the image. The key
/// `isopod.io/user.CONTAINER` overrides it for one container. An empty value means the image's user.
pub const USER: &str = "isopod.io/user";
/// On a pod: the signal that stops its containers.
pub const STOP_SIGNAL: &str = "isopod.io/stop-signal";
/// On a pod: `VOLUME=UID:GID` for Secret and ConfigMap volumes, separated by spaces.
pub const FILE_OWNERS: &str = "isopod.io/file-owners";
/// On a pod: a JSON array of mount paths. An empty volume at such a path is filled with the files
/// that the image has there.
pub const POPULATE: &str = "isopod.io/populate";
/// On a pod: a container that ends by itself is not restarted, and the pod stays `Running`.
pub const RUN_ONCE: &str = "isopod.io/run-once";
/// On a pod: TCP ports, separated by spaces. A container does not get ready while it listens on one
/// of them only at a loopback address.
pub const SERVED_PORTS: &str = "isopod.io/served-ports";
/// On a pod: URLs with ports, separated by spaces. A container first gets ready once the pod's own
/// address answers a GET of each with a status below 500, or with 501.
pub const SERVED_URLS: &str = "isopod.io/served-urls";
/// On a pod: a JSON array of its containers' resource limits, each with `name`, `soft` and `hard`.
pub const ULIMITS: &str = "isopod.io/ulimits";
/// On a pod: the maximum number of processes per container, within the node's limit for pods.
pub const PIDS_LIMIT: &str = "isopod.io/pids-limit";
/// On a pod: names, separated by spaces, that its `/etc/hosts` has for the node's address.
pub const HOST_GATEWAY: &str = "isopod.io/host-gateway";
/// On a pod: a node that cannot reach the API stops the pod, before another node starts its
/// replacement.
pub const SINGLETON: &str = "isopod.io/singleton";

/// The DNS zone of Docker-style names: `NAME.NETWORK.NAMESPACE.isopod.internal`.
pub const ZONE: &str = "isopod.internal";
/// The namespace in the names of a network that spans namespaces. Any Service can have such a name,
/// as an entry `NAME.NETWORK.kube-public.` of [`DNS_NAMES`].
pub const SHARED_NAMESPACE: &str = "kube-public";
/// The prefix of the label that the pods of such a network have.
pub const SHARED_NETWORK_PREFIX: &str = "shared-network.isopod.io/";
