//! `isopod offers frameworks`, `tasks`, `roles` and `agents`.

use std::io::Write;

use anyhow::Result;
use isopod_command::output::{align, print_json, sanitize, stdout};
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_kube_client::Object;
use isopod_offers_allocator::Quantities;
use serde_json::{Value, json};

use crate::connection::{self, Connection};
use crate::{Action, block_on};

pub(crate) const OUTPUT: &[Flag] =
    &[text("output", 'o', "Output format: json or table").check(check_output)];
const ALL: &[Flag] = &[boolean("all", 'a', "Include those that have ended recently")];

pub(crate) static FRAMEWORKS: Action = Action {
    names: &["frameworks"],
    summary: "List the frameworks",
    flags: &[ALL, OUTPUT, connection::FLAGS],
    run: |(), flags| block_on(frameworks(&flags)),
    ..Action::DEFAULT
};

pub(crate) static TASKS: Action = Action {
    names: &["tasks"],
    usage: "[OPTIONS] [FRAMEWORK]",
    summary: "List the tasks and their pods",
    examples: &[("tasks --all spark", "Show a framework's tasks, also the finished ones")],
    flags: &[ALL, OUTPUT, connection::FLAGS],
    operands: Operands::AtMost(1),
    run: |(), flags| block_on(tasks(&flags)),
    ..Action::DEFAULT
};

pub(crate) static ROLES: Action = Action {
    names: &["roles"],
    summary: "List the roles with their weights, shares and quotas",
    details: "A role's share is the largest fraction of any resource that its tasks and those of its children use.",
    flags: &[OUTPUT, connection::FLAGS],
    run: |(), flags| block_on(roles(&flags)),
    ..Action::DEFAULT
};

pub(crate) static AGENTS: Action = Action {
    names: &["agents"],
    summary: "List the nodes with their resources",
    flags: &[OUTPUT, connection::FLAGS],
    run: |(), flags| block_on(agents(&flags)),
    ..Action::DEFAULT
};

fn check_output(format: &str) -> Result<(), String> {
    if matches!(format, "json" | "table") { Ok(()) } else { Err("expected json or table".into()) }
}

async fn frameworks(flags: &Parsed) -> Result<i32> {
    let state = Connection::open(flags).await?.operate("GET_STATE", Value::Null).await?;
    let row = |framework: &Value| {
        let info = &framework["framework_info"];
        let roles = info
            .get("roles")
            .cloned()
            .unwrap_or_else(|| json!([info["role"].as_str().unwrap_or("*")]));
        let tasks = state["get_tasks"]["tasks"]
            .items()
            .iter()
            .filter(|task| task["framework_id"] == info["id"]);
        let status =
            match (framework["unregistered_time"].is_null(), framework["connected"] == true) {
                (false, _) => "removed",
                (_, true) => "connected",
                _ => "disconnected",
            };
        json!({"id": info["id"]["value"], "name": info["name"], "roles": roles, "status": status, "connected": framework["connected"],
            "tasks": tasks.count(), "allocated": amounts(sum(&framework["allocated_resources"]))})
    };
    let rows =
        listed(flags, &state["get_frameworks"], &["frameworks"], "completed_frameworks").map(row);
    print(flags, &["id", "name", "roles", "status", "tasks", "allocated"], rows.collect())
}

async fn tasks(flags: &Parsed) -> Result<i32> {
    let state = Connection::open(flags).await?.operate("GET_STATE", Value::Null).await?;
    let frameworks = ["frameworks", "completed_frameworks"]
        .map(|list| state["get_frameworks"][list].items())
        .concat();
    let row = |task: &Value| {
        let framework = frameworks
            .iter()
            .map(|it| &it["framework_info"])
            .find(|info| info["id"] == task["framework_id"]);
        let status = &task["statuses"][0];
        json!({"id": task["task_id"]["value"], "name": task["name"], "framework": framework.map(|info| &info["name"]),
            "framework_id": task["framework_id"]["value"], "state": task["state"], "message": status["message"],
            "agent": task["agent_id"]["value"], "resources": amounts(sum(&task["resources"])),
            "pod": crate::logs::container(status).map(|(pod, _)| pod.to_string())})
    };
    let is_selected = |row: &Value| {
        flags.operands.iter().all(|name| row["framework"] == *name || row["framework_id"] == *name)
    };
    let rows =
        listed(flags, &state["get_tasks"], &["tasks", "unreachable_tasks"], "completed_tasks")
            .map(row);
    print(
        flags,
        &["id", "framework", "state", "agent", "pod", "resources"],
        rows.filter(is_selected).collect(),
    )
}

