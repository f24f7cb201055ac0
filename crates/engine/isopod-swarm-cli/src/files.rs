//! `secret` and `config`: `create`, `ls`, `inspect` and `rm`.

use anyhow::{Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_cli_extension::Command;
use isopod_command::output::Columns;
use isopod_command::{Flag, Operands, Parsed, list, text};
use serde_json::{Value, json};

use crate::api::{self, FORMAT_FLAGS, INSPECT_FLAGS, Json, LIST_FLAGS, Session};
use crate::pretty;

pub(crate) static COMMANDS: &[&Command] = &[
    &CREATE_SECRET,
    &INSPECT_SECRET,
    &LIST_SECRETS,
    &REMOVE_SECRET,
    &CREATE_CONFIG,
    &INSPECT_CONFIG,
    &LIST_CONFIGS,
    &REMOVE_CONFIG,
];

const CREATE_FLAGS: &[Flag] = &[
    list("label", 'l', "Label: KEY=VALUE"),
    text("template-driver", ' ', "Driver that expands the content for each task"),
];
const SECRET_COLUMNS: Columns = Columns {
    type_name: "*secret.secretContext",
    titles: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Driver", "DRIVER"),
        ("CreatedAt", "CREATED"),
        ("UpdatedAt", "UPDATED"),
        ("Labels", "LABELS"),
    ],
    table: "{{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
};
const CONFIG_COLUMNS: Columns = Columns {
    type_name: "*config.configContext",
    table: "{{.ID}}\t{{.Name}}\t{{.CreatedAt}}\t{{.UpdatedAt}}",
    ..SECRET_COLUMNS
};

static CREATE_SECRET: Command = Command {
    names: &["secret create"],
    usage: "[OPTIONS] NAME FILE|-",
    summary: "Create a secret from a file or standard input",
    examples: &[("secret create password ./password.txt", "Store a file as a secret")],
    flags: &[CREATE_FLAGS, &[text("driver", 'd', "Driver that provides the content")]],
    operands: Operands::Between(1, 2),
    run: |session, flags| Box::pin(create(session, flags, "secrets")),
    ..Command::DEFAULT
};

static CREATE_CONFIG: Command = Command {
    names: &["config create"],
    summary: "Create a config from a file or standard input",
    examples: &[("config create site ./site.conf", "Store a file as a config")],
    flags: &[CREATE_FLAGS],
    operands: Operands::Exactly(2),
    run: |session, flags| Box::pin(create(session, flags, "configs")),
    ..CREATE_SECRET
};

static LIST_SECRETS: Command = Command {
    names: &["secret ls", "secret list"],
    summary: "List the secrets",
    examples: &[("secret ls", "List all secrets")],
    flags: &[LIST_FLAGS, FORMAT_FLAGS],
    run: |session, flags| Box::pin(list_all(session, flags, "secrets", &SECRET_COLUMNS)),
    ..Command::DEFAULT
};

static LIST_CONFIGS: Command = Command {
    names: &["config ls", "config list"],
    summary: "List the configs",
    examples: &[("config ls", "List all configs")],
    run: |session, flags| Box::pin(list_all(session, flags, "configs", &CONFIG_COLUMNS)),
    ..LIST_SECRETS
};

static INSPECT_SECRET: Command = Command {
    names: &["secret inspect"],
    usage: "[OPTIONS] NAME...",
    summary: "Show the details of secrets, without their content",
    examples: &[("secret inspect password", "Show a secret's labels and dates")],
    flags: &[INSPECT_FLAGS],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(inspect(session, flags, "secrets")),
    ..Command::DEFAULT
};

static INSPECT_CONFIG: Command = Command {
    names: &["config inspect"],
    summary: "Show the details of configs",
    examples: &[("config inspect --pretty site", "Show a config with its content")],
    run: |session, flags| Box::pin(inspect(session, flags, "configs")),
    ..INSPECT_SECRET
};

static REMOVE_SECRET: Command = Command {
    names: &["secret rm", "secret remove"],
    usage: "NAME...",
    summary: "Remove secrets",
    examples: &[("secret rm password", "Remove a secret that no service uses")],
    operands: Operands::AtLeast(1),
    run: |session, flags| Box::pin(api::remove(session, flags, "secrets")),
    ..Command::DEFAULT
};

static REMOVE_CONFIG: Command = Command {
    names: &["config rm", "config remove"],
    summary: "Remove configs",
    examples: &[("config rm site", "Remove a config that no service uses")],
    run: |session, flags| Box::pin(api::remove(session, flags, "configs")),
    ..REMOVE_SECRET
};

async fn create(session: Session, flags: Parsed, collection: &str) -> Result<i32> {
    let mut spec = json!({"Name": flags.operands[0], "Labels": {}});
    match (flags.get("driver"), flags.operands.get(1)) {
        (Some(driver), None) => spec["Driver"]["Name"] = driver.into(),
        (Some(_), Some(_)) => bail!("a secret with a driver takes no file"),
        (None, None) => bail!("name a file, or - for standard input"),
        (None, Some(path)) => {
            let content = api::read_input(path)?;
            ensure!(!content.is_empty(), "error reading from {path}: data is empty");
            spec["Data"] = STANDARD.encode(content).into();
        }
    }
    if let Some(driver) = flags.get("template-driver") {
        spec["Templating"]["Name"] = driver.into();
    }
    api::add_pairs(&mut spec["Labels"], flags.list("label"));
    let created = api::post(&session, &format!("/{collection}/create"), &spec, None).await?;
    api::say(created["ID"].text()).map(|()| 0)
}

async fn inspect(session: Session, flags: Parsed, collection: &str) -> Result<i32> {
    api::inspect(&session, &flags, collection, &flags.operands, pretty::file).await
}

async fn list_all(
    session: Session,
    flags: Parsed,
    collection: &str,
    columns: &Columns,
) -> Result<i32> {
    let mut all = api::list(&session, collection, flags.list("filter")).await?;
    all.sort_by_key(|object| api::natural_order(object.name()));
    let row = |object: &Value| {
        let labels = object["Spec"]["Labels"].as_object().into_iter().flatten();
        let labels = Vec::from_iter(labels.map(|(key, value)| format!("{key}={}", value.text())));
        let mut row = json!({"ID": object["ID"], "Name": object.name(), "Labels": labels.join(","),
            "CreatedAt": api::age(&object["CreatedAt"]), "UpdatedAt": api::age(&object["UpdatedAt"])});
        if collection == "secrets" {
            row["Driver"] = object["Spec"]["Driver"]["Name"].text().into();
        }
        row
    };
    api::print_table(&flags, columns, all.iter().map(row).collect())
}
