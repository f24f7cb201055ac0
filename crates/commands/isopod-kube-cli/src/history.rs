//! `isopod cluster history`: who changed an object, when, and how.

use std::io::Write;

use anyhow::{Result, ensure};
use isopod_command::output::{print_json, sanitize, stdout};
use isopod_command::{Operands, Parsed, text, typed};
use isopod_kube_apiserver::HISTORY_PATH;
use isopod_kube_client::Object;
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
        all.retain(|difference| !difference.is_below(&["metadata", "annotations", LAST_APPLIED]));
        let is_secret = self.after["kind"] == "Secret" && self.after["apiVersion"] == "v1";
        for difference in
            all.iter_mut().filter(|difference| is_secret && difference.is_below(&["data"]))
        {
            for value in [&mut difference.before, &mut difference.after]
                .into_iter()
                .filter(|value| !value.is_null())
            {
                *value = "***".into();
            }
        }
        all
    }
}

/// Returns an object's last `limit` changes, the oldest first.
pub(crate) fn fetch(client: &Client, target: &Target, limit: usize) -> Result<Vec<Change>> {
    let history = client.get(&format!("{HISTORY_PATH}{}?limit={}", target.path, limit + 1))?;
    let mut before = (history["startsAtCreation"] == true).then_some(Value::Null);
    let mut changes = Vec::new();
    for entry in history["changes"].items().iter().rev() {
        let text = |name: &str| entry[name].as_str().unwrap_or_default().to_owned();
        changes.push(Change {
            revision: entry["revision"].as_i64().unwrap_or(0),
            user: text("user"),
            time: text("time"),
            before: before.replace(entry["object"].clone()),
            after: entry["object"].clone(),
        });
    }
    Ok(changes.split_off(changes.len().saturating_sub(limit)))
}

fn run(flags: &Parsed) -> Result<()> {
    let output = flags.get("output").unwrap_or("text");
    ensure!(output == "text" || output == "json", "--output must be text or json");
    let client = Client::from_flags(flags)?;
    let changes = fetch(
        &client,
        &client.target(&flags.operands)?,
        flags.int("limit").unwrap_or(100).clamp(1, 999) as usize,
    )?;
    if output == "json" {
        let entry = |change: &Change| {
            let fields = change
                .visible_differences()
                .into_iter()
                .map(|d| json!({"field": d.field(), "before": d.before, "after": d.after}));
            json!({"revision": change.revision, "time": change.time, "user": change.user, "action": change.action(),
                "changes": fields.collect::<Value>()})
        };
        return Ok(print_json(&changes.iter().map(entry).collect::<Value>())?);
    }
    let mut out = stdout();
    for change in &changes {
        writeln!(
            out,
            "revision {}  {}  {} by {}",
            change.revision,
            change.time,
            change.action(),
            sanitize(&change.user)
        )?;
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
