//! `compose config` and `compose ls`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_commands::flags::{PROJECT, lookup};
use isopod_compose::{Project, config_hash, find_variables, labels};
use isopod_compose_executor::ProjectLookup;
use isopod_docker_cli::args::{Flag, Parsed, boolean, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::identity::{compose_tag, compose_version, compose_version_line};
use isopod_docker_cli::output::{align, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_types::Filters;

use super::console::warn;
use super::project::{find, recorded};

static FLAGS: &[Flag] = &[
    text("format", ' ', "Output format: yaml or json").default("yaml"),
    text("output", 'o', "Write to a file"),
    text("hash", ' ', "Print the configuration hashes of the listed services, or * for all"),
    boolean("services", ' ', "Print service names"),
    boolean("volumes", ' ', "Print volume names"),
    boolean("networks", ' ', "Print network names"),
    boolean("models", ' ', "Print the references of models"),
    boolean("profiles", ' ', "Print profile names"),
    boolean("images", ' ', "Print image names"),
    boolean("environment", ' ', "Print the environment used for interpolation"),
    boolean("quiet", 'q', "Validate without printing"),
    boolean("no-interpolate", ' ', "Do not interpolate variables"),
    boolean("no-consistency", ' ', "Do not check references between services and resources"),
    boolean("no-env-resolution", ' ', "Do not read the env_file of services"),
    boolean("no-normalize", ' ', "Ignored: the output is always in long form"),
    boolean("no-path-resolution", ' ', "Do not make paths absolute"),
    boolean("resolve-image-digests", ' ', "Pin each image to its digest in the registry"),
    boolean("variables", ' ', "Print the variables that the files refer to, with their defaults"),
];

pub(super) static CONFIG: Command = Command {
    names: &["compose config", "compose convert"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Validate the compose files and print the resolved project",
    examples: &[
        ("compose config", "Print the whole project"),
        ("compose config -q", "Validate only"),
    ],
    flags: &[FLAGS, PROJECT],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(async move { config(&session, &flags).await }),
    ..Command::DEFAULT
};

static LIST_FLAGS: &[Flag] = &[
    boolean("all", 'a', "Show stopped projects too"),
    typed("filter", ' ', "filter", "Filter the list: name=TEXT"),
    text("format", ' ', "Output format: table or json"),
    text("host", 'H', "Engine to connect to, such as ssh://USER@HOST"),
    text("output", 'o', "Same as --format"),
    boolean("quiet", 'q', "Print names only"),
];

pub(super) static LIST: Command = Command {
    names: &["compose ls"],
    usage: "[OPTIONS]",
    summary: "List projects",
    examples: &[("compose ls", "List running projects")],
    flags: &[LIST_FLAGS],
    operands: Operands::None,
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

static VERSION_FLAGS: &[Flag] = &[
    text("format", 'f', "Output format: pretty or json").default("pretty"),
    boolean("short", ' ', "Print the version number only"),
];

pub(super) static VERSION: Command = Command {
    names: &["compose version"],
    usage: "[OPTIONS]",
    summary: "Show the version",
    examples: &[("compose version --short", "Print the version number")],
    flags: &[VERSION_FLAGS],
    operands: Operands::None,
    run: |_, flags| Box::pin(async move { version(&flags) }),
    ..Command::DEFAULT
};

fn version(flags: &Parsed) -> Result<i32> {
    let text = match flags.get("format") {
        _ if flags.on("short") => compose_version().to_owned(),
        Some("json") => serde_json::json!({ "version": compose_tag() }).to_string(),
        _ => compose_version_line(),
    };
    writeln!(stdout(), "{text}").context("write to standard output")?;
    Ok(0)
}

async fn config(session: &Session, flags: &Parsed) -> Result<i32> {
    let project = load(session, flags).await?;
    if flags.on("quiet") {
        return Ok(0);
    }

    let text = match (listed_lines(&project, flags), flags.get("format").unwrap_or("yaml")) {
        (Some(lines), _) => lines.iter().map(|line| format!("{line}\n")).collect(),
        (None, format) if flags.on("variables") => {
            variables(&project, Some(format).filter(|_| flags.given("format")))?
        }
        (None, "yaml") => project.to_yaml(),
        (None, "json") => format!("{:#}\n", project.to_json()),
        (None, other) => bail!("invalid --format {other:?}: expected yaml or json"),
    };
    match flags.get("output") {
        Some(path) => std::fs::write(path, text).with_context(|| format!("write {path}"))?,
        None => stdout().write_all(text.as_bytes()).context("write to standard output")?,
    }
    Ok(0)
}

/// Loads and validates the project, from its files or else from its containers.
async fn load(session: &Session, flags: &Parsed) -> Result<Project> {
    let lookup = config_lookup(flags);
    let (mut project, services) = match find(&lookup) {
        Ok(found) => found,
        Err(error) => {
            let (mut project, services) = recorded(session, error.into(), &flags.operands).await?;
            super::conceal::conceal(session, &mut project).await?;
            (project, services)
        }
    };

    // A dependency may hide in a variable, so a selection could leave out too much.
    match ["variables", "no-interpolate"].into_iter().find(|flag| flags.on(flag)) {
        _ if services.is_empty() => {}
        Some(flag) => warn(format!("service filtering is not applied when --{flag} is set")),
        None => project.select(&services),
    }
    if flags.on("resolve-image-digests") {
        super::digests::pin_images(session, &mut project).await?;
    }
    if !lookup.no_interpolate {
        isopod_compose_executor::routes::check(&project)?;
    }
    Ok(project)
}

/// Translates the flags that turn steps of loading off.
fn config_lookup(flags: &Parsed) -> ProjectLookup {
    let lists_names = ["services", "volumes", "networks", "models", "profiles", "images"]
        .iter()
        .any(|flag| flags.on(flag));

    let mut lookup = lookup(flags, &flags.operands);
    // Only the services that are hashed need their environment files.
    if let Some(names) = flags.get("hash").filter(|names| *names != "*") {
        lookup.operands.extend(names.split(',').map(str::to_owned));
    }
    lookup.no_interpolate = flags.on("no-interpolate") || flags.on("variables");
    lookup.skip.consistency = flags.on("no-consistency");
    lookup.skip.env_files = flags.on("no-env-resolution") || lists_names;
    lookup.skip.path_resolution = flags.on("no-path-resolution");
    lookup
}

/// Returns the list that a flag such as `--services` asks for in place of the project.
fn listed_lines(project: &Project, flags: &Parsed) -> Option<Vec<String>> {
    let lines = if flags.on("services") {
        project.services.keys().cloned().collect()
    } else if flags.on("volumes") {
        project.volumes.keys().cloned().collect()
    } else if flags.on("networks") {
        project.networks.keys().cloned().collect()
    } else if flags.on("models") {
        project.model_references().map(str::to_owned).collect()
    } else if flags.on("images") {
        let images = project.services.values().flat_map(|service| {
            let own = project.image_of(service);
            let hooks = service.hook_images().filter(|image| *image != own).map(str::to_owned);
            [vec![own.clone()], hooks.collect()].concat()
        });
        images.collect()
    } else if flags.on("environment") {
        project.environment.iter().map(|(name, value)| format!("{name}={value}")).collect()
    } else if flags.on("profiles") {
        let all = project.services.values().chain(project.disabled.values());
        BTreeSet::from_iter(all.flat_map(|service| service.words("profiles"))).into_iter().collect()
    } else {
        let names = Vec::from_iter(flags.get("hash")?.split(','));
        let services = project.services.values();
        let services = services.filter(|it| names == ["*"] || names.contains(&it.name.as_str()));
        services.map(|it| format!("{} {}", it.name, config_hash(project, it))).collect()
    };
    Some(lines)
}

/// An entry of `config --variables --format json`.
#[derive(serde::Serialize)]
#[serde(rename_all = "PascalCase")]
struct VariableDocument<'a> {
    name: &'a str,
    default_value: &'a str,
    presence_value: &'a str,
    required: bool,
}

/// Lists the variables of a project that was loaded without interpolation. The default is a table.
fn variables(project: &Project, format: Option<&str>) -> Result<String> {
    let mut found = BTreeMap::new();
    let mut pending = vec![project.to_json()];
    pending.extend(project.disabled.values().map(|service| service.node.to_json()));
    while let Some(value) = pending.pop() {
        match value {
            serde_json::Value::String(text) => find_variables(&text, &mut found),
            serde_json::Value::Array(items) => pending.extend(items),
            serde_json::Value::Object(entries) => pending.extend(entries.into_values()),
            _ => {}
        }
    }

    let documents = BTreeMap::from_iter(found.iter().map(|(name, variable)| {
        let document = VariableDocument {
            name,
            default_value: &variable.default,
            presence_value: &variable.alternate,
            required: variable.required,
        };
        (name, document)
    }));
    match format {
        Some("json") => {
            let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
            let mut serializer = serde_json::Serializer::with_formatter(Vec::new(), formatter);
            serde::Serialize::serialize(&documents, &mut serializer)?;
            Ok(String::from_utf8(serializer.into_inner())? + "\n")
        }
        Some("yaml") => Ok(documents.values().map(VariableDocument::to_yaml).collect()),
        None | Some("table") => {
            let rows = documents.values().map(|document| {
                let VariableDocument { name, default_value, presence_value, required } = document;
                format!("{name}\t{required}\t{default_value}\t{presence_value}\n")
            });
            let titles = "NAME\tREQUIRED\tDEFAULT VALUE\tALTERNATE VALUE\n";
            Ok(align(&format!("{titles}{}", String::from_iter(rows))))
        }
        Some(other) => bail!("invalid --format {other:?}: expected table, yaml or json"),
    }
}

impl VariableDocument<'_> {
    /// Returns the entry with the keys and the indentation of docker compose.
    fn to_yaml(&self) -> String {
        let Self { name, default_value, presence_value, required } = self;
        // A JSON string is valid YAML. A name needs quotes only if YAML would read a boolean or null.
        let quote = |text: &str| serde_json::Value::from(text).to_string();
        let words = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
        let is_word = words.iter().any(|word| name.eq_ignore_ascii_case(word));
        let name = if is_word { quote(name) } else { (*name).to_owned() };
        format!(
            "{name}:\n    name: {name}\n    defaultvalue: {}\n    presencevalue: {}\n    required: {required}\n",
            quote(default_value),
            quote(presence_value)
        )
    }
}

/// A row of `compose ls`.
#[derive(Default)]
struct Listed {
    /// The number of containers in each state.
    states: BTreeMap<String, usize>,
    config_files: String,
}

impl Listed {
    fn is_up(&self) -> bool {
        ["running", "paused", "restarting"].iter().any(|state| self.states.contains_key(*state))
    }

    fn status(&self) -> String {
        let counts = self.states.iter().map(|(state, count)| format!("{state}({count})"));
        Vec::from_iter(counts).join(", ")
    }
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let mut filters = Filters::default();
    filters.add("label", labels::PROJECT);
    let mut projects = BTreeMap::<String, Listed>::new();
    for container in session.client.containers().list(true, &filters).await? {
        let label = |name: &str| container.labels.get(name).cloned().unwrap_or_default();
        let project = projects.entry(label(labels::PROJECT)).or_default();
        *project.states.entry(container.state.clone()).or_default() += 1;
        project.config_files = label(labels::CONFIG_FILES);
    }

    projects.retain(|_, project| flags.on("all") || project.is_up());
    for filter in flags.list("filter") {
        match filter.split_once('=') {
            Some(("name", text)) => projects.retain(|name, _| name.contains(text)),
            _ => bail!("invalid filter {filter:?}: expected name=TEXT"),
        }
    }

    let rows = projects.iter().map(|(name, it)| (name, it.status(), &it.config_files));
    let text = match flags.get("format").or(flags.get("output")) {
        _ if flags.on("quiet") => projects.keys().map(|name| format!("{name}\n")).collect(),
        Some("json") => {
            let all = rows.map(|(name, status, files)| {
                serde_json::json!({ "Name": name, "Status": status, "ConfigFiles": files })
            });
            format!("{}\n", serde_json::Value::from_iter(all))
        }
        None | Some("table") => {
            let mut text = "NAME\tSTATUS\tCONFIG FILES\n".to_owned();
            text.extend(rows.map(|(name, status, files)| format!("{name}\t{status}\t{files}\n")));
            align(&text)
        }
        Some(other) => bail!("invalid --format {other:?}: expected table or json"),
    };
    stdout().write_all(text.as_bytes()).context("write to standard output")?;
    Ok(0)
}
