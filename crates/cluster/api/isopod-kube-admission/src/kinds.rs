//! Lean types for kinds that `isopod-kube-types` lacks, and for objects that are written too often
//! to decode whole. A test compares each field's name with the schema.

use isopod_kube_types::core::{
    LoadBalancerStatus, LocalObjectReference, ObjectReference, PodExtendedResourceClaimStatus,
    PodResourceClaimStatus, PodTemplateSpec, PreemptionPolicy, QuotaScope, ScopeSelector, Taint,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Map, Quantity, message, string_enum};
use serde_json::Value;

/// Defines structs that have some of the fields `of` a message of the schema.
macro_rules! lean {
    ($(
        $(#[$doc:meta])*
        $name:ident $(is $api_version:literal $kind:literal)? of $message:literal {
            $($field:ident: $type:ty = $json:literal,)*
        }
    )*) => {
        $(message! {
            $(#[$doc])*
            pub(crate) struct $name $(is $api_version $kind)? {
                $($field: $type = always($json),)*
            }
        })*

        #[cfg(test)]
        const FIELDS: &[(&str, &[&str])] = &[$(($message, &[$($json),*])),*];
    };
}

string_enum! {
    /// The scope of an item of a LimitRange.
    pub(crate) enum LimitType {
        Container = "Container",
        Pod = "Pod",
        Claim = "PersistentVolumeClaim",
    }
}

string_enum! {
    /// The way in which a device request counts its devices.
    pub(crate) enum AllocationMode {
        All = "All",
        ExactCount = "ExactCount",
    }
}

lean! {
    LimitRange is "v1" "LimitRange" of "core.v1.LimitRange" {
        metadata: ObjectMeta = "metadata",
        spec: LimitRangeSpec = "spec",
    }
    LimitRangeSpec of "core.v1.LimitRangeSpec" {
        limits: Vec<LimitRangeItem> = "limits",
    }
    LimitRangeItem of "core.v1.LimitRangeItem" {
        scope: Option<LimitType> = "type",
        min: Map<Quantity> = "min",
        max: Map<Quantity> = "max",
        default_limit: Map<Quantity> = "default",
        default_request: Map<Quantity> = "defaultRequest",
        max_ratio: Map<Quantity> = "maxLimitRequestRatio",
    }

    PriorityClass is "scheduling.k8s.io/v1" "PriorityClass" of "scheduling.v1.PriorityClass" {
        metadata: ObjectMeta = "metadata",
        value: i64 = "value",
        global_default: bool = "globalDefault",
        preemption_policy: Option<PreemptionPolicy> = "preemptionPolicy",
    }

    /// A ResourceQuota without its amounts. A recount reads it once for each object.
    ScopedQuota of "core.v1.ResourceQuota" {
        spec: QuotaScopes = "spec",
    }
    QuotaScopes of "core.v1.ResourceQuotaSpec" {
        scopes: Vec<QuotaScope> = "scopes",
        scope_selector: Option<Box<ScopeSelector>> = "scopeSelector",
    }

    /// A node without its status, which each heartbeat carries.
    NodeSettings is "v1" "Node" of "core.v1.Node" {
        metadata: ObjectMeta = "metadata",
        spec: NodeSettingsSpec = "spec",
    }
    NodeSettingsSpec of "core.v1.NodeSpec" {
        config_source: Value = "configSource",
        taints: Vec<Taint> = "taints",
    }

    /// The parts of a node that limit a resize.
    NodeAbilities is "v1" "Node" of "core.v1.Node" {
        metadata: ObjectMeta = "metadata",
        status: NodeAbilitiesStatus = "status",
    }
    NodeAbilitiesStatus of "core.v1.NodeStatus" {
        allocatable: Map<Quantity> = "allocatable",
        declared_features: Vec<String> = "declaredFeatures",
    }

    Binding of "core.v1.Binding" {
        target: ObjectReference = "target",
    }

    /// The parts of a pod that tie it to its node.
    BoundPod is "v1" "Pod" of "core.v1.Pod" {
        metadata: ObjectMeta = "metadata",
        spec: BoundPodSpec = "spec",
        status: BoundPodStatus = "status",
    }
    BoundPodSpec of "core.v1.PodSpec" {
        node_name: String = "nodeName",
    }
    BoundPodStatus of "core.v1.PodStatus" {
        claims: Vec<PodResourceClaimStatus> = "resourceClaimStatuses",
        extended_claim: Option<PodExtendedResourceClaimStatus> = "extendedResourceClaimStatus",
    }

    /// An in-tree volume source with a `secretRef`, such as `rbd` or `iscsi`.
    SecretRefSource of "core.v1.RBDVolumeSource" {
        secret_ref: Option<LocalObjectReference> = "secretRef",
    }
    AzureFileSource of "core.v1.AzureFileVolumeSource" {
        secret_name: String = "secretName",
    }

    /// A Service or an Ingress.
    LoadBalanced of "core.v1.Service" {
        metadata: ObjectMeta = "metadata",
        status: LoadBalancedStatus = "status",
    }
    LoadBalancedStatus of "core.v1.ServiceStatus" {
        load_balancer: LoadBalancerStatus = "loadBalancer",
    }

    /// Any object with a pod template in its spec.
    Workload of "batch.v1.JobTemplateSpec" {
        spec: TemplateHolder = "spec",
    }
    /// A PodTemplate, or a workload's spec.
    TemplateHolder of "core.v1.PodTemplate" {
        template: PodTemplateSpec = "template",
    }
    CronJob of "batch.v1.CronJob" {
        spec: CronJobSpec = "spec",
    }
    CronJobSpec of "batch.v1.CronJobSpec" {
        job_template: Workload = "jobTemplate",
    }

    DeviceClass is "resource.k8s.io/v1" "DeviceClass" of "resource.v1.DeviceClass" {
        metadata: ObjectMeta = "metadata",
        spec: DeviceClassSpec = "spec",
    }
    DeviceClassSpec of "resource.v1.DeviceClassSpec" {
        extended_resource: Option<String> = "extendedResourceName",
    }

    ResourceSlice of "resource.v1.ResourceSlice" {
        spec: ResourceSliceSpec = "spec",
    }
    ResourceSliceSpec of "resource.v1.ResourceSliceSpec" {
        node_name: String = "nodeName",
    }

    ResourceClaimTemplate of "resource.v1.ResourceClaimTemplate" {
        claim: ResourceClaim = "spec",
    }
    ResourceClaim of "resource.v1.ResourceClaim" {
        spec: ResourceClaimSpec = "spec",
        status: ResourceClaimStatus = "status",
    }
    ResourceClaimSpec of "resource.v1.ResourceClaimSpec" {
        devices: DeviceClaim = "devices",
    }
    DeviceClaim of "resource.v1.DeviceClaim" {
        requests: Vec<DeviceRequest> = "requests",
    }
    DeviceRequest of "resource.v1.DeviceRequest" {
        exactly: Option<DeviceChoice> = "exactly",
        first_available: Vec<DeviceChoice> = "firstAvailable",
    }
    /// An exact request, or a subrequest. Only the former has `adminAccess`.
    DeviceChoice of "resource.v1.ExactDeviceRequest" {
        class: String = "deviceClassName",
        mode: Option<AllocationMode> = "allocationMode",
        count: i64 = "count",
        admin_access: bool = "adminAccess",
    }
    ResourceClaimStatus of "resource.v1.ResourceClaimStatus" {
        allocation: Allocation = "allocation",
    }
    Allocation of "resource.v1.AllocationResult" {
        devices: DeviceAllocation = "devices",
    }
    DeviceAllocation of "resource.v1.DeviceAllocationResult" {
        results: Vec<AllocatedDevice> = "results",
    }
    AllocatedDevice of "resource.v1.DeviceRequestAllocationResult" {
        admin_access: bool = "adminAccess",
    }
}

// A Gateway is a custom resource, so the schema does not have it.
message! {
    pub(crate) struct AddressedGateway {
        status: GatewayStatus = omit_empty("status"),
    }
}

message! {
    pub(crate) struct GatewayStatus {
        addresses: Vec<GatewayAddress> = omit_empty("addresses"),
    }
}

message! {
    pub(crate) struct GatewayAddress {
        r#type: String = omit_empty("type"),
        value: String = omit_empty("value"),
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_schema::Message;

    #[test]
    fn every_field_is_in_the_schema() {
        for (name, fields) in super::FIELDS {
            let message = Message::named(name).expect(name);
            for field in *fields {
                assert!(message.field(field).is_some(), "{name} has no field {field}");
            }
        }
    }
}
