//! The calls and the output that all groups of commands share.

use std::fmt::Display;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow};
use http::Method;
use isopod_base::times::Timestamp;
use isopod_cli_extension::Host;
use isopod_client::{Payload, filters, query, segment};
use isopod_command::output::{Columns, Listing, ago, format_flags, print_rows, stderr, stdout};
use isopod_command::{Flag, Parsed, boolean, text, typed};
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) type Session = Rc<dyn Host>;

pub(crate) const FORMAT_FLAGS: &[Flag] = &format_flags();
pub(crate) const LIST_FLAGS: &[Flag] = &[
    typed("filter", 'f', "filter", "Show only those that match: KEY=VALUE"),
    boolean("quiet", 'q', "Show only IDs"),
];
pub(crate) const INSPECT_FLAGS: &[Flag] = &[
    text("format", 'f', "Output format: json, or a Go template"),
    boolean("pretty", ' ', "Print a summary for people"),
];

/// Lenient access to JSON values.
pub(crate) trait Json {
    fn text(&self) -> &str;
    fn items(&self) -> &[Value];
    fn int(&self) -> i64;
    /// Returns the name in an object's `Spec`.
    fn name(&self) -> &str;
}

impl Json for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }

    fn int(&self) -> i64 {
        self.as_i64().unwrap_or(0)
    }

    fn name(&self) -> &str {
        self["Spec"]["Name"].text()
    }
}

/// Returns the value at a dotted path, which is created if it is missing.
pub(crate) fn at<'a>(value: &'a mut Value, path: &str) -> &'a mut Value {
    path.split('.').fold(value, |value, name| &mut value[name])
}

/// Lists a collection such as `services`, with `KEY=VALUE` filters.
pub(crate) async fn list(
    session: &Session,
    collection: &str,
    conditions: &[String],
) -> Result<Vec<Value>> {
    let status = if collection == "services" { "true" } else { "" };
    let path =
        format!("/{collection}{}", query(&[("filters", &filters(conditions)), ("status", status)]));
    Ok(session.client().get::<Option<_>>(&path).await?.unwrap_or_default())
}

pub(crate) async fn get(session: &Session, collection: &str, name: &str) -> Result<Value> {
    Ok(session.client().get(&format!("/{collection}/{}", segment(name))).await?)
}

/// Posts a document, and returns the answer, which may be empty.
pub(crate) async fn post(
    session: &Session,
    path: &str,
    body: &Value,
    auth: Option<String>,
) -> Result<Value> {
    let headers = Vec::from_iter(auth.map(|value| ("X-Registry-Auth", value)));
    let bytes = session.client().fetch(Method::POST, path, &headers, Payload::json(body)?).await?;
    Ok(serde_json::from_slice(&bytes).unwrap_or_default())
}

/// Returns the path that updates an object at the version that was read.
pub(crate) fn update_path(collection: &str, object: &Value) -> String {
    format!("/{collection}/{}/update?version={}", object["ID"].text(), object["Version"]["Index"])
}

pub(crate) async fn delete(
    session: &Session,
    collection: &str,
    name: &str,
    parameters: &str,
) -> Result<()> {
    let path = format!("/{collection}/{}{parameters}", segment(name));
    Ok(session.client().call(Method::DELETE, &path, Payload::Empty).await?)
}

/// Deletes each operand and prints its name. A failure does not stop the others.
pub(crate) async fn remove(session: Session, flags: Parsed, collection: &str) -> Result<i32> {
    let mut code = 0;
    for name in &flags.operands {
        match delete(&session, collection, name, if flags.on("force") { "?force=1" } else { "" })
            .await
        {
            Ok(()) => say(name)?,
            Err(error) => code = report(&error),
        }
    }
    Ok(code)
}

/// Prints the named objects as documents, through a template, or with `pretty`.
pub(crate) async fn inspect(
    session: &Session,
    flags: &Parsed,
    collection: &str,
    names: &[String],
    pretty: fn(&Value) -> String,
) -> Result<i32> {
    let is_pretty = flags.on("pretty") || flags.get("format") == Some("pretty");
    if flags.on("pretty") && flags.given("format") {
        return Err(anyhow!("--format is incompatible with human friendly format"));
    }
    let mut documents = Vec::new();
    let mut problems = Vec::new();
    let is_service = collection == "services";
    for name in names {
        let parameters = if is_service { "?insertDefaults=true" } else { "" };
        let path = format!("/{collection}/{}{parameters}", segment(name));
        match session.client().get::<Box<RawValue>>(&path).await {
            Ok(document) if is_pretty => {
                write!(stdout(), "{}", pretty(&serde_json::from_str(document.get())?))?
            }
            Ok(document) => documents.push(document),
            Err(error) if is_service && error.is_not_found() => {
                problems.push(format!("Error: no such service: {name}"))
            }
            Err(error) => problems.push(isopod_base::chain(&error).to_string()),
        }
    }
    let format = if is_pretty { Some("{{.}}") } else { flags.get("format") };
    session.print_inspected(documents, problems, format)
}

/// Prints rows as `--quiet`, `--format` and `--output` say.
pub(crate) fn print_table(flags: &Parsed, columns: &Columns, rows: Vec<Value>) -> Result<i32> {
    let listing = if flags.on("quiet") && flags.get("format").is_none_or(|format| format == "table")
    {
        Listing::Template("{{.ID}}".to_owned())
    } else {
        Listing::from_flags(flags, columns.table)?
    };
    let rows: Vec<_> = rows.into_iter().map(serde_json::from_value).collect::<Result<_, _>>()?;
    print_rows(columns, &listing, &rows)?;
    Ok(0)
}

/// Returns a key by which `web.2` sorts before `web.10`.
pub(crate) fn natural_order(name: &str) -> String {
    let runs = name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
    let pad = |run: &[u8]| match String::from_utf8_lossy(run) {
        digits if run[0].is_ascii_digit() => format!("{digits:0>20}"),
        other => other.into_owned(),
    };
    runs.map(pad).collect()
}

/// Returns `3 minutes ago` for an API time.
pub(crate) fn age(time: &Value) -> String {
    Timestamp::parse(time.text()).map(ago).unwrap_or_default()
}

/// Adds `KEY[=VALUE]` entries to a map.
pub(crate) fn add_pairs(map: &mut Value, entries: &[String]) {
    for entry in entries {
        let (key, value) = entry.split_once('=').unwrap_or((entry, ""));
        map[key] = value.into();
    }
}

/// Reads a file, or standard input for `-`.
pub(crate) fn read_input(path: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match path {
        "-" => std::io::copy(&mut std::io::stdin(), &mut bytes),
        _ => std::fs::File::open(path).and_then(|mut file| std::io::copy(&mut file, &mut bytes)),
    }
    .with_context(|| format!("cannot read {path}"))?;
    Ok(bytes)
}

pub(crate) fn say(line: impl Display) -> Result<()> {
    Ok(writeln!(stdout(), "{line}")?)
}

pub(crate) fn notice(line: impl Display) {
    // A closed stream must not interrupt a change of the swarm.
    writeln!(stderr(), "{line}").ok();
}

/// Prints an error, and returns the exit code for it.
pub(crate) fn report(error: &anyhow::Error) -> i32 {
    notice(isopod_base::chain(error.as_ref()));
    1
}
