//! `env set`, `unset` and `ls`: the variables that a server stores for an application.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::Error::NotDeployed;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{
    Application, Lookup, Operation, Options, Submission, Variable, VariableChanges, VariableUpdate,
    Variables,
};
use isopod_command::output::print_json;
use isopod_compose_executor::{Error, Model, ProjectFiles, find_project};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, stderr, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::cluster::{self, CLUSTER_WITH_SHORT_FORMS, ClusterProject};
use super::console::Console;
use super::project::{DataRule, PROJECT_WITH_SHORT_FORMS, lookup, named, prepare};
use super::{application, install, pushed};

/// The first version of the engine's protocol that stores [`Variable::is_password`].
const PASSWORDS_PROTOCOL: u32 = 3;
const INPUT_BYTES_MAX: u64 = 1 << 20;
/// The lengths of random values, in hexadecimal digits.
const REVISION_DIGITS: usize = 16;
const PASSWORD_DIGITS: usize = 32;

static SCOPE: &[Flag] = &[
    boolean("existing", ' ', "Fail unless the application is deployed there already"),
    boolean("previews", ' ', "Use the variables of the application's previews"),
];
static CHANGE_FLAGS: &[Flag] =
    &[boolean("no-release", ' ', "Only store the change, for the next deployment")];
static SET_FLAGS: &[Flag] = &[
    boolean("generate", ' ', "Store a random --password as NAME, unless that has a value"),
    boolean("password", ' ', "Tie the value to the data: only `rollback --data` takes it back"),
];
static LIST_FLAGS: &[Flag] = &[text("output", 'o', "Output format: table or json")];

