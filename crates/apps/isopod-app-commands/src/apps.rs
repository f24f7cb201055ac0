//! `apps`: the applications of a site, on its engine and its cluster, each with its previews.

use anyhow::Result;
use isopod_app::Place;
use isopod_app_api::{AppList, AppSummary};
use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_command::output::{ago, ellipsis, print_json, wants_json};
use isopod_command::{Operands, Parsed};

use crate::console::{print_table, warn};
use crate::flags::{CLUSTER, HOST, OUTPUT};
use crate::releases::describe_commit;
use crate::{Backend, Description};

const COMMIT_WIDTH: usize = 50;

/// `apps`
pub const APPS: Description = Description {
    names: &["apps"],
    usage: "[OPTIONS]",
    summary: "List the applications of a server or a cluster, with their previews and forks",
    details: "It shows the outcome of each one's release. `status` shows whether it works now.",
    examples: &[("apps --host ssh://me@server", "List what is deployed on a server")],
    flags: &[HOST, OUTPUT, CLUSTER],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// Runs `apps`.
pub async fn list(backend: &impl Backend, flags: &Parsed) -> Result<i32> {
    let is_json = wants_json(flags)?;
    let AppList { applications, problems } = backend.apps().await?;
    problems.iter().for_each(warn);

    if is_json {
        print_json(&applications)?;
    } else {
        print_table(
            "NAME\tPLACE\tRELEASE\tOUTCOME\tCREATED\tCOMMIT",
            applications.iter().map(row),
        )?;
    }
    Ok(i32::from(!problems.is_empty()))
}

fn row(app: &AppSummary) -> [String; 6] {
    let place = match &app.place {
        Place::Engine => "engine",
        Place::Cluster { .. } => "cluster",
        Place::Elsewhere { host } => host,
    };
    let outcome = match (app.outcome, &app.place) {
        (_, Place::Elsewhere { .. }) => "moved".to_owned(),
        (None, _) => "down".to_owned(),
        (Some(_), _) if app.late_failure.is_some() => "failed later".to_owned(),
        (Some(outcome), _) => outcome.to_string(),
    };
    let expires = app.fork.as_ref().and_then(|fork| Timestamp::parse(&fork.expires).ok());
    let left = expires.map(|time| human_duration(Timestamp::now().elapsed_at(time)).to_lowercase());
    let outcome = left.map_or(outcome.clone(), |left| format!("{outcome}, {left} left"));
    let created = app.created.as_deref().and_then(|time| Timestamp::parse(time).ok());

    [
        app.name.clone(),
        place.to_owned(),
        app.release.map(|number| number.to_string()).unwrap_or_default(),
        outcome,
        created.map(ago).unwrap_or_default(),
        ellipsis(&app.commit.as_ref().map(describe_commit).unwrap_or_default(), COMMIT_WIDTH),
    ]
}
