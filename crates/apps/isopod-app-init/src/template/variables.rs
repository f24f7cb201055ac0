//! Puts a template's variables in their places: plain settings into `.env`, and those that are made
//! of other variables into the compose file.
//!
//! `.env` cannot hold the second kind. It is read to find the project's name, and so before the
//! stored variables are known.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use isopod_compose::find_variables;

use super::Template;
use super::tree::{self, children, entry};
use crate::generate::pattern;

/// Names that a shell has, and would override, or that steer the tools themselves.
const RESERVED: &str =
    "^(?:COMPOSE_.*|DOCKER_.*|ISOPOD_.*|HOME|HOSTNAME|LANG|LANGUAGE|PATH|PWD|SHELL|USER|USERNAME)$";
const PROFILES: &str = "COMPOSE_PROFILES";
const NESTING_MAX: usize = 16;
/// The most that all variables may add to the compose file.
const EXPANSION_BYTES_MAX: usize = 4 << 20;

/// The ways in which a compose file refers to a variable.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) lacks_default: bool,
    pub(super) is_required: bool,
}

/// A `$NAME` or a `${NAME…}`.
struct Reference<'a> {
    name: &'a str,
    /// The text after the name, such as `:-default`.
    modifier: &'a str,
}

/// The state of putting values into the compose file.
struct Inliner<'a> {
    values: &'a BTreeMap<String, String>,
    secrets: &'a BTreeMap<String, String>,
    /// The variables whose values are being rewritten.
    open: Vec<String>,
    spent_bytes: usize,
}

impl Template {
    /// Returns the variables that the compose file refers to.
    pub(super) fn variables(&mut self) -> BTreeMap<String, Usage> {
        let mut all = BTreeMap::new();
        tree::for_each_string(&mut self.compose, &mut |text| note_usage(text, &mut all));
        for (_, service) in children(&mut self.compose, "services") {
            for (name, _) in
                children(service, "environment").into_iter().filter(|it| it.1.is_null())
            {
                all.entry(name).or_default();
            }
        }
        for section in ["configs", "secrets"] {
            for (_, definition) in children(&mut self.compose, section) {
                if let Some(name) = definition.get("environment") {
                    all.entry(tree::text(name)).or_default();
                }
            }
        }
        all
    }

    /// Rewrites the compose file, and returns the text of `.env`.
    pub(super) fn place_variables(&mut self) -> Result<String> {
        let reserved = pattern(RESERVED);
        let is_setting = |(name, value): &(String, String)| {
            let mut used = BTreeMap::new();
            find_variables(value, &mut used);
            let is_reserved = reserved.is_match(name) && name != PROFILES;
            used.is_empty() && !is_reserved && !value.contains(['\'', '\\'])
        };
        let (settings, inlined): (BTreeMap<_, _>, BTreeMap<_, _>) =
            std::mem::take(&mut self.values).into_iter().partition(is_setting);
        self.spell_out_environments(&inlined)?;

        let mut inliner =
            Inliner { values: &inlined, secrets: &self.secrets, open: Vec::new(), spent_bytes: 0 };
        tree::for_each_string(&mut self.compose, &mut |text| *text = inliner.rewrite(text));
        ensure!(
            inliner.spent_bytes <= EXPANSION_BYTES_MAX,
            "its variables expand to more than 4 MiB"
        );

        let mut text =
            "# The template's settings. A stored variable of the same name wins.\n".to_owned();
        let plain = pattern(r"^[\w./:@,+=-]*$");
        let valid_name = pattern(r"^[A-Za-z_][\w.-]*$");
        for (name, value) in &settings {
            ensure!(valid_name.is_match(name), "{name:?} is not a variable's name");
            let value = value.replace("$$", "$");
            let quote = if plain.is_match(&value) { "" } else { "'" };
            text += &format!("{name}={quote}{value}{quote}\n");
        }

        let variables = self.variables();
        self.secrets.retain(|name, _| variables.contains_key(name));
        for (name, usage) in variables {
            let setting = settings.get(&name);
            let is_secret = self.secrets.contains_key(&name);
            let is_open = setting.is_none() && !is_secret;
            if usage.is_required && !is_secret && setting.is_none_or(String::is_empty) {
                self.required.push(name);
            } else if is_open && usage.lacks_default && !reserved.is_match(&name) {
                text += &format!("{name}=\n");
            }
        }

        let empty_secret = pattern(r"(?m)^(\w*(?:PASSWORD|SECRET)\w*)=$");
        let empty = Vec::from_iter(empty_secret.captures_iter(&text).map(|it| it[1].to_owned()));
        if !empty.is_empty() {
            self.notes.push(format!(
                "store those that you need, or they stay empty: {}",
                empty.join(", ")
            ));
        }
        Ok(text)
    }

