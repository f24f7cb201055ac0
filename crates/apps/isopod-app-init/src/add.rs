//! `--add`: puts a database into a compose file's text, and connects the services that it builds.
//!
//! As with an edit, the result counts only if parsing it shows exactly the intended changes.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::edit::{Edited, find_entry, indentation, line_ending, skip_own_comments};
use crate::generate::{Database, yaml_scalar};

/// An entry that the file is to get.
struct Insertion {
    /// The keys that lead to its collection, which may be missing too.
    parent: Vec<String>,
    /// Its lines, without indentation.
    text: String,
}

/// Returns the text with the database `name`, and adds to `notes` what it leaves to the user.
pub(crate) fn add(
    text: &str,
    name: &str,
    database: &Database,
    notes: &mut Vec<String>,
) -> Result<Edited> {
    let file: Value = isopod_yaml::from_str(text)?;
    for section in ["services", "volumes"] {
        ensure!(file[section].get(name).is_none(), "`{section}` has {name} already");
    }
    let insertions = plan(&file, name, database, notes);

    let mut expected = file;
    for insertion in &insertions {
        insertion.apply_to(&mut expected)?;
    }

    let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
    let mut difference = Vec::new();
    let by_hand = || {
        let entries = insertions.iter().map(|it| format!("{}:\n{}", it.parent.join("."), it.text));
        format!(
            "its layout does not allow it: add these by hand\n{}",
            Vec::from_iter(entries).join("\n")
        )
    };
    for insertion in &insertions {
        // Services that share a mapping by an anchor get the entry together.
        let present: Value = isopod_yaml::from_str(&join(&lines, "\n")).with_context(by_hand)?;
        let mut changed = present.clone();
        insertion.apply_to(&mut changed)?;
        if changed != present {
            difference.extend(insertion.write_into(&mut lines));
        }
    }

    let text = join(&lines, line_ending(text));
    let is_expected = isopod_yaml::from_str(&text).is_ok_and(|file: Value| file == expected);
    ensure!(is_expected, by_hand());
    Ok(Edited { text, difference })
}

fn plan(file: &Value, name: &str, database: &Database, notes: &mut Vec<String>) -> Vec<Insertion> {
    let mut insertions = Vec::new();
    let mut insert = |parent: &[&str], text: String| {
        let parent = parent.iter().map(|key| (*key).to_owned()).collect();
        insertions.push(Insertion { parent, text });
    };

    let services = file["services"].as_object().into_iter().flatten();
    let mut users = Vec::from_iter(services.filter(|(_, service)| service.get("build").is_some()));
    // An anchor comes before its aliases, and `init` puts it into `web`.
    users.sort_by_key(|(user, _)| *user != "web");
    if users.is_empty() {
        let variables = database.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let variables = Vec::from_iter(variables).join(" ");
        notes.push(format!("no service is built here: give those that use {name} {variables}"));
    }

    for (user, service) in users {
        let environment = &service["environment"];
        // Half of the variables would mix the present database with the new one.
        let present = database.environment.keys().find(|it| has_variable(environment, it));
        if let Some(present) = present {
            notes.push(format!("{user}: it has {present} already, and does not use {name} yet"));
            continue;
        }
        // The new entries would replace those of such a file, which may name the present database.
        if service.get("env_file").is_some() {
            let variables = Vec::from_iter(
                database.environment.iter().map(|(name, value)| format!("{name}={value}")),
            );
            notes.push(format!(
                "{user}: it has an env_file, and uses {name} once you give it {}",
                variables.join(" ")
            ));
            continue;
        }
        if service.get("networks").is_some() {
            notes.push(format!("{user}: it has networks, so put {name} into one of them"));
        }
        for (variable, value) in &database.environment {
            let entry = match environment {
                Value::Array(_) => format!("- {}", yaml_scalar(&format!("{variable}={value}"))),
                _ => format!("{variable}: {}", yaml_scalar(value)),
            };
            insert(&["services", user, "environment"], entry);
        }
        let entry = match service["depends_on"] {
            Value::Array(_) => format!("- {name}"),
            _ => format!("{name}: {{condition: service_healthy}}"),
        };
        insert(&["services", user, "depends_on"], entry);
    }

    let lines = database.service.lines().map(|line| line.strip_prefix("  ").unwrap_or(line));
    insert(&["services"], format!("\n{}", Vec::from_iter(lines).join("\n")));
    insert(&["volumes"], format!("{name}:"));
    for password in &database.passwords {
        insert(&["x-isopod", "generate"], format!("- {password}"));
    }
    insertions
}

fn has_variable(environment: &Value, name: &str) -> bool {
    let mut entries = environment.as_array().into_iter().flatten().filter_map(Value::as_str);
    environment.get(name).is_some() || entries.any(|entry| entry.split('=').next() == Some(name))
}

impl Insertion {
    /// Adds the entry to a parsed file, unless that has it.
    fn apply_to(&self, file: &mut Value) -> Result<()> {
        let wrong_type = || format!("{} has an unexpected type", self.parent.join("."));
        let mut collection = file;
        for key in &self.parent {
            ensure!(collection.is_object() || collection.is_null(), wrong_type());
            collection = &mut collection[key];
        }

        let entry: Value = isopod_yaml::from_str(&self.text)?;
        if collection.is_null() {
            *collection = if entry.is_array() { json!([]) } else { json!({}) };
        }
        match (collection, entry) {
            (Value::Object(fields), Value::Object(new)) => fields.extend(new),
            (Value::Array(items), Value::Array(mut new)) => {
                new.retain(|item| !items.contains(item));
                items.append(&mut new);
            }
            _ => anyhow::bail!(wrong_type()),
        }
        Ok(())
    }

    /// Adds the entry's lines at the end of its collection, and returns them, each after `+`.
    fn write_into(&self, lines: &mut Vec<String>) -> Vec<String> {
        let mut body = 0..lines.len();
        let mut depth = 0;
        let mut missing = self.parent.as_slice();
        while let Some(entry) = missing.first().and_then(|key| find_entry(lines, body.clone(), key))
        {
            body = entry.start + 1..entry.end;
            let inner = lines[body.clone()].iter().find_map(|line| indentation(line));
            depth = inner.unwrap_or(depth + 2);
            missing = &missing[1..];
        }

        let mut new = Vec::new();
        let place = skip_own_comments(lines, body.end, depth);
        for key in missing {
            new.extend((depth == 0).then(String::new));
            new.push(format!("{:depth$}{key}:", ""));
            depth += 2;
        }
        new.extend(
            self.text.lines().map(|line| format!("{:depth$}{line}", "").trim_end().to_owned()),
        );

        let difference = new.iter().map(|line| format!("+{line}")).collect();
        lines.splice(place..place, new);
        difference
    }
}

fn join(lines: &[String], ending: &str) -> String {
    lines.iter().map(|line| format!("{line}{ending}")).collect()
}
