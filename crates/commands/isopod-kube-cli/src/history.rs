//! `isopod cluster history`: who changed an object, when, and how.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_command::output::{print_json, sanitize, stderr, stdout};
use isopod_command::{Operands, Parsed, text, typed};
use isopod_kube_apiserver::HISTORY_PATH;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::Action;
use crate::client::{self, Client, Target};
use crate::diff::{Difference, LAST_APPLIED, differences};

pub(crate) static COMMAND: Action = Action {
    names: &["history"],
    usage: "[OPTIONS] KIND/NAME",
    summary: "Show who changed an object and when, as diffs",
    details: "The oldest change comes first. The values of Secrets are hidden.",
    examples: &[
        ("history deployment/web", "Show a Deployment's changes"),
        ("history -n prod cm/settings -o json", "Print JSON"),
    ],
    flags: &[
        client::FLAGS,
        &[
            typed("limit", ' ', "uint", "Most changes to show, up to 999").default("100"),
            text("output", 'o', "Output format: text or json").default("text"),
        ],
    ],
    operands: Operands::Between(1, 2),
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

/// The server returns at most 1,000 versions, and the oldest change needs the one before it.
const LIMIT_MAX: i64 = 999;

/// The API server's answer.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct History {
    /// The newest comes first.
    changes: Vec<Version>,
    starts_at_creation: bool,
}

#[derive(Deserialize)]
struct Version {
    revision: i64,
    user: String,
    time: String,
    /// Null after a deletion.
    object: Value,
}

/// One write to an object.
pub(crate) struct Change {
    pub(crate) revision: i64,
    pub(crate) user: String,
    time: String,
    /// The object before: null if it did not exist, `None` if that is no longer known.
    pub(crate) before: Option<Value>,
    /// The object afterwards: null for a deletion.
    pub(crate) after: Value,
}

impl Change {
    fn action(&self) -> &'static str {
        match &self.before {
            _ if self.after.is_null() => "deleted",
            Some(Value::Null) => "created",
            Some(_) => "updated",
            None => "written",
        }
    }

    /// Returns the differences to show: none for a deletion, and no value of a Secret.
    fn visible_differences(&self) -> Vec<Difference> {
        if self.after.is_null() {
            return Vec::new();
        }
        let mut all = differences(self.before.as_ref().unwrap_or(&Value::Null), &self.after);
        // This annotation repeats the whole manifest, and so would show a Secret's values.
        all.retain(|difference| !difference.is_below(&["metadata", "annotations", LAST_APPLIED]));

        let is_secret = self.after["kind"] == "Secret" && self.after["apiVersion"] == "v1";
        if is_secret {
            all.iter_mut().filter(|difference| difference.is_below(&["data"])).for_each(redact);
        }
        all
    }

    fn to_json(&self) -> Value {
        let differences = self.visible_differences().into_iter();
        let fields = differences
            .map(|it| json!({"field": it.field(), "before": it.before, "after": it.after}));
        json!({
            "revision": self.revision,
            "time": self.time,
            "user": self.user,
            "action": self.action(),
            "changes": Value::from_iter(fields),
        })
    }
}

/// Hides both values, but not whether they exist.
fn redact(difference: &mut Difference) {
    for value in [&mut difference.before, &mut difference.after] {
        if !value.is_null() {
            *value = "***".into();
        }
    }
}

/// Returns an object's last `limit` changes, the oldest first.
pub(crate) fn fetch(client: &Client, target: &Target, limit: usize) -> Result<Vec<Change>> {
    // One more version gives the state before the oldest change.
    let answer = client.get(&format!("{HISTORY_PATH}{}?limit={}", target.path, limit + 1))?;
    let history = History::deserialize(answer).context("the server's answer is no history")?;

    let mut previous = history.starts_at_creation.then_some(Value::Null);
    let mut changes = Vec::new();
    for Version { revision, user, time, object } in history.changes.into_iter().rev() {
        let before = previous.replace(object.clone());
        changes.push(Change { revision, user, time, before, after: object });
    }
    Ok(changes.split_off(changes.len().saturating_sub(limit)))
}

fn run(flags: &Parsed) -> Result<()> {
    let output = flags.get("output").unwrap_or("text");
    ensure!(output == "text" || output == "json", "--output must be text or json");
    let wanted = flags.int("limit").unwrap_or(100);
    let limit = wanted.clamp(1, LIMIT_MAX);
    if limit != wanted {
        writeln!(stderr(), "Warning: --limit goes from 1 to {LIMIT_MAX}, so {limit} is used")?;
    }

    let client = Client::from_flags(flags)?;
    let target = client.target(&flags.operands)?;
    let changes = fetch(&client, &target, limit as usize)?;
    if output == "json" {
        return Ok(print_json(&Value::from_iter(changes.iter().map(Change::to_json)))?);
    }

    let mut out = stdout();
    for change in &changes {
        let Change { revision, time, user, .. } = change;
        writeln!(out, "revision {revision}  {time}  {} by {}", change.action(), sanitize(user))?;
        write_differences(&mut out, &change.visible_differences())?;
    }
    Ok(())
}

fn write_differences(out: &mut impl Write, differences: &[Difference]) -> Result<()> {
    for difference in differences {
        for (sign, value) in [('-', &difference.before), ('+', &difference.after)] {
            if !value.is_null() {
                writeln!(
                    out,
                    "  {sign} {}",
                    sanitize(&format!("{}: {value}", difference.field()))
                )?;
            }
        }
    }
    Ok(())
}
