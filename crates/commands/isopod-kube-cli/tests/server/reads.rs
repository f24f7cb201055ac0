//! Lists, watches, encodings and discovery.

use std::io::Read;

use anyhow::{Context, Result};
use isopod_kube_schema::protobuf;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use crate::fixture::{Api, CONFIG_MAPS, Cluster, metadata, names};

#[test]
fn pages_come_from_one_snapshot() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    for (name, tier) in [("a", "web"), ("b", "db"), ("c", "web"), ("d", "web")] {
        api.create_config_map(name, json!({"tier": tier}))?;
    }
    let first = api.get(&format!("{CONFIG_MAPS}?limit=2"))?;
    assert_eq!(
        (names(&first), &first["metadata"]["remainingItemCount"]),
        (vec!["a", "b"], &json!(2))
    );
    assert!(first["items"][0]["kind"].is_null());
    api.ok(&format!("DELETE {CONFIG_MAPS}/c"), Value::Null)?;
    api.create_config_map("e", json!({}))?;
    let second =
        api.get(&format!("{CONFIG_MAPS}?limit=2&continue={}", metadata(&first, "continue")))?;
    assert_eq!((names(&second), metadata(&second, "continue")), (vec!["c", "d"], ""));
    assert_eq!(
        names(&api.get(&format!(
            "{CONFIG_MAPS}?labelSelector=tier%3Dweb&fieldSelector=metadata.name!%3Da"
        ))?),
        ["d"]
    );
    assert_eq!(
        names(&api.ok(&format!("DELETE {CONFIG_MAPS}?labelSelector=tier"), Value::Null)?),
        ["a", "b", "d"]
    );
    assert_eq!(names(&api.get(CONFIG_MAPS)?), ["e"]);
    let (code, status) = api.send(&format!("GET {CONFIG_MAPS}?resourceVersion=999999"), "", "")?;
    assert_eq!(
        (code, &status["details"]["causes"][0]["reason"]),
        (504, &json!("ResourceVersionTooLarge"))
    );
    Ok(())
}

#[test]
fn a_streaming_list_follows_objects_into_and_out_of_its_selection() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    api.create_config_map("a", json!({"on": "yes"}))?;
    api.create_config_map("b", json!({}))?;
    let query = "labelSelector=on&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let watch = api.watch(&format!("{CONFIG_MAPS}?{query}&timeoutSeconds=60"))?;
    api.ok(&format!("PATCH {CONFIG_MAPS}/b"), json!({"metadata": {"labels": {"on": "yes"}}}))?;
    api.ok(&format!("PATCH {CONFIG_MAPS}/b"), json!({"data": {"a": "1"}}))?;
    api.ok(&format!("PATCH {CONFIG_MAPS}/b"), json!({"data": {"a": "2"}}))?;
    let left = api.ok(&format!("PATCH {CONFIG_MAPS}/a"), json!({"metadata": {"labels": null}}))?;
    api.ok(&format!("DELETE {CONFIG_MAPS}/b"), Value::Null)?;
    let events: Vec<Value> = watch.take(6).collect();
    let summary = events.iter().map(|event| {
        format!("{} {}", event["type"].as_str().unwrap(), metadata(&event["object"], "name"))
    });
    assert_eq!(
        summary.collect::<Vec<_>>(),
        ["ADDED a", "BOOKMARK ", "ADDED b", "MODIFIED b", "DELETED a", "DELETED b"]
    );
    assert_eq!(events[1]["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    assert_eq!(
        metadata(&events[4]["object"], "resourceVersion"),
        metadata(&left, "resourceVersion")
    );
    Ok(())
}

