//! `env set`, `unset` and `ls`: the variables that a server stores for an application.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{PREVIEW_INFIX, Variable, VariableChanges, Variables};
use isopod_command::output::print_json;
use isopod_compose::{Kind, Node, Project};
use isopod_compose_executor::find_project;

use super::project::{PROJECT_WITH_SHORT_FORMS, lookup};
use super::pushed::{self, Source};
use super::{application, install, releases, up};
use crate::args::{Flag, Parsed, boolean, reparse, spell, text};
use crate::commands::{Command, Operands};
use crate::output::{ago, align, stderr, stdout};
use crate::session::Session;
use crate::terminal::stdin_is_terminal;

const INPUT_BYTES_MAX: u64 = 1 << 20;

static PREVIEWS: &[Flag] =
    &[boolean("previews", ' ', "Use the variables of the application's previews")];
static CHANGE_FLAGS: &[Flag] =
    &[boolean("no-release", ' ', "Only store the change, for the next deployment")];
static LIST_FLAGS: &[Flag] = &[text("output", 'o', "Output format: table or json")];

pub(super) static SET: Command = Command {
    names: &["env set"],
    usage: "[OPTIONS] [NAME]",
    summary: "Store a variable on the server, and release the change",
    details: "The value is standard input, without one line feed at its end. Without NAME, each line \
              is NAME=VALUE, taken literally. A stored variable wins over the shell, .env and \
              env_file, and is never printed. If the release fails, the change is undone.",
    examples: &[
        ("env set -p shop API_KEY <key.txt", "Set one variable"),
        ("env set -p shop --previews <preview.env", "Set several, for previews only"),
    ],
    flags: &[PREVIEWS, CHANGE_FLAGS, PROJECT_WITH_SHORT_FORMS],
    operands: Operands::AtMost(1),
    run: |session, flags| Box::pin(set(session, flags)),
    ..Command::DEFAULT
};

pub(super) static UNSET: Command = Command {
    names: &["env unset"],
    usage: "[OPTIONS] NAME...",
    summary: "Remove stored variables, and release the change",
    examples: &[("env unset -p shop API_KEY", "Remove one variable")],
    flags: &[PREVIEWS, CHANGE_FLAGS, PROJECT_WITH_SHORT_FORMS],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(unset(session, flags)),
    ..Command::DEFAULT
};

pub(super) static LIST: Command = Command {
    names: &["env ls", "env list"],
    usage: "[OPTIONS]",
    summary: "List the names of the stored variables",
    examples: &[("env ls -p shop", "Show which variables are set, and since when")],
    flags: &[PREVIEWS, LIST_FLAGS, PROJECT_WITH_SHORT_FORMS],
    operands: Operands::None,
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

/// The way in which a change reaches the application.
enum Release {
    /// It waits for the next deployment.
    Later,
    /// The version that runs was pushed to this machine, and is deployed again.
    Pushed(Source, pushed::Deployment),
    /// `up` runs on the project's files here, with the images that it has.
    FromFiles,
}

#[derive(serde::Serialize)]
struct Row<'a> {
    name: &'a str,
    changed: &'a str,
}

async fn set(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let values = read_values(flags.operands.first())?;
    let name = project_name(&flags)?;
    let stored = match fetch(&session, &name).await {
        Ok(variables) => chosen(variables, &flags),
        // This may be the first command that a new server gets.
        Err(error) => return Err(install::explain(&session, error).await),
    };

    let mut changes = BTreeMap::new();
    for (key, value) in values {
        if stored.get(&key).is_none_or(|old| old.value != value) {
            let revision = isopod_base::id::full()[..16].to_owned();
            changes
                .insert(key, Some(Variable { value, revision, time: Timestamp::now().rfc3339() }));
        }
    }
    change(&session, &flags, &name, changes).await
}

