//! `releases`: the history of an application.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_app::{Commit, Origin, Outcome, Release};
use isopod_app_api::App;
use isopod_base::times::Timestamp;
use isopod_command::output::{ago, ellipsis, print_json, stdout, wants_json};
use isopod_command::{Flag, Operands, Parsed, text, typed};

use crate::console::print_table;
use crate::flags::{CLUSTER_WITH_SHORT_FORMS, PROJECT_WITH_SHORT_FORMS};
use crate::{Backend, Description, Site};

const NOTE_WIDTH: usize = 100;

static FLAGS: &[Flag] = &[
    text("format", ' ', "Output format: table or json"),
    typed("log", ' ', "int", "Print the output of the release with this number"),
    text("output", 'o', "Same as --format"),
];

/// `compose releases`
pub const RELEASES: Description = Description {
    names: &["compose releases", "releases"],
    usage: "[OPTIONS] [APP|DIR|GIT-URL]",
    summary: "List the releases of a project",
    details: "The newest comes first, and a star marks the one that runs. `rollback RELEASE` \
              returns to one that is kept.",
    examples: &[
        ("releases", "List the releases of the project in the current directory"),
        ("releases --log 7", "Print what release 7 has printed"),
        ("releases --host ssh://me@server shop -o json", "Print a server's history as JSON"),
    ],
    flags: &[FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// Returns the application that the operand names, unless it or a flag names a project's files.
#[must_use]
pub fn named_application(flags: &Parsed) -> Option<&str> {
    let [name] = &flags.operands[..] else { return None };
    let has_project =
        ["project-name", "project-directory", "file"].iter().any(|it| flags.given(it));
    let is_name = name != "-" && isopod_compose::normalize_name(name) == *name;
    (is_name && !has_project && !std::path::Path::new(name).is_dir()).then_some(name.as_str())
}

/// Runs `releases` for an application that the site has.
pub async fn list<'a>(site: &Site<'_, impl Backend>, app: &'a App) -> Result<i32> {
    let is_json = wants_json(site.flags)?;
    if let Some(number) = site.flags.int("log") {
        ensure!(!is_json, "--log prints text, and takes no format");
        let release = app.releases.iter().find(|it| u64::try_from(number) == Ok(it.number));
        let release = release.with_context(|| format!("there is no release {number}"))?;
        let output = site.backend.output(&site.name, release.number).await?;
        write!(stdout(), "{}", output.text).context("write to standard output")?;
    } else if is_json {
        let entry = |release: &'a Release| Entry {
            release,
            is_current: app.current == Some(release.number),
        };
        print_json(&Vec::from_iter(app.releases.iter().rev().map(entry)))?;
    } else {
        let rows = (0..app.releases.len()).rev().map(|index| row(app, index));
        print_table("RELEASE\tOUTCOME\tKEPT\tCREATED\tBY\tNOTE", rows)?;
    }
    Ok(0)
}

/// Returns the message for a project without a record, whose directory may only have another name.
#[must_use]
pub fn no_release(name: &str) -> String {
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

fn row(app: &App, index: usize) -> [String; 6] {
    let release = &app.releases[index];
    let previous = app.releases[..index].iter().rfind(|it| it.outcome != Outcome::Failed);
    let mut note = note(release, previous);
    if release.author.command.starts_with("promote") {
        note = format!("{}: {note}", release.author.command);
    }
    if !release.late_failure.is_empty() {
        note += &format!("; {}", release.late_failure);
    }
    if let Some(commit) = release.commit.as_ref().filter(|_| release.outcome != Outcome::Failed) {
        note += &format!(" ({})", describe_commit(commit));
    }

    let star = if app.current == Some(release.number) { " *" } else { "" };
    [
        format!("{}{star}", release.number),
        release.outcome.to_string(),
        if app.kept.contains(&release.number) { "yes" } else { "no" }.to_owned(),
        Timestamp::parse(&release.author.time).map(ago).unwrap_or_default(),
        release.author.name.clone(),
        ellipsis(&note, NOTE_WIDTH),
    ]
}

/// Returns a commit's short ID and subject. The suffix is that of `git describe --dirty`.
pub(crate) fn describe_commit(commit: &Commit) -> String {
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
