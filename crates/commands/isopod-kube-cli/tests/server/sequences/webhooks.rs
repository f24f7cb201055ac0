//! The admission and conversion webhooks of one server, which record what they receive.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_base::lock;
use isopod_yaml::lenient::{members, text};
use serde_json::{Value, json};

use super::known;
use crate::mock::{Mock, Received};

pub(super) struct Webhooks {
    mock: Mock,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    /// The AdmissionReviews with their URLs, by the object's name.
    reviews: HashMap<String, Vec<Value>>,
    /// The URL, the type and the members of each ConversionReview.
    conversion_forms: BTreeSet<String>,
    /// The number of objects that the webhook `repair` changed.
    repairs: usize,
}

impl Webhooks {
    pub(super) fn start() -> Result<Self> {
        let log = Arc::<Mutex<Log>>::default();
        let shared = Arc::clone(&log);
        Ok(Self { mock: Mock::start(move |received| answer(&shared, received))?, log })
    }

    pub(super) fn client_config(&self, name: &str) -> Value {
        json!({"url": format!("{}/{name}", self.mock.url), "caBundle": self.mock.ca_bundle()})
    }

    /// Returns the reviews of an object since the last call.
    pub(super) fn take_reviews(&self, name: &str) -> Vec<Value> {
        lock(&self.log).reviews.remove(name).unwrap_or_default()
    }

    pub(super) fn repairs(&self) -> usize {
        lock(&self.log).repairs
    }

    pub(super) fn conversion_forms(&self) -> BTreeSet<String> {
        lock(&self.log).conversion_forms.clone()
    }
}

fn answer(log: &Mutex<Log>, Received { path, body: review, .. }: Received) -> Value {
    let request = &review["request"];
    let hook = path.split('?').next().unwrap_or_default();

    let mut response = if hook == "/convert" {
        let names: Vec<_> = members(request).map(|(name, _)| name).collect();
        let form = format!("{path} {} {} {names:?}", review["apiVersion"], review["kind"]);
        lock(log).conversion_forms.insert(form);
        convert_all(request)
    } else if hook == "/repair" {
        let patch = known::repair_emptied(&request["object"], &request["oldObject"]);
        lock(log).repairs += usize::from(!patch.is_empty());
        allow_with(&patch.into())
    } else {
        // The deletion of a collection has no name of its own.
        let name = request.get("name").unwrap_or(&request["oldObject"]["metadata"]["name"]);
        // The `timeout` in the query is what is left of the request's own.
        let url = path.replace(|c: char| c.is_ascii_digit(), "");
        let record = json!({"url": url, "review": review});
        lock(log).reviews.entry(text(name).to_owned()).or_default().push(record);
        admit(hook, request)
    };
    response["uid"] = request["uid"].clone();
    json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response})
}

fn admit(hook: &str, request: &Value) -> Value {
    let object = &request["object"];
    let labels = &object["metadata"]["labels"];
    let add = |path: &str, value: Value| json!([{"op": "add", "path": path, "value": value}]);

    let patch = match hook {
        "/validate" if labels["verdict"] == "deny" => {
            return json!({"allowed": false, "status": {"code": 403, "message": "denied by label"}});
        }
        "/validate" if labels["verdict"] == "warn" => {
            return json!({"allowed": true, "warnings": ["warned by label"]});
        }
        "/label" if labels["a"] == "1" => {
            add("/metadata/labels/stamp", request["kind"]["version"].clone())
        }
        "/default" if labels["b"] == "1" && object["spec"].is_object() => {
            match text(&object["apiVersion"]) {
                "test.example/v2" if object["kind"] != "Note" => {
                    add("/spec/capacity", json!({"gigabytes": 7}))
                }
                "apps/v1" => add("/spec/minReadySeconds", 7.into()),
                _ => add("/metadata/annotations", json!({"defaulted": "yes"})),
            }
        }
        _ => return json!({"allowed": true}),
    };
    allow_with(&patch)
}

fn allow_with(patch: &Value) -> Value {
    json!({"allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string())})
}

fn convert_all(request: &Value) -> Value {
    let mut objects = request["objects"].clone();
    for object in objects.as_array_mut().into_iter().flatten() {
        decode_metadata(object);
        convert(object, text(&request["desiredAPIVersion"]));
    }
    json!({"result": {"status": "Success"}, "convertedObjects": objects})
}

/// Treats metadata as a webhook in Go does: it is never missing, and a null string is empty.
/// kube-apiserver sends both during an apply, and fails if they come back as they are.
fn decode_metadata(object: &mut Value) {
    if object["metadata"].is_null() {
        object["metadata"] = json!({});
    }
    for pointer in ["/metadata/labels", "/metadata/annotations"] {
        let Some(Value::Object(entries)) = object.pointer_mut(pointer) else { continue };
        entries.values_mut().filter(|value| value.is_null()).for_each(|value| *value = "".into());
    }
}

/// In v2, `tuning` is called `options`, and `size` has moved to `capacity.gigabytes`.
pub(super) fn convert(object: &mut Value, version: &str) {
    object["apiVersion"] = version.into();
    let Some(Value::Object(spec)) = object.get_mut("spec") else { return };
    let mut take = |name: &str| spec.remove(name).filter(|value| !value.is_null());

    let moved = if version.ends_with("/v2") {
        let capacity = take("size").map(|size| json!({"gigabytes": size}));
        [("options", take("tuning")), ("capacity", capacity)]
    } else {
        let size = take("capacity").map(|capacity| capacity["gigabytes"].clone());
        [("tuning", take("options")), ("size", size.filter(|size| !size.is_null()))]
    };
    spec.extend(moved.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
}
