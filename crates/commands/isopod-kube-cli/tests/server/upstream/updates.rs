//! Later writes to an object, in the cases in which random sequences showed kube-apiserver's way.

use anyhow::Result;
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{Api, CONFIG_MAPS, Cluster, MERGE, NAMESPACE};

const APPLY: &str = "application/apply-patch+yaml";
const THINGS: &str = "/apis/a.example/v1/things";

/// Returns the fields that a refusal names.
fn faults(status: &Value) -> Vec<&str> {
    let causes = status["details"]["causes"].as_array().into_iter().flatten();
    causes.filter_map(|cause| cause["field"].as_str()).collect()
}

fn pod(name: &str, node: &str) -> Value {
    let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
    json!({"metadata": {"name": name}, "spec": spec})
}

/// Defines a kind with a Scale and a set, and creates the object `t` with this spec.
fn create_thing(api: &Api, spec: Value) -> Result<()> {
    let tags =
        json!({"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}});
    let fields =
        json!({"type": "object", "properties": {"size": {"type": "integer"}, "tags": tags}});
    let version = json!({
        "name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": fields}}},
        "subresources": {"scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}},
    });
    let definition = json!({"metadata": {"name": "things.a.example"}, "spec": {
        "group": "a.example", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [version],
    }});
    api.ok("POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)?;

    let thing = json!({"apiVersion": "a.example/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": spec});
    api.ok(&format!("POST {THINGS}?fieldManager=creator"), thing).map(drop)
}

#[test]
fn a_missing_replica_count_is_not_taken_for_zero() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    create_thing(&api, json!({}))?;
    let patch = format!("PATCH {THINGS}/t/scale");

    assert_eq!(api.code(&format!("GET {THINGS}/t/scale"))?, 500);
    let (code, answer) = api.send(&patch, MERGE, json!({"spec": {}}))?;
    assert_eq!(code, 400);
    assert_eq!(answer["message"], r#"the spec replicas field ".spec.size" cannot be empty"#);

    api.ok(&patch, json!({"spec": {"replicas": 0}}))?;
    assert_eq!(api.get(&format!("{THINGS}/t"))?["spec"]["size"], 0);
    assert_eq!(api.code(&format!("GET {THINGS}/t/scale"))?, 200);
    Ok(())
}

#[test]
fn an_unchanged_scale_moves_the_count_to_an_entry_of_its_own() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    create_thing(&api, json!({"size": 1, "tags": ["a"]}))?;

    api.ok(&format!("PATCH {THINGS}/t/scale"), json!({"spec": {"replicas": 1}}))?;
    let entries = &api.get(&format!("{THINGS}/t"))?["metadata"]["managedFields"];
    assert_eq!([&entries[0]["manager"], &entries[1]["manager"]], ["creator", "creator"]);
    assert_eq!(entries[0]["fieldsV1"], json!({"f:spec": {"f:size": {}}}));

    // The next write keeps the later entry.
    let thing = api.ok(&format!("PATCH {THINGS}/t"), json!({}))?;
    assert_eq!(thing["metadata"]["managedFields"], json!([entries[1]]));
    Ok(())
}

#[test]
fn an_element_of_a_set_is_reported_only_at_its_first_repetition() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    create_thing(&api, json!({}))?;

    let patch = json!({"spec": {"tags": ["a", "a", "a"]}});
    let (_, answer) = api.send(&format!("PATCH {THINGS}/t"), MERGE, patch)?;
    assert_eq!(faults(&answer), ["spec.tags[1]"]);
    Ok(())
}

#[test]
fn a_second_deletion_leaves_a_pending_one_as_it_is() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.ok("POST /api/v1/namespaces", json!({"metadata": {"name": "n"}}))?;
    api.ok(&format!("POST {NAMESPACE}/pods"), pod("p", "a"))?;

    for path in ["/api/v1/namespaces/n".to_owned(), format!("{NAMESPACE}/pods/p")] {
        let first = api.ok(&format!("DELETE {path}"), Value::Null)?;
        let second = api.ok(&format!("DELETE {path}"), json!({"propagationPolicy": "Orphan"}))?;
        assert_eq!(second, first, "{path}");
    }

    let shorter =
        api.ok(&format!("DELETE {NAMESPACE}/pods/p"), json!({"gracePeriodSeconds": 20}))?;
    assert_eq!(shorter["metadata"]["deletionGracePeriodSeconds"], 20);
    Ok(())
}

#[test]
fn a_dry_run_that_would_remove_the_last_finalizer_answers_with_an_empty_object() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let object = json!({"metadata": {"name": "m", "finalizers": ["orphan"]}});
    let stored = api.ok(&format!("POST {CONFIG_MAPS}"), object)?;

    let options = json!({"propagationPolicy": "Background", "dryRun": ["All"]});
    let answer = api.ok(&format!("DELETE {CONFIG_MAPS}/m"), options)?;
    assert_eq!(answer, json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}));
    assert_eq!(api.get(&format!("{CONFIG_MAPS}/m"))?, stored);
    Ok(())
}

