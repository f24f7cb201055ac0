//! `releases`: the history of an application.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_service::kept_equivalent;
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{Application, Commit, Origin, Outcome, Release};
use isopod_command::output::print_json;
use isopod_docker_cli::args::{Flag, Parsed, text, typed};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{ago, align, ellipsis, sanitize, stdout};
use isopod_docker_cli::session::Session;

use super::cluster::{self, CLUSTER_WITH_SHORT_FORMS};
use super::git::Checkout;
use super::project::PROJECT_WITH_SHORT_FORMS;
use super::site::{self, Site};

const NOTE_WIDTH: usize = 100;

static FLAGS: &[Flag] = &[
    text("format", ' ', "Output format: table or json"),
    typed("log", ' ', "int", "Print the output of the release with this number"),
    text("output", 'o', "Same as --format"),
];

pub(super) static RELEASES: Command = Command {
    names: &["compose releases", "releases"],
    usage: "[OPTIONS] [DIR|GIT-URL]",
    summary: "List the releases of a project",
    details: "The newest comes first, and a star marks the one that runs. `rollback RELEASE` \
              returns to one that is kept.",
    examples: &[
        ("releases", "List the releases of the project in the current directory"),
        ("releases --log 7", "Print what release 7 has printed"),
        ("releases --host ssh://me@server -p shop -o json", "Print a server's history as JSON"),
    ],
    flags: &[FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let is_json = match flags.get("output").or(flags.get("format")) {
        None | Some("table") => false,
        Some("json") => true,
        Some(other) => bail!("invalid format {other:?}: expected table or json"),
    };
    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(RELEASES.flags, &flags)?,
        None => flags,
    };

    let existing = cluster::read_project(&session, &flags, &flags.operands).await?;
    ensure!(existing.services.is_empty(), "`releases` lists a whole project, and takes no service");
    let name = &existing.project.name;
    let site = Site::new(&session, &flags, name)?;
    let Some(application) = site.app().await?.map(Application::from) else {
        cluster::mention_servers(&session, &existing.project).await;
        ensure!(
            site::has_records(&session).await?,
            "this engine or socket keeps no history; `rollback` undoes its last `up`"
        );
        bail!("{}. Otherwise `up` makes the first", no_release(name));
    };

    if let Some(number) = flags.int("log") {
        ensure!(!is_json, "--log prints text, and takes no format");
        let release = u64::try_from(number).ok().and_then(|number| application.release(number));
        let release = release.with_context(|| format!("there is no release {number}"))?;
        let output = site.output(release.number).await?;
        write!(stdout(), "{}", output.text).context("write to standard output")?;
        return Ok(0);
    }

    if is_json {
        let entries = application.releases.iter().rev().map(|release| Entry {
            is_current: application.current == Some(release.number),
            release,
        });
        print_json(&Vec::from_iter(entries))?;
    } else {
        write!(stdout(), "{}", table(&application)).context("write to standard output")?;
    }
    Ok(0)
}

/// Returns a project's record on the engine or the cluster, if it has one.
pub(super) async fn find_record(session: &Session, name: &str) -> Result<Option<Application>> {
    let project = super::project::named(name.to_owned());
    match cluster::find_loaded(session, &Parsed::default(), &project).await? {
        Some(found) => found.record().map(Some),
        None => super::application::current_record(session, name).await,
    }
}

/// Returns the message for a project without a record, whose directory may only have another name.
pub(super) fn no_release(name: &str) -> String {
    format!(
        "the engine has no release of {name:?}. If `isopod apps` lists it under another name, give \
         that with `-p NAME`, or as `name:` in the compose file"
    )
}

#[derive(serde::Serialize)]
struct Entry<'a> {
    is_current: bool,
    #[serde(flatten)]
    release: &'a Release,
}

fn table(application: &Application) -> String {
    let mut text = "RELEASE\tOUTCOME\tKEPT\tCREATED\tBY\tNOTE\n".to_owned();
    for (index, release) in application.releases.iter().enumerate().rev() {
        let star = if application.current == Some(release.number) { " *" } else { "" };
        let is_kept = release.is_kept || kept_equivalent(application, release.number).is_some();
        let kept = if is_kept { "yes" } else { "no" };
        let created = Timestamp::parse(&release.author.time).map(ago).unwrap_or_default();
        let mut earlier = application.releases[..index].iter();
        let mut note = note(release, earlier.rfind(|it| it.outcome != Outcome::Failed));
        if !release.late_failure.is_empty() {
            note += &format!("; {}", release.late_failure);
        }
        if let Some(commit) = release.commit.as_ref().filter(|_| release.outcome != Outcome::Failed)
        {
            note += &format!(" ({})", describe_commit(commit));
        }

        let cell = |text: &str| sanitize(&text.replace(['\t', '\n'], " "));
        let author = cell(&release.author.name);
        let note = ellipsis(&cell(&note), NOTE_WIDTH);
        text += &format!(
            "{}{star}\t{}\t{kept}\t{created}\t{author}\t{note}\n",
            release.number, release.outcome
        );
    }
    align(&text)
}

/// Returns a commit's short ID and subject. The suffix is that of `git describe --dirty`.
pub(super) fn describe_commit(commit: &Commit) -> String {
    let suffix = if commit.is_modified { "-dirty" } else { "" };
    format!("{:.7}{suffix} {}", commit.id, commit.subject).trim_end().to_owned()
}

/// Says why a release failed, or else what it changed.
fn note(release: &Release, previous: Option<&Release>) -> String {
    match (release.origin, previous) {
        _ if release.outcome == Outcome::Failed => release.cause.clone(),
        (Origin::Rollback(to), _) => match &release.data_from {
            Some(id) => format!("rollback to {to}, with the data of {id:.8}"),
            None => format!("rollback to {to}"),
        },
        (_, None) => "first release".to_owned(),
        (_, Some(previous)) => {
            let identity = |release: &Release, name: &String| {
                release.services.get(name).map(|it| (it.config_hash.clone(), it.image_id.clone()))
            };
            let mut names = Vec::from_iter(release.services.keys().chain(previous.services.keys()));
            names.sort();
            names.dedup();
            names.retain(|name| identity(release, name) != identity(previous, name));

            let names = Vec::from_iter(names.into_iter().map(String::as_str));
            if names.is_empty() {
                "no change".to_owned()
            } else if release.author.command == "env" {
                format!("changed variables of {}", names.join(", "))
            } else {
                format!("changed {}", names.join(", "))
            }
        }
    }
}
