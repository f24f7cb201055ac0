//! `isopod cluster token`: creates, lists and revokes join tokens.

use std::io::Write;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_command::output::{align, print_json, sanitize, stdout, wants_json};
use isopod_command::{Flag, Group, Operands, Parsed, text, typed};
use isopod_kube_client::Object;
use isopod_kube_join::{NewToken, Role, Token};
use serde_json::Value;

use crate::Action;
use crate::client::{self, Client};

const PATH: &str = "/v1-isopod/tokens";
const DAY_S: u32 = 24 * 3600;

pub(crate) const GROUP: Group =
    Group { name: "token", summary: "Manage the tokens that join machines" };

pub(crate) const COMMANDS: &[&Action] = &[&CREATE, &LIST, &DELETE];

const CREATE_FLAGS: &[Flag] = &[
    text("description", ' ', "Note to show in the list"),
    text("role", ' ', "Machines that it joins: agent, or server for both").default("agent"),
    typed("ttl", ' ', "duration", "Time until it expires; 0 for never").default("24h"),
];

const OUTPUT: &[Flag] = &[text("output", 'o', "Output format: json")];

static CREATE: Action = Action {
    names: &["token create"],
    usage: "[OPTIONS] [TOKEN]",
    summary: "Create a token that joins machines",
    details: "The token is printed once: the cluster stores only digests of it.",
    examples: &[
        ("token create", "Let agents join for a day"),
        ("token create --role server --ttl 10m", "Let servers join for ten minutes"),
    ],
    flags: &[client::CONNECTION_FLAGS, CREATE_FLAGS, OUTPUT],
    operands: Operands::AtMost(1),
    run: |(), flags| create(&flags),
    ..Action::DEFAULT
};

static LIST: Action = Action {
    names: &["token list", "token ls"],
    summary: "List the tokens that are valid",
    flags: &[client::CONNECTION_FLAGS, OUTPUT],
    run: |(), flags| list(&flags),
    ..Action::DEFAULT
};

static DELETE: Action = Action {
    names: &["token delete", "token rm"],
    usage: "[OPTIONS] ID|TOKEN...",
    summary: "Revoke tokens",
    details: "Machines that have joined stay in the cluster.",
    flags: &[client::CONNECTION_FLAGS],
    operands: Operands::AtLeast(1),
    run: |(), flags| delete(&flags),
    ..Action::DEFAULT
};

fn create(flags: &Parsed) -> Result<()> {
    let role = match flags.get("role").unwrap_or("agent") {
        "agent" => Role::Agent,
        "server" => Role::Server,
        other => bail!("--role: expected agent or server, not {other:?}"),
    };
    let ttl_s = match (flags.given("ttl"), flags.duration_ns("ttl")) {
        (false, _) => DAY_S,
        (true, ..0) => bail!("--ttl must not be negative"),
        (true, ns) => u32::try_from(ns.unsigned_abs().div_ceil(1_000_000_000)).unwrap_or(u32::MAX),
    };
    let is_json = wants_json(flags)?;
    let token = flags.operands.first().cloned();
    let new = NewToken { token, role, ttl_s, description: flags.text("description") };
    let created =
        Client::from_flags(flags)?.send(Method::POST, PATH, &serde_json::to_value(new)?)?;
    if is_json {
        return Ok(print_json(&created)?);
    }
    let token = created["token"].as_str().context("the server's answer has no token")?;
    Ok(writeln!(stdout(), "{token}")?)
}

fn list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let tokens = Client::from_flags(flags)?.get(PATH)?;
    if is_json {
        return Ok(print_json(&tokens["items"])?);
    }
    let mut table = String::from("ID\tROLE\tEXPIRES\tDESCRIPTION\n");
    for token in tokens["items"].items() {
        let cell =
            |name| sanitize(token[name].as_str().unwrap_or("never")).replace(['\t', '\n'], " ");
        table += &(["id", "role", "expires", "description"].map(cell).join("\t") + "\n");
    }
    Ok(stdout().write_all(align(&table).as_bytes())?)
}

fn delete(flags: &Parsed) -> Result<()> {
    let client = Client::from_flags(flags)?;
    for operand in &flags.operands {
        let token: Token = operand.parse()?;
        let id = match token.id() {
            Some(id) => id,
            None if operand.len() == 6 => operand,
            None => bail!("give the token's ID, as shown by: isopod cluster token list"),
        };
        client.send(
            Method::DELETE,
            &format!("{PATH}/{}", isopod_http::encode(id)),
            &Value::Null,
        )?;
        writeln!(stdout(), "token {id} revoked")?;
    }
    Ok(())
}
