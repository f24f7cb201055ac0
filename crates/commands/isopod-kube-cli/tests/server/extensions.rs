//! Aggregation, conversion webhooks, IPAddress objects, WebSocket watches and flow control.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, RwLock};

use anyhow::Result;
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{Api, CONFIG_MAPS, Cluster, NAMESPACE};
use crate::mock::{Mock, Received};

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// Waits until the answer for a path contains a text.
fn await_text(api: &Api, path: &str, text: &str) -> Result<()> {
    let holds = || {
        exchange(api, &format!("GET {path}"), &[], &Value::Null)
            .is_ok_and(|(_, answer)| answer.contains(text))
    };
    Limited::HANG.until(&format!("{text} at {path}"), holds)?;
    Ok(())
}

#[test]
fn an_extension_server_is_checked_discovered_and_told_the_user() -> Result<()> {
    let mock = Mock::start(|Received { path, headers, .. }| match path.as_str() {
        "/apis/x.example/v1" => {
            json!({"resources": [{"name": "things", "kind": "Thing", "verbs": ["list"]}]})
        }
        "/openapi/v2" => json!({"definitions": {"example.Thing": {}}}),
        "/openapi/v3" => json!({"paths": {"apis/x.example/v1": {}}}),
        _ => json!(headers),
    })?;
    let cluster = Cluster::start(&[])?;
    let (api, status) = (cluster.admin()?, format!("{API_SERVICES}/v1.x.example"));
    let spec = json!({"group": "x.example", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": mock.ca_bundle(), "service": {"namespace": "default", "name": "hook", "port": mock.port}});
    api.ok(
        &format!("POST {API_SERVICES}"),
        json!({"metadata": {"name": "v1.x.example"}, "spec": spec}),
    )?;
    await_text(&api, &status, "ServiceNotFound")?;
    assert_eq!(api.code("GET /apis/x.example/v1/things")?, 503);
    let alias = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    api.ok(
        &format!("POST {NAMESPACE}/services"),
        json!({"metadata": {"name": "hook"}, "spec": alias}),
    )?;
    await_text(&api, &status, "Passed")?;

    await_text(&api, "/openapi/v2", "example.Thing")?;
    await_text(&api, "/openapi/v3", "/openapi/v3/apis/x.example/v1")?;
    let accept =
        [("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")];
    assert!(
        exchange(&api, "GET /apis", &accept, &Value::Null)?.1.contains(r#""resource":"things""#)
    );
    let forged = [("x-remote-group", "forged"), ("authorization", "Bearer forged")];
    let (_, seen) = exchange(&api, "GET /apis/x.example/v1/things", &forged, &Value::Null)?;
    assert!(seen.contains("x-remote-user: system:admin") && !seen.contains("forged"), "{seen}");
    assert_eq!(
        exchange(
            &api,
            "GET /apis/x.example/v1/things",
            &[("impersonate-user", "ann")],
            &Value::Null
        )?
        .0,
        403
    );
    Ok(())
}

#[test]
fn a_webhook_converts_reads_writes_and_events() -> Result<()> {
    let mock = Mock::start(|Received { body: mut review, .. }| {
        let mut request = review["request"].take();
        let version = request["desiredAPIVersion"].clone();
        let (from, to) = if version == "a.example/v2" { ("old", "new") } else { ("new", "old") };
        for object in request["objects"].as_array_mut().into_iter().flatten() {
            (object[to], object["apiVersion"]) = (object[from].take(), version.clone());
        }
        json!({"response": {"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": request["objects"]}})
    })?;
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let version = |name: &str, field: &str| {
        json!({"name": name, "served": true, "storage": name == "v1",
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {field: {"type": "integer"}}}}})
    };
    let spec = json!({"group": "a.example", "scope": "Cluster", "names": {"plural": "cogs", "kind": "Cog"},
        "versions": [version("v1", "old"), version("v2", "new")], "conversion": {"strategy": "Webhook", "webhook": {
            "conversionReviewVersions": ["v1"], "clientConfig": {"url": mock.url, "caBundle": mock.ca_bundle()}}}});
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    api.ok(
        &format!("POST {definitions}"),
        json!({"metadata": {"name": "cogs.a.example"}, "spec": spec}),
    )?;
    let events = api.watch("/apis/a.example/v2/cogs?")?;
    let cog =
        json!({"apiVersion": "a.example/v2", "kind": "Cog", "metadata": {"name": "c"}, "new": 1});
    assert_eq!(api.ok("POST /apis/a.example/v2/cogs", cog)?["new"], 1);
    assert_eq!(api.get("/apis/a.example/v1/cogs/c")?["old"], 1);
    api.ok("PATCH /apis/a.example/v2/cogs/c", json!({"new": 2}))?;
    assert_eq!(api.get("/apis/a.example/v2/cogs")?["items"][0]["new"], 2);
    assert_eq!(
        events.take(2).map(|event| event["object"]["new"].clone()).collect::<Value>(),
        json!([1, 2])
    );
    await_text(&api, API_SERVICES, "v2.a.example")?;

    let untrusted =
        json!({"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": null}}}}});
    api.ok(&format!("PATCH {definitions}/cogs.a.example"), untrusted)?;
    assert_eq!(
        [api.code("GET /apis/a.example/v2/cogs")?, api.code("GET /apis/a.example/v1/cogs")?],
        [500, 200]
    );
    Ok(())
}