#[test]
fn an_element_without_its_key_leaves_the_owners_as_they_were() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}, "secrets": [{"name": "s"}]});
    let patch = format!("PATCH {NAMESPACE}/serviceaccounts/a?fieldManager=m");
    let (code, created) = api.send(&patch, APPLY, &account)?;
    assert_eq!(code, 201);

    for change in [json!({"secrets": [{}]}), json!({"metadata": {"labels": {"a": "b"}}})] {
        let changed = api.ok(&patch, change)?;
        assert_eq!(changed["metadata"]["managedFields"], created["metadata"]["managedFields"]);
    }
    assert_eq!(api.send(&patch, APPLY, &account)?.0, 500);

    api.ok(&patch, json!({"secrets": null}))?;
    assert_eq!(api.send(&patch, APPLY, &account)?.0, 200);
    Ok(())
}

#[test]
fn a_repeated_owner_reference_is_dropped_with_a_warning() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let owner = |name: &str| json!({"apiVersion": "v1", "kind": "Pod", "name": name, "uid": "1"});
    let object =
        json!({"metadata": {"name": "m", "ownerReferences": [owner("a"), owner("b"), owner("a")]}});

    for (line, warning) in [
        (format!("POST {CONFIG_MAPS}"), "duplicate entries; "),
        (format!("PUT {CONFIG_MAPS}/m"), "duplicate entries; "),
        (format!("PATCH {CONFIG_MAPS}/m"), "duplicate entries after mutating admission"),
    ] {
        let (_, answer) = exchange(&api, &line, &[], &object)?;
        assert!(answer.contains(warning), "{line}: {answer}");
        let stored = api.get(&format!("{CONFIG_MAPS}/m"))?;
        assert_eq!(stored["metadata"]["ownerReferences"], json!([owner("a"), owner("b")]));
    }
    Ok(())
}

#[test]
fn a_connection_to_a_pod_has_no_dry_run() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {NAMESPACE}/pods"), pod("p", "absent"))?;
    let refusal =
        |rest: &str| exchange(&api, &format!("POST {NAMESPACE}/pods/p/{rest}"), &[], &Value::Null);

    for subresource in ["exec", "attach", "portforward", "proxy/a"] {
        let answer = refusal(&format!("{subresource}?dryRun=All"))?;
        assert_eq!(answer, (400, "dryRun is not supported".into()), "{subresource}");
    }
    assert_eq!(refusal("exec?command=a")?, (404, r#"pods "absent" not found"#.into()));
    Ok(())
}

#[test]
fn a_suspended_job_changes_only_where_its_pods_go() -> Result<()> {
    const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]});
    let spec = json!({"suspend": true, "template": {"spec": pod}});
    api.ok(&format!("POST {JOBS}"), json!({"metadata": {"name": "j"}, "spec": spec}))?;

    for (template, expected) in [
        (
            json!({"metadata": {"labels": {"a": "b"}}, "spec": {"nodeSelector": {"a": "b"}}}),
            &[][..],
        ),
        (
            json!({"spec": {"containers": [{"name": "c", "image": "other"}]}}),
            &["spec.template.spec"],
        ),
        (json!({"spec": {"serviceAccountName": "other"}}), &["spec.template.spec"]),
        (json!({"metadata": {"labels": {"job-name": null}}}), &[]),
    ] {
        let patch = json!({"spec": {"template": template}});
        let (_, answer) = api.send(&format!("PATCH {JOBS}/j"), MERGE, &patch)?;
        assert_eq!(faults(&answer), expected, "{patch}");
    }

    // The labels that a Job gets back from its template belong to the update.
    let patch = json!({"metadata": {"labels": null}});
    let job = api.ok(&format!("PATCH {JOBS}/j?fieldManager=z"), patch)?;
    let mut entries = job["metadata"]["managedFields"].as_array().into_iter().flatten();
    let own = entries.find(|entry| entry["manager"] == "z").map(|entry| &entry["fieldsV1"]);
    assert_eq!(own, Some(&json!({"f:metadata": {"f:labels": {"f:a": {}}}})));
    Ok(())
}

#[test]
fn a_changed_claim_template_is_one_fault() -> Result<()> {
    const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let labels = json!({"a": "b"});
    let pod = json!({"containers": [{"name": "c", "image": "i"}]});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    api.ok(&format!("POST {SETS}"), json!({"metadata": {"name": "s"}, "spec": spec}))?;

    let claim = json!({"metadata": {"name": "d"}});
    let patch = json!({"spec": {"volumeClaimTemplates": [claim, claim]}});
    let (_, answer) = api.send(&format!("PATCH {SETS}/s"), MERGE, patch)?;
    assert_eq!(faults(&answer), ["spec.volumeClaimTemplates"]);
    Ok(())
}

