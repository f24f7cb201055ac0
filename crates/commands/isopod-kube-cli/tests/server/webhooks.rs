//! Admission webhooks, against a mock on a loopback port.

mod versions;

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{Api, CONFIG_MAPS, Cluster, NAMESPACE};

use crate::mock::{Mock, Received};

const CONFIGURATIONS: &str = "/apis/admissionregistration.k8s.io/v1";

/// Starts a webhook whose behaviour its path selects. Returns its `clientConfig`, without a path.
fn start_mock() -> Result<Value> {
    let mock = Mock::start(admit)?;
    Ok(json!({"url": mock.url, "caBundle": mock.ca_bundle()}))
}

fn admit(Received { path, body: mut review, .. }: Received) -> Value {
    let request = review["request"].take();
    let set = |path: &str, value: &Value| {
        let patch = json!([{"op": "add", "path": path, "value": value}]);
        json!({"allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string())})
    };
    review["response"] = match path.split('?').next().unwrap_or_default() {
        "/label" => set("/metadata/labels", &json!({"seen": "yes"})),
        "/copy" => set("/metadata/annotations", &request["object"]["metadata"]["labels"]),
        "/break" => set("/metadata", &json!(5)),
        "/warn" => json!({"allowed": true, "warnings": ["careful"]}),
        "/echo" => json!({"allowed": false, "status": {"message": request.to_string()}}),
        "/untyped" => json!({"allowed": true, "patch": BASE64_STANDARD.encode("[]")}),
        "/silent" => json!({}),
        _ => {
            let object = if request["object"].is_null() {
                &request["oldObject"]
            } else {
                &request["object"]
            };
            let facts = json!([
                request["operation"],
                request["name"],
                object["apiVersion"],
                request["userInfo"]["username"]
            ]);
            json!({"allowed": false, "status": {"code": 403, "message": facts.to_string()}})
        }
    };
    review["response"]["uid"] = request["uid"].clone();
    review
}

/// Replaces the webhooks of a phase. Each is a path, and the fields that differ from the usual.
fn configure(api: &Api, mock: &Value, phase: &str, hooks: &[(&str, Value)]) -> Result<()> {
    let hooks = hooks.iter().map(|(path, fields)| {
        let mut hook = json!({"name": format!("{path}.a.example"), "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": format!("{}/{path}", mock["url"].as_str().expect("a URL")), "caBundle": mock["caBundle"]},
            "timeoutSeconds": 30,
            "rules": [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["v1"], "resources": ["*"]}]});
        hook.as_object_mut().expect("an object").extend(fields.as_object().cloned().unwrap_or_default());
        hook
    });
    let path = format!("{CONFIGURATIONS}/{phase}webhookconfigurations");
    api.code(&format!("DELETE {path}/a"))?;
    api.ok(
        &format!("POST {path}"),
        json!({"metadata": {"name": "a"}, "webhooks": hooks.collect::<Value>()}),
    )
    .map(drop)
}

#[test]
fn mutating_webhooks_patch_in_order_and_are_reinvoked() -> Result<()> {
    let (cluster, mock) = (Cluster::start(&[])?, start_mock()?);
    let api = cluster.admin()?;
    for (policy, copied) in [("Never", json!({"own": "1"})), ("IfNeeded", json!({"seen": "yes"}))] {
        configure(
            &api,
            &mock,
            "mutating",
            &[("copy", json!({"reinvocationPolicy": policy})), ("label", json!({}))],
        )?;
        let created = api.create_config_map(&policy.to_lowercase(), json!({"own": "1"}))?;
        assert_eq!(created["metadata"]["labels"], json!({"seen": "yes"}));
        assert_eq!(created["metadata"]["annotations"], copied, "{policy}");
    }
    configure(&api, &mock, "mutating", &[("break", json!({}))])?;
    assert!(
        api.create_config_map("broken", json!({}))
            .unwrap_err()
            .to_string()
            .contains("broke the object")
    );
    Ok(())
}

