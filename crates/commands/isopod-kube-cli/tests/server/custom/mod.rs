//! CustomResourceDefinitions and OpenAPI.

mod peers;

use anyhow::{Context, Result, ensure};
use isopod_testkit::Limited;
use serde_json::{Value, json};

use crate::fixture::{Api, Cluster, MERGE};

const DEFINITION: &str = include_str!("widgets.json");
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn merge(target: &mut Value, patch: &Value) {
    match patch {
        Value::Object(members) => {
            members.iter().for_each(|(name, member)| merge(&mut target[name], member))
        }
        other => *target = other.clone(),
    }
}

fn widget(spec: &Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "new"}, "spec": spec})
}

/// Expands the script's shorthands into a request line and a body.
fn expand(request: &str, body: Value) -> Result<(String, Value)> {
    let mut definition: Value = serde_json::from_str(DEFINITION)?;
    match request {
        "SPEC" => return Ok((format!("POST {WIDGETS}?dryRun=All"), widget(&body))),
        "DEFINE" | "TRY" => merge(&mut definition, &body),
        "SCHEMA" => {
            let schema =
                json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": body}}});
            definition["spec"]["versions"] =
                json!([{"name": "v1", "storage": true, "schema": schema}]);
        }
        _ => return Ok((request.replace("TABLE", "GET"), body)),
    }
    Ok((
        format!("POST {DEFINITIONS}{}", if request == "DEFINE" { "" } else { "?dryRun=All" }),
        definition,
    ))
}

fn check(api: &Api, line: &str) -> Result<()> {
    let parts: Vec<_> = line.split('|').map(str::trim).collect();
    let (request, body) = expand(parts[0], serde_json::from_str(parts[1]).unwrap_or_default())?;
    let media_type = match request.starts_with("PATCH") {
        true if request.contains("fieldManager") => "application/apply-patch+yaml",
        true if body.is_array() => "application/json-patch+json",
        true => MERGE,
        false => "application/json",
    };
    let accept = if line.starts_with("TABLE") {
        "application/json;as=Table;v=v1;g=meta.k8s.io"
    } else {
        "application/json"
    };
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = api.raw(&request, &[("content-type", media_type), ("accept", accept)], body)?;
    let code = response.status();
    let warnings: Vec<_> =
        response.headers().get_all("warning").iter().flat_map(|value| value.to_str()).collect();
    let warnings = warnings.join("\n");
    let mut answer: Value = serde_json::from_slice(&response.bytes(usize::MAX)?)?;
    answer.pointer_mut("/metadata/managedFields").map(Value::take);
    answer.sort_all_objects();
    let text = format!("{answer}\n{}\n{warnings}", answer["message"].as_str().unwrap_or_default());
    let holds = |part: &&str| {
        part.strip_prefix('!').map_or(text.contains(part), |absent| !text.contains(absent))
    };
    ensure!(
        code.as_str() == parts[2] && parts[3..].iter().all(holds),
        "{line}\n  got {code}: {text}"
    );
    Ok(())
}

#[test]
fn the_script_passes() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let (api, mut failures) = (cluster.admin()?, Vec::new());
    let script = include_str!("script.txt")
        .replace("$CRDS", DEFINITIONS)
        .replace("$CRD", &format!("{DEFINITIONS}/widgets.example.com"))
        .replace("$W", WIDGETS)
        .replace("$TYPE", r#""apiVersion":"example.com/v1","kind":"Widget""#);
    for line in script.lines().filter(|line| !line.starts_with('#')) {
        match line.strip_prefix('~') {
            Some(line) => Limited::HANG.until(line, || check(&api, line).is_ok()).map(drop)?,
            None => failures.extend(check(&api, line).err().map(|error| error.to_string())),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

#[test]
fn custom_objects_survive_a_restart_and_watchers_see_their_cleanup() -> Result<()> {
    let mut cluster = Cluster::start(&[])?;
    cluster.admin()?.ok(&format!("POST {DEFINITIONS}"), serde_json::from_str(DEFINITION)?)?;
    cluster.admin()?.ok(&format!("POST {WIDGETS}"), widget(&json!({"size": 4})))?;
    cluster.restart(&[])?;
    let api = cluster.admin()?;
    assert_eq!(api.get(&format!("{WIDGETS}/new"))?["spec"]["size"], 4);
    let events = api.watch(&format!("{WIDGETS}?timeoutSeconds=120"))?;
    api.ok(&format!("DELETE {DEFINITIONS}/widgets.example.com"), Value::Null)?;
    assert_eq!(events.map(|event| event["type"].clone()).collect::<Vec<_>>(), ["ADDED", "DELETED"]);
    Ok(())
}

/// Returns the references in `value` that lead nowhere in `document`.
fn dangling<'a>(document: &Value, value: &'a Value) -> Vec<&'a str> {
    let children = value
        .as_object()
        .into_iter()
        .flat_map(|o| o.values())
        .chain(value.as_array().into_iter().flatten());
    let own = value["$ref"].as_str().filter(|target| document.pointer(&target[1..]).is_none());
    children.flat_map(|child| dangling(document, child)).chain(own).collect()
}

#[test]
fn openapi_documents_are_complete_and_follow_the_definitions() -> Result<()> {
    let cluster = Cluster::start(&[])?;
    let api = cluster.admin()?;
    assert!(api.get("/openapi/v2")?["definitions"]["com.example.v1.Widget"].is_null());
    api.ok(&format!("POST {DEFINITIONS}"), serde_json::from_str(DEFINITION)?)?;
    let index = api.get("/openapi/v3")?;
    let entries = index["paths"].as_object().context("no paths")?.values();
    for url in
        entries.filter_map(|entry| entry["serverRelativeURL"].as_str()).chain(["/openapi/v2"])
    {
        let document = api.get(url)?;
        assert_eq!(dangling(&document, &document), [""; 0], "{url}");
    }
    let v2 = api.get("/openapi/v2")?;
    let containers = &v2["definitions"]["io.k8s.api.core.v1.PodSpec"]["properties"]["containers"];
    assert_eq!(containers["x-kubernetes-patch-merge-key"], "name");
    let fields = &v2["definitions"]["com.example.v1.Widget"]["properties"]["spec"]["properties"];
    assert_eq!((&fields["code"]["type"], &fields["note"]), (&json!("string"), &json!({})));
    let accept = [("accept", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf")];
    assert!(
        api.raw("GET /openapi/v2", &accept, "")?.bytes(usize::MAX)?.starts_with(b"\x0a\x032.0")
    );
    assert_eq!(api.code("GET /openapi/v3/apis/example.com/v9")?, 404);
    Ok(())
}
