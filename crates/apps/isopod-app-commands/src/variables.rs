//! `env set`, `unset` and `ls`: the variables that a server stores for an application.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};

use anyhow::{Context, Result, ensure};
use isopod_app_api::{SetVariables, VariableSummary, is_variable_name as is_name};
use isopod_base::text;
use isopod_base::times::Timestamp;
use isopod_command::output::{ago, print_json, wants_json};
use isopod_command::{Flag, Operands, Parsed, boolean};
use isopod_compose_files::find_project;

use crate::console::print_table;
use crate::flags::{CLUSTER_WITH_SHORT_FORMS, OUTPUT, PROJECT_WITH_SHORT_FORMS, lookup};
use crate::{Backend, Description, Site, env_file};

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

/// `env set`
pub const SET: Description = Description {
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
    ..Description::DEFAULT
};

/// `env unset`
pub const UNSET: Description = Description {
    names: &["env unset"],
    usage: "[OPTIONS] NAME...",
    summary: "Remove stored variables, and release the change",
    examples: &[("env unset -p shop API_KEY", "Remove one variable")],
    flags: &[SCOPE, CHANGE_FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtLeast(1),
    ..Description::DEFAULT
};

/// `env ls`
pub const LIST: Description = Description {
    names: &["env ls", "env list"],
    usage: "[OPTIONS]",
    summary: "List the names of the stored variables",
    examples: &[("env ls -p shop", "Show which variables are set, and since when")],
    flags: &[SCOPE, OUTPUT, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// Returns the terms of `env set`, for which it reads standard input.
pub fn set_terms(flags: &Parsed) -> Result<SetVariables> {
    let name = flags.operands.first();
    let mut terms = SetVariables { password: flags.on("password"), ..shared_terms(flags) };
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
    Ok(terms)
}

/// Returns the terms of `env unset`.
pub fn unset_terms(flags: &Parsed) -> Result<SetVariables> {
    let values = flags.operands.iter().map(|name| (name.clone(), None)).collect();
    Ok(SetVariables { values, ..shared_terms(flags) })
}

fn shared_terms(flags: &Parsed) -> SetVariables {
    SetVariables {
        previews: flags.on("previews"),
        no_release: flags.on("no-release"),
        ..SetVariables::default()
    }
}

/// Runs `env ls`.
pub async fn list(site: &Site<'_, impl Backend>) -> Result<i32> {
    let is_json = wants_json(site.flags)?;
    let variables = site.backend.variables(&site.name, site.flags.on("previews")).await?;

    if is_json {
        print_json(&variables)?;
    } else {
        let row = |VariableSummary { name, changed, is_password }| {
            let age = Timestamp::parse(&changed).map(ago).unwrap_or_default();
            [name, age + if is_password { " (password)" } else { "" }]
        };
        print_table("NAME\tCHANGED", variables.into_iter().map(row))?;
    }
    Ok(0)
}

/// Returns the application's name, without the variables that its files may still lack.
pub fn project_name(flags: &Parsed) -> Result<String> {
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
    ensure!(
        !std::io::stdin().is_terminal(),
        "a terminal would show the value: pipe it to this command"
    );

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
