//! Creates, updates, patches, deletions and allocations, with good and bad input.

use std::collections::HashSet;

use anyhow::Result;
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::fixture::{Api, CONFIG_MAPS, Cluster, MERGE, NAMESPACE, metadata};

/// Each line of `requests.txt` is a request with the expected code and a part of the answer.
#[test]
fn requests_get_upstreams_answers() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    // A background task writes this status after the start.
    Limited::HANG.until("the status of an APIService", || {
        api.get("/apis/apiregistration.k8s.io/v1/apiservices/v1.apps")
            .is_ok_and(|service| service["status"]["conditions"][0].is_object())
    })?;
    let mut failures = Vec::new();
    for line in include_str!("requests.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let (request, expected) = line.split_once(" => ").unwrap();
        let (code, part) = expected.split_once(' ').unwrap_or((expected, ""));
        let mut words = request.splitn(3, ' ');
        let (method, path, body) =
            (words.next().unwrap(), words.next().unwrap(), words.next().unwrap_or_default());
        let (method, media_type) = match method {
            "PATCH" => (method, MERGE),
            "APPLY" => ("PATCH", "application/apply-patch+yaml"),
            "JSONPATCH" => ("PATCH", "application/json-patch+json"),
            "STRATEGIC" => ("PATCH", "application/strategic-merge-patch+json"),
            _ => (method, "application/json"),
        };
        let path =
            if path.starts_with('/') { path.to_owned() } else { format!("{NAMESPACE}/{path}") };
        let (found, answer) = api.send(&format!("{method} {path}"), media_type, body)?;
        if found.to_string() != code || !answer.to_string().contains(part) {
            failures.push(format!("{line}\n    got {found} {answer}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn oversized_and_explosive_bodies_are_refused() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let fields = format!("{}{{}}{}", "{\"f:a\":".repeat(118), "}".repeat(118));
    let entry = format!(
        r#"{{"manager":"m","operation":"Update","apiVersion":"v1","fieldsType":"FieldsV1","fieldsV1":{fields}}}"#
    );
    let too_deep_to_store = format!(r#"{{"metadata":{{"name":"a","managedFields":[{entry}]}}}}"#);
    let levels = (1..12)
        .map(|level| format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9)));
    for (media_type, body, code) in [
        ("application/json", " ".repeat((3 << 20) + 1), 413),
        ("application/json", "[".repeat(100_000), 400),
        ("application/yaml", "[".repeat(100_000), 400),
        ("application/yaml", format!("a0: &a0 x\n{}", levels.collect::<String>()), 400),
        ("application/vnd.kubernetes.protobuf", "k8s\0\u{7f}".into(), 400),
        ("application/json", too_deep_to_store, 400),
        ("text/plain", "x".into(), 415),
    ] {
        let (found, status) = api.send(&format!("POST {CONFIG_MAPS}"), media_type, body)?;
        assert_eq!((found, &status["kind"]), (code, &json!("Status")), "{media_type}");
    }
    Ok(())
}

/// Runs a request from each of eight clients at once.
fn concurrently(
    cluster: &Cluster,
    request: impl Fn(&Api, usize) -> Result<Value> + Sync,
) -> Vec<Result<Value>> {
    std::thread::scope(|scope| {
        let request = &request;
        let threads: Vec<_> =
            (0..8).map(|index| scope.spawn(move || request(&cluster.admin()?, index))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("the client does not panic"))
            .collect()
    })
}

#[test]
fn concurrent_patches_all_apply_and_concurrent_replacements_conflict() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, path) = (cluster.admin()?, format!("{CONFIG_MAPS}/a"));
    api.create_config_map("a", json!({}))?;
    concurrently(&cluster, |api, index| {
        api.ok(&format!("PATCH {path}"), json!({"data": {format!("k{index}"): "v"}}))
    });
    let object = api.get(&path)?;
    assert_eq!(object["data"].as_object().unwrap().len(), 9);
    assert_eq!(
        metadata(&api.ok(&format!("PUT {path}"), object.clone())?, "resourceVersion"),
        metadata(&object, "resourceVersion")
    );
    let results = concurrently(&cluster, |api, index| {
        api.ok(
            &format!("PUT {path}"),
            json!({"metadata": object["metadata"], "data": {"winner": index.to_string()}}),
        )
    });
    assert_eq!(results.iter().flatten().count(), 1);
    Ok(())
}

#[test]
fn a_small_service_range_is_shared_without_duplicates_and_reused() -> Result<()> {
    let cluster = Cluster::start(&["--service-cidr", "10.50.0.0/29"])?;
    let create = |api: &Api, index| {
        let service = json!({"metadata": {"name": format!("s{index}")}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}});
        api.ok(&format!("POST {NAMESPACE}/services"), service)
    };
    let (created, refused): (Vec<_>, Vec<_>) =
        concurrently(&cluster, create).into_iter().partition(Result::is_ok);
    let created: Vec<Value> = created.into_iter().flatten().collect();
    let distinct = |pointer| {
        created
            .iter()
            .map(|service| service.pointer(pointer).unwrap().to_string())
            .collect::<HashSet<_>>()
            .len()
    };
    assert_eq!(
        (created.len(), distinct("/spec/clusterIP"), distinct("/spec/ports/0/nodePort")),
        (5, 5, 5)
    );
    assert!(refused.iter().all(|result| {
        result.as_ref().is_err_and(|error| error.to_string().contains("range is full"))
    }));
    let api = cluster.admin()?;
    api.ok(&format!("DELETE {NAMESPACE}/services/{}", metadata(&created[0], "name")), Value::Null)?;
    assert_eq!(create(&api, 9)?["spec"]["clusterIP"], created[0]["spec"]["clusterIP"]);
    Ok(())
}
