//! Lists, watches, encodings and discovery.

use anyhow::Result;
use isopod_kube_schema::protobuf;
use serde_json::{Value, json};

use crate::fixture::{CONFIG_MAPS, Cluster, metadata, names};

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
        20
    );
    let metrics = String::from_utf8(fetch("/metrics", "")?)?;
    assert!(metrics.contains("apiserver_storage_objects{resource=\"namespaces\"} 4"), "{metrics}");
    Ok(())
}
