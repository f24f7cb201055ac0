//! The fields of features that are off by default in Kubernetes, which a write drops.
//!
//! Each is a dotted path, in which `*` stands for every element of a list or a map. The comments
//! name the feature gates.

use serde_json::Value;

use crate::split_path;

/// A set of fields, relative to the value that it is applied to.
enum Disabled {
    Field(&'static str),
    /// The fields below each of several paths.
    Below(&'static [&'static str], &'static [Disabled]),
}

use Disabled::{Below, Field};

const POD_SPEC: &[Disabled] = &[
    Field("evictionResponders"), // EvictionRequestAPI
    Field("schedulingGroup"),    // GenericWorkload
    Below(&["volumes.*"], VOLUME),
    Below(&["containers.*", "initContainers.*", "ephemeralContainers.*"], CONTAINER),
];

const VOLUME: &[Disabled] = &[
    Field("emptyDir.mode"), // EmptyDirVolumeMode
    Below(&["configMap", "secret", "downwardAPI", "projected", "projected.sources.*.*"], OWNERS),
];

/// The owners of a volume's files: AtomicWriteVolumeUserFields.
const OWNERS: &[Disabled] = &[Field("defaultUser"), Field("user"), Field("items.*.user")];

const CONTAINER: &[Disabled] = &[
    Field("lifecycle.stopSignal"),            // ContainerStopSignals
    Field("volumeMounts.*.bindMountOptions"), // VolumeBindMountOptions
    Below(&["livenessProbe", "readinessProbe", "startupProbe", "lifecycle.*"], HANDLER),
];

const HANDLER: &[Disabled] = &[
    Field("grpc.mode"),        // GRPCContainerProbeTLS
    Field("httpGet.protocol"), // H2CContainerProbe
];

const POD_STATUS: &[Disabled] = &[
    Field("nodeAllocatableResourceClaimStatuses"), // DRANodeAllocatableResources
    Field("volumeHealth"),                         // CSIVolumeHealth
    Below(
        &["containerStatuses.*", "initContainerStatuses.*", "ephemeralContainerStatuses.*"],
        &[Field("volumeMounts.*.volumeStatus")], // ImageVolumeWithDigest
    ),
];

const JOB_SPEC: &[Disabled] = &[
    Field("scheduling"), // WorkloadWithJob
    Below(&["template.spec"], POD_SPEC),
];

const CLAIM_SPEC: &[Disabled] = &[Below(
    &["devices.requests.*.exactly", "devices.requests.*.firstAvailable.*"],
    &[Field("derivedAttributes")], // DRADerivedAttributes
)];

const SLICE_SPEC: &[Disabled] = &[
    Field("partitionTypeAttribute"), // DRAPartitionableDevicesType
    Field("skipNodeOperations"),     // DRAOptionalNodeOperations
    Field("devices.*.nodeAllocatableResources"), // DRANodeAllocatableResources
    Field("devices.*.consumesCounters.*.compatibilityGroups"), // DRADeviceCompatibilityGroups
    Below(
        &["devices.*.attributes.*"],
        // DRAListTypeAttributes
        &[Field("bools"), Field("ints"), Field("strings"), Field("versions")],
    ),
];

pub(crate) fn drop_disabled(kind: &str, object: &mut Value) {
    let fields: &[Disabled] = match kind {
        "Pod" => &[Below(&["spec"], POD_SPEC), Below(&["status"], POD_STATUS)],
        "PodTemplate" => &[Below(&["template.spec"], POD_SPEC)],
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" | "ReplicationController" => {
            &[Below(&["spec.template.spec"], POD_SPEC)]
        }
        "Job" => &[Below(&["spec"], JOB_SPEC)],
        "CronJob" => &[Below(&["spec.jobTemplate.spec"], JOB_SPEC)],
        // CoordinatedLeaderElection
        "Lease" => &[Field("spec.preferredHolder"), Field("spec.strategy")],
        "Node" => &[
            Field("spec.configSource"), // DynamicKubeletConfig, which was removed
            Field("spec.podPreemptionPolicy"), // InPlacePodVerticalScalingSchedulerPreemption
        ],
        // Only v1beta1 could write this field.
        "EndpointSlice" => &[Field("endpoints.*.deprecatedTopology")],
        "PersistentVolumeClaim" => &[Field("status.healthStatus")], // CSIVolumeHealth
        "CSINode" => &[Field("status.storageHealth")],              // CSIVolumeHealth
        "ResourceSlice" => &[Below(&["spec"], SLICE_SPEC)],
        "ResourceClaim" => &[
            Below(&["spec"], CLAIM_SPEC),
            // DRAOptionalNodeOperations
            Field("status.allocation.devices.results.*.skipNodeOperations"),
        ],
        "ResourceClaimTemplate" => &[Below(&["spec.spec"], CLAIM_SPEC)],
        _ => return,
    };
    clear(object, fields);
}

/// Sets fields to null. The normalization that follows removes them.
fn clear(value: &mut Value, fields: &[Disabled]) {
    for disabled in fields {
        match disabled {
            Field(path) => visit(value, Some(path), &|field| *field = Value::Null),
            Below(paths, inner) => {
                for path in *paths {
                    visit(value, Some(path), &|parent| clear(parent, inner));
                }
            }
        }
    }
}

/// Calls `action` on each value that is present at a path.
fn visit(value: &mut Value, path: Option<&str>, action: &dyn Fn(&mut Value)) {
    let Some((step, rest)) = path.map(split_path) else { return action(value) };
    let descend = |child: &mut Value| visit(child, rest, action);
    match (step, value) {
        ("*", Value::Array(items)) => items.iter_mut().for_each(descend),
        ("*", Value::Object(entries)) => entries.values_mut().for_each(descend),
        (name, value) => value.get_mut(name).into_iter().for_each(descend),
    }
}