#[test]
fn every_encoding_carries_the_same_object() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let fetch = |path: &str, accept: &str| {
        anyhow::Ok(api.raw(&format!("GET {path}"), &[("accept", accept)], "")?.bytes(usize::MAX)?)
    };
    let body = protobuf::encode(
        &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": "yes"}}),
    );
    api.raw(
        &format!("POST {CONFIG_MAPS}"),
        &[("content-type", protobuf::MEDIA_TYPE)],
        body.unwrap(),
    )?
    .error_for_status()?;
    let path = format!("{CONFIG_MAPS}/a");
    let object = api.get(&path)?;
    assert_eq!(object["data"]["k"], "yes");
    assert_eq!(protobuf::decode(&fetch(&path, protobuf::MEDIA_TYPE)?)?, object);
    assert_eq!(
        protobuf::decode(&fetch(CONFIG_MAPS, protobuf::MEDIA_TYPE)?)?["items"][0]["data"],
        object["data"]
    );
    assert_eq!(
        isopod_yaml::from_str::<Value>(&String::from_utf8(fetch(&path, "application/yaml")?)?)?,
        object
    );
    let view = |name| {
        anyhow::Ok(serde_json::from_slice::<Value>(&fetch(
            CONFIG_MAPS,
            &format!("application/json;as={name};g=meta.k8s.io;v=v1"),
        )?)?)
    };
    assert_eq!(view("Table")?["rows"][0]["cells"][0], "a");
    assert_eq!(
        view("PartialObjectMetadataList")?["items"][0],
        json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": object["metadata"]})
    );
    assert_eq!(api.raw(&format!("GET {path}"), &[("accept", "text/html")], "")?.status(), 406);

    let accept = ("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList");
    let discovery = api.raw("GET /apis", &[accept], "")?;
    assert_eq!(
        api.raw("GET /apis", &[accept, ("if-none-match", discovery.header("etag").unwrap())], "")?
            .status(),
        304
    );
    assert_eq!(
        serde_json::from_slice::<Value>(&discovery.bytes(usize::MAX)?)?["items"]
            .as_array()
            .unwrap()
            .len(),
        21
    );
    let metrics = String::from_utf8(fetch("/metrics", "")?)?;
    assert!(metrics.contains("apiserver_storage_objects{resource=\"namespaces\"} 4"), "{metrics}");
    Ok(())
}

/// Returns the path of each collection that can be watched.
fn watchable_paths(api: &Api) -> Result<Vec<String>> {
    let index = api.get("/")?;
    let versions = items(&index["paths"]).iter().map(text).filter(|path| path.starts_with("/api"));

    let mut paths = Vec::new();
    for version in versions {
        for resource in items(&api.get(version)?["resources"]) {
            if items(&resource["verbs"]).iter().any(|verb| verb == "watch") {
                paths.push(format!("{version}/{}", text(&resource["name"])));
            }
        }
    }
    assert!(paths.len() > 50, "{paths:?}");
    Ok(paths)
}

/// client-go's informers wait for this bookmark, with no time limit.
#[test]
fn a_streaming_list_of_any_resource_marks_its_end_in_every_encoding() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let first_event = |path: &str, accept: &str| {
        let query = "watch=true&labelSelector=none&allowWatchBookmarks=true&timeoutSeconds=30\
            &sendInitialEvents=true&resourceVersionMatch=NotOlderThan";
        let mut response = api.raw(&format!("GET {path}?{query}"), &[("accept", accept)], "")?;
        if accept != protobuf::MEDIA_TYPE {
            let mut events = serde_json::Deserializer::from_reader(response).into_iter::<Value>();
            return anyhow::Ok(events.next().context("no event")??.to_string());
        }

        let mut length = [0; 4];
        response.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        response.read_exact(&mut frame)?;
        Ok(String::from_utf8_lossy(&frame).into_owned())
    };

    for path in watchable_paths(&api)? {
        for accept in [
            "application/json",
            protobuf::MEDIA_TYPE,
            "application/json;as=Table;g=meta.k8s.io;v=v1",
            "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1",
        ] {
            let event = first_event(&path, accept).context(path.clone())?;
            assert!(event.contains("k8s.io/initial-events-end"), "{path} as {accept}: {event}");
        }
    }
    Ok(())
}

#[test]
fn statusz_and_flagz_are_text_unless_a_version_is_named() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    for (path, accept, code, part) in [
        ("/statusz", "application/json, */*", 200, "Up: 0 hr"),
        ("/statusz", "application/json;v=v1beta1;g=config.k8s.io;as=Statusz", 200, "uptimeSeconds"),
        ("/statusz", "application/json", 406, "text/plain"),
        ("/flagz", "text/plain", 200, "authorization-mode=Node,RBAC"),
        ("/flagz", "application/yaml;v=v1beta1;g=config.k8s.io;as=Flagz", 200, "kind: Flagz"),
    ] {
        let response = api.raw(&format!("GET {path}"), &[("accept", accept)], "")?;
        assert_eq!(response.status().as_u16(), code, "{path} as {accept}");
        let body = String::from_utf8(response.bytes(usize::MAX)?)?;
        assert!(body.contains(part), "{body}");
    }
    assert_eq!(cluster.client(None)?.code("GET /flagz")?, 401);
    Ok(())
}
