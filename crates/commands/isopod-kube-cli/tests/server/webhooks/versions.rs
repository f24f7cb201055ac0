//! A custom resource whose field `size` of v1 is `gigabytes` in v2, with a conversion webhook.

use anyhow::Result;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{Api, Cluster, metadata, names};
use crate::mock::{Mock, Received};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const V1: &str = "/apis/a.example/v1/disks";
const V2: &str = "/apis/a.example/v2/disks";

struct Disks {
    _cluster: Cluster,
    api: Api,
    mock: Mock,
}

/// Converts, adds a label, or refuses more than 100 gigabytes.
fn answer(Received { path, body: mut review, .. }: Received) -> Value {
    let mut request = review["request"].take();
    review["response"] = if path.starts_with("/convert") {
        let version = request["desiredAPIVersion"].clone();
        let [from, to] =
            if version == "a.example/v2" { ["size", "gigabytes"] } else { ["gigabytes", "size"] };
        for object in request["objects"].as_array_mut().into_iter().flatten() {
            object["apiVersion"] = version.clone();
            if let Some(Value::Object(spec)) = object.get_mut("spec")
                && let Some(size) = spec.remove(from)
            {
                spec.insert(to.into(), size);
            }
        }
        json!({"result": {"status": "Success"}, "convertedObjects": request["objects"]})
    } else if path.starts_with("/mutating") {
        let seen = request["object"]["spec"]["gigabytes"].to_string();
        let patch = json!([{"op": "add", "path": "/metadata/labels", "value": {"seen": seen}}]);
        json!({"allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string())})
    } else {
        json!({"allowed": request["object"]["spec"]["gigabytes"].as_i64() <= Some(100)})
    };
    review["response"]["uid"] = request["uid"].clone();
    review
}

fn version(name: &str, is_storage: bool) -> Value {
    let field = if name == "v1" { "size" } else { "gigabytes" };
    let spec = json!({"type": "object", "properties": {field: {"type": "integer"}}});
    json!({
        "name": name, "served": true, "storage": is_storage,
        "selectableFields": [{"jsonPath": format!(".spec.{field}")}],
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
    })
}

fn disk(version: &str, spec: Value) -> Value {
    json!({"apiVersion": format!("a.example/{version}"), "kind": "Disk", "metadata": {"name": "d"}, "spec": spec})
}

fn rules_for_v2() -> Value {
    json!([{"operations": ["*"], "apiGroups": ["a.example"], "apiVersions": ["v2"], "resources": ["disks"]}])
}

impl Disks {
    /// Starts a server that stores disks as v1.
    fn start() -> Result<Self> {
        let cluster = Cluster::start(&[])?;
        let disks = Self { api: cluster.admin()?, mock: Mock::start(answer)?, _cluster: cluster };
        let webhook =
            json!({"conversionReviewVersions": ["v1"], "clientConfig": disks.client("convert")});
        let spec = json!({
            "group": "a.example", "scope": "Cluster", "names": {"plural": "disks", "kind": "Disk"},
            "versions": [version("v1", true), version("v2", false)],
            "conversion": {"strategy": "Webhook", "webhook": webhook},
        });
        let definition = json!({"metadata": {"name": "disks.a.example"}, "spec": spec});
        disks.api.ok(&format!("POST {DEFINITIONS}"), definition)?;
        Ok(disks)
    }

    fn client(&self, path: &str) -> Value {
        json!({"url": format!("{}/{path}", self.mock.url), "caBundle": self.mock.ca_bundle()})
    }

    fn redefine(&self, subresource: &str, patch: Value) -> Result<Value> {
        self.api.ok(&format!("PATCH {DEFINITIONS}/disks.a.example{subresource}"), patch)
    }

    fn add_webhook_for_v2(&self, phase: &str) -> Result<Value> {
        let hook = json!({
            "name": "v2.a.example", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "timeoutSeconds": 30, "clientConfig": self.client(phase), "rules": rules_for_v2(),
        });
        let configuration = json!({"metadata": {"name": "a"}, "webhooks": [hook]});
        self.api.ok(&format!("POST {ADMISSION}/{phase}webhookconfigurations"), configuration)
    }

    fn resize_as_v1(&self, size: i64) -> Result<(u16, String)> {
        exchange(&self.api, &format!("PATCH {V1}/d"), &[], &json!({"spec": {"size": size}}))
    }
}

#[test]
fn admission_for_another_version_sees_the_converted_object() -> Result<()> {
    let disks = Disks::start()?;
    disks.add_webhook_for_v2("mutating")?;
    disks.add_webhook_for_v2("validating")?;
    let policy = json!({"matchConstraints": {"resourceRules": rules_for_v2()},
        "validations": [{"expression": "oldObject == null || object.spec.gigabytes >= oldObject.spec.gigabytes"}]});
    let binding = json!({"policyName": "a", "validationActions": ["Deny"]});
    for (resource, spec) in [("policies", policy), ("policybindings", binding)] {
        let line = format!("POST {ADMISSION}/validatingadmission{resource}");
        disks.api.ok(&line, json!({"metadata": {"name": "a"}, "spec": spec}))?;
    }

    let created = disks.api.ok(&format!("POST {V1}"), disk("v1", json!({"size": 50})))?;
    assert_eq!(created["spec"], json!({"size": 50}));
    assert_eq!(created["metadata"]["labels"], json!({"seen": "50"}));

    for (size, code, part) in
        [(500, 400, "denied the request"), (5, 422, "failed expression"), (60, 200, "")]
    {
        let (found, answer) = disks.resize_as_v1(size)?;
        assert!(found == code && answer.contains(part), "{size}: {found} {answer}");
    }
    Ok(())
}

#[test]
fn a_mutating_webhook_for_another_version_drops_nothing_without_a_converter() -> Result<()> {
    let disks = Disks::start()?;
    disks.redefine("", json!({"spec": {"conversion": {"strategy": "None", "webhook": null}}}))?;
    disks.add_webhook_for_v2("mutating")?;

    let created = disks.api.ok(&format!("POST {V1}"), disk("v1", json!({"size": 50})))?;
    assert_eq!(created["spec"], json!({"size": 50}));
    assert_eq!(created["metadata"]["labels"], json!({"seen": "null"}));
    Ok(())
}

#[test]
fn an_unchanged_write_migrates_an_object_to_the_storage_version_once() -> Result<()> {
    let disks = Disks::start()?;
    let created = disks.api.ok(&format!("POST {V1}"), disk("v1", json!({"size": 50})))?;
    disks
        .redefine("", json!({"spec": {"versions": [version("v1", false), version("v2", true)]}}))?;

    let rewrite = |path: &str| disks.api.ok(&format!("PATCH {path}/d"), json!({}));
    let migrated = rewrite(V2)?;
    assert_ne!(metadata(&migrated, "resourceVersion"), metadata(&created, "resourceVersion"));
    assert_eq!(migrated["metadata"]["generation"], 1);
    for path in [V1, V2] {
        assert_eq!(rewrite(path)?["metadata"], migrated["metadata"], "{path}");
    }

    disks.redefine("/status", json!({"status": {"storedVersions": ["v2"]}}))?;
    let conversion = json!({"strategy": "None", "webhook": null});
    disks.redefine(
        "",
        json!({"spec": {"versions": [version("v2", true)], "conversion": conversion}}),
    )?;
    assert_eq!(disks.api.get(&format!("{V2}/d"))?["spec"], json!({"gigabytes": 50}));
    Ok(())
}

#[test]
fn appliers_selectors_and_history_see_a_renamed_field() -> Result<()> {
    let disks = Disks::start()?;
    let apply = |path: &str, manager: &str, config: Value| {
        let line = format!("PATCH {path}/d?fieldManager={manager}");
        disks.api.send(&line, "application/apply-patch+yaml", config)
    };
    assert_eq!(apply(V1, "a", disk("v1", json!({"size": 50})))?.0, 201);
    assert_eq!(apply(V2, "b", disk("v2", json!({"gigabytes": 5})))?.0, 409);

    let selected = disks.api.get(&format!("{V2}?fieldSelector=spec.gigabytes%3D50"))?;
    assert_eq!(names(&selected), ["d"]);
    let history = disks.api.get(&format!("/isopod/v1/history{V2}/d"))?;
    assert_eq!(history["changes"][0]["object"]["spec"], json!({"gigabytes": 50}));

    assert_eq!(apply(V2, "b", disk("v2", json!({"gigabytes": 50})))?.0, 200);
    assert_eq!(apply(V1, "a", disk("v1", json!({})))?.1["spec"], json!({"size": 50}));
    assert_eq!(apply(V2, "b", disk("v2", json!({})))?.1["spec"], json!({}));
    Ok(())
}