async fn unset(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let name = project_name(&flags)?;
    let stored = chosen(fetch(&session, &name).await?, &flags);
    for key in &flags.operands {
        ensure!(stored.contains_key(key), "{name} has no stored variable {key:?}");
    }
    let changes = flags.operands.iter().map(|key| (key.clone(), None)).collect();
    change(&session, &flags, &name, changes).await
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let stored = chosen(fetch(&session, &project_name(&flags)?).await?, &flags);
    let rows = stored.iter().map(|(name, variable)| Row { name, changed: &variable.time });
    match flags.get("output") {
        Some("json") => print_json(&Vec::from_iter(rows))?,
        None | Some("table") => {
            let age = |row: &Row<'_>| Timestamp::parse(row.changed).map(ago).unwrap_or_default();
            let lines = String::from_iter(rows.map(|row| format!("{}\t{}\n", row.name, age(&row))));
            write!(stdout(), "{}", align(&format!("NAME\tCHANGED\n{lines}")))?;
        }
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    }
    Ok(0)
}

async fn change(
    session: &Rc<Session>,
    flags: &Parsed,
    name: &str,
    values: BTreeMap<String, Option<Variable>>,
) -> Result<i32> {
    if values.is_empty() {
        writeln!(stderr(), "Nothing has changed.")?;
        return Ok(0);
    }
    let keys = Vec::from_iter(values.keys().cloned()).join(", ");
    let release = plan_release(session, flags, name).await?;

    let changes = VariableChanges { is_for_previews: flags.on("previews"), values };
    let undo = session.client.apps().change_variables(name, &changes).await?;
    let outcome = match release {
        Release::Later => {
            writeln!(stderr(), "Changed {keys}, for the next deployment.")?;
            return Ok(0);
        }
        Release::Pushed(source, deployment) => pushed::deploy(session, &source, &deployment).await,
        Release::FromFiles => {
            let mut words = spell(flags, &[PROJECT_WITH_SHORT_FORMS]);
            words.extend(["--no-build", "--wait"].map(String::from));
            up::deploy_and_return(session, reparse(up::UP.flags, &words, Vec::new())?).await
        }
    };

    // A value that has broken one release would break every later one.
    if !matches!(outcome, Ok(0)) {
        let undone = session.client.apps().change_variables(name, &undo).await;
        undone.with_context(|| format!("the release has failed, and {keys} cannot be restored"))?;
        writeln!(stderr(), "The change of {keys} is undone.")?;
    }
    outcome
}

/// Decides how a change is released, and fails if that could bring back code that was given up.
async fn plan_release(session: &Session, flags: &Parsed, name: &str) -> Result<Release> {
    if flags.on("no-release") || flags.on("previews") {
        return Ok(Release::Later);
    }
    let source = Source::open_existing(name)?;
    let record = releases::find_record(session, name).await?;
    let Some(record) = record.filter(|record| record.current.is_some()) else {
        return Ok(Release::Later);
    };
    if let Some(source) = source
        && let Some(deployment) = source.running(&record)?
    {
        return Ok(Release::Pushed(source, deployment));
    }

    let advice = "or add --no-release, and deploy it as usual";
    let mut lookup = lookup(flags, &[]);
    lookup.no_interpolate = true;
    // The files of a directory may be another project's, which -p would deploy over this one.
    if lookup.files.is_empty() {
        lookup.name = None;
    }
    ensure!(
        !pushed::is_limited() && find_project(&lookup).is_ok_and(|it| it.project.name == name),
        "a release of {name} needs its files: run this in the project's directory or with -f, or on \
         the server if it was pushed there, {advice}"
    );
    ensure!(
        !application::has_returned(&record),
        "{name} runs an earlier release than that of the last `up`, which this would deploy again: \
         run `up` first, {advice}"
    );
    Ok(Release::FromFiles)
}

fn project_name(flags: &Parsed) -> Result<String> {
    if let Some(name) = flags.get("project-name") {
        return Ok(name.to_owned());
    }
    let mut lookup = lookup(flags, &[]);
    lookup.no_interpolate = true;
    Ok(find_project(&lookup).context("name the project with -p")?.project.name)
}

async fn fetch(session: &Session, name: &str) -> Result<Variables> {
    let found = session.client.apps().variables(name).await?;
    found.context("this engine or socket stores no variables: upgrade it, or use --env-file")
}

fn chosen(variables: Variables, flags: &Parsed) -> BTreeMap<String, Variable> {
    if flags.on("previews") { variables.previews } else { variables.own }
}

