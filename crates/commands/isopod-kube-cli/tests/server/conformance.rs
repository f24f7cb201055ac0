//! Answers that Kubernetes' conformance tests or its clients depend on, and kube-apiserver's flags.

use std::io::{Read, Write};

use anyhow::{Context, Result};
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::access::exchange;
use crate::fixture::{CONFIG_MAPS, Cluster, NAMESPACE, metadata, names};
use crate::mock::Mock;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// Returns a definition whose one version has a schema and further fields.
fn definition(kind: &str, schema: Value, mut version: Value) -> Value {
    let plural = kind.to_lowercase();
    version["name"] = "v1".into();
    version["served"] = true.into();
    version["storage"] = true.into();
    version["schema"] = json!({"openAPIV3Schema": schema});
    json!({"metadata": {"name": format!("{plural}.example.com")}, "spec": {"group": "example.com",
        "scope": "Cluster", "names": {"kind": kind, "plural": plural}, "versions": [version]}})
}

#[test]
fn custom_resources_are_published_with_their_common_fields() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    for (kind, schema) in [("Closed", json!({"type": "object"})), ("Open", open)] {
        api.ok(&format!("POST {DEFINITIONS}"), definition(kind, schema, json!({})))?;
    }
    let published = |kind: &str| {
        let document = api.get("/openapi/v2").unwrap_or_default();
        document["definitions"][format!("com.example.v1.{kind}")].clone()
    };
    Limited::HANG
        .until("both schemas", || ["Closed", "Open"].iter().all(|it| published(it).is_object()))?;

    let kinds = json!([{"group": "example.com", "kind": "Open", "version": "v1"}]);
    assert_eq!(
        published("Open"),
        json!({"type": "object", "x-kubernetes-group-version-kind": kinds})
    );

    let schemas = api.get("/openapi/v3/apis/example.com/v1")?["components"]["schemas"].take();
    for (schema, field, start) in [
        ("com.example.v1.Closed", "apiVersion", "APIVersion defines"),
        ("com.example.v1.Open", "kind", "The name"),
        ("com.example.v1.Closed", "metadata", "Standard object's metadata"),
        (
            "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta",
            "creationTimestamp",
            "CreationTimestamp is a timestamp",
        ),
    ] {
        let description = schemas[schema]["properties"][field]["description"].as_str();
        assert!(
            description.is_some_and(|text| text.starts_with(start)),
            "{field}: {description:?}"
        );
    }
    Ok(())
}

#[test]
fn a_deprecation_warning_needs_a_deprecated_version_and_a_printable_text() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    for (is_deprecated, warning, expected) in [
        (false, "old", "can only be set for deprecated versions"),
        (true, &"a".repeat(257), "must be <= 256 characters long"),
        (true, "a\nb", "non-printable character found at index 1"),
        (true, "old", r#""deprecationWarning":"old""#),
    ] {
        let version = json!({"deprecated": is_deprecated, "deprecationWarning": warning});
        let body = definition("Thing", json!({"type": "object"}), version);
        let (_, answer) =
            cluster.admin()?.send(&format!("POST {DEFINITIONS}"), "application/json", body)?;
        assert!(answer.to_string().contains(expected), "{answer}");
    }
    Ok(())
}

#[test]
fn a_review_has_no_table() -> Result<()> {
    const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let review = "POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    let body = json!({"spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}}});

    let post = |line: &str, accept: &str, body: &Value| {
        let headers = [("accept", accept), ("content-type", "application/json")];
        anyhow::Ok(api.raw(line, &headers, body.to_string())?.status().as_u16())
    };
    assert_eq!(post(review, TABLE, &body)?, 406);
    assert_eq!(post(review, &format!("{TABLE},application/json"), &body)?, 201);
    assert_eq!(
        post(&format!("POST {CONFIG_MAPS}"), TABLE, &json!({"metadata": {"name": "a"}}))?,
        201
    );
    Ok(())
}

#[test]
fn an_event_without_a_source_is_selected_by_its_controller() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let object = json!({"namespace": "default"});
    api.ok(
        "POST /apis/events.k8s.io/v1/namespaces/default/events",
        json!({"metadata": {"name": "new"}, "regarding": object, "eventTime": "2025-01-01T00:00:00.000000Z",
            "reportingController": "a", "reportingInstance": "i", "action": "Do", "reason": "Test", "type": "Normal"}),
    )?;
    api.ok(
        &format!("POST {NAMESPACE}/events"),
        json!({"metadata": {"name": "old"}, "involvedObject": object, "source": {"component": "b"}, "reportingComponent": "a"}),
    )?;

    for (source, expected) in [("a", "new"), ("b", "old")] {
        let list = api.get(&format!("{NAMESPACE}/events?fieldSelector=source%3D{source}"))?;
        assert_eq!(names(&list), [expected]);
    }
    Ok(())
}

#[test]
fn a_limit_range_without_a_name_gets_one() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let created =
        cluster.admin()?.ok(&format!("POST {NAMESPACE}/limitranges"), json!({"spec": {}}))?;
    assert_eq!(metadata(&created, "name").len(), 36);
    Ok(())
}

