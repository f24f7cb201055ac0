//! The drafts of the page Deploy. A compose project is uploaded to the site, and the page submits its
//! `up` there. Manifests have no such API, and go through `isopod kubectl`.

pub(crate) mod import;
mod namesakes;
mod record;
pub(crate) mod template;
mod upload;

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::Output;

use isopod_app_api::upload::Up;
use isopod_base::files::{self, FileError};
use isopod_compose_executor::git::GitError;
use serde::{Deserialize, Serialize};

use crate::commands;
use crate::process::{self, RunMode};
use crate::reply::Failure;
use crate::server::Dashboard;
use record::{Application, Draft, Format};

const TEXT_BYTES_MAX: u64 = 512 << 10;

/// The request for a [`Preview`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Proposal {
    draft: Draft,
    /// Whether the user believes the name to be free.
    is_new: bool,
}

/// A draft that was checked.
#[derive(Serialize)]
pub(crate) struct Preview {
    /// The draft with its commit and its text, ready to be deployed.
    draft: Draft,
    /// For manifests: the account of what would change.
    plan: String,
    /// For a compose project: the terms that deploy the uploaded files.
    terms: Option<Up>,
}

impl From<GitError> for Failure {
    fn from(error: GitError) -> Self {
        Self::refused(error.to_string())
    }
}

/// Lists the page's applications. That also imports the revisions of compose projects.
pub(crate) async fn list(dashboard: &Dashboard) -> Result<Vec<Application>, Failure> {
    let mut all = Application::all(&dashboard.options.applications)?;
    for application in &mut all {
        if !application.revisions.iter().any(|it| it.draft.format == Format::Compose) {
            continue;
        }
        // Manifests are deployed without an engine, so the list must not fail.
        application.problem = import::run(dashboard, application).await.err().map(describe);
    }
    Ok(all)
}

/// Validates a draft, and changes nothing that is in use.
pub(crate) async fn preview(dashboard: &Dashboard, proposal: Proposal) -> Result<Preview, Failure> {
    let Proposal { mut draft, is_new } = proposal;
    let _turn = dashboard.deployment.lock().await;
    let application = open(dashboard, &draft, is_new).await?;
    let scratch = tempfile::tempdir_in(&application.folder)
        .map_err(FileError::at("write to", &application.folder))?;
    let relative = draft.definition()?.to_owned();

    let definition = match &mut draft.git {
        Some(source) => {
            let repository = application.repository();
            if source.commit.is_empty() {
                source.commit = repository.fetch(&source.url, &source.reference).await?;
            }
            let tree = repository.export(&source.commit, scratch.path()).await?;
            draft.text = read_definition(&tree, &relative)?;
            if draft.format == Format::Compose {
                upload::complete_checkout(&application, &source.commit, &tree)
                    .map_err(describe)
                    .map_err(Failure::refused)?;
            }
            tree.join(&relative)
        }
        None => {
            // A compose file lies beside the files that it names. The site runs its own copy of them.
            let is_compose = draft.format == Format::Compose;
            let directory = if is_compose { application.files() } else { scratch.path().into() };
            let file = directory.join(&relative);
            files::replace_volatile(&file, draft.text.as_bytes(), 0o600)?;
            file
        }
    };

    // The scratch directory means nothing to the user.
    let hide = |text: String| text.replace(&format!("{}/", scratch.path().display()), "");
    let refused = |message: String| Failure::refused(hide(message));
    if draft.format == Format::Manifests {
        let plan = plan_manifests(dashboard, &definition).await.map_err(refused)?;
        return Ok(Preview { draft, plan: hide(plan), terms: None });
    }

    let terms = upload::send(&dashboard.options, &application, definition).await;
    let terms = terms.map_err(describe).map_err(refused)?;
    if let Some(source) = &draft.git {
        let checked = upload::refuse_stale_mounts(&application, &source.commit, &relative, &terms);
        checked.map_err(describe).map_err(refused)?;
    }
    application.remember(&draft)?;
    Ok(Preview { draft, plan: String::new(), terms: Some(terms) })
}

fn describe(error: anyhow::Error) -> String {
    isopod_base::chain(error.as_ref()).to_string()
}

/// Applies manifests, and returns the command's output.
pub(crate) async fn apply(dashboard: &Dashboard, draft: Draft) -> Result<String, Failure> {
    let _turn = dashboard.deployment.lock().await;
    if draft.format == Format::Compose {
        return Err(Failure::bad_request("the site's API deploys a compose project"));
    }
    let mut application = open(dashboard, &draft, false).await?;
    let definition = application.files().join(draft.definition()?);
    let words = kubectl(dashboard, "apply", &definition);

    application.begin(draft.clone())?;
    match &draft.git {
        Some(source) => {
            application.repository().check_out(&source.commit, &application.files()).await?
        }
        None => files::replace(&definition, draft.text.as_bytes(), 0o600)?,
    }
    let output = transcript(&isopod(dashboard, &words).await?).map_err(Failure::refused)?;
    application.succeed()?;
    Ok(output)
}