    /// Names each value that `.env` will lack in the services that would have it from there.
    fn spell_out_environments(&mut self, inlined: &BTreeMap<String, String>) -> Result<()> {
        // A secret or a config names its variable, so it gets the generated one behind that name.
        for section in ["configs", "secrets"] {
            for (_, definition) in children(&mut self.compose, section) {
                let value = definition.get("environment").and_then(|it| inlined.get(it.as_str()?));
                let name = value.and_then(|it| it.strip_prefix("${")?.strip_suffix('}'));
                if let Some(name) = name.filter(|name| self.secrets.contains_key(*name)) {
                    *entry(definition, "environment") = name.into();
                }
            }
        }

        for (service_name, service) in children(&mut self.compose, "services") {
            for (name, value) in children(service, "environment") {
                if value.is_null()
                    && (inlined.contains_key(&name) || self.secrets.contains_key(&name))
                {
                    *value = format!("${{{name}}}").as_str().into();
                }
            }

            for file in tree::take_items(service, "env_file") {
                let path = tree::text(file.get("path").unwrap_or(&file));
                if isopod_base::path::clean(&path) != ".env" {
                    bail!("{service_name} reads the file {path}, which the template does not have");
                }
                tree::push(service, "env_file", file);
                for name in inlined
                    .keys()
                    .chain(self.secrets.keys().filter(|it| it.starts_with("SERVICE_")))
                {
                    let environment = entry(service, "environment");
                    if environment.get(name).is_none() {
                        *entry(environment, name) = format!("${{{name}}}").as_str().into();
                    }
                }
            }
        }
        Ok(())
    }
}

impl Inliner<'_> {
    fn rewrite(&mut self, text: &str) -> String {
        replace_references(text, &mut |Reference { name, modifier }| {
            // Without its secret a database must not start, and least of all with a default.
            if self.secrets.contains_key(name) {
                return Some(format!("${{{name}:?}}"));
            }
            let may_expand = self.open.len() < NESTING_MAX
                && self.spent_bytes <= EXPANSION_BYTES_MAX
                && !self.open.iter().any(|open| open == name);
            let Some(value) = self.values.get(name).filter(|_| may_expand) else {
                let has_nested = modifier.contains('$');
                return has_nested.then(|| format!("${{{name}{}}}", self.rewrite(modifier)));
            };

            self.open.push(name.to_owned());
            let alternative = modifier.trim_start_matches(':').strip_prefix('+');
            let value = self.rewrite(alternative.unwrap_or(value));
            self.open.pop();
            self.spent_bytes += value.len() + 1;
            Some(value)
        })
    }
}

fn note_usage(text: &str, all: &mut BTreeMap<String, Usage>) {
    replace_references(text, &mut |Reference { name, modifier }| {
        let usage = all.entry(name.to_owned()).or_default();
        usage.lacks_default |= modifier.is_empty();
        usage.is_required |= modifier.trim_start_matches(':').starts_with('?');
        note_usage(modifier, all);
        None
    });
}

/// Returns a text with each outermost reference replaced, unless `replace` returns `None` for it.
fn replace_references(
    text: &str,
    replace: &mut dyn FnMut(Reference<'_>) -> Option<String>,
) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some(start) = rest.find('$') {
        result += &rest[..start];
        let after = &rest[start + 1..];
        let (reference, length) = match parse_reference(after) {
            Some((reference, length)) => (Some(reference), length),
            None => (None, usize::from(after.starts_with('$'))),
        };
        let original = &rest[start..=start + length];
        result += reference.and_then(&mut *replace).as_deref().unwrap_or(original);
        rest = &after[length..];
    }
    result + rest
}

/// Parses what follows a dollar sign, and returns it with its length. Deeper nesting than Compose's
/// loader would accept is left for that to report.
fn parse_reference(text: &str) -> Option<(Reference<'_>, usize)> {
    let braced = text.strip_prefix('{');
    let inner = braced.unwrap_or(text);
    let name = inner.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()?;
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    if braced.is_none() {
        return Some((Reference { name, modifier: "" }, name.len()));
    }

    let mut depth = 1;
    for (index, character) in inner.char_indices() {
        match character {
            '{' if depth > 2 * NESTING_MAX => return None,
            '{' => depth += 1,
            '}' if depth > 1 => depth -= 1,
            '}' => {
                return Some((Reference { name, modifier: &inner[name.len()..index] }, index + 2));
            }
            _ => {}
        }
    }
    None
}