#[test]
fn an_update_of_a_service_names_only_its_own_faults() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30001,
        "ports": [{"name": "a", "port": 53}]});
    api.ok(
        &format!("POST {NAMESPACE}/services"),
        json!({"metadata": {"name": "s"}, "spec": spec}),
    )?;

    for (spec, expected) in [
        (json!({"ports": [{"name": "a", "port": 53}, {"name": "b", "port": 53}]}), "spec.ports[1]"),
        (json!({"healthCheckNodePort": 30002}), "spec.healthCheckNodePort"),
    ] {
        let line = format!("PATCH {NAMESPACE}/services/s");
        let (_, answer) = api.send(&line, MERGE, json!({"spec": spec}))?;
        assert_eq!(faults(&answer), [expected]);
    }
    Ok(())
}

#[test]
fn the_metrics_annotation_of_an_autoscaler_is_checked() -> Result<()> {
    const V1: &str = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers";
    const KEY: &str = "autoscaling.alpha.kubernetes.io/metrics";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"});
    let mut object =
        json!({"metadata": {"name": "h"}, "spec": {"scaleTargetRef": target, "maxReplicas": 2}});
    let mut try_create = |metrics: &str| {
        object["metadata"]["annotations"][KEY] = metrics.into();
        exchange(&api, &format!("POST {V1}?dryRun=All"), &[], &object)
    };
    let memory = |percent: &str| {
        format!(
            r#"[{{"type":"Resource","resource":{{"name":"memory","targetAverageUtilization":{percent}}}}}]"#
        )
    };

    for malformed in ["[", "{}", "[1]", &memory(r#""60""#)] {
        let (code, answer) = try_create(malformed)?;
        assert_eq!(code, 201, "{answer}");
        assert!(answer.contains(&format!("[{KEY}]: ignored")), "{answer}");
        assert!(answer.contains(r#""targetCPUUtilizationPercentage":80"#), "{answer}");
    }
    let (_, answer) = try_create(&memory("60"))?;
    assert!(answer.contains("memory") && !answer.contains("ignored"), "{answer}");
    assert_eq!(try_create(&memory("-1"))?.0, 422);

    // Version 1 shows the first CPU target, and no other.
    let cpu = |percent: i32| json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}});
    let spec = json!({"scaleTargetRef": target, "maxReplicas": 2, "metrics": [cpu(50), cpu(70)]});
    let line = format!("POST {}", V1.replace("/v1/", "/v2/"));
    api.ok(&line, json!({"metadata": {"name": "h"}, "spec": spec}))?;
    let shown = api.get(&format!("{V1}/h"))?;
    assert_eq!(shown["spec"]["targetCPUUtilizationPercentage"], 50);
    assert_eq!(shown["metadata"].get("annotations"), None);
    Ok(())
}

#[test]
fn an_update_repeats_the_warnings_that_kubernetes_repeats() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let labels = json!({"a": "b"});
    let container = json!({"name": "c", "image": "i", "env": [{"name": "A"}, {"name": "A"}]});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let repair = json!({"template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}});

    for (plural, subresource, patch, warns) in [
        ("deployments", "/scale", json!({"spec": {"replicas": 2}}), true),
        ("deployments", "", json!({"metadata": {"annotations": labels}}), true),
        ("deployments", "", json!({"metadata": {"labels": labels}}), false),
        ("deployments", "", json!({"spec": repair}), false),
        ("statefulsets", "/scale", json!({"spec": {"replicas": 1}}), false),
        ("daemonsets", "", json!({"spec": {"minReadySeconds": 1}}), false),
        ("daemonsets", "", json!({"spec": {"template": {"spec": {"hostname": "h"}}}}), true),
        ("replicationcontrollers", "", json!({"spec": repair}), true),
    ] {
        let (root, selector) = match plural {
            "replicationcontrollers" => ("api", labels.clone()),
            _ => ("apis/apps", json!({"matchLabels": labels})),
        };
        let collection = format!("/{root}/v1/namespaces/default/{plural}");
        let spec = json!({"selector": selector, "template": template});
        api.ok(&format!("POST {collection}"), json!({"metadata": {"name": "w"}, "spec": spec}))?;

        let line = format!("PATCH {collection}/w{subresource}");
        let (code, answer) = exchange(&api, &line, &[], &patch)?;
        assert_eq!((code, answer.contains("hides previous")), (200, warns), "{line} {patch}");
        api.ok(&format!("DELETE {collection}/w"), json!({"propagationPolicy": "Background"}))?;
    }
    Ok(())
}

#[test]
fn a_custom_object_is_warned_once_of_a_finalizer_without_a_domain() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    create_thing(&api, json!({}))?;

    for (finalizers, expected) in
        [(&["a.example/b", "orphan"][..], 0), (&["own", "a.example"], 2), (&["own"], 0)]
    {
        let patch = json!({"metadata": {"finalizers": finalizers}});
        let (_, answer) = exchange(&api, &format!("PATCH {THINGS}/t"), &[], &patch)?;
        assert_eq!(answer.matches("prefer a domain-qualified").count(), expected, "{answer}");
    }
    Ok(())
}