#[test]
fn the_time_out_of_a_webhook_names_its_url() -> Result<()> {
    let silent = Mock::listen(|mut stream| Ok(stream.read_to_end(&mut Vec::new()).map(drop)?))?;
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let url = format!("{}/slow", silent.url);
    let hook = json!({"name": "slow.a.example", "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 1,
        "clientConfig": {"url": url, "caBundle": silent.ca_bundle()},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}]});
    api.ok(
        "POST /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        json!({"metadata": {"name": "a"}, "webhooks": [hook]}),
    )?;

    let error = api.create_config_map("a", json!({})).err().context("it was admitted")?.to_string();
    assert!(error.contains(&format!("{url}?timeout=1s")), "{error}");
    assert!(error.contains("context deadline exceeded"), "{error}");
    Ok(())
}

#[test]
fn a_cut_answer_of_another_server_does_not_look_whole() -> Result<()> {
    let mock = Mock::listen(|mut stream| {
        let mut request = [0; 4096];
        let length = stream.read(&mut request)?;
        let end = if request[..length].starts_with(b"GET /apis/x.example/v1/cut") {
            ""
        } else {
            "0\r\n\r\n"
        };
        write!(stream, "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\n{{}}\r\n{end}")?;
        Ok(stream.flush()?)
    })?;
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let alias = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    api.ok(
        &format!("POST {NAMESPACE}/services"),
        json!({"metadata": {"name": "hook"}, "spec": alias}),
    )?;
    let spec = json!({"group": "x.example", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": mock.ca_bundle(), "service": {"namespace": "default", "name": "hook", "port": mock.port}});
    api.ok(
        "POST /apis/apiregistration.k8s.io/v1/apiservices",
        json!({"metadata": {"name": "v1.x.example"}, "spec": spec}),
    )?;

    Limited::HANG.until("the extension server", || api.get("/apis/x.example/v1/whole").is_ok())?;
    assert!(api.get("/apis/x.example/v1/cut").is_err());
    Ok(())
}

#[test]
fn another_issuer_keeps_the_old_tokens_valid() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let issue = |cluster: &Cluster| {
        let line = format!("POST {NAMESPACE}/serviceaccounts/app/token");
        cluster.admin()?.ok(&line, json!({"spec": {}}))
    };
    let status_with = |cluster: &Cluster, request: &Value| {
        let bearer = format!("Bearer {}", request["status"]["token"].as_str().context("no token")?);
        let headers = [("authorization", bearer.as_str())];
        anyhow::Ok(exchange(&cluster.client(None)?, "GET /api", &headers, &Value::Null)?.0)
    };
    cluster
        .admin()?
        .ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "app"}}))?;
    let first = issue(&cluster)?;

    let [a, b] = ["a", "b"]
        .map(|it| format!("--kube-apiserver-arg=service-account-issuer=https://{it}.test"));
    cluster.restart(&[&a])?;
    let second = issue(&cluster)?;
    assert_eq!(second["spec"]["audiences"], json!(["https://a.test"]));
    assert_eq!([status_with(&cluster, &first)?, status_with(&cluster, &second)?], [200, 200]);

    cluster.restart(&[&b, &a])?;
    assert_eq!(status_with(&cluster, &second)?, 200);
    cluster.restart(&[&b])?;
    assert_eq!(status_with(&cluster, &second)?, 401);
    Ok(())
}

#[test]
fn the_default_tolerations_follow_their_flags() -> Result<()> {
    let cluster =
        Cluster::start(&["--kube-apiserver-arg=default-not-ready-toleration-seconds=20"])?;
    let api = cluster.admin()?;
    api.ok(&format!("POST {NAMESPACE}/serviceaccounts"), json!({"metadata": {"name": "default"}}))?;
    let pod =
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let created = api.ok(&format!("POST {NAMESPACE}/pods"), pod)?;

    let tolerations = &created["spec"]["tolerations"];
    assert_eq!([0, 1].map(|index| &tolerations[index]["tolerationSeconds"]), [20, 300]);
    Ok(())
}

#[test]
fn the_old_elements_of_a_changed_set_must_fit_a_new_schema() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    let tags = |item: Value| {
        let set = json!({"type": "array", "x-kubernetes-list-type": "set", "items": item});
        definition("Tags", json!({"type": "object", "properties": {"set": set}}), json!({}))
    };
    api.ok(&format!("POST {DEFINITIONS}"), tags(json!({"type": "string"})))?;
    let objects = "/apis/example.com/v1/tags";
    let object = json!({"apiVersion": "example.com/v1", "kind": "Tags", "metadata": {"name": "a"},
        "set": ["old"]});
    Limited::HANG
        .until("the resource", || api.ok(&format!("POST {objects}"), object.clone()).is_ok())?;

    let stricter = tags(json!({"type": "string", "enum": ["new"]}));
    api.ok(&format!("PATCH {DEFINITIONS}/tags.example.com"), stricter)?;
    Limited::HANG.until("the refusal", || {
        let outcome =
            api.ok(&format!("PATCH {objects}/a?dryRun=All"), json!({"set": ["old", "new"]}));
        outcome.is_err_and(|error| error.to_string().contains("set[0]"))
    })
}

#[test]
fn a_streaming_list_of_tables_marks_its_end() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let query = "watch=true&labelSelector=none&sendInitialEvents=true\
        &resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let accept = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
    let response = cluster.admin()?.raw(&format!("GET {CONFIG_MAPS}?{query}"), &accept, "")?;

    let mut events = serde_json::Deserializer::from_reader(response).into_iter::<Value>();
    let bookmark = events.next().context("no event")??;
    let annotations = &bookmark["object"]["rows"][0]["object"]["metadata"]["annotations"];
    assert_eq!(annotations["k8s.io/initial-events-end"], "true", "{bookmark}");
    Ok(())
}