#[test]
fn a_cluster_ip_has_an_ip_address_object_while_its_service_exists() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, address) = (cluster.admin()?, "/apis/networking.k8s.io/v1/ipaddresses/10.43.0.77");
    let spec = json!({"clusterIP": "10.43.0.77", "ports": [{"port": 1}]});
    api.ok(
        &format!("POST {NAMESPACE}/services"),
        json!({"metadata": {"name": "web"}, "spec": spec}),
    )?;
    await_text(&api, address, r#""name":"web""#)?;
    api.code(&format!("DELETE {NAMESPACE}/services/web"))?;
    await_text(&api, address, "not found")
}

#[test]
fn a_watch_over_websocket_sends_a_message_for_each_event() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    for name in ["a", "b"] {
        cluster.admin()?.create_config_map(name, json!({}))?;
    }
    let (mut roots, (certificate, key)) =
        (rustls::RootCertStore::empty(), cluster.admin_identity());
    isopod_tls::add_authorities(&mut roots, &cluster.path("server/pki/ca.crt"))?;
    let tls = isopod_tls::client(roots, Some(isopod_tls::read_identity(&certificate, &key)?))?;
    let connection = rustls::ClientConnection::new(tls.into(), "127.0.0.1".try_into()?)?;
    let mut stream = BufReader::new(rustls::StreamOwned::new(
        connection,
        TcpStream::connect(&cluster.url["https://".len()..])?,
    ));
    let handshake = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
    write!(
        stream.get_mut(),
        "GET {CONFIG_MAPS}?watch=1&timeoutSeconds=60 HTTP/1.1\r\nHost: a\r\n{handshake}\r\n\r\n"
    )?;
    let head: Vec<_> =
        stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    assert!(head[0].contains("101"), "{head:?}");
    for name in ["a", "b"] {
        let mut header = [0; 4];
        stream.read_exact(&mut header)?;
        assert_eq!(header[..2], [0x81, 126], "a whole text message with a 16-bit length");
        let message = stream.by_ref().take(u16::from_be_bytes([header[2], header[3]]).into());
        assert_eq!(
            serde_json::from_reader::<_, Value>(message)?["object"]["metadata"]["name"],
            name
        );
    }
    Ok(())
}

#[test]
fn a_flood_gets_429_and_heartbeats_pass() -> Result<()> {
    /// The running and waiting requests of one user, and a few more.
    const FLOOD: usize = 64 * 9 + 8;
    let gate = Arc::new(RwLock::new(()));
    let (closed, waiting) = (gate.write().expect("not poisoned"), Arc::clone(&gate));
    let mock = Mock::start(move |_| waiting.read().map(|_| Value::Null).unwrap_or_default())?;
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let hook = json!({"name": "slow.a.example", "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        "clientConfig": {"url": mock.url, "caBundle": mock.ca_bundle()},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}]});
    let configuration = json!({"metadata": {"name": "a"}, "webhooks": [hook]});
    api.ok(
        "POST /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        configuration,
    )?;
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    api.ok(&format!("POST {leases}"), json!({"metadata": {"name": "node"}}))?;
    let (sender, codes) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..FLOOD {
            scope.spawn(|| {
                let answer = api.send(
                    &format!("POST {CONFIG_MAPS}"),
                    "application/json",
                    json!({"metadata": {"name": "a"}}),
                );
                sender.send(answer.map_or(0, |(code, _)| code)).ok();
            });
        }
        let (first, heartbeat) = (
            codes.recv(),
            api.ok(&format!("PATCH {leases}/node"), json!({"spec": {"holderIdentity": "n"}})),
        );
        drop(closed);
        assert_eq!(first, Ok(429));
        heartbeat.map(drop)
    })
}
