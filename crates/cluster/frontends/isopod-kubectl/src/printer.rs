//! The formats of `-o` that print objects, and `--sort-by`.

use std::io::Write;

use anyhow::{Context, Result, bail};
use isopod_command::Parsed;
use isopod_command::output::{sanitize, stdout};
use isopod_kube_schema::Quantity;
use isopod_template::Mode;
use serde_json::{Value, json};

use crate::get::{encode, table};
use crate::say;
use crate::session::Target;
use isopod_kube_kinds::json_path::{Path, Template, display};

pub(crate) enum Printer {
    Name,
    /// `json` or `yaml`, and whether `managedFields` are shown.
    Document(String, bool),
    JsonPath(Template),
    GoTemplate(isopod_template::Template),
    /// The columns' titles and paths, and whether the titles are printed.
    Columns(Vec<(String, Path)>, bool),
}

impl Printer {
    /// Reads `-o`. Returns `None` for a command's own format.
    pub(crate) fn from_flags(flags: &Parsed) -> Result<Option<Self>> {
        let template = flags.get("template");
        let format = flags.get("output").or(template.map(|_| "go-template")).unwrap_or_default();
        let (name, text) = format.split_once('=').unwrap_or((format, template.unwrap_or_default()));
        let is_file = name.ends_with("-file");
        let (name, text) = match name.strip_suffix("-file") {
            Some(name) => (
                name,
                isopod_base::text::read(text).with_context(|| format!("cannot read {text:?}"))?,
            ),
            None => (name, text.to_owned()),
        };

        Ok(Some(match (name, text.as_str()) {
            ("" | "wide", "") => return Ok(None),
            ("name", "") => Self::Name,
            ("json" | "yaml", "") => {
                Self::Document(name.to_owned(), flags.on("show-managed-fields"))
            }
            (name @ ("jsonpath" | "go-template" | "custom-columns"), "") => {
                bail!("-o {name} needs a value: {name}=...")
            }
            ("jsonpath", text) => Self::JsonPath(Template::parse(text)?),
            ("go-template" | "template", text) => {
                Self::GoTemplate(isopod_template::Template::parse(text)?)
            }
            ("custom-columns", text) if is_file => {
                Self::Columns(columns_of_file(text)?, !flags.on("no-headers"))
            }
            ("custom-columns", text) => {
                let column = |spec: &str| {
                    let (title, path) = spec.split_once(':').with_context(|| {
                        format!("unexpected custom-columns spec: {spec}, expected <header>:<json-path-expr>")
                    })?;
                    Ok((title.to_owned(), Path::parse(path)?))
                };
                Self::Columns(
                    text.split(',').map(column).collect::<Result<_>>()?,
                    !flags.on("no-headers"),
                )
            }
            _ => bail!(
                "unable to match a printer suitable for the output format {format:?}, allowed formats are: \
                 custom-columns,custom-columns-file,go-template,go-template-file,json,jsonpath,\
                 jsonpath-file,name,wide,yaml"
            ),
        }))
    }

    /// Prints objects. Unless `is_single`, templates and documents see them as a List.
    pub(crate) fn print(&self, mut objects: Vec<(Target, Value)>, is_single: bool) -> Result<()> {
        let mut document = || {
            let mut items = Vec::from_iter(objects.drain(..).map(|(_, object)| object));
            for metadata in
                items.iter_mut().filter_map(|it| it.get_mut("metadata")?.as_object_mut())
            {
                if matches!(self, Self::Document(_, false)) {
                    metadata.remove("managedFields");
                }
            }
            match is_single {
                true => items.pop(),
                false => Some(
                    json!({"apiVersion": "v1", "kind": "List", "items": items, "metadata": {"resourceVersion": ""}}),
                ),
            }
        };
        let text = match self {
            Self::Document(format, _) => {
                document().map(|it| encode(&it, format)).transpose()?.map(|it| it + "\n")
            }
            Self::JsonPath(template) => document().map(|it| template.render(&it)),
            Self::GoTemplate(template) => match document() {
                Some(it) => Some(template.render(&serde_json::from_value(it)?, "", Mode::Data)?),
                None => None,
            },
            Self::Name => return objects.iter().try_for_each(|(target, _)| say(target)),
            Self::Columns(columns, has_titles) => {
                Some(render_columns(columns, *has_titles, &objects))
            }
        };
        Ok(write!(stdout(), "{}", text.unwrap_or_default())?)
    }
}

/// Parses a line of titles and a line of paths.
fn columns_of_file(text: &str) -> Result<Vec<(String, Path)>> {
    let mut lines = text.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let (titles, paths) = lines.next().zip(lines.next()).context(
        "invalid template, missing spec line. Expected format is one line of space separated headers, one line of space separated column specs.",
    )?;
    if titles.len() != paths.len() {
        bail!(
            "number of headers ({}) and field specifications ({}) don't match",
            titles.len(),
            paths.len()
        );
    }
    let column = |(title, path): (&str, &str)| Ok((title.to_owned(), Path::parse(path)?));
    titles.into_iter().zip(paths).map(column).collect()
}

fn render_columns(
    columns: &[(String, Path)],
    has_titles: bool,
    objects: &[(Target, Value)],
) -> String {
    let row = |(_, object): &(Target, Value)| {
        let cell = |(_, path): &(String, Path)| match Vec::from_iter(
            path.select(object).into_iter().map(display),
        ) {
            values if values.is_empty() => "<none>".to_owned(),
            values => sanitize(&values.join(",").replace(['\n', '\t'], " ")),
        };
        Vec::from_iter(columns.iter().map(cell)).join("\t")
    };
    let titles = has_titles
        .then(|| Vec::from_iter(columns.iter().map(|(title, _)| title.as_str())).join("\t"));
    let lines = Vec::from_iter(titles.into_iter().chain(objects.iter().map(row)));
    if lines.is_empty() { String::new() } else { table(&lines) + "\n" }
}

/// Sorts by `--sort-by`: numbers and quantities by their value, the rest as text.
pub(crate) fn sort<T>(
    flags: &Parsed,
    items: &mut [T],
    object: impl Fn(&T) -> &Value,
) -> Result<()> {
    let Some(path) = flags.get("sort-by").map(Path::parse).transpose()? else { return Ok(()) };
    items.sort_by_cached_key(|item| {
        let text = path.select(object(item)).first().map(|value| display(value))?;
        Some((text.parse::<Quantity>().ok().map(|amount| amount.millis()), text))
    });
    Ok(())
}
