//! `inspect`: whole documents, or a template over each.

use std::io::Write;

use anyhow::{Context, Result, anyhow};
use isopod_base::indent_json;
use serde_json::value::RawValue;

use super::{stderr, stdout, typed};
use crate::template::{Mode, Template, Value};

/// The result of a lookup: the documents, and a message for each missing name.
#[derive(Default)]
pub(crate) struct Lookup {
    /// The documents as the engine sent them.
    pub(crate) documents: Vec<Box<RawValue>>,
    /// The errors for the other names.
    pub(crate) problems: Vec<String>,
}

/// Prints what was found; the exit code tells whether all was.
pub(crate) fn print_found(found: &Lookup, format: Option<&str>) -> Result<i32> {
    let mut out = stdout();
    match format {
        None | Some("") => {
            let documents: Vec<&str> = found.documents.iter().map(|text| text.get()).collect();
            let text = format!("[{}]", documents.join(","));
            writeln!(out, "{}", indent_json(&text, "    ")).context("write to standard output")?;
        }
        Some("json") => {
            let documents: Vec<&str> =
                found.documents.iter().map(|text| text.get().trim()).collect();
            writeln!(out, "[{}]", documents.join(",")).context("write to standard output")?;
        }
        Some(source) => {
            let source = source.replace("\\t", "\t").replace("\\n", "\n");
            let template = Template::parse(&source)
                .map_err(|error| anyhow!("template parsing error: {error}"))?;
            for document in &found.documents {
                let mut value: Value = serde_json::from_str(document.get())
                    .context("the engine's answer is not JSON")?;
                typed::complete(&mut value);
                match template.render(&value, "", Mode::Data) {
                    Ok(text) => writeln!(out, "{text}").context("write to standard output")?,
                    Err(error) => {
                        writeln!(out).context("write to standard output")?;
                        return Err(anyhow!("template parsing error: {error}"));
                    }
                }
            }
        }
    }
    for problem in &found.problems {
        // A closed standard error leaves nowhere to report that.
        let _ = writeln!(stderr(), "{problem}");
    }
    Ok(i32::from(!found.problems.is_empty()))
}