/// Opens a draft's application, unless the draft would take over something else.
async fn open(dashboard: &Dashboard, draft: &Draft, is_new: bool) -> Result<Application, Failure> {
    let name = &draft.name;
    let application = Application::open(&dashboard.options.applications, name)?;
    if let Some(last) = application.revisions.last()
        && (last.draft.format != draft.format || last.draft.git.is_some() != draft.git.is_some())
    {
        return Err(Failure::refused(format!(
            "{name} has another format or source: choose another name"
        )));
    }

    match draft.format {
        Format::Manifests if is_new && !application.revisions.is_empty() => {
            return Err(namesakes::taken_by_page(name));
        }
        Format::Manifests => dashboard.cluster.check_unchanged().await?,
        Format::Compose => namesakes::refuse(dashboard, &application, is_new).await?,
    }
    application.prepare()?;
    Ok(application)
}

fn kubectl(dashboard: &Dashboard, verb: &str, path: &Path) -> Vec<String> {
    let context = dashboard.options.context.iter().map(|name| format!("--context={name}"));
    let words = ["kubectl".to_owned(), verb.to_owned(), format!("--filename={}", path.display())];
    words.into_iter().chain(context).collect()
}

async fn isopod(dashboard: &Dashboard, words: &[String]) -> Result<Output, Failure> {
    let verbs = words.iter().take_while(|word| !word.starts_with('-'));
    let name = format!("isopod {}", Vec::from_iter(verbs.map(String::as_str)).join(" "));
    process::execute(&name, commands::isopod(dashboard).args(words), "", RunMode::Detached).await
}

/// Returns all that a command has printed, as an error if it failed.
fn transcript(output: &Output) -> Result<String, String> {
    let bytes = [&output.stdout[..], &output.stderr].concat();
    let text = String::from_utf8_lossy(&bytes).trim_end().to_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

async fn plan_manifests(dashboard: &Dashboard, path: &Path) -> Result<String, String> {
    let mut words = kubectl(dashboard, "apply", path);
    words.push("--dry-run=server".to_owned());
    let output = isopod(dashboard, &words).await.map_err(|failure| failure.message)?;
    let summary = match transcript(&output) {
        Err(all) if only_misses_own_namespaces(&output) => {
            let lines = Vec::from_iter(all.lines().filter(|line| !line.contains("(NotFound)")));
            return Ok(lines.join("\n")
                + "\nThe objects in a new namespace are validated when they are applied.");
        }
        other => other?,
    };

    // The definition's own history does not show changes that were made with kubectl.
    let diff =
        isopod(dashboard, &kubectl(dashboard, "diff", path)).await.map_err(|it| it.message)?;
    let changes = match diff.status.code() {
        Some(0 | 1) => String::from_utf8_lossy(&diff.stdout).into_owned(),
        _ => format!(
            "The difference from the cluster is unknown: {}",
            String::from_utf8_lossy(&diff.stderr)
        ),
    };
    Ok(format!("{summary}\n\n{changes}").trim().to_owned())
}

/// A dry run stores no namespace, so the objects that the same manifests put into it are refused.
fn only_misses_own_namespaces(output: &Output) -> bool {
    let planned = String::from_utf8_lossy(&output.stdout);
    let is_planned = |line: &str| {
        let name =
            line.split_once("namespaces \"").and_then(|(_, rest)| rest.split_once("\" not found"));
        name.is_some_and(|(name, _)| planned.contains(&format!("namespace/{name} created")))
    };
    let errors = String::from_utf8_lossy(&output.stderr);
    errors.lines().any(is_planned)
        && errors.lines().all(|line| line.starts_with("Warning") || is_planned(line))
}

/// Returns the text of a file in a checkout, or of the manifests in a folder.
fn read_definition(tree: &Path, relative: &Path) -> Result<String, Failure> {
    let missing = |error| {
        Failure::refused(format!("cannot read {} in the repository: {error}", relative.display()))
    };
    let path = tree.join(relative);
    let mut paths = match fs::read_dir(&path) {
        Ok(entries) => Vec::from_iter(entries.flatten().map(|entry| entry.path()).filter(|path| {
            path.extension()
                .is_some_and(|it| ["yaml", "yml", "json"].iter().any(|known| it == *known))
        })),
        Err(_) => vec![path],
    };
    paths.sort();

    let tree = tree.canonicalize().map_err(missing)?;
    let mut texts = Vec::new();
    for path in paths {
        let path = path.canonicalize().map_err(missing)?;
        if !path.starts_with(&tree) {
            return Err(Failure::refused(format!(
                "{} links to a file outside the repository",
                relative.display()
            )));
        }
        let mut bytes = Vec::new();
        fs::File::open(path)
            .and_then(|file| file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes))
            .map_err(missing)?;
        texts.push(String::from_utf8_lossy(&bytes).into_owned());
    }
    // The text is only shown. It travels back with the draft, and a request's size is limited.
    Ok(texts.join("---\n").chars().take(TEXT_BYTES_MAX as usize).collect())
}
