//! The columns of the kinds that configure a cluster, and of events. [`super::kinds`] has the syntax.

use serde_json::Value;

use super::cells::Cell::{Age, Computed, Count, Flag, Json, Number, Text};
use super::cells::{self, NONE, UNSET, join, list, or, reference, text};
use super::default_class::ingress_class_name;
use super::kinds::{AGE, Definition, NAME};
use super::summaries::{self, subjects};

const CREATED_AT: Definition = ("Created At@", Text("/metadata/creationTimestamp", ""));

pub(super) const KINDS: &[(&str, &[Definition])] = &[
    ("Role ClusterRole LimitRange CSIStorageCapacity", &[NAME, CREATED_AT]),
    (
        "RoleBinding ClusterRoleBinding",
        &[
            NAME,
            ("Role", Computed(|binding, _| reference(&binding["roleRef"], "kind"))),
            AGE,
            ("+Users", Computed(|binding, _| subjects(binding, "User"))),
            ("+Groups", Computed(|binding, _| subjects(binding, "Group"))),
            ("+ServiceAccounts", Computed(|binding, _| subjects(binding, "ServiceAccount"))),
        ],
    ),
    (
        "Event",
        &[
            ("Last Seen", Computed(cells::last_seen)),
            ("Type", Text("/type", "")),
            ("Reason", Text("/reason", "")),
            ("Object", Computed(cells::event_object)),
            ("+Subobject", Text("/involvedObject/fieldPath", "")),
            ("+Source", Computed(summaries::event_source)),
            ("Message", Computed(|event, _| text(&event["message"]).trim().to_owned())),
            ("+First Seen", Computed(summaries::first_seen)),
            ("+Count", Json(summaries::event_count)),
            ("+Name", Text("/metadata/name", "")),
        ],
    ),
    (
        "PriorityClass",
        &[
            NAME,
            ("Value#", Number("/value")),
            ("Global-Default?", Flag("/globalDefault")),
            AGE,
            ("PreemptionPolicy", Text("/preemptionPolicy", "")),
        ],
    ),
    (
        "ResourceQuota",
        &[
            NAME,
            ("Request", Computed(summaries::quota_requests)),
            ("Limit", Computed(summaries::quota_limits)),
            AGE,
        ],
    ),
    ("RuntimeClass", &[NAME, ("Handler", Text("/handler", "")), AGE]),
    (
        "IngressClass",
        &[
            ("Name", Computed(ingress_class_name)),
            ("Controller", Text("/spec/controller", "")),
            ("Parameters", Computed(summaries::class_parameters)),
            AGE,
        ],
    ),
    ("IPAddress", &[NAME, ("ParentRef", Computed(summaries::address_parent))]),
    (
        "ServiceCIDR",
        &[
            NAME,
            ("CIDRs", Computed(|own, _| join(list(&own["spec"]["cidrs"]).iter().map(text)))),
            AGE,
        ],
    ),
    (
        "CSIDriver",
        &[
            NAME,
            ("AttachRequired?", Flag("/spec/attachRequired")),
            ("PodInfoOnMount?", Flag("/spec/podInfoOnMount")),
            ("StorageCapacity?", Flag("/spec/storageCapacity")),
            ("TokenRequests", Computed(token_audiences)),
            ("RequiresRepublish?", Flag("/spec/requiresRepublish")),
            (
                "Modes",
                Computed(|own, _| {
                    join(list(&own["spec"]["volumeLifecycleModes"]).iter().map(text))
                }),
            ),
            AGE,
        ],
    ),
    ("CSINode", &[NAME, ("Drivers#", Count(&["/spec/drivers"])), AGE]),
    (
        "VolumeAttachment",
        &[
            NAME,
            ("Attacher", Text("/spec/attacher", "")),
            ("PV", Text("/spec/source/persistentVolumeName", "")),
            ("Node", Text("/spec/nodeName", "")),
            ("Attached?", Flag("/status/attached")),
            AGE,
        ],
    ),
    ("VolumeAttributesClass", &[NAME, ("DriverName", Text("/driverName", "")), AGE]),
    (
        "CertificateSigningRequest",
        &[
            NAME,
            AGE,
            ("SignerName", Text("/spec/signerName", NONE)),
            ("Requestor", Text("/spec/username", "")),
            ("RequestedDuration", Computed(summaries::requested_duration)),
            ("Condition", Computed(summaries::request_condition)),
        ],
    ),
    (
        "MutatingWebhookConfiguration ValidatingWebhookConfiguration",
        &[NAME, ("Webhooks#", Count(&["/webhooks"])), AGE],
    ),
    (
        "ValidatingAdmissionPolicy",
        &[
            NAME,
            ("Validations#", Count(&["/spec/validations"])),
            ("ParamKind", Computed(parameter_kind)),
            AGE,
        ],
    ),
    (
        "MutatingAdmissionPolicyBinding ValidatingAdmissionPolicyBinding",
        &[
            NAME,
            ("PolicyName", Text("/spec/policyName", "")),
            ("ParamRef", Computed(summaries::parameter_reference)),
            AGE,
        ],
    ),
    (
        "APIService",
        &[
            NAME,
            (
                "Service",
                Computed(|own, _| or(reference(&own["spec"]["service"], "namespace"), "Local")),
            ),
            ("Available", Computed(summaries::availability)),
            AGE,
        ],
    ),
    (
        "FlowSchema",
        &[
            NAME,
            ("PriorityLevel", Text("/spec/priorityLevelConfiguration/name", "")),
            ("MatchingPrecedence", Number("/spec/matchingPrecedence")),
            ("DistinguisherMethod", Text("/spec/distinguisherMethod/type", NONE)),
            AGE,
            ("MissingPL", Computed(|own, _| or(cells::condition(own, "Dangling"), "?"))),
        ],
    ),
    (
        "PriorityLevelConfiguration",
        &[
            NAME,
            ("Type", Text("/spec/type", "")),
            (
                "NominalConcurrencyShares",
                Json(|level| number_or_none(&level["spec"]["limited"]["nominalConcurrencyShares"])),
            ),
            ("Queues", Json(|level| queuing(level, "queues"))),
            ("HandSize", Json(|level| queuing(level, "handSize"))),
            ("QueueLengthLimit", Json(|level| queuing(level, "queueLengthLimit"))),
            AGE,
        ],
    ),
    ("ResourceClaim", &[NAME, ("State", Computed(summaries::claim_state)), AGE]),
    (
        "ResourceSlice",
        &[
            NAME,
            ("Node", Text("/spec/nodeName", "")),
            ("Driver", Text("/spec/driver", "")),
            ("Pool", Text("/spec/pool/name", "")),
            AGE,
        ],
    ),
    (
        "DeviceTaintRule",
        &[
            NAME,
            ("Key", Text("/spec/taint/key", "")),
            ("Value", Text("/spec/taint/value", "")),
            ("Effect", Text("/spec/taint/effect", "")),
            ("TimeAdded", Age("/spec/taint/timeAdded")),
            AGE,
        ],
    ),
    (
        "MutatingAdmissionPolicy",
        &[
            NAME,
            ("Mutations#", Count(&["/spec/mutations"])),
            ("ParamKind", Computed(parameter_kind)),
            AGE,
        ],
    ),
    ("ClusterTrustBundle", &[NAME, ("SignerName", Text("/spec/signerName", NONE))]),
    (
        "PodCertificateRequest",
        &[
            NAME,
            ("PodName", Text("/spec/podName", "")),
            ("ServiceAccountName", Text("/spec/serviceAccountName", "")),
            ("NodeName", Text("/spec/nodeName", "")),
            ("SignerName", Text("/spec/signerName", "")),
            ("State", Text("/status/conditions/0/type", "Pending")),
            ("UnverifiedUserAnnotations", Computed(user_annotations)),
        ],
    ),
    (
        "StorageVersionMigration",
        &[NAME, ("Resource", Computed(migrated_resource)), ("Status", Computed(migration_status))],
    ),
    (
        "CustomResourceDefinition",
        &[
            NAME,
            ("Scope", Text("/spec/scope", "")),
            ("Versions", Computed(served_versions)),
            CREATED_AT,
            ("+Group", Text("/spec/group", "")),
            ("+Kind", Text("/spec/names/kind", "")),
            (
                "+ShortNames",
                Computed(|own, _| join(list(&own["spec"]["names"]["shortNames"]).iter().map(text))),
            ),
            ("+Established?", Json(|own| (cells::condition(own, "Established") == "True").into())),
        ],
    ),
];

