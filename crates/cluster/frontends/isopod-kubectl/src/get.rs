//! `get`.

use anyhow::{Context, Result, bail};
use isopod_command::output::{align_from, sanitize};
use isopod_command::{Operands, boolean, list, text};
use isopod_kube_client::{Object, Query};
use isopod_kube_inspect::Change;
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
            list("label-columns", 'L', "Add a column for each of these labels"),
            boolean("no-headers", ' ', "Leave out the table's header"),
            text(
                "output",
                'o',
                "Format: wide, name, json, yaml, jsonpath=TEMPLATE, go-template=TEMPLATE or custom-columns=TITLE:PATH,...",
            ),
            text("raw", ' ', "Print the server's answer for this path"),
            text("sort-by", ' ', "JSONPath by which to sort, such as .metadata.creationTimestamp"),
            boolean("show-kind", ' ', "Begin each name with its type"),
            boolean("show-managed-fields", ' ', "Keep metadata.managedFields in JSON and YAML"),
            text("subresource", ' ', "With -o, print a subresource, such as status or scale"),
            text("template", ' ', "Template for -o go-template or -o jsonpath"),
            boolean("show-labels", ' ', "Add a column with the labels"),
            boolean("watch", 'w', "Go on printing changes"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, get),
    ..Action::DEFAULT
};

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

async fn get(session: Session) -> Result<()> {
    if let Some(path) = session.flags.get("raw") {
        return session.print_response(http::Method::GET, path, Default::default()).await;
    }
    let (targets, flags, mut failures) = (session.targets()?, &session.flags, Failures::default());
    let printer = Printer::from_flags(flags)?;
    let subresource = flags.get("subresource");
    // A status has its object's table.
    if subresource.is_some_and(|name| name != "status" && (printer.is_none() || flags.on("watch")))
    {
        bail!("this --subresource needs -o, such as -o yaml, and cannot be watched");
    }
    if flags.on("watch") {
        let [target] = &targets[..] else { bail!("you may only specify a single resource type") };
        return watch(&session, target, printer).await;
    }
    let has_several_kinds = flags.on("show-kind")
        || targets.iter().any(|target| target.resource != targets[0].resource);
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
    if let Some(name) = subresource {
        for (target, object) in &mut objects {
            let path = format!("{}/{name}", target.path());
            *object = session.client.send(http::Method::GET, &path, &Value::Null).await?;
        }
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
    while let Some(Change { object, .. }) = watch.next().await? {
        let changed = Target { resource: target.resource.clone(), key: object.key() };
        if let Some(printer) = &mut printer {
            printer.print(vec![(changed, object)], true)?;
            if let Printer::Columns(_, has_titles) = printer {
                *has_titles = false;
            }
            continue;
        }
        let printed = lines.len().max(usize::from(session.flags.on("no-headers")));
        match add_rows(session, &changed, session.flags.on("show-kind"), &mut lines).await {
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
    let label_columns = crate::generators::words(flags, "label-columns");
    let line = |namespace: &str, cells: Vec<String>, chosen: Vec<String>, labels: String| {
        let shown = cells
            .into_iter()
            .zip(columns)
            .filter(|(_, own)| own["priority"].int() == 0 || flags.given("output"));
        let first = (flags.on("all-namespaces") && target.resource.namespaced)
            .then(|| namespace.to_owned());
        let cells = first
            .into_iter()
            .chain(shown.map(|(cell, _)| cell))
            .chain(chosen)
            .chain(flags.on("show-labels").then_some(labels));
        cells.collect::<Vec<_>>().join("\t")
    };
    if lines.is_empty() {
        lines.push(line(
            "NAMESPACE",
            columns.iter().map(|own| own["name"].text().to_uppercase()).collect(),
            label_columns
                .iter()
                .map(|key| key.rsplit('/').next().unwrap_or(key).to_uppercase())
                .collect(),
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
            label_columns
                .iter()
                .map(|key| row["object"].label(key).unwrap_or_default().to_owned())
                .collect(),
            labels.unwrap_or("<none>".into()),
        ));
    }
    Ok(())
}
