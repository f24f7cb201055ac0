//! Details in which the API server follows kube-apiserver.

mod updates;

use anyhow::{Context, Result};
use base64::Engine;
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{CONFIG_MAPS, Cluster, NAMESPACE};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

#[test]
fn anonymous_requests_get_only_what_a_role_grants_them() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let anonymous = cluster.client(None)?;
    assert_eq!(anonymous.code("GET /openid/v1/jwks")?, 401);

    let binding = json!({
        "metadata": {"name": "open-keys"},
        "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
        "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
    });
    cluster.admin()?.ok(&format!("POST {RBAC}/clusterrolebindings"), binding)?;
    assert_eq!(anonymous.code("GET /openid/v1/jwks")?, 200);
    assert_eq!(anonymous.code(&format!("GET {CONFIG_MAPS}"))?, 401);
    let bad_token = anonymous.raw("GET /openid/v1/jwks", &[("authorization", "Bearer x")], "")?;
    assert_eq!(bad_token.status(), 401);
    Ok(())
}

#[test]
fn only_a_pods_own_token_is_extended_to_a_year() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "default"}}))?;
    let pod =
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    api.ok(&format!("POST {NAMESPACE}/pods"), pod)?;

    let bound = json!({"apiVersion": "v1", "kind": "Pod", "name": "p"});
    for (spec, lifetime_s) in [
        (json!({"expirationSeconds": 3607, "boundObjectRef": bound}), 365 * 24 * 3600),
        (json!({"expirationSeconds": 3607, "boundObjectRef": bound, "audiences": ["vault"]}), 3607),
        (json!({"expirationSeconds": 3600, "boundObjectRef": bound}), 3600),
        (json!({"expirationSeconds": 3607}), 3607),
    ] {
        let line = format!("POST {NAMESPACE}/serviceaccounts/default/token");
        let answer = api.ok(&line, json!({"spec": spec}))?;
        let token = answer["status"]["token"].as_str().context("no token")?;
        let claims = token.split('.').nth(1).context("no claims")?;
        let claims: Value =
            serde_json::from_slice(&base64::prelude::BASE64_URL_SAFE_NO_PAD.decode(claims)?)?;
        assert_eq!(
            claims["exp"].as_i64(),
            claims["iat"].as_i64().map(|start| start + lifetime_s),
            "{spec}"
        );
    }
    Ok(())
}

