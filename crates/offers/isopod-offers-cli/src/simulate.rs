//! `isopod offers simulate`: one allocation round of the real master over an imagined cluster.

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Instant;

use anyhow::{Result, ensure};
use isopod_command::output::{print_json, stdout};
use isopod_command::{Flag, Operands, Parsed, list, typed};
use isopod_kube_client::{Key, Object};
use isopod_offers_allocator::Quantities;
use isopod_offers_master::{Effect, MASTER_ANNOTATION, Master, Settings, User};
use serde_json::{Value, json};

use crate::{Action, lists, policy};

const COUNT_MAX: i64 = 200_000;
const ROLES_SHOWN: usize = 20;

const FLAGS: &[Flag] = &[
    typed("cpus", ' ', "uint16", "CPUs of each node").default("16"),
    typed(
        "frameworks",
        ' ',
        "uint",
        "Number of frameworks, dealt out to the roles (default: one for each role)",
    ),
    list("guarantee", ' ', "CPUs that are guaranteed to a role, as ROLE=CPUS"),
    list("limit", ' ', "CPUs that a role cannot exceed, as ROLE=CPUS"),
    typed("nodes", ' ', "uint", "Number of nodes, each with 4 GiB for a CPU").default("1000"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["simulate"],
    usage: "[OPTIONS] [ROLE=WEIGHT...]",
    summary: "Show how weights and quotas would divide a cluster",
    details: "It needs no server. Every framework wants all that it can get. Without roles, each framework has its own.",
    examples: &[
        ("simulate eng/web=3 eng/ci=1 ops=1 --limit ops=2000", "Try out a hierarchy of roles"),
        ("simulate --nodes 50000 --frameworks 1000", "Time an allocation round"),
    ],
    flags: &[FLAGS, lists::OUTPUT],
    operands: Operands::AtLeast(0),
    run: |(), flags| simulate(&flags),
    ..Action::DEFAULT
};

fn simulate(flags: &Parsed) -> Result<i32> {
    let weights = policy::pairs(&flags.operands)?;
    let nodes = flags.int("nodes").unwrap_or(1000);
    let frameworks = flags.int("frameworks").unwrap_or(if weights.is_empty() {
        2
    } else {
        weights.len() as i64
    });
    ensure!(
        [nodes, frameworks].iter().all(|it| (1..=COUNT_MAX).contains(it)),
        "--nodes and --frameworks: expected 1 to {COUNT_MAX}"
    );
    let cpus = flags.int("cpus").unwrap_or(16);
    let mut master = cluster(nodes, cpus);
    master.operator_call(
        &json!({"type": "UPDATE_WEIGHTS", "update_weights": policy::weights(&weights)}),
    )?;
    master.operator_call(
        &json!({"type": "UPDATE_QUOTA", "update_quota": {"quota_configs": quotas(flags)?}}),
    )?;
    master.poll();
    // The master pauses between rounds, for longer in a larger cluster.
    master.advance(10_000);
    master.poll();
    let mut offered = BTreeMap::new();
    for index in 0..frameworks as usize {
        let role = weights
            .get(index % weights.len().max(1))
            .map_or_else(|| format!("role-{index}"), |(role, _)| (*role).into());
        let info = json!({"user": "root", "name": format!("framework-{index}"), "roles": [role],
            "capabilities": [{"type": "MULTI_ROLE"}]});
        master.scheduler_call(
            &User::default(),
            None,
            &json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}),
        )?;
        offered.insert(role, Quantities::ZERO);
    }
    let began = Instant::now();
    let effects = master.poll().effects;
    let round_ms = began.elapsed().as_secs_f64() * 1e3;
    let mut offers = 0;
    for effect in effects {
        let Effect::SendJson(_, event) = effect else { continue };
        for offer in serde_json::from_str::<Value>(&event)?["offers"]["offers"].items() {
            *offered.entry(offer["allocation_info"]["role"].text().to_owned()).or_default() +=
                lists::sum(&offer["resources"]);
            offers += 1;
        }
    }
    let total = Quantities::new((nodes * cpus) as f64, (nodes * cpus * 4096) as f64);
    let row = |(name, amounts): (String, Quantities)| json!({"name": name, "share": amounts.dominant_share(total), "offered": lists::amounts(amounts)});
    let rows: Vec<_> = offered.into_iter().map(row).collect();
    if flags.get("output") == Some("json") {
        print_json(
            &json!({"nodes": nodes, "frameworks": frameworks, "offers": offers, "round_ms": round_ms, "roles": rows}),
        )?;
        return Ok(0);
    }
    let mut text =
        lists::table(&["name", "share", "offered"], &rows[..rows.len().min(ROLES_SHOWN)]);
    if rows.len() > ROLES_SHOWN {
        text += &format!("and {} more roles\n", rows.len() - ROLES_SHOWN);
    }
    writeln!(stdout(), "{text}\nOne round made {offers} offers in {round_ms:.1} ms.")?;
    Ok(0)
}

fn cluster(nodes: i64, cpus: i64) -> Master {
    let mut master = Master::new(Settings::default(), [0; 32], 0);
    let status = json!({"allocatable": {"cpu": cpus.to_string(), "memory": format!("{}Gi", cpus * 4), "pods": "110"},
        "conditions": [{"type": "Ready", "status": "True"}]});
    for name in (0..nodes).map(|index| format!("node-{index}")) {
        let node = json!({"metadata": {"name": name, "annotations": {MASTER_ANNOTATION: ""}}, "status": status});
        master.observe("Node", Key::new("", &name), node);
    }
    master
}

fn quotas(flags: &Parsed) -> Result<Vec<Value>> {
    let mut configs = BTreeMap::new();
    for (flag, field) in [("guarantee", "guarantees"), ("limit", "limits")] {
        for (role, cpus) in policy::pairs(flags.list(flag))? {
            let config = configs.entry(role).or_insert_with(|| json!({"role": role}));
            config[field] = json!({"cpus": {"value": cpus}, "mem": {"value": cpus * 4096.0}});
        }
    }
    Ok(configs.into_values().collect())
}