fn user_annotations(request: &Value, _: i64) -> String {
    let entries = request["spec"]["unverifiedUserAnnotations"].as_object().into_iter().flatten();
    let mut pairs = Vec::from_iter(entries.map(|(key, value)| format!("{key}={}", text(value))));
    pairs.sort();
    or(pairs.join(","), NONE)
}

fn migrated_resource(migration: &Value, _: i64) -> String {
    let own = &migration["spec"]["resource"];
    match text(&own["group"]).as_str() {
        "" => text(&own["resource"]),
        group => format!("{}.{group}", text(&own["resource"])),
    }
}

fn migration_status(migration: &Value, _: i64) -> String {
    let last = list(&migration["status"]["conditions"]).iter().rfind(|own| {
        own["status"] == "True"
            && matches!(own["type"].as_str(), Some("Running" | "Failed" | "Succeeded"))
    });
    last.map_or("Unknown".to_owned(), |own| text(&own["type"]))
}

fn served_versions(definition: &Value, _: i64) -> String {
    let served = list(&definition["spec"]["versions"]).iter().filter(|own| own["served"] == true);
    let label =
        |own: &Value| text(&own["name"]) + if own["storage"] == true { "(storage)" } else { "" };
    let mut labels = Vec::from_iter(served.map(label));
    labels.sort();
    labels.join(",")
}

fn token_audiences(driver: &Value, _: i64) -> String {
    let requests = list(&driver["spec"]["tokenRequests"]);
    or(join(requests.iter().map(|request| text(&request["audience"]))), UNSET)
}

fn parameter_kind(policy: &Value, _: i64) -> String {
    let describe = |own: &Value| format!("{}/{}", text(&own["apiVersion"]), text(&own["kind"]));
    policy["spec"].get("paramKind").map_or(UNSET.to_owned(), describe)
}

fn queuing(level: &Value, name: &str) -> Value {
    number_or_none(&level["spec"]["limited"]["limitResponse"]["queuing"][name])
}

fn number_or_none(value: &Value) -> Value {
    if value.is_null() { NONE.into() } else { value.clone() }
}