fn read_values(name: Option<&String>) -> Result<BTreeMap<String, String>> {
    // The message must not repeat the operand.
    ensure!(
        name.is_none_or(|name| is_name(name)),
        "expected a variable's name alone: its value goes to standard input, out of the shell's history"
    );
    ensure!(!stdin_is_terminal(), "a terminal would show the value: pipe it to this command");

    let mut text = String::new();
    let read = std::io::stdin().take(INPUT_BYTES_MAX + 1).read_to_string(&mut text);
    ensure!(
        read.context("read standard input")? as u64 <= INPUT_BYTES_MAX,
        "the input is over 1 MiB"
    );
    parse_values(name, &text)
}

fn parse_values(name: Option<&String>, text: &str) -> Result<BTreeMap<String, String>> {
    let text = text.trim_start_matches('\u{feff}');
    ensure!(!text.is_empty(), "standard input is empty; for an empty value, send a line feed");
    ensure!(!text.contains('\0'), "a variable cannot hold a NUL byte: encode it, as with base64");
    if let Some(name) = name {
        let value = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text);
        return Ok([(name.clone(), value.to_owned())].into());
    }

    let mut values = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let number = index + 1;
        let entry =
            line.trim_start_matches("export ").split_once('=').filter(|(it, _)| is_name(it));
        let (name, value) = entry.with_context(|| format!("line {number} is not NAME=VALUE"))?;
        // An environment file would drop the quotes, and `docker run --env-file` would keep them.
        ensure!(
            !value.starts_with(['"', '\'']),
            "line {number}: the value of {name} is taken literally: remove its quotes, or set it alone"
        );
        values.insert(name.to_owned(), value.to_owned());
    }
    ensure!(!values.is_empty(), "standard input has no line of the form NAME=VALUE");
    Ok(values)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Replaces the stored values in a project that is about to be printed by references to them.
pub(super) async fn conceal(session: &Session, project: &mut Project) -> Result<()> {
    fn replace(node: &mut Node, value: &str, reference: &str) {
        match &mut node.kind {
            Kind::Text(text) => *text = text.replace(value, reference),
            Kind::List(items) => items.iter_mut().for_each(|it| replace(it, value, reference)),
            Kind::Map(fields) => {
                fields.iter_mut().for_each(|(_, it)| replace(it, value, reference))
            }
            Kind::Null | Kind::Bool(_) | Kind::Int(_) | Kind::Float(_) => {}
        }
    }

    let own = session.client.apps().variables(&project.name).await?.unwrap_or_default().own;
    let mut stored = Vec::from_iter(own);
    if let Some((application, _branch)) = project.name.split_once(PREVIEW_INFIX) {
        let shared = session.client.apps().variables(application).await?.unwrap_or_default();
        stored.extend(shared.previews);
    }
    // A value that contains another would not be found after that one's replacement.
    stored.sort_by_key(|(_, variable)| Reverse(variable.value.len()));

    project.environment.retain(|name, _| stored.iter().all(|(key, _)| key != name));
    for (name, variable) in stored.iter().filter(|(_, it)| !it.value.is_empty()) {
        let reference = format!("<stored {name}>");
        for service in project.services.values_mut() {
            let Kind::Map(fields) = &mut service.node.kind else { continue };
            // These must stay valid, and are no secret.
            let others = fields.iter_mut().filter(|(field, _)| field != "x-isopod");
            others.for_each(|(_, node)| replace(node, &variable.value, &reference));
        }
        project.configs.values_mut().for_each(|node| replace(node, &variable.value, &reference));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_taken_literally_and_never_quoted_in_errors() {
        for (name, input, expected) in [
            (Some("A"), "one\ntwo\n\n", r#"{"A": "one\ntwo\n"}"#),
            (Some("A"), "\u{feff}$x \r\n", r#"{"A": "$x "}"#),
            (Some("A"), "\n", r#"{"A": ""}"#),
            (Some("A"), "", "standard input is empty"),
            (Some("A"), "secret\0", "NUL"),
            (None, "# note\r\nexport A=a=$b #c\r\n\nB=\n", r#"{"A": "a=$b #c", "B": ""}"#),
            (None, "A=1\nsecret\n", "line 2 is not NAME=VALUE"),
            (None, "A='secret'", "remove its quotes"),
        ] {
            let outcome = match parse_values(name.map(String::from).as_ref(), input) {
                Ok(values) => format!("{values:?}"),
                Err(error) => format!("{error:#}"),
            };
            assert!(
                outcome.contains(expected) && !outcome.contains("secret"),
                "{input:?}: {outcome}"
            );
        }
    }
}
