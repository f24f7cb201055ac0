//! Lists: rows as tables, as JSON lines, or through a template.

use std::io::Write;

use isopod_template::{Mode, Template, TemplateError, Value};
use serde::Serialize;

use super::{align, stdout};
use crate::{Flag, Parsed, text};

/// A failure to format or print output.
#[derive(Debug, thiserror::Error)]
pub enum OutputError {
    /// `-o` names an unknown format.
    #[error("invalid output {0:?}: expected json or table")]
    Format(String),
    /// The template has a syntax error.
    #[error("failed to parse template: {0}")]
    Parse(TemplateError),
    /// The template does not fit the data.
    #[error("failed to execute template: {0}")]
    Execute(TemplateError),
    /// A value has no JSON form.
    #[error("encode as JSON")]
    Encode(#[source] serde_json::Error),
    /// Standard output is closed or full.
    #[error("write to standard output")]
    Write(#[source] std::io::Error),
}

type Result<T> = std::result::Result<T, OutputError>;

/// The flags of every list.
pub const fn format_flags() -> [Flag; 2] {
    [
        text(
            "format",
            ' ',
            "Output format:\n'table': a table with column headers (default)\n'table TEMPLATE': a \
             table from a Go template\n'json': one JSON document per line\n'TEMPLATE': a Go \
             template",
        ),
        text("output", 'o', "Output format: json or table"),
    ]
}

/// A kind of list: its columns and how it looks when nothing is said.
pub struct Columns {
    /// The name of a row in error messages.
    pub type_name: &'static str,
    /// Names of the columns in templates, and their titles.
    pub titles: &'static [(&'static str, &'static str)],
    /// The template of the table when none is given.
    pub table: &'static str,
}

/// How a list is to be printed.
pub enum Listing {
    /// A table of this template.
    Table(String),
    /// JSON documents.
    Json,
    /// A template for each row.
    Template(String),
}

impl Listing {
    /// From the flags; `table` is the table's template when none is given.
    pub fn from_flags(flags: &Parsed, table: &str) -> Result<Self> {
        let format = match (flags.get("format"), flags.get("output")) {
            (Some(format), _) => format,
            (None, Some(format @ ("json" | "table"))) => format,
            (None, Some(other)) => return Err(OutputError::Format(other.to_owned())),
            (None, None) => "table",
        };
        // In a shell's single quotes, these are two characters each.
        let format = format.replace("\\t", "\t").replace("\\n", "\n");
        Ok(match format.as_str() {
            "table" | "" => Self::Table(table.to_owned()),
            "json" => Self::Json,
            format => {
                match format.strip_prefix("table").filter(|rest| rest.starts_with([' ', '\t'])) {
                    Some(template) => Self::Table(template.trim().to_owned()),
                    None => Self::Template(format.to_owned()),
                }
            }
        })
    }

    /// Whether its template shows `field`, by itself or with all others.
    pub fn uses(&self, field: &str) -> bool {
        match self {
            Self::Table(template) | Self::Template(template) => {
                template.contains(field) || template.contains("json .")
            }
            Self::Json => false,
        }
    }
}

fn parse(template: &str) -> Result<Template> {
    Template::parse(template).map_err(OutputError::Parse)
}

/// Prints rows in a given way.
pub fn print_rows(columns: &Columns, listing: &Listing, rows: &[Value]) -> Result<()> {
    let text = render(columns, listing, rows)?;
    stdout().write_all(text.as_bytes()).map_err(OutputError::Write)
}

/// Reports whether `--output` or `--format` asks for JSON, in a command that has no templates.
pub fn wants_json(flags: &crate::Parsed) -> Result<bool> {
    match flags.get("output").or(flags.get("format")) {
        None | Some("" | "table" | "text") => Ok(false),
        Some("json") => Ok(true),
        Some(other) => Err(OutputError::Format(other.to_owned())),
    }
}

/// Prints one indented JSON document, for `-o json`.
pub fn print_json(value: &impl Serialize) -> Result<()> {
    let text = serde_json::to_string_pretty(value).map_err(OutputError::Encode)?;
    writeln!(stdout(), "{text}").map_err(OutputError::Write)
}

/// Tries a listing on one row without printing it.
pub fn check_rows(columns: &Columns, listing: &Listing, row: &Value) -> Result<()> {
    render(columns, listing, std::slice::from_ref(row)).map(|_| ())
}

/// Renders rows in a given way.
fn render(columns: &Columns, listing: &Listing, rows: &[Value]) -> Result<String> {
    let run = |template: &Template, row: &Value, mode| {
        template.render(row, columns.type_name, mode).map_err(OutputError::Execute)
    };
    let mut out = String::new();
    match listing {
        Listing::Json => {
            for row in rows {
                // Go's encoder escapes these three, and writes members sorted by name.
                let members = row.sorted_members();
                let sorted = Value::Map(
                    members
                        .into_iter()
                        .map(|(key, value)| (key.to_owned(), value.clone()))
                        .collect(),
                );
                let text = serde_json::to_string(&sorted).map_err(OutputError::Encode)?;
                for c in text.chars() {
                    match c {
                        '<' => out.push_str("\\u003c"),
                        '>' => out.push_str("\\u003e"),
                        '&' => out.push_str("\\u0026"),
                        c => out.push(c),
                    }
                }
                out.push('\n');
            }
        }
        Listing::Template(template) => {
            let template = parse(template)?;
            for row in rows {
                out.push_str(&run(&template, row, Mode::Data)?);
                out.push('\n');
            }
        }
        Listing::Table(template) => {
            let template = parse(template)?;
            let titles = columns
                .titles
                .iter()
                .map(|(name, title)| ((*name).to_owned(), Value::text(*title)))
                .chain([("Label".to_owned(), Value::Lookup(vec![]))])
                .collect();
            let mut table = run(&template, &Value::Map(titles), Mode::Titles)?;
            table.push('\n');
            for row in rows {
                table.push_str(&run(&template, row, Mode::Data)?);
                table.push('\n');
            }
            out = align(&table);
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: Columns = Columns {
        type_name: "*formatter.TestContext",
        titles: &[("ID", "CONTAINER ID"), ("Names", "NAMES")],
        table: "{{.ID}}\t{{.Names}}",
    };

    fn rows() -> Vec<Value> {
        [("1", "web"), ("2", "a<b")]
            .into_iter()
            .map(|(id, name)| {
                Value::Map(vec![
                    ("Names".into(), Value::text(name)),
                    ("ID".into(), Value::text(id)),
                    ("Label".into(), Value::Lookup(vec![("x".into(), Value::text("y"))])),
                ])
            })
            .collect()
    }

    fn check(listing: Listing, expected: &str) {
        let text = render(&COLUMNS, &listing, &rows()).unwrap_or_else(|error| error.to_string());
        assert_eq!(text, expected);
    }

    #[test]
    fn the_three_ways() {
        check(
            Listing::Table(COLUMNS.table.into()),
            "CONTAINER ID   NAMES\n1              web\n2              a<b\n",
        );
        check(
            Listing::Json,
            "{\"ID\":\"1\",\"Names\":\"web\"}\n{\"ID\":\"2\",\"Names\":\"a\\u003cb\"}\n",
        );
        check(Listing::Template("{{.Names}}!".into()), "web!\na<b!\n");
        check(
            Listing::Table("{{upper .Names}}\t{{.Label \"x\"}}".into()),
            "NAMES     x\nWEB       y\nA<B       y\n",
        );
        check(
            Listing::Template("{{.Foo}}".into()),
            "failed to execute template: template: :1:2: executing \"\" at <.Foo>: \
             can't evaluate field Foo in type *formatter.TestContext",
        );
        check(
            Listing::Template("{{.ID".into()),
            "failed to parse template: template: :1: unclosed action",
        );
    }
}
