//! `create service` and `create ingress`.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, list, text};
use serde_json::{Value, json};

use super::{int_or_string, named, number, pair, required, words};
use crate::Action;
use crate::create::{NAMESPACE, OUTCOME, generate};
use crate::session::CONNECTION;

pub(crate) static COMMANDS: &[&Action] = &[
    &Action {
        names: &["create service", "create svc"],
        usage: "clusterip|nodeport|loadbalancer|externalname NAME",
        summary: "Create a Service for the pods with the label app=NAME",
        flags: &[
            CONNECTION,
            OUTCOME,
            &[
                text("clusterip", ' ', "Address of the Service, or None for a headless one"),
                text("external-name", ' ', "For externalname, the DNS name"),
                text("node-port", ' ', "For nodeport, the port on each node"),
                list("tcp", ' ', "Port: PORT[:TARGET-PORT]"),
            ],
        ],
        operands: Operands::Exactly(2),
        run: |(), flags| generate(flags, service),
        ..NAMESPACE
    },
    &Action {
        names: &["create ingress", "create ing"],
        summary: "Create an Ingress",
        flags: &[
            CONNECTION,
            OUTCOME,
            &[
                list("annotation", ' ', "Annotation: KEY=VALUE"),
                text("class", ' ', "Name of the IngressClass"),
                text("default-backend", ' ', "Backend without a rule: SERVICE:PORT"),
                list("rule", ' ', "Rule: HOST/PATH=SERVICE:PORT[,tls[=SECRET]]; PATH* is a prefix"),
            ],
        ],
        run: |(), flags| generate(flags, ingress),
        ..NAMESPACE
    },
];

fn service(flags: &Parsed) -> Result<Value> {
    let name = &flags.operands[1];
    let kind = match flags.operands[0].as_str() {
        "clusterip" => "ClusterIP",
        "nodeport" => "NodePort",
        "loadbalancer" => "LoadBalancer",
        "externalname" => "ExternalName",
        other => bail!(
            "unknown type {other:?}: expected clusterip, nodeport, loadbalancer or externalname"
        ),
    };
    let mut spec = json!({"type": kind, "selector": {"app": name}});
    if let Some(address) = flags.get("clusterip") {
        spec["clusterIP"] = address.into();
    }
    if kind == "ExternalName" {
        spec["externalName"] = required(flags, "external-name")?.into();
    } else {
        ensure!(!flags.given("external-name"), "--external-name needs the type externalname");
        ensure!(
            flags.given("tcp") || spec["clusterIP"] == "None",
            "at least one tcp port specifier must be provided"
        );
    }

    let mut ports = Vec::new();
    for given in words(flags, "tcp") {
        let (port, target) = given.split_once(':').unwrap_or((given, given));
        let port: u16 = port.parse().with_context(|| format!("invalid --tcp {given}"))?;
        let mut entry = json!({"name": given.replace(':', "-"), "port": port, "protocol": "TCP",
            "targetPort": int_or_string(target)});
        if let Some(node_port) = number(flags, "node-port")? {
            entry["nodePort"] = node_port.into();
        }
        ports.push(entry);
    }
    if !ports.is_empty() {
        spec["ports"] = ports.into();
    }

    let mut object = named("v1", "Service", name);
    object["metadata"]["labels"] = json!({"app": name});
    object["spec"] = spec;
    Ok(object)
}

fn backend(text: &str) -> Result<Value> {
    let (name, port) = text.split_once(':').context("a backend has the form SERVICE:PORT")?;
    let port = int_or_string(port);
    let field = if port.is_string() { "name" } else { "number" };
    Ok(json!({"service": {"name": name, "port": {field: port}}}))
}

/// One value of `--rule`.
struct Rule<'a> {
    host: &'a str,
    path: Value,
    /// The Secret's name, which is empty for the controller's default certificate.
    tls: Option<&'a str>,
}

impl<'a> Rule<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let invalid =
            || format!("rule {text} is invalid: expected HOST/PATH=SERVICE:PORT[,tls[=SECRET]]");
        let (route, tls) = match text.split_once(',') {
            None => (text, None),
            Some((route, "tls")) => (route, Some("")),
            Some((route, option)) => {
                (route, Some(option.strip_prefix("tls=").with_context(invalid)?))
            }
        };
        let (place, service) = route.split_once('=').with_context(invalid)?;
        let (host, path) = place.split_at(place.find('/').with_context(invalid)?);
        let (path, kind) = path.strip_suffix('*').map_or((path, "Exact"), |path| (path, "Prefix"));
        let path = json!({"path": path, "pathType": kind, "backend": backend(service)?});
        Ok(Self { host, path, tls })
    }
}

fn ingress(flags: &Parsed) -> Result<Value> {
    let rules = flags.list("rule").iter().map(|it| Rule::parse(it)).collect::<Result<Vec<_>>>()?;
    ensure!(
        !rules.is_empty() || flags.given("default-backend"),
        "not enough information provided: every ingress has to either specify a default-backend or a rule"
    );

    let mut spec = json!({});
    if let Some(class) = flags.get("class") {
        spec["ingressClassName"] = class.into();
    }
    if let Some(default) = flags.get("default-backend") {
        spec["defaultBackend"] = backend(default)?;
    }
    for Rule { host, path, tls } in rules {
        push(&mut entry(&mut spec["rules"], "host", host)["http"]["paths"], path);
        if let Some(secret) = tls {
            let hosts = &mut entry(&mut spec["tls"], "secretName", secret)["hosts"];
            if !host.is_empty() && !hosts.as_array().is_some_and(|all| all.contains(&host.into())) {
                push(hosts, host.into());
            }
        }
    }

    let mut object = named("networking.k8s.io/v1", "Ingress", &flags.operands[0]);
    for annotation in flags.list("annotation") {
        let (key, value) = pair(annotation, "annotation")?;
        object["metadata"]["annotations"][key] = value.into();
    }
    object["spec"] = spec;
    Ok(object)
}

/// Appends to a list that may be null, and returns the item's index.
fn push(list: &mut Value, item: Value) -> usize {
    let mut items = list.as_array_mut().map(std::mem::take).unwrap_or_default();
    items.push(item);
    let index = items.len() - 1;
    *list = items.into();
    index
}

/// Returns the item of a list whose `key` has a value, after adding it if there is none.
fn entry<'a>(list: &'a mut Value, key: &str, value: &str) -> &'a mut Value {
    let has_value = |item: &Value| item[key].as_str().unwrap_or_default() == value;
    let index = list.as_array().and_then(|items| items.iter().position(has_value));
    let new = if value.is_empty() { json!({}) } else { json!({key: value}) };
    let index = index.unwrap_or_else(|| push(list, new));
    &mut list[index]
}
