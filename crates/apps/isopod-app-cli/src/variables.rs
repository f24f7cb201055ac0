//! `env set`, `unset` and `ls`: the variables that a server stores for an application.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{Change, Code, SetVariables, VariableSummary};
use isopod_app_server::changes::is_variable_name as is_name;
use isopod_base::text;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Options, Submission};
use isopod_command::output::print_json;
use isopod_compose_executor::{Error, Model, ProjectFiles, find_project};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, stdout};
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::cluster::CLUSTER_WITH_SHORT_FORMS;
use super::project::{DataRule, PROJECT_WITH_SHORT_FORMS, lookup, prepare};
use super::site::{Site, ensure_success};
use super::{application, env_file, install, pushed, releases};

const INPUT_BYTES_MAX: u64 = 1 << 20;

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
    details: "The value is standard input, without one line feed at its end. Without NAME, it is \
              read as --env-file reads a file, and replaces no password. A stored variable wins over the shell, .env and \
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

async fn set(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let name = flags.operands.first();
    let mut terms = SetVariables { password: flags.on("password"), ..SetVariables::default() };
    if flags.on("generate") {
        let name =
            name.filter(|name| is_name(name)).context("--generate needs a variable's name")?;
        terms.generate.push(name.clone());
    } else {
        terms.keep_passwords = name.is_none() && !terms.password;
        terms
            .values
            .extend(read_values(name)?.into_iter().map(|(name, value)| (name, Some(value))));
    }
    change(&session, &flags, terms).await
}

async fn unset(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let values = flags.operands.iter().map(|name| (name.clone(), None)).collect();
    change(&session, &flags, SetVariables { values, ..SetVariables::default() }).await
}

async fn list(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let site = Site::new(&session, &flags, &project_name(&flags)?)?;
    let variables =
        install::explained(&session, site.variables(flags.on("previews")).await).await?;

    match flags.get("output") {
        Some("json") => print_json(&variables)?,
        None | Some("table") => {
            let line = |VariableSummary { name, changed, is_password }| {
                let age = Timestamp::parse(&changed).map(ago).unwrap_or_default();
                let mark = if is_password { " (password)" } else { "" };
                format!("{name}\t{age}{mark}\n")
            };
            let lines = String::from_iter(variables.into_iter().map(line));
            write!(stdout(), "{}", align(&format!("NAME\tCHANGED\n{lines}")))?;
        }
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    }
    Ok(0)
}

async fn change(session: &Rc<Session>, flags: &Parsed, mut terms: SetVariables) -> Result<i32> {
    terms.previews = flags.on("previews");
    terms.no_release = flags.on("no-release");
    let name = project_name(flags)?;
    let site = Site::new(session, flags, &name)?;
    let request = |terms: &SetVariables| site.request(Change::SetVariables(terms.clone().into()));

    let mut verdict = install::explained(session, site.attempt(request(&terms)).await).await?;
    if verdict.problem.as_ref().is_some_and(|problem| problem.code == Code::NoSource) {
        terms.stand_in = stand_in(session, flags, &name).await?;
        if terms.stand_in.is_some() {
            verdict = site.attempt(request(&terms)).await?;
        }
    }
    ensure_success(verdict).map(|_| 0)
}

/// Returns the project as it was pushed, or as it is in the working directory. The server lacks the
/// source of a release that an earlier isopod has made, and uses this project in its place if they match.
async fn stand_in(session: &Rc<Session>, flags: &Parsed, name: &str) -> Result<Option<Submission>> {
    let record = releases::find_record(session, name).await?.unwrap_or_default();
    let pushed = pushed::running_version(session, name, &record).await?;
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
    application::submission(session, &loaded, &model, None, Options::default()).map(Some)
}

fn project_name(flags: &Parsed) -> Result<String> {
    if let Some(name) = flags.get("project-name") {
        return Ok(name.to_owned());
    }
    let mut lookup = lookup(flags, &[]);
    lookup.no_interpolate = true;
    Ok(find_project(&lookup).context("name the project with -p")?.project.name)
}

fn read_values(name: Option<&String>) -> Result<BTreeMap<String, String>> {
    // The message must not repeat the operand, which may be `NAME=SECRET`.
    ensure!(
        name.is_none_or(|name| is_name(name)),
        "expected a variable's name alone: its value goes to standard input, out of the shell's history"
    );
    ensure!(!stdin_is_terminal(), "a terminal would show the value: pipe it to this command");

    let mut bytes = Vec::new();
    let read = std::io::stdin().take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes);
    ensure!(
        read.context("read standard input")? as u64 <= INPUT_BYTES_MAX,
        "the input is over 1 MiB"
    );
    let decode = if name.is_some() { text::decode } else { text::decode_with_comments };
    parse_values(name, &decode(&bytes).context("standard input")?)
}

fn parse_values(name: Option<&String>, text: &str) -> Result<BTreeMap<String, String>> {
    ensure!(!text.is_empty(), "standard input is empty; for an empty value, send a line feed");
    ensure!(!text.contains('\0'), "a variable cannot hold a NUL byte: encode it, as with base64");
    if let Some(name) = name {
        let value = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text);
        return Ok([(name.clone(), value.to_owned())].into());
    }

    let values = env_file::parse(text)?;
    ensure!(!values.is_empty(), "standard input has no line of the form NAME=VALUE");
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_compose_reads_them_and_never_quoted_in_errors() {
        for (name, input, expected) in [
            (Some("A"), "one\ntwo\n\n", r#"{"A": "one\ntwo\n"}"#),
            (Some("A"), "$x \r\n", r#"{"A": "$x "}"#),
            (Some("A"), "\n", r#"{"A": ""}"#),
            (Some("A"), "", "standard input is empty"),
            (Some("A"), "secret\0", "NUL"),
            (
                None,
                "# note\r\nexport A=a=b #c\r\n\nB=\nC=c \n",
                r#"{"A": "a=b", "B": "", "C": "c"}"#,
            ),
            (None, "A='$b #c'\nB=\"1\n2\"\nC=${A}", r#"{"A": "$b #c", "B": "1\n2", "C": "$b #c"}"#),
            (None, "A=1\nB=pa$secret\n", "line 2 has no value, or names a variable"),
            (None, "A=1\nsecret\n", "line 2 has no value"),
            (None, "A='secret", "is no environment file"),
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
