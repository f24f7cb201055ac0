//! `apps`: the applications of a site, on its engine and its cluster, each with its previews.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Result, bail};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application, Commit, Outcome, Place, parent_of};
use isopod_command::output::print_json;
use isopod_docker_cli::args::{Flag, Parsed, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, ellipsis, sanitize, stdout};
use isopod_docker_cli::session::Session;
use serde::Serialize;

use crate::cluster::{self, CLUSTER};
use crate::console::warn;
use crate::releases::describe_commit;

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

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    preview_of: Option<&'a str>,
    place: &'a Place,
    /// The release that runs. The other fields describe it.
    release: Option<u64>,
    outcome: Option<Outcome>,
    late_failure: Option<&'a str>,
    created: Option<&'a str>,
    commit: Option<&'a Commit>,
}

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = match flags.get("output") {
        None | Some("table") => false,
        Some("json") => true,
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    };

    let mut records = Vec::new();
    let mut is_complete = true;
    for record in read(&session, &flags).await? {
        match record {
            Ok(record) => records.push(record),
            Err(problem) => {
                warn(problem);
                is_complete = false;
            }
        }
    }

    let mut rows = Vec::from_iter(records.iter().map(Row::of));
    rows.sort_by_key(|row| (row.preview_of.unwrap_or(row.name), row.name));
    if is_json {
        print_json(&rows)?;
    } else {
        let lines = String::from_iter(rows.iter().map(Row::line));
        let header = "NAME\tPLACE\tRELEASE\tOUTCOME\tCREATED\tCOMMIT";
        write!(stdout(), "{}", align(&format!("{header}\n{lines}")))?;
    }
    Ok(i32::from(!is_complete))
}

/// Returns the site's records, and the reason for each part that cannot be read.
async fn read(session: &Session, flags: &Parsed) -> Result<Vec<Result<Application, String>>> {
    let mut all = Vec::new();
    if !cluster::is_requested(flags)? {
        let listing = session.client.apps().list_readable().await?;
        // The engine's record of an application on the cluster only points there.
        let own =
            listing.records.into_iter().filter(|it| !matches!(it.place, Place::Cluster { .. }));
        all.extend(own.map(Ok));
        all.extend(listing.unreadable.into_values().map(Err));
    }

    if let Some(reach) = cluster::reach(session, flags) {
        match Box::pin(reach.records(&cluster::address(session, flags)?)).await {
            Ok(records) => all.extend(records),
            Err(error) => all.push(Err(format!("the cluster cannot be asked: {error:#}"))),
        }
    }
    if let Some(namespace) = flags.get("namespace") {
        let place = Place::Cluster { namespace: namespace.to_owned() };
        all.retain(|record| record.as_ref().map_or(true, |it| it.place == place));
    }
    Ok(all)
}

impl<'a> Row<'a> {
    fn of(application: &'a Application) -> Self {
        let has_left = matches!(application.place, Place::Elsewhere { .. });
        let current = if has_left { None } else { application.current_release() };
        Self {
            name: &application.name,
            preview_of: parent_of(&application.name),
            place: &application.place,
            release: current.map(|release| release.number),
            outcome: current.map(|release| release.outcome),
            late_failure: current.map(|it| it.late_failure.as_str()).filter(|it| !it.is_empty()),
            created: current.map(|release| release.author.time.as_str()),
            commit: current.and_then(|release| release.commit.as_ref()),
        }
    }

    fn line(&self) -> String {
        let place = match self.place {
            Place::Engine => "engine",
            Place::Cluster { .. } => "cluster",
            Place::Elsewhere { host } => host,
        };
        let outcome = match (self.outcome, self.place) {
            (_, Place::Elsewhere { .. }) => "moved".to_owned(),
            (None, _) => "down".to_owned(),
            (Some(_), _) if self.late_failure.is_some() => "failed later".to_owned(),
            (Some(outcome), _) => outcome.to_string(),
        };
        let created = self.created.and_then(|time| Timestamp::parse(time).ok());

        let cells = [
            self.name.to_owned(),
            place.to_owned(),
            self.release.map(|number| number.to_string()).unwrap_or_default(),
            outcome,
            created.map(ago).unwrap_or_default(),
            ellipsis(&self.commit.map(describe_commit).unwrap_or_default(), COMMIT_WIDTH),
        ];
        cells.map(|cell| sanitize(&cell.replace(['\t', '\n'], " "))).join("\t") + "\n"
    }
}