async fn roles(flags: &Parsed) -> Result<i32> {
    let mut connection = Connection::open(flags).await?;
    let agents = connection.operate("GET_AGENTS", Value::Null).await?;
    let total: Quantities =
        agents["agents"].items().iter().map(|agent| sum(&agent["total_resources"])).sum();
    let quotas = connection.operate("GET_QUOTA", Value::Null).await?;
    let row = |role: &Value| {
        let quota =
            quotas["status"]["configs"].items().iter().find(|quota| quota["role"] == role["name"]);
        let part = |field: &str| -> Value {
            let scalars = quota.and_then(|quota| quota[field].as_object()).into_iter().flatten();
            scalars.map(|(name, scalar)| (name, scalar["value"].clone())).collect()
        };
        let used = sum(&role["resources"]);
        json!({"name": role["name"], "weight": role["weight"], "share": used.dominant_share(total), "allocated": amounts(used),
            "frameworks": role["frameworks"].items().len(), "guarantees": part("guarantees"), "limits": part("limits")})
    };
    let rows = connection.operate("GET_ROLES", Value::Null).await?["roles"]
        .items()
        .iter()
        .map(row)
        .collect();
    print(
        flags,
        &["name", "weight", "share", "frameworks", "allocated", "guarantees", "limits"],
        rows,
    )
}

async fn agents(flags: &Parsed) -> Result<i32> {
    let row = |agent: &Value| {
        let status = agent["drain_info"]["state"].as_str().unwrap_or(if agent["active"] == true {
            "active"
        } else {
            "inactive"
        });
        let part = |field: &str| amounts(sum(&agent[field]));
        json!({"id": agent["agent_info"]["id"]["value"], "status": status.to_lowercase(), "total": part("total_resources"),
            "allocated": part("allocated_resources"), "offered": part("offered_resources")})
    };
    let agents = Connection::open(flags).await?.operate("GET_AGENTS", Value::Null).await?;
    print(
        flags,
        &["id", "status", "total", "allocated", "offered"],
        agents["agents"].items().iter().map(row).collect(),
    )
}

/// Returns the items of the lists `live`, and with `--all` those of `ended` before them.
fn listed<'a>(
    flags: &Parsed,
    lists: &'a Value,
    live: &'a [&str],
    ended: &'a str,
) -> impl Iterator<Item = &'a Value> {
    let names = flags.on("all").then_some(ended).into_iter().chain(live.iter().copied());
    names.flat_map(|name| lists[name].items())
}

/// Adds up the scalars of Resource messages.
pub(crate) fn sum(resources: &Value) -> Quantities {
    Quantities(Quantities::NAMES.map(|name| {
        let named = resources.items().iter().filter(|resource| resource["name"] == name);
        named
            .map(|resource| {
                (resource["scalar"]["value"].as_f64().unwrap_or_default() * 1e3).round() as u64
            })
            .sum()
    }))
}

pub(crate) fn amounts(quantities: Quantities) -> Value {
    let named = Quantities::NAMES.into_iter().zip(quantities.0).enumerate();
    let shown = named.filter(|(index, (_, amount))| *amount > 0 || *index <= Quantities::MEM);
    shown.map(|(_, (name, amount))| (name, amount as f64 / 1e3)).collect()
}

fn print(flags: &Parsed, columns: &[&str], rows: Vec<Value>) -> Result<i32> {
    match flags.get("output") {
        Some("json") => print_json(&rows)?,
        _ => stdout().write_all(table(columns, &rows).as_bytes())?,
    }
    Ok(0)
}

pub(crate) fn table(columns: &[&str], rows: &[Value]) -> String {
    let mut text = columns.join("\t").to_uppercase() + "\n";
    for row in rows {
        let cell = |column: &&str| match (*column, row[column].as_f64()) {
            ("share", Some(share)) => format!("{:.1}%", share * 100.0),
            _ => Some(cell(&row[column]))
                .filter(|text| !text.is_empty())
                .unwrap_or_else(|| "-".into()),
        };
        text += &(columns.iter().map(cell).collect::<Vec<_>>().join("\t") + "\n");
    }
    align(&text)
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => sanitize(text).replace(['\t', '\n'], " "),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Object(fields) => {
            let amounts = Quantities::NAMES
                .iter()
                .filter_map(|name| Some(format!("{name}={}", cell(fields.get(*name)?))));
            amounts.collect::<Vec<_>>().join(",")
        }
        scalar => scalar.as_f64().map_or_else(|| scalar.to_string(), |number| number.to_string()),
    }
}
