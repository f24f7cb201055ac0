//! The findings about a repository, and the rendering of Go templates with them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anyhow::{Result, anyhow};
use isopod_template::{Function, Template, Value};
use regex_lite::Regex;
use serde::Serialize;

use super::rule::declared_names;
use super::table::PARTS;
use super::{pattern, shell};

/// The lines of a template that only steer it. They leave no empty line behind.
static CONTROL_LINE: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?m)^(\{\{(?:if|else|end|range)\b[^}\n]*\}\})\n"));

/// The findings about a repository. Templates see each field and each fact by its name.
#[derive(Clone, Default, Serialize)]
pub(super) struct Facts {
    /// An empty value counts as none.
    #[serde(flatten)]
    pub(super) values: BTreeMap<String, String>,
    #[serde(flatten)]
    pub(super) lists: BTreeMap<String, Vec<String>>,
    /// The variables of the program, in the syntax of compose files.
    pub(super) environment: BTreeMap<String, String>,
    /// The variables that the server generates.
    pub(super) passwords: Vec<String>,
    /// The path of each named volume.
    pub(super) volumes: BTreeMap<String, String>,
    /// The commands beside those in the facts `web` and `release`.
    pub(super) processes: BTreeMap<String, String>,
    /// The number of containers of each process that has not one.
    pub(super) replicas: BTreeMap<String, u32>,
    /// The part that each further file is made from, by the file's path.
    pub(super) files: BTreeMap<String, String>,
    pub(super) notes: Vec<String>,
}

/// A service that runs the repository's code.
#[derive(Serialize)]
struct Process<'a> {
    name: &'a str,
    /// Empty if the image's own command runs.
    command: &'a str,
    /// Text, since a template takes the number 0 for none.
    replicas: String,
    awaits_release: bool,
    starts_first: bool,
}

#[derive(Serialize)]
struct Data<'a> {
    #[serde(flatten)]
    facts: &'a Facts,
    services: Vec<Process<'a>>,
    /// All commands, one a line.
    commands: String,
    /// The variables as `NAME=VALUE`, for a step of the build that loads the program's settings.
    placeholders: Vec<String>,
}

impl Facts {
    /// Returns facts in which every name that a table has is empty, so that a mistyped one is an error.
    pub(super) fn new() -> Self {
        let mut facts = Self::default();
        let (values, lists) = declared_names();
        let given = ["language", "domain", "own_dockerfile", "web_command", "path", "it"];
        let values = values.iter().map(String::as_str).chain(given);
        facts.values.extend(values.map(|name| (name.to_owned(), String::new())));
        facts.lists.extend(lists.iter().map(|name| (name.clone(), Vec::new())));
        facts
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Sets a fact, unless it has a value. Earlier rules thus win.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        if !self.has(name) {
            self.replace(name, value);
        }
    }

    pub(super) fn replace(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_owned(), value.to_owned());
    }

    pub(super) fn mark(&mut self, name: &str) {
        self.replace(name, "true");
    }

    pub(super) fn render_part(&self, name: &str) -> Result<String> {
        let part = PARTS.iter().find(|(known, _)| *known == name);
        self.render(part.ok_or_else(|| anyhow!("there is no part {name}"))?.1)
    }

    pub(super) fn render(&self, template: &str) -> Result<String> {
        if !template.contains("{{") {
            return Ok(template.to_owned());
        }
        let part = on_text(|name| Ok(self.render_part(name)?.trim_end().to_owned()));
        let exec = on_text(|line| Ok(json_list(&shell::arguments(line))));
        let literal = on_text(|text| Ok(text.replace('$', "$$")));
        let scalar = on_text(|text| Ok(yaml_scalar(text)));
        let quote = on_text(|text| Ok(serde_json::to_string(text)?));
        let module = on_text(|path| Ok(python_module(path)));
        let directory = on_text(|path| Ok(path.rsplit_once('/').map_or(".", |it| it.0).to_owned()));
        let functions: [Function<'_>; 7] = [
            ("part", &part),
            ("exec", &exec),
            ("literal", &literal),
            ("scalar", &scalar),
            ("quote", &quote),
            ("module", &module),
            ("directory", &directory),
        ];

        // A checkout on Windows may have given the tables its own line endings.
        let template = template.replace('\r', "");
        let source = CONTROL_LINE.replace_all(&template, "$1");
        let data = serde_json::from_value(serde_json::to_value(self.data())?)?;
        Ok(Template::expand(&source, &data, "Facts", &functions)?)
    }

    fn data(&self) -> Data<'_> {
        let others = self.processes.iter().map(|(name, command)| (name.as_str(), command.as_str()));
        let release = self.has("release").then(|| ("release", self.get("release")));
        let others = Vec::from_iter(others.chain(release));

        let has_web = ["web", "site", "own_dockerfile"].iter().any(|name| self.has(name));
        let web = has_web.then(|| ("web", self.get("web_command")));
        let commands = [self.get("web")].into_iter().chain(others.iter().map(|it| it.1));
        let commands = Vec::from_iter(commands.filter(|it| !it.is_empty())).join("\n");

        // Two containers at once can share neither a published port nor an SQLite file.
        let may_have_sqlite = self.has("sqlite") || self.has("writes_data");
        let can_overlap = self.has("domain") && self.has("check") && !may_have_sqlite;
        let services = web.into_iter().chain(others).map(|(name, command)| Process {
            name,
            command,
            replicas: self.replicas.get(name).map(u32::to_string).unwrap_or_default(),
            awaits_release: release.is_some() && name != "release",
            starts_first: can_overlap && name == "web",
        });
        let placeholders = self.environment.iter().map(placeholder).collect();
        Data { facts: self, services: services.collect(), commands, placeholders }
    }
}

/// Returns an assignment for a shell, with `build` for each secret and for a value that needs quotes.
fn placeholder((name, value): (&String, &String)) -> String {
    static SECRET: LazyLock<Regex> = LazyLock::new(|| pattern(r"\$\{\w+:\?\}"));
    let value = SECRET.replace_all(value, "build");
    let is_plain = value.chars().all(|it| it.is_ascii_alphanumeric() || "_.:/@+-=?".contains(it));
    format!("{name}={}", if is_plain { &*value } else { "build" })
}

/// Makes a template's function of one that takes one text.
fn on_text(
    function: impl Fn(&str) -> Result<String>,
) -> impl Fn(&[Value]) -> Result<Value, String> {
    move |arguments| match arguments {
        [Value::Text(text)] => function(text).map(Value::Text).map_err(|it| format!("{it:#}")),
        _ => Err("expected one string".to_owned()),
    }
}

fn json_list(words: &[String]) -> String {
    let quoted = words.iter().map(|word| serde_json::Value::from(word.as_str()).to_string());
    format!("[{}]", Vec::from_iter(quoted).join(", "))
}

/// Returns a text as YAML of one line, in quotes unless every parser reads it as that text without.
pub(crate) fn yaml_scalar(text: &str) -> String {
    let emitted = isopod_yaml::emit(&text.into(), isopod_yaml::Style::default());
    if emitted.strip_suffix('\n') == Some(text) {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}

/// Returns the name under which Python imports a file. `src` is on the module path if it has packages.
fn python_module(path: &str) -> String {
    let path = path.trim_end_matches(".py").trim_end_matches("/__init__");
    let below_source = path.strip_prefix("src/").filter(|rest| rest.contains('/'));
    below_source.unwrap_or(path).replace('/', ".")
}