#[test]
fn validating_webhooks_see_what_they_select_and_fail_closed() -> Result<()> {
    let (cluster, mock) = (Cluster::start(&[])?, start_mock()?);
    let api = cluster.admin()?;
    api.create_config_map("old", json!({}))?;
    let untrusted = json!({"url": mock["url"], "caBundle": start_mock()?["caBundle"]});
    let alias = json!({"metadata": {"name": "hook"}, "spec": {"type": "ExternalName", "externalName": "localhost"}});
    api.ok(&format!("POST {NAMESPACE}/services"), alias)?;
    let port: u16 =
        mock["url"].as_str().and_then(|url| url.rsplit(':').next()).context("no port")?.parse()?;
    let service = json!({"caBundle": mock["caBundle"],
        "service": {"namespace": "default", "name": "hook", "port": port, "path": "/warn"}});
    let missing = json!({"service": {"namespace": "default", "name": "gone"}});
    let rule = |resource: &str| json!([{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["*"], "resources": [resource]}]);
    for (path, fields, code, part) in [
        (
            "deny",
            json!({}),
            403,
            r#"admission webhook "deny.a.example" denied the request: ["CREATE","a","v1","system:admin"]"#,
        ),
        ("silent", json!({}), 400, "denied the request without explanation"),
        ("warn", json!({}), 201, "careful"),
        ("untyped", json!({}), 500, "validating webhook may not return response.patch"),
        ("deny", json!({"clientConfig": service}), 201, "careful"),
        ("deny", json!({"rules": rule("secrets")}), 201, ""),
        ("deny", json!({"rules": rule("*/status")}), 201, ""),
        ("deny", json!({"rules": rule("configmaps/*")}), 403, ""),
        ("deny", json!({"objectSelector": {"matchLabels": {"a": "b"}}}), 201, ""),
        ("deny", json!({"namespaceSelector": {"matchLabels": {"a": "b"}}}), 201, ""),
        (
            "deny",
            json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}}}),
            403,
            "",
        ),
        ("warn", json!({"clientConfig": untrusted}), 500, "invalid peer certificate"),
        (
            "warn",
            json!({"clientConfig": missing}),
            500,
            r#"failed to call webhook: service "gone" not found"#,
        ),
        ("deny", json!({"clientConfig": missing, "failurePolicy": "Ignore"}), 201, ""),
    ] {
        configure(&api, &mock, "validating", &[(path, fields.clone())])?;
        let (found, answer) = exchange(
            &api,
            &format!("POST {CONFIG_MAPS}?dryRun=All"),
            &[],
            &json!({"metadata": {"name": "a"}}),
        )?;
        assert!(found == code && answer.contains(part), "{path} {fields}: {found} {answer}");
    }
    configure(&api, &mock, "validating", &[("deny", json!({}))])?;
    let (_, answer) = exchange(&api, &format!("DELETE {CONFIG_MAPS}/old"), &[], &Value::Null)?;
    assert!(answer.contains(r#"["DELETE","old","v1","#), "{answer}");
    let scaler = json!({"metadata": {"name": "a"},
        "spec": {"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}}});
    let scalers =
        NAMESPACE.replace("/api/v1", "/apis/autoscaling/v2") + "/horizontalpodautoscalers";
    let (_, answer) = exchange(&api, &format!("POST {scalers}"), &[], &scaler)?;
    assert!(answer.contains(r#""autoscaling/v1""#), "{answer}");
    Ok(())
}

#[test]
fn a_webhook_receives_the_members_and_options_that_upstream_sends() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let pod = json!({"metadata": {"name": "p"}, "spec": {"nodeName": "n", "containers": [{"name": "c", "image": "i"}]}});
    api.ok(&format!("POST {NAMESPACE}/pods"), pod)?;
    let rules = json!([{"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["*/*"]}]);
    configure(&api, &start_mock()?, "validating", &[("echo", json!({"rules": rules}))])?;
    let received = |line: &str, body: Value| -> Result<Value> {
        let (_, message) =
            exchange(&api, &line.replace("POD", &format!("{NAMESPACE}/pods/p")), &[], &body)?;
        let (_, request) = message.split_once("denied the request: ").context(message.clone())?;
        Ok(serde_json::from_str(request)?)
    };

    let node = received(
        "POST /api/v1/nodes?dryRun=All&fieldManager=m",
        json!({"metadata": {"name": "n"}}),
    )?;
    assert_eq!(
        Vec::from_iter(node.as_object().context("no request")?.keys().cloned()).join(" "),
        "dryRun kind name object oldObject operation options requestKind requestResource resource uid userInfo"
    );
    assert!(node["userInfo"].get("uid").is_none(), "{node}");
    assert_eq!(
        node["options"],
        json!({"apiVersion": "meta.k8s.io/v1", "kind": "CreateOptions", "dryRun": ["All"], "fieldManager": "m"})
    );

    let batch = received(&format!("DELETE {NAMESPACE}/pods"), Value::Null)?;
    assert!(
        batch.get("name").is_none() && batch["oldObject"]["metadata"]["name"] == "p",
        "{batch}"
    );
    let eviction =
        received("POST POD/eviction", json!({"metadata": {"name": "p"}, "deleteOptions": {}}))?;
    assert_eq!(eviction["object"]["metadata"]["managedFields"][0]["subresource"], "eviction");

    for (line, pointer, expected) in [
        ("DELETE POD", "/options/gracePeriodSeconds", json!(30)),
        ("DELETE POD?gracePeriodSeconds=0", "/options/gracePeriodSeconds", json!(0)),
        ("DELETE POD?propagationPolicy=Orphan", "/options/propagationPolicy", json!("Orphan")),
        ("POST POD/exec?command=a&command=b", "/object/command", json!(["a", "b"])),
        ("POST POD/attach", "/options", Value::Null),
        ("POST POD/portforward?ports=80,81", "/object/ports", json!([80, 81])),
        ("GET POD/proxy/a/b?c=d", "/object/path", json!("/a/b")),
        ("OPTIONS POD/proxy/a", "/subResource", json!("proxy")),
    ] {
        assert_eq!(received(line, Value::Null)?.pointer(pointer), Some(&expected), "{line}");
    }
    Ok(())
}

#[test]
fn calls_share_connections_and_survive_the_loss_of_one() -> Result<()> {
    const WRITES: usize = 20;
    let calls = AtomicUsize::new(0);
    let mock = Mock::start(move |received| {
        let hangs_up = calls.fetch_add(1, Ordering::Relaxed) == WRITES / 2;
        if hangs_up { Value::Null } else { admit(received) }
    })?;
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let mut config = json!({"url": mock.url, "caBundle": mock.ca_bundle()});
    configure(&api, &config, "mutating", &[("label", json!({}))])?;

    for index in 0..WRITES {
        let stored = api.create_config_map(&format!("m{index}"), json!({}))?;
        assert_eq!(stored["metadata"]["labels"]["seen"], "yes");
    }
    assert!((2..WRITES / 2).contains(&mock.connections()), "{}", mock.connections());

    // An open connection does not spare a webhook with another CA the check of the certificate.
    config["caBundle"] = Mock::start(admit)?.ca_bundle().into();
    configure(&api, &config, "mutating", &[("label", json!({}))])?;
    let error = api.create_config_map("untrusted", json!({})).expect_err("is not trusted");
    assert!(error.to_string().contains("certificate"), "{error}");
    Ok(())
}
