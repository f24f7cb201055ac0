//! The columns of workloads, networking and volumes.
//!
//! A header that begins with `+` is wide. One that ends with `#` is declared as an integer, with
//! `?` as a boolean and with `@` as a date. As in Kubernetes, the cells need not be of that type.

use super::cells::Cell::{self, Age, Computed, Count, Each, Flag, Number, Ratio, Selector, Text};
use super::cells::{self, NONE, UNSET};
use super::{cluster_kinds, pod, summaries};
use crate::Resource;

pub(super) type Definition = (&'static str, Cell);

pub(super) const NAME: Definition = ("Name", Text("/metadata/name", ""));
pub(super) const AGE: Definition = ("Age", Age("/metadata/creationTimestamp"));
const CONTAINERS: Definition = ("+Containers", Each("/spec/template/spec/containers", "name"));
const IMAGES: Definition = ("+Images", Each("/spec/template/spec/containers", "image"));
const SELECTOR: Definition = ("+Selector", Selector("/spec/selector"));
const READY: Definition = ("Ready", Ratio("/status/readyReplicas", "/spec/replicas"));
const STORAGE_CLASS: Definition = ("StorageClass", Computed(cells::storage_class));
const ATTRIBUTES: Definition =
    ("VolumeAttributesClass", Text("/spec/volumeAttributesClassName", UNSET));
const VOLUME_MODE: Definition = ("+VolumeMode", Text("/spec/volumeMode", UNSET));

/// Blank-separated kinds, and their columns.
const KINDS: &[(&str, &[Definition])] = &[
    (
        "Pod",
        &[
            NAME,
            ("Ready", Computed(pod::ready)),
            ("Status", Computed(pod::status)),
            ("Restarts", Computed(pod::restarts)),
            AGE,
            ("+IP", Text("/status/podIP", NONE)),
            ("+Node", Text("/spec/nodeName", NONE)),
            ("+Nominated Node", Text("/status/nominatedNodeName", NONE)),
            ("+Readiness Gates", Computed(pod::readiness_gates)),
        ],
    ),
    (
        "Deployment",
        &[
            NAME,
            READY,
            ("Up-to-date", Number("/status/updatedReplicas")),
            ("Available", Number("/status/availableReplicas")),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
    ),
    (
        "ReplicaSet ReplicationController",
        &[
            NAME,
            ("Desired#", Number("/spec/replicas")),
            ("Current#", Number("/status/replicas")),
            ("Ready#", Number("/status/readyReplicas")),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
    ),
    ("StatefulSet", &[NAME, READY, AGE, CONTAINERS, IMAGES]),
    (
        "DaemonSet",
        &[
            NAME,
            ("Desired#", Number("/status/desiredNumberScheduled")),
            ("Current#", Number("/status/currentNumberScheduled")),
            ("Ready#", Number("/status/numberReady")),
            ("Up-to-date#", Number("/status/updatedNumberScheduled")),
            ("Available#", Number("/status/numberAvailable")),
            ("Node Selector", Selector("/spec/template/spec/nodeSelector")),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
    ),
    (
        "Job",
        &[
            NAME,
            ("Status", Computed(cells::job_status)),
            ("Completions", Computed(cells::job_completions)),
            ("Duration", Computed(cells::job_duration)),
            AGE,
            CONTAINERS,
            IMAGES,
            SELECTOR,
        ],
    ),
    (
        "CronJob",
        &[
            NAME,
            ("Schedule", Text("/spec/schedule", "")),
            ("Timezone", Text("/spec/timeZone", NONE)),
            (
                "Suspend?",
                Computed(|job, _| {
                    if job["spec"]["suspend"] == true { "True" } else { "False" }.to_owned()
                }),
            ),
            ("Active#", Count(&["/status/active"])),
            ("Last Schedule", Age("/status/lastScheduleTime")),
            AGE,
            ("+Containers", Each("/spec/jobTemplate/spec/template/spec/containers", "name")),
            ("+Images", Each("/spec/jobTemplate/spec/template/spec/containers", "image")),
            ("+Selector", Selector("/spec/jobTemplate/spec/selector")),
        ],
    ),
    (
        "Service",
        &[
            NAME,
            ("Type", Text("/spec/type", "")),
            ("Cluster-IP", Text("/spec/clusterIP", NONE)),
            ("External-IP", Computed(cells::external_ip)),
            ("Port(s)", Computed(cells::service_ports)),
            AGE,
            SELECTOR,
        ],
    ),
    (
        "Ingress",
        &[
            NAME,
            ("Class", Text("/spec/ingressClassName", NONE)),
            ("Hosts", Computed(summaries::ingress_hosts)),
            ("Address", Computed(cells::load_balancer_addresses)),
            ("Ports", Computed(cells::ingress_ports)),
            AGE,
        ],
    ),
    ("NetworkPolicy", &[NAME, ("Pod-Selector", Selector("/spec/podSelector")), AGE]),
    (
        "Node",
        &[
            NAME,
            ("Status", Computed(cells::node_status)),
            ("Roles", Computed(cells::node_roles)),
            AGE,
            ("Version", Text("/status/nodeInfo/kubeletVersion", "")),
            ("+Internal-IP", Computed(|node, _| cells::node_address(node, "InternalIP"))),
            ("+External-IP", Computed(|node, _| cells::node_address(node, "ExternalIP"))),
            ("+OS-Image", Text("/status/nodeInfo/osImage", "<unknown>")),
            ("+Kernel-Version", Computed(cells::node_kernel)),
            ("+Container-Runtime", Text("/status/nodeInfo/containerRuntimeVersion", "<unknown>")),
        ],
    ),
    ("Namespace", &[NAME, ("Status", Text("/status/phase", "")), AGE]),
    ("ConfigMap", &[NAME, ("Data", Count(&["/data", "/binaryData"])), AGE]),
    ("Secret", &[NAME, ("Type", Text("/type", "")), ("Data", Count(&["/data"])), AGE]),
    ("Lease", &[NAME, ("Holder", Text("/spec/holderIdentity", "")), AGE]),
    (
        "PersistentVolumeClaim",
        &[
            NAME,
            ("Status", Computed(cells::phase)),
            ("Volume", Text("/spec/volumeName", "")),
            (
                "Capacity",
                Computed(|claim, _| {
                    cells::once_bound(
                        claim,
                        cells::or(cells::text(&claim["status"]["capacity"]["storage"]), "0"),
                    )
                }),
            ),
            (
                "Access Modes",
                Computed(|claim, _| {
                    cells::once_bound(claim, cells::access_modes(&claim["status"]["accessModes"]))
                }),
            ),
            STORAGE_CLASS,
            ATTRIBUTES,
            AGE,
            VOLUME_MODE,
        ],
    ),
    (
        "PersistentVolume",
        &[
            NAME,
            ("Capacity", Text("/spec/capacity/storage", "0")),
            (
                "Access Modes",
                Computed(|volume, _| cells::access_modes(&volume["spec"]["accessModes"])),
            ),
            ("Reclaim Policy", Text("/spec/persistentVolumeReclaimPolicy", "")),
            ("Status", Computed(cells::phase)),
            (
                "Claim",
                Computed(|volume, _| cells::reference(&volume["spec"]["claimRef"], "namespace")),
            ),
            STORAGE_CLASS,
            ATTRIBUTES,
            ("Reason", Text("/status/reason", "")),
            AGE,
            VOLUME_MODE,
        ],
    ),
    (
        "StorageClass",
        &[
            NAME,
            ("Provisioner", Text("/provisioner", "")),
            ("ReclaimPolicy", Text("/reclaimPolicy", "")),
            ("VolumeBindingMode", Text("/volumeBindingMode", "")),
            ("AllowVolumeExpansion", Flag("/allowVolumeExpansion")),
            AGE,
        ],
    ),
    (
        "PodDisruptionBudget",
        &[
            NAME,
            ("Min Available", Text("/spec/minAvailable", "N/A")),
            ("Max Unavailable", Text("/spec/maxUnavailable", "N/A")),
            ("Allowed Disruptions#", Number("/status/disruptionsAllowed")),
            AGE,
        ],
    ),
    (
        "PodTemplate",
        &[
            NAME,
            ("Containers", Each("/template/spec/containers", "name")),
            ("Images", Each("/template/spec/containers", "image")),
            ("Pod Labels", Selector("/template/metadata/labels")),
        ],
    ),
    (
        "ControllerRevision",
        &[
            NAME,
            ("Controller", Computed(summaries::revision_controller)),
            ("Revision", Number("/revision")),
            AGE,
        ],
    ),
    (
        "HorizontalPodAutoscaler",
        &[
            NAME,
            (
                "Reference",
                Computed(|own, _| cells::reference(&own["spec"]["scaleTargetRef"], "kind")),
            ),
            ("Targets", Computed(summaries::autoscaler_targets)),
            ("MinPods", Text("/spec/minReplicas", UNSET)),
            ("MaxPods", Number("/spec/maxReplicas")),
            ("Replicas", Number("/status/currentReplicas")),
            AGE,
        ],
    ),
    ("Endpoints", &[NAME, ("Endpoints", Computed(summaries::endpoints)), AGE]),
    (
        "EndpointSlice",
        &[
            NAME,
            ("AddressType", Text("/addressType", "")),
            ("Ports", Computed(summaries::slice_ports)),
            ("Endpoints", Computed(summaries::slice_addresses)),
            AGE,
        ],
    ),
];

pub(super) fn definitions(resource: &Resource) -> &'static [Definition] {
    let mut all = KINDS.iter().chain(cluster_kinds::KINDS);
    let own = all.find(|(kinds, _)| kinds.split(' ').any(|kind| kind == resource.kind));
    own.map_or(&[NAME, AGE], |(_, definitions)| definitions)
}
