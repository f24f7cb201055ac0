//! `get` and `top`.

use anyhow::{Context, Result, bail};
use isopod_command::output::{align_from, sanitize};
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::{Event, Object, Query, Resource};
use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::printer::{self, Printer};
use crate::session::{CONNECTION, SELECTION, Session, Target};
use crate::{Action, Failures, manifests, notice, say};

pub(crate) static GET: Action = Action {
    names: &["get"],
    usage: "TYPE[,TYPE] [NAME...]\nTYPE/NAME...",
    summary: "List objects",
    examples: &[("get pods -o wide", "List pods with their nodes and addresses")],
    flags: &[
        CONNECTION,
        SELECTION,
        manifests::FILES,
        &[
            boolean("ignore-not-found", ' ', "Succeed if an object does not exist"),
            boolean("no-headers", ' ', "Leave out the table's header"),
            text(
                "output",
                'o',
                "Format: wide, name, json, yaml, jsonpath=TEMPLATE, go-template=TEMPLATE or custom-columns=TITLE:PATH,...",
            ),
            text("raw", ' ', "Print the server's answer for this path"),
            text("sort-by", ' ', "JSONPath by which to sort, such as .metadata.creationTimestamp"),
            boolean("show-labels", ' ', "Add a column with the labels"),
            boolean("watch", 'w', "Go on printing changes"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, get),
    ..Action::DEFAULT
};

pub(crate) static TOP: Action = Action {
    names: &["top"],
    usage: "pod|node [NAME]",
    summary: "Show the CPU and memory that pods or nodes use",
    flags: &[CONNECTION, SELECTION, &[boolean("no-headers", ' ', "Leave out the table's header")]],
    operands: Operands::Between(1, 2),
    run: |(), flags| crate::run(flags, top),
    ..Action::DEFAULT
};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

async fn get(session: Session) -> Result<()> {
    if let Some(path) = session.flags.get("raw") {
        return session.copy_to_stdout(path).await;
    }
    let (targets, flags, mut failures) = (session.targets()?, &session.flags, Failures::default());
    let printer = Printer::from_flags(flags)?;
    if flags.on("watch") {
        let [target] = &targets[..] else { bail!("you may only specify a single resource type") };
        return watch(&session, target, printer).await;
    }
    let has_several_kinds = targets.iter().any(|target| target.resource != targets[0].resource);
    let (mut objects, mut tables) = (Vec::new(), Vec::new());
    for group in targets.chunk_by(|a, b| a.resource == b.resource) {
        let mut lines = Vec::new();
        for target in group {
            let result = match printer {
                None => add_rows(&session, target, has_several_kinds, &mut lines).await,
                Some(_) => session.fetch(target).await.map(|found| objects.extend(found)),
            };
            failures.note(result.or_else(|error| {
                if flags.on("ignore-not-found") && crate::is_not_found(&error) {
                    Ok(())
                } else {
                    Err(error)
                }
            }));
        }
        tables.extend(
            (lines.len() > 1).then(|| table(&lines[usize::from(flags.on("no-headers"))..])),
        );
    }
    let is_single = matches!(&targets[..], [target] if !target.key.name.is_empty());
    match printer {
        Some(printer) => {
            printer::sort(flags, &mut objects, |(_, object)| object)?;
            printer.print(objects, is_single)?;
        }
        None if !tables.is_empty() => say(tables.join("\n\n"))?,
        None if failures.is_empty() && !flags.on("ignore-not-found") => {
            report_none(&session, targets.iter().any(|own| own.resource.namespaced));
        }
        None => {}
    }
    failures.finish()
}

pub(crate) fn report_none(session: &Session, is_namespaced: bool) {
    match session.query().namespace {
        namespace if is_namespaced && !namespace.is_empty() => {
            notice(format!("No resources found in {namespace} namespace."))
        }
        _ => notice("No resources found"),
    }
}

async fn watch(session: &Session, target: &Target, mut printer: Option<Printer>) -> Result<()> {
    let query =
        if target.key.name.is_empty() { session.query() } else { Query::named(&target.key) };
    let (mut watch, mut lines) =
        (session.client.watch(&target.resource, &query, "").await?, Vec::new());
    while let Some(event) = watch.next().await? {
        let (Event::Applied(object) | Event::Deleted(object)) = event else { continue };
        let changed = Target { resource: target.resource.clone(), key: object.key() };
        if let Some(printer) = &mut printer {
            printer.print(vec![(changed, object)], true)?;
            if let Printer::Columns(_, has_titles) = printer {
                *has_titles = false;
            }
            continue;
        }
        let printed = lines.len().max(usize::from(session.flags.on("no-headers")));
        match add_rows(session, &changed, false, &mut lines).await {
            Err(error) if crate::is_not_found(&error) => {
                say(format!("{}   deleted", object.name()))?
            }
            result => {
                result.and_then(|()| table(&lines).lines().skip(printed).try_for_each(say))?
            }
        }
        // The header and the last row keep the columns about as wide as they were.
        if lines.len() > 2 {
            lines.remove(1);
        }
    }
    Ok(())
}

pub(crate) fn encode(value: &Value, format: &str) -> Result<String> {
    if format == "yaml" {
        return Ok(isopod_yaml::to_string(value)?.trim_end_matches('\n').into());
    }
    // kubectl indents by four spaces, and no string in JSON spans lines.
    let double = |line: &str| format!("{}{line}", " ".repeat(line.len() - line.trim_start().len()));
    Ok(serde_json::to_string_pretty(value)?.lines().map(double).collect::<Vec<_>>().join("\n"))
}

pub(crate) fn table(lines: &[String]) -> String {
    align_from(&lines.join("\n"), 6)
}

/// Appends the rows of the server's table, after a header if there is none yet.
async fn add_rows(
    session: &Session,
    target: &Target,
    shows_kind: bool,
    lines: &mut Vec<String>,
) -> Result<()> {
    let path = if target.key.name.is_empty() {
        let detail = if session.flags.given("sort-by") { "Object" } else { "Metadata" };
        session.query().path(&target.resource, &[("includeObject", detail)])
    } else {
        target.path()
    };
    let (table, flags) = (session.client.get_as(&path, TABLE).await?, &session.flags);
    let columns = table["columnDefinitions"]
        .as_array()
        .context("the server has no table for this resource; use -o yaml")?;
    let line = |namespace: &str, cells: Vec<String>, labels: String| {
        let shown = cells
            .into_iter()
            .zip(columns)
            .filter(|(_, own)| own["priority"].int() == 0 || flags.given("output"));
        let first = (flags.on("all-namespaces") && target.resource.namespaced)
            .then(|| namespace.to_owned());
        let cells = first
            .into_iter()
            .chain(shown.map(|(cell, _)| cell))
            .chain(flags.on("show-labels").then_some(labels));
        cells.collect::<Vec<_>>().join("\t")
    };
    if lines.is_empty() {
        lines.push(line(
            "NAMESPACE",
            columns.iter().map(|own| own["name"].text().to_uppercase()).collect(),
            "LABELS".into(),
        ));
    }
    let mut rows = Vec::from_iter(table["rows"].items());
    printer::sort(flags, &mut rows, |row| &row["object"])?;
    for row in rows {
        let cell = |(own, column): (&Value, &Value)| match own {
            Value::String(name) if shows_kind && column["format"] == "name" => {
                format!("{}/{name}", target.kind())
            }
            Value::String(text) => sanitize(&text.replace(['\n', '\t'], " ")).to_string(),
            Value::Null => String::new(),
            other => other.to_string(),
        };
        let labels = row["object"]["metadata"]["labels"].as_object().into_iter().flatten();
        let labels = labels
            .map(|(key, value)| format!("{key}={}", value.text()))
            .reduce(|a, b| format!("{a},{b}"));
        lines.push(line(
            row["object"].namespace(),
            row["cells"].items().iter().zip(columns).map(cell).collect(),
            labels.unwrap_or("<none>".into()),
        ));
    }
    Ok(())
}

async fn top(session: Session) -> Result<()> {
    let mut target = session.targets()?.remove(0);
    let (is_node, is_wide) =
        (target.resource == Resource::NODES, session.flags.on("all-namespaces"));
    if !is_node && target.resource != Resource::PODS {
        bail!("top shows pods or nodes");
    }
    session
        .discovery
        .of_kind("metrics.k8s.io/v1beta1", "PodMetrics")
        .context("Metrics API not available")?;
    target.resource.api_version = "metrics.k8s.io/v1beta1".into();
    let amount =
        |quantity: &Value| quantity.text().parse::<Quantity>().unwrap_or_default().millis();
    let prefix = |namespace: &str| {
        if is_wide && !is_node { format!("{namespace}\t") } else { String::new() }
    };
    let header = if is_node {
        "NAME\tCPU(cores)\tCPU(%)\tMEMORY(bytes)\tMEMORY(%)"
    } else {
        "NAME\tCPU(cores)\tMEMORY(bytes)"
    };
    let mut lines = vec![prefix("NAMESPACE") + header];
    for (own, sample) in session.fetch(&target).await? {
        let node = if is_node {
            session.client.get(&Resource::NODES, &own.key).await?
        } else {
            Value::Null
        };
        let mut line = prefix(sample.namespace()) + sample.name();
        for (resource, divisor, unit) in [("cpu", 1, "m"), ("memory", 1000 << 20, "Mi")] {
            let used: i128 = sample["containers"]
                .items()
                .iter()
                .chain([&sample])
                .map(|part| amount(&part["usage"][resource]))
                .sum();
            line += &format!("\t{}{unit}", used / divisor);
            if is_node {
                line += &format!(
                    "\t{}%",
                    100 * used / amount(&node["status"]["allocatable"][resource]).max(1)
                );
            }
        }
        lines.push(line);
    }
    if lines.len() == 1 {
        report_none(&session, !is_node);
        return Ok(());
    }
    say(table(&lines[usize::from(session.flags.on("no-headers"))..]))
}
