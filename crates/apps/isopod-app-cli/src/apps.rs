//! `apps`: the applications of a site, on its engine and its cluster, each with its previews.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Result, bail};
use isopod_app_api::{AppList, AppSummary};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::Place;
use isopod_command::output::print_json;
use isopod_docker_cli::args::{Flag, Parsed, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, ellipsis, sanitize, stdout};
use isopod_docker_cli::session::Session;

use crate::cluster::CLUSTER;
use crate::console::warn;
use crate::releases::describe_commit;
use crate::site::Site;

const COMMIT_WIDTH: usize = 50;

static FLAGS: &[Flag] = &[
    text("host", 'H', "Engine to connect to, such as ssh://USER@HOST"),
    text("output", 'o', "Output format: table or json"),
];

pub(super) static APPS: Command = Command {
    names: &["apps"],
    usage: "[OPTIONS]",
    summary: "List the applications of a server or a cluster, with their previews",
    details: "It shows the outcome of each one's release. `status` shows whether it works now.",
    examples: &[("apps --host ssh://me@server", "List what is deployed on a server")],
    flags: &[FLAGS, CLUSTER],
    operands: Operands::None,
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = match flags.get("output") {
        None | Some("table") => false,
        Some("json") => true,
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    };

    let AppList { applications, problems } = Site::list(&session, &flags).await?;
    problems.iter().for_each(warn);
    if is_json {
        print_json(&applications)?;
    } else {
        let lines = String::from_iter(applications.iter().map(line));
        let header = "NAME\tPLACE\tRELEASE\tOUTCOME\tCREATED\tCOMMIT";
        write!(stdout(), "{}", align(&format!("{header}\n{lines}")))?;
    }
    Ok(i32::from(!problems.is_empty()))
}

fn line(app: &AppSummary) -> String {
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
    let created = app.created.as_deref().and_then(|time| Timestamp::parse(time).ok());

    let cells = [
        app.name.clone(),
        place.to_owned(),
        app.release.map(|number| number.to_string()).unwrap_or_default(),
        outcome,
        created.map(ago).unwrap_or_default(),
        ellipsis(&app.commit.as_ref().map(describe_commit).unwrap_or_default(), COMMIT_WIDTH),
    ];
    cells.map(|cell| sanitize(&cell.replace(['\t', '\n'], " "))).join("\t") + "\n"
}