pub(super) static SET: Command = Command {
    names: &["env set"],
    usage: "[OPTIONS] [NAME]",
    summary: "Store a variable on the server, and release the change",
    details: "The value is standard input, without one line feed at its end. Without NAME, each line \
              is NAME=VALUE, taken literally. A stored variable wins over the shell, .env and \
              env_file, and is never printed. The server releases the running services with it, \
              without their files or a build, and stores it only if that succeeds.",
    examples: &[
        ("env set -p shop API_KEY <key.txt", "Set one variable"),
        ("env set -p shop --previews <preview.env", "Set several, for previews only"),
        ("env set -p shop --generate DB_PASSWORD", "Give a new database its password"),
    ],
    flags: &[SET_FLAGS, SCOPE, CHANGE_FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtMost(1),
    run: |session, flags| Box::pin(set(session, flags)),
    ..Command::DEFAULT
};

pub(super) static UNSET: Command = Command {
    names: &["env unset"],
    usage: "[OPTIONS] NAME...",
    summary: "Remove stored variables, and release the change",
    examples: &[("env unset -p shop API_KEY", "Remove one variable")],
    flags: &[SCOPE, CHANGE_FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(unset(session, flags)),
    ..Command::DEFAULT
};

pub(super) static LIST: Command = Command {
    names: &["env ls", "env list"],
    usage: "[OPTIONS]",
    summary: "List the names of the stored variables",
    examples: &[("env ls -p shop", "Show which variables are set, and since when")],
    flags: &[SCOPE, LIST_FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::None,
    run: |session, flags| Box::pin(list(session, flags)),
    ..Command::DEFAULT
};

#[derive(serde::Serialize)]
struct Row<'a> {
    name: &'a str,
    changed: &'a str,
    is_password: bool,
}

async fn set(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let variable = |value: String| Variable {
        value,
        revision: isopod_base::id::full()[..REVISION_DIGITS].to_owned(),
        time: Timestamp::now().rfc3339(),
        is_password: flags.on("password") || flags.on("generate"),
    };
    let name = flags.operands.first();
    let values = if flags.on("generate") { generate(name)? } else { read_values(name)? };
    let values = values.into_iter().map(|(name, value)| (name, Some(variable(value))));
    change(&session, &flags, values.collect()).await
}

async fn unset(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    change(&session, &flags, flags.operands.iter().map(|name| (name.clone(), None)).collect()).await
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let name = project_name(&flags)?;
    let variables = match locate(&session, &flags, &name).await? {
        Some(found) => found.deployed.variables().await?,
        None => fetch(&session, &name).await?,
    };

    let stored = if flags.on("previews") { variables.previews } else { variables.own };
    let rows = stored.iter().map(|(name, variable)| Row {
        name,
        changed: &variable.time,
        is_password: variable.is_password,
    });
    match flags.get("output") {
        Some("json") => print_json(&Vec::from_iter(rows))?,
        None | Some("table") => {
            let age = |row: &Row<'_>| Timestamp::parse(row.changed).map(ago).unwrap_or_default();
            let line = |row: Row<'_>| {
                let mark = if row.is_password { " (password)" } else { "" };
                format!("{}\t{}{mark}\n", row.name, age(&row))
            };
            let lines = String::from_iter(rows.map(line));
            write!(stdout(), "{}", align(&format!("NAME\tCHANGED\n{lines}")))?;
        }
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    }
    Ok(0)
}

/// Hands a change to the service that has the application, on its engine or its cluster.
async fn change(
    session: &Rc<Session>,
    flags: &Parsed,
    values: BTreeMap<String, Option<Variable>>,
) -> Result<i32> {
    let name = project_name(flags)?;
    let mut update = VariableUpdate {
        changes: VariableChanges { is_for_previews: flags.on("previews"), values },
        is_deferred: flags.on("no-release"),
        is_limited: pushed::is_limited(),
        keeps_values: flags.on("generate"),
        stand_in: None,
    };

    let on_cluster = locate(session, flags, &name).await?;
    let record = match &on_cluster {
        Some(found) => found.record()?,
        None => match session.client.apps().find(&name).await? {
            Lookup::Known(record) => *record,
            Lookup::Unknown | Lookup::Unsupported => Application::new(&name),
        },
    };
    let mut services = record.current_release().into_iter().flat_map(|it| it.services.values());
    let lacks_source = services.any(|service| service.source_id.is_empty());
    if update.is_released() && lacks_source {
        update.stand_in = stand_in(session, flags, &name, &record).await?;
    }

    match on_cluster {
        Some(found) => cluster::run(found.deployed.change_variables(&update)).await,
        None => send_to_engine(session, flags, &record, update).await,
    }
}

/// Sends a change in a form that the engine's version understands.
async fn send_to_engine(
    session: &Session,
    flags: &Parsed,
    record: &Application,
    update: VariableUpdate,
) -> Result<i32> {
    let name = &record.name;
    let has_password = update.changes.values.values().flatten().any(|it| it.is_password);
    ensure!(
        !has_password || session.client.apps().protocol().await? >= PASSWORDS_PROTOCOL,
        "the server's isopod is too old to keep a password with its data: upgrade it"
    );
    if session.client.apps().is_current().await? {
        let operation = Operation::ChangeVariables(update.into());
        application::operate(session, &Console::new(flags), name, "env", operation).await?;
        return Ok(0);
    }

    // An older engine can at most store the change. This fails if it stores no variables at all.
    fetch(session, name).await?;
    ensure!(
        !update.is_released() || record.current.is_none(),
        "the server's isopod is too old to release a change of variables: upgrade it, or add \
         --no-release and deploy as usual"
    );
    session.client.apps().change_variables(name, &update.changes).await?;
    let names = Vec::from_iter(update.changes.values.into_keys()).join(", ");
    writeln!(stderr(), "Changed {names}, for the next deployment.")?;
    Ok(0)
}

/// Returns the application on its cluster, or `None` if it belongs to the engine.
async fn locate(session: &Session, flags: &Parsed, name: &str) -> Result<Option<ClusterProject>> {
    let found = match cluster::find_loaded(session, flags, &named(name.to_owned())).await {
        // This may be the first command that a new server gets, so isopod may not be installed there.
        Err(error) => return Err(install::explain(session, error).await),
        Ok(found) => found,
    };

    match &found {
        Some(found) if flags.on("existing") => {
            ensure!(found.listing.has_services, NotDeployed(name.to_owned()))
        }
        None if flags.on("existing") => application::check_deployed(session, name).await?,
        _ => {}
    }
    Ok(found)
}

/// Returns the project as it was pushed, or as it is in the working directory. The server lacks the
/// source of a release that an earlier isopod has made, and uses this project in its place if they match.
async fn stand_in(
    session: &Rc<Session>,
    flags: &Parsed,
    name: &str,
    record: &Application,
) -> Result<Option<Submission>> {
    let pushed = pushed::running_version(session, name, record).await?;
    let (flags, operands, tree) = match &pushed {
        Some(version) => (&version.flags, &version.flags.operands[..], Some(&*version.tree)),
        // A limited key has no checkout of the project in its working directory.
        None if pushed::is_limited() => return Ok(None),
        None => (flags, &[][..], None),
    };

    let read =
        match ProjectFiles::read(&lookup(flags, operands), None).load_on(&session.client).await {
            Err(Error::NoComposeFile { .. }) => return Ok(None),
            read => read?,
        };
    let loaded = prepare(session, flags, read, tree, DataRule::Application).await?;
    let model = Model::of(&loaded.project);
    application::submission(session, &loaded, &model, None, Options::default()).await.map(Some)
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

/// Returns a random value of 128 bits, in hexadecimal so that it needs no escaping in a URL.
fn generate(name: Option<&String>) -> Result<BTreeMap<String, String>> {
    let name = name.filter(|name| is_name(name)).context("--generate needs a variable's name")?;
    Ok([(name.clone(), isopod_base::id::full()[..PASSWORD_DIGITS].to_owned())].into())
}

fn read_values(name: Option<&String>) -> Result<BTreeMap<String, String>> {
    // The message must not repeat the operand, which may be `NAME=SECRET`.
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
