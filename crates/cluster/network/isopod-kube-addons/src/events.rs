//! Events about typed objects.

use isopod_kube_client::Recorder;
use isopod_kube_types::core::ObjectReference;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, PartialObject};
use serde_json::Value;

#[derive(Clone)]
pub(crate) struct Events(pub(crate) Recorder);

impl Events {
    pub(crate) fn normal(&self, object: &ObjectReference, reason: &str, message: &str) {
        self.0.normal(&header(object), reason, message);
    }

    pub(crate) fn warning(&self, object: &ObjectReference, reason: &str, message: &str) {
        self.0.warning(&header(object), reason, message);
    }

    /// Reports the fields of an object that have no effect, if there are any.
    pub(crate) fn ignored_fields(&self, object: &ObjectReference, fields: &[String]) {
        if !fields.is_empty() {
            let message = format!("These fields have no effect: {}", fields.join(", "));
            self.warning(object, "IgnoredFields", &message);
        }
    }
}

fn header(object: &ObjectReference) -> Value {
    let identity = ObjectMeta::named(&object.namespace, &object.name);
    let header = PartialObject {
        api_version: object.api_version.clone(),
        kind: object.kind.clone(),
        metadata: ObjectMeta { uid: object.uid.clone(), ..identity },
    };
    header.to_json()
}
