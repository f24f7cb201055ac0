//! Reads Heroku's descriptions of an application: `Procfile` and `app.json`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::facts::Facts;
use super::rule::push_new;
use super::{DATABASES, pattern};
use crate::repository::{Repository, text_of};

/// Parts of the names of add-ons, with the database that replaces each.
const ADD_ONS: [(&str, &str); 8] = [
    ("postgres", "postgres"),
    ("redis", "redis"),
    ("key-value", "redis"),
    ("maria", "mariadb"),
    ("mysql", "mysql"),
    ("jawsdb", "mysql"),
    ("cleardb", "mysql"),
    ("mongo", "mongo"),
];
/// The keys of app.json that only describe the application, or concern Heroku's own services.
const DESCRIPTIVE_KEYS: &str = "$schema description environments image keywords logo name repository stack success_url website";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Manifest {
    env: BTreeMap<String, Value>,
    addons: Vec<Value>,
    formation: Value,
    scripts: BTreeMap<String, Value>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// Adds the processes of the Procfile, if there is one.
pub(super) fn read_procfile(repository: &Repository, facts: &mut Facts) -> Result<()> {
    let form = pattern(r"^([A-Za-z0-9][\w-]*)\s*:\s*(\S.*)$");
    let text = repository.text("Procfile")?.unwrap_or_default();
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let place = format!("Procfile:{}", index + 1);
        let parts =
            form.captures(line).with_context(|| format!("{place}: expected NAME: COMMAND"))?;
        let name = parts[1].to_lowercase();
        let is_repeated = facts.processes.contains_key(&name)
            || matches!(&*name, "web" | "release") && facts.has(&name);
        ensure!(!is_repeated, "{place}: a second process named {name}");
        ensure!(!DATABASES.contains(&&*name), "{place}: {name} is a database's name: rename it");

        match name.as_str() {
            "web" | "release" => facts.set(&name, &parts[2]),
            // These are for a person to start, and would end at once without a terminal.
            "console" | "rake" => facts.notes.push(format!(
                "{place}: {name} is no service: run it with `isopod compose run web {}`",
                &parts[2]
            )),
            _ => drop(facts.processes.insert(name, parts[2].to_owned())),
        }
    }
    Ok(())
}

/// Adds the variables, databases and numbers of containers of app.json, if there is one.
pub(super) fn read_manifest(repository: &Repository, facts: &mut Facts) -> Result<()> {
    let document = repository.document("app.json")?;
    // Expo uses the same name for another format.
    if document.is_null() || document.get("expo").is_some() {
        return Ok(());
    }
    let Manifest { env, addons, formation, scripts, others } =
        serde_json::from_value(document).context("app.json")?;

    for (name, entry) in &env {
        read_variable(name, entry, facts).with_context(|| format!("app.json: env.{name}"))?;
    }
    for add_on in &addons {
        let plan = text_of(add_on.get("plan").unwrap_or(add_on));
        match ADD_ONS.iter().find(|(part, _)| plan.contains(part)) {
            Some((_, database)) => facts.mark(database),
            None => facts.notes.push(format!("app.json: nothing replaces the add-on {plan}")),
        }
    }
    read_formation(&formation, facts)?;

    for (name, script) in scripts {
        let command = text_of(script.get("command").unwrap_or(&script));
        facts.notes.push(match name.as_str() {
            "postdeploy" => format!(
                "app.json: after the first deployment, run `isopod compose run web {command}`"
            ),
            _ => format!("app.json: scripts.{name} does not run"),
        });
    }
    let is_descriptive = |key: &&String| DESCRIPTIVE_KEYS.split(' ').any(|it| it == *key);
    for key in others.keys().filter(|key| !is_descriptive(key)) {
        facts.notes.push(format!("app.json: `{key}` has no effect"));
    }
    Ok(())
}

fn read_variable(name: &str, entry: &Value, facts: &mut Facts) -> Result<()> {
    ensure!(pattern(r"^[A-Za-z_]\w*$").is_match(name), "expected a variable's name");
    let value = if entry.is_object() { &entry["value"] } else { entry };
    let value = Some(text_of(value)).filter(|text| !value.is_null() && !text.is_empty());

    let value = match (&entry["generator"], value) {
        (Value::Null, Some(value)) => value.replace('$', "$$"),
        (Value::Null, None) if !entry.is_object() || entry["required"] == false => return Ok(()),
        (Value::Null, None) => {
            facts
                .notes
                .push(format!("app.json requires {name}: `isopod env set --no-release {name}`"));
            format!("${{{name}:?}}")
        }
        (generator, _) if generator == "secret" => {
            push_new(&mut facts.passwords, name);
            format!("${{{name}:?}}")
        }
        (generator, _) => bail!("unknown generator {generator}: expected \"secret\""),
    };
    facts.environment.insert(name.to_owned(), value);
    Ok(())
}

/// Reads the mapping by process, or the list that the format had first.
fn read_formation(formation: &Value, facts: &mut Facts) -> Result<()> {
    let by_name = formation.as_object().into_iter().flatten().map(|(name, it)| (name.clone(), it));
    let listed = formation.as_array().into_iter().flatten().map(|it| (text_of(&it["process"]), it));
    for (name, entry) in by_name.chain(listed) {
        let Some(quantity) = entry.get("quantity") else { continue };
        let count: u32 = text_of(quantity)
            .parse()
            .with_context(|| format!("app.json: formation.{name}.quantity: expected a number"))?;
        if count != 1 {
            facts.replicas.insert(name, count);
        }
    }
    Ok(())
}
