//! The fields that a field selector may name.

use serde_json::Value;

use crate::Resource;

/// For each kind: the selector's field, then `=` and its path if that differs, then `:` and its
/// value when it is absent, if that is not empty.
const SELECTABLE: &[(&str, &str)] = &[
    (
        "Pod",
        "spec.nodeName spec.restartPolicy spec.schedulerName spec.serviceAccountName \
         spec.hostNetwork:false status.phase status.podIP status.nominatedNodeName",
    ),
    (
        "Event",
        "involvedObject.kind involvedObject.namespace involvedObject.name involvedObject.uid \
         involvedObject.apiVersion involvedObject.resourceVersion involvedObject.fieldPath reason \
         reportingComponent source=source.component type",
    ),
    ("Node", "spec.unschedulable:false"),
    ("Namespace", "status.phase"),
    ("Secret", "type"),
    ("Service", "spec.clusterIP spec.type"),
    ("ReplicationController", "status.replicas:0"),
    ("ReplicaSet", "status.replicas:0"),
    ("Job", "status.successful=status.succeeded:0"),
    ("CertificateSigningRequest", "spec.signerName"),
    ("ClusterTrustBundle", "spec.signerName"),
    ("PodCertificateRequest", "spec.signerName spec.podName spec.nodeName"),
    ("ResourceSlice", "spec.nodeName spec.driver spec.pool.name"),
];

impl Resource {
    /// Returns each field's name, its path, and its value when it is absent.
    fn selectable(&self) -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
        let own = SELECTABLE.iter().find(|(kind, _)| *kind == self.kind).map_or("", |(_, own)| own);
        ["metadata.name", "metadata.namespace"].into_iter().chain(own.split_whitespace()).map(
            |entry| {
                let (entry, absent) = entry.split_once(':').unwrap_or((entry, ""));
                let (name, path) = entry.split_once('=').unwrap_or((entry, entry));
                (name, path, absent)
            },
        )
    }

    /// Returns the selectable fields of an object in its stored form, with their values.
    pub fn selectable_fields(&self, stored: &Value) -> Vec<(&'static str, String)> {
        let value = |(name, path, absent): (&'static str, &str, &str)| {
            let text = match path.split('.').fold(stored, |parent, key| &parent[key]) {
                Value::Null => absent.to_owned(),
                Value::String(text) => text.clone(),
                other => other.to_string(),
            };
            (name, text)
        };
        let mut fields = Vec::from_iter(self.selectable().map(value));

        // An Event of `events.k8s.io` has no source, and its reporting controller stands in.
        if let Some((_, source)) =
            fields.iter_mut().find(|field| field.0 == "source" && field.1.is_empty())
        {
            source.push_str(stored["reportingComponent"].as_str().unwrap_or_default());
        }
        fields
    }

    /// Returns the name that [`Self::selectable_fields`] has for a selector's field, or `None` if
    /// this resource does not support the field.
    pub fn selectable_name(&self, field: &str) -> Option<&'static str> {
        let field = match (self.group, field) {
            ("events.k8s.io", "reportingController") => "reportingComponent".to_owned(),
            ("events.k8s.io", _) => field.replace("regarding.", "involvedObject."),
            _ => field.to_owned(),
        };
        self.selectable().map(|(name, ..)| name).find(|name| *name == field)
    }
}
