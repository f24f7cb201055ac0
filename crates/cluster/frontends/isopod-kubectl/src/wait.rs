//! `wait`.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_command::{Operands, boolean, text};
use isopod_kube_client::Object;
use serde_json::Value;

use crate::session::{CONNECTION, SELECTION, Session};
use crate::{Action, manifests, say};
use isopod_kube_kinds::json_path::{Path, display};

/// A timeout of zero means one look, which takes a moment.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

pub(crate) static WAIT: Action = Action {
    names: &["wait"],
    usage: "--for CONDITION TYPE/NAME...\n--for CONDITION TYPE -l SELECTOR|--all",
    summary: "Wait until objects meet a condition",
    examples: &[("wait --for condition=Ready nodes --all", "Wait for every node")],
    flags: &[
        CONNECTION,
        SELECTION,
        manifests::FILES,
        &[
            boolean("all", ' ', "Wait for all objects of the type"),
            text("for", ' ', "create, delete, condition=NAME[=STATUS] or jsonpath={PATH}[=VALUE]"),
            text("timeout", ' ', "Longest wait; a negative one is a week").default("30s"),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |(), flags| crate::run(flags, wait),
    ..Action::DEFAULT
};

enum Goal {
    Create,
    Delete,
    Condition(String, String),
    Value(Path, Option<String>),
}

impl Goal {
    fn parse(text: &str) -> Result<Self> {
        let (kind, rest) = text.split_once('=').unwrap_or((text, ""));
        Ok(match (kind.to_lowercase().as_str(), rest) {
            ("create", "") => Self::Create,
            ("delete", "") => Self::Delete,
            (_, "") => bail!("unrecognized condition: {text:?}"),
            ("condition", _) => {
                let (name, status) = rest.split_once('=').unwrap_or((rest, "true"));
                Self::Condition(name.to_owned(), status.to_owned())
            }
            ("jsonpath", _) => {
                // The path's own filters have `==`.
                let start = rest.rfind(['}', ']']).unwrap_or(0);
                let (path, value) =
                    rest.split_at(rest[start..].find('=').map_or(rest.len(), |at| start + at));
                let value =
                    value.strip_prefix('=').map(|it| it.trim_matches(['\'', '"']).to_owned());
                Self::Value(Path::parse(path.trim_matches('\''))?, value)
            }
            _ => bail!("unrecognized condition: {text:?}"),
        })
    }

    /// Judges the present state of an object, which is null if it is gone.
    fn is_met(&self, first: &Value, object: &Value) -> bool {
        match self {
            Self::Create => !object.is_null(),
            Self::Delete => object.uid() != first.uid(),
            Self::Condition(name, status) => {
                object["status"]["conditions"].items().iter().any(|it| {
                    let observed =
                        it.get("observedGeneration").or(object["status"].get("observedGeneration"));
                    it["type"].text().eq_ignore_ascii_case(name)
                        && it["status"].text().eq_ignore_ascii_case(status)
                        && observed
                            .is_none_or(|seen| seen.int() >= object["metadata"]["generation"].int())
                })
            }
            Self::Value(path, value) => path
                .select(object)
                .first()
                .is_some_and(|found| value.as_ref().is_none_or(|it| display(found) == *it)),
        }
    }
}

async fn wait(session: Session) -> Result<()> {
    let goal = Goal::parse(session.flags.get("for").context("--for must be specified")?)?;
    let limit = match session.flags.get("timeout").unwrap_or("30s") {
        negative if negative.starts_with('-') => WEEK,
        text => isopod_base::units::parse_duration(text)?.clamp(SHORTEST_WAIT, WEEK),
    };
    session.require_names()?;
    let (deadline, mut objects) = (tokio::time::Instant::now() + limit, Vec::new());
    for target in session.targets()? {
        match (session.fetch(&target).await, &goal) {
            (Err(error), Goal::Delete) if crate::is_not_found(&error) => {}
            (Err(error), Goal::Create) if crate::is_not_found(&error) => {
                objects.push((target, Value::Null))
            }
            (found, _) => objects.extend(found?),
        }
    }
    ensure!(!objects.is_empty() || matches!(goal, Goal::Delete), "no matching resources found");
    for (target, first) in objects {
        let work = session.wait(&target, |object| Ok(goal.is_met(&first, object)));
        tokio::time::timeout_at(deadline, work).await.map_err(|_| {
            anyhow!(
                "timed out waiting for the condition on {}/{}",
                target.resource.plural,
                target.key.name
            )
        })??;
        say(format!("{target} condition met"))?;
    }
    Ok(())
}