#[test]
fn a_service_cidr_adds_addresses_until_it_is_deleted() -> Result<()> {
    const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let try_service = |mut spec: Value| {
        spec["ports"] = json!([{"port": 80}]);
        let service = json!({"metadata": {"name": "s"}, "spec": spec});
        exchange(&api, &format!("POST {NAMESPACE}/services?dryRun=All"), &[], &service)
    };
    let try_address = || try_service(json!({"clusterIP": "10.98.0.9"})).map(|(code, _)| code);

    assert_eq!(try_address()?, 422);
    let metadata = json!({"name": "more", "finalizers": ["a.example/b"]});
    let range = json!({"metadata": metadata, "spec": {"cidrs": ["10.98.0.0/24"]}});
    api.ok(&format!("POST {RANGES}"), range)?;
    assert_eq!(try_address()?, 201);

    // The range of the flags comes first, and a dry run gets a placeholder for a node port.
    let (_, answer) = try_service(json!({"type": "NodePort"}))?;
    assert!(answer.contains(r#""clusterIP":"10.43.0.0""#), "{answer}");
    assert!(answer.contains(r#""nodePort":32769"#), "{answer}");

    api.ok(&format!("DELETE {RANGES}/more"), Value::Null)?;
    assert_eq!(try_address()?, 422);
    Ok(())
}

#[test]
fn workloads_are_answered_as_upstream() -> Result<()> {
    const APPS: &str = "/apis/apps/v1/namespaces/default";
    const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let pod = json!({"containers": [{"name": "c", "image": "i"}]});
    let mut workload = json!({"metadata": {"name": "w"}, "spec": {
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": pod},
    }});

    let daemon_set = api.ok(&format!("POST {APPS}/daemonsets"), workload.clone())?;
    let owned = &daemon_set["metadata"]["managedFields"][0]["fieldsV1"]["f:metadata"];
    assert!(owned["f:annotations"]["f:deprecated.daemonset.template.generation"].is_object());

    let claims = |size: &str| {
        let spec =
            json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
        json!([{"metadata": {"name": "d"}, "spec": spec}])
    };
    workload["spec"]["volumeClaimTemplates"] = claims("1Gi");
    api.ok(&format!("POST {APPS}/statefulsets"), workload.clone())?;
    workload["metadata"] = json!({"name": "copy", "resourceVersion": "1"});
    let copy = api.ok(&format!("POST {APPS}/statefulsets?dryRun=All"), workload)?;
    assert_eq!(copy["metadata"]["resourceVersion"], "1");

    let respelled = json!({"spec": {"volumeClaimTemplates": claims("1073741824")}});
    api.ok(&format!("PATCH {APPS}/statefulsets/w"), respelled)?;
    let set = &api.get(&format!("{APPS}/statefulsets"))?["items"][0];
    assert_eq!(set["spec"]["volumeClaimTemplates"][0]["kind"], "PersistentVolumeClaim");
    assert_eq!(set["metadata"]["generation"], 1);

    let mut job = json!({"metadata": {"name": "j"}, "spec": {"template": {"spec": pod}}});
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    api.ok(&format!("POST {JOBS}"), job)?;
    let (_, answer) = exchange(&api, &format!("DELETE {JOBS}/j?dryRun=All"), &[], &Value::Null)?;
    assert!(answer.contains("child pods are preserved by default"), "{answer}");
    let deletion = format!("DELETE {JOBS}/j?propagationPolicy=Background");
    assert_eq!(api.code(&format!("{deletion}&uid=other"))?, 409);
    assert_eq!(api.ok(&deletion, Value::Null)?["kind"], "Status");
    Ok(())
}

#[test]
fn custom_resources_are_answered_as_upstream() -> Result<()> {
    const THINGS: &str = "/apis/a.example/v1/things";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let fields = json!({"blob": {"type": "string", "format": "binary"}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": fields}});
    let definition = json!({"metadata": {"name": "things.a.example"}, "spec": {
        "group": "a.example", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    }});
    let line = "POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let (_, answer) = exchange(&api, line, &[], &definition)?;
    assert!(answer.contains(r#"unrecognized format "binary""#), "{answer}");

    // A create drops a null that the schema does not allow, and an apply refuses it.
    let thing = json!({"apiVersion": "a.example/v1", "kind": "Thing", "metadata": {"name": "t"}, "blob": null});
    assert!(api.ok(&format!("POST {THINGS}"), thing.clone())?.get("blob").is_none());
    let line = format!("PATCH {THINGS}/t?fieldManager=m");
    assert_eq!(api.send(&line, "application/apply-patch+yaml", thing)?.0, 422);
    assert_eq!(api.get(THINGS)?["metadata"]["continue"], "");

    let mut metrics = String::new();
    for line in ["GET /metrics", "GET /metrics/slis"] {
        metrics += std::str::from_utf8(&api.raw(line, &[], "")?.bytes(usize::MAX)?)?;
    }
    for series in [
        r#"kubernetes_healthcheck{name="ping",type="readyz"} 1"#,
        r#"apiserver_request_sli_duration_seconds_bucket{component="apiserver",group="a.example",resource="things",scope="cluster",subresource="",verb="LIST",version="v1",le="30"}"#,
        r#"apiserver_client_certificate_expiration_seconds_bucket{le="604800"} 0"#,
    ] {
        assert!(metrics.contains(series), "{series}");
    }
    Ok(())
}

#[test]
fn stale_addresses_and_null_bytes_are_not_stored() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    api.ok(
        &format!("POST {NAMESPACE}/services"),
        json!({"metadata": {"name": "s"}, "spec": spec}),
    )?;
    let status = json!({"loadBalancer": {"ingress": [{"hostname": "a.example"}]}});
    api.ok(&format!("PATCH {NAMESPACE}/services/s/status"), json!({"status": status}))?;
    for (kind, expected) in [("LoadBalancer", status), ("NodePort", json!({"loadBalancer": {}}))] {
        let service =
            api.ok(&format!("PATCH {NAMESPACE}/services/s"), json!({"spec": {"type": kind}}))?;
        assert_eq!(service["status"], expected, "{kind}");
    }

    for (resource, field) in [("secrets", "data"), ("configmaps", "binaryData")] {
        let object = json!({"metadata": {"name": "n"}, field: {"k": null}});
        assert_eq!(api.ok(&format!("POST {NAMESPACE}/{resource}"), object)?[field]["k"], "");
    }
    Ok(())
}
