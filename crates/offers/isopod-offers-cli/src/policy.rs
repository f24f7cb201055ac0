//! `isopod offers weight` and `quota`.

use anyhow::{Context, Result};
use isopod_command::{Operands, Parsed, boolean, list};
use serde_json::{Value, json};

use crate::connection::{self, Connection};
use crate::{Action, block_on};

pub(crate) static WEIGHT: Action = Action {
    names: &["weight"],
    usage: "[OPTIONS] ROLE=WEIGHT...",
    summary: "Set the weights of roles",
    details: "Roles that compete get shares in proportion to their weights. The default is 1. A namespace with the role's name gets the same weight for its pending pods.",
    examples: &[("weight web=2 batch=1", "Give web twice the share of batch")],
    flags: &[connection::FLAGS],
    operands: Operands::AtLeast(1),
    run: |(), flags| block_on(set_weights(&flags)),
    ..Action::DEFAULT
};

pub(crate) static QUOTA: Action = Action {
    names: &["quota"],
    usage: "[OPTIONS] ROLE",
    summary: "Replace the quota of a role",
    details: "Resources are cpus, gpus, and mem and disk in MiB. Without --guarantee and --limit, the quota is removed.",
    examples: &[(
        "quota web --guarantee cpus=4,mem=8192 --limit cpus=16",
        "Keep room for web, and cap it",
    )],
    flags: &[
        &[
            boolean(
                "force",
                'f',
                "Set it even if it exceeds the cluster, or is below the role's consumption",
            ),
            list("guarantee", ' ', "Amounts that are withheld from other roles, as NAME=AMOUNT"),
            list("limit", ' ', "Amounts that the role cannot exceed, as NAME=AMOUNT"),
        ],
        connection::FLAGS,
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(set_quota(&flags)),
    ..Action::DEFAULT
};

/// Reads `NAME=NUMBER` pairs, of which a word may hold several, separated by commas.
pub(crate) fn pairs(words: &[String]) -> Result<Vec<(&str, f64)>> {
    fn pair(text: &str) -> Result<(&str, f64)> {
        let parsed = text
            .rsplit_once('=')
            .and_then(|(name, number)| Some((name, number.parse::<f64>().ok()?)));
        parsed
            .filter(|(_, number)| number.is_finite())
            .with_context(|| format!("{text:?} is not NAME=NUMBER"))
    }
    words.iter().flat_map(|word| word.split(',')).map(pair).collect()
}

/// Returns the body of UPDATE_WEIGHTS.
pub(crate) fn weights(pairs: &[(&str, f64)]) -> Value {
    json!({"weight_infos": pairs.iter().map(|(role, weight)| json!({"role": role, "weight": weight})).collect::<Value>()})
}

async fn set_weights(flags: &Parsed) -> Result<i32> {
    let body = weights(&pairs(&flags.operands)?);
    Connection::open(flags).await?.operate("UPDATE_WEIGHTS", body).await.map(|_| 0)
}

async fn set_quota(flags: &Parsed) -> Result<i32> {
    let scalars = |flag: &str| -> Result<Value> {
        Ok(pairs(flags.list(flag))?
            .into_iter()
            .map(|(name, value)| (name, json!({"value": value})))
            .collect())
    };
    let config = json!({"role": flags.operands[0], "guarantees": scalars("guarantee")?, "limits": scalars("limit")?});
    let body = json!({"force": flags.on("force"), "quota_configs": [config]});
    Connection::open(flags).await?.operate("UPDATE_QUOTA", body).await.map(|_| 0)
}
