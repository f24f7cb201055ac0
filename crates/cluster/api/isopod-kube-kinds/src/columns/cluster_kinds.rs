//! The columns of the kinds that configure a cluster, and of events. [`super::kinds`] has the syntax.

use serde_json::Value;

use super::cells::Cell::{Computed, Count, Flag, Json, Number, Text};
use super::cells::{self, NONE, UNSET, join, list, or, reference, text};
use super::kinds::{AGE, Definition, NAME};
use super::summaries::{self, qualified, quota_usage, subjects};

pub(super) const KINDS: &[(&str, &[Definition])] = &[
    (
        "Role ClusterRole CustomResourceDefinition LimitRange CSIStorageCapacity",
        &[NAME, ("Created At@", Text("/metadata/creationTimestamp", ""))],
    ),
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
            ("Request", Computed(|quota, _| quota_usage(quota, false))),
            ("Limit", Computed(|quota, _| quota_usage(quota, true))),
            AGE,
        ],
    ),
    ("RuntimeClass", &[NAME, ("Handler", Text("/handler", "")), AGE]),
    (
        "IngressClass",
        &[
            NAME,
            ("Controller", Text("/spec/controller", "")),
            (
                "Parameters",
                Computed(|class, _| {
                    qualified(&class["spec"]["parameters"], ["kind", "apiGroup"], false)
                }),
            ),
            AGE,
        ],
    ),
    (
        "IPAddress",
        &[
            NAME,
            (
                "ParentRef",
                Computed(|address, _| {
                    qualified(&address["spec"]["parentRef"], ["resource", "group"], true)
                }),
            ),
        ],
    ),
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
        "ValidatingAdmissionPolicyBinding",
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
];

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
