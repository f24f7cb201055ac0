//! Projects that are sent to the server: `git push`, and `up -` with a tar archive.
//!
//! Both give a version to the application's [`Source`], and run `up` on its tree. The laptop needs
//! only `git` or `tar`, and `ssh`.

mod commit;
mod confinement;
mod data;
mod generated;
mod git;
mod keys;
mod preview;
mod previews;
mod relay;
mod settings;

use std::io::BufRead;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_checkout::Unfetched;
use isopod_app_commands::flags::lookup;
use isopod_app_source::{Deployment, Source, Sources, Version};
use isopod_client::api::apps::{
    Application, Commit, LossClass, Origin, Place, Release, StoredVariables,
};
use isopod_compose::{FILE_NAMES, Project};
use isopod_compose_executor::{Error, ProjectFiles, ProjectLookup, find_project};
use isopod_docker_cli::args::{Parsed, reparse, spell};
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

pub(super) use self::commit::read_commit;
pub(super) use self::confinement::check_images;
pub(super) use self::git::{INIT, RECEIVE};
pub(super) use self::keys::{ALLOW, KEYS, REVOKE, SHELL, is_limited, limit};
pub(super) use self::preview::compose_files as preview_files;

use super::console::warn;
use super::foreground::Interrupts;
use super::{application, cluster, passwords, up};

/// The flags of `up` that describe the project, and so hold for a later release of its version too.
const LASTING_FLAGS: [&str; 9] = [
    "--cluster",
    "--env-file",
    "--file",
    "--namespace",
    "--profile",
    "--registry",
    "--storage-class",
    "--volume-size",
    "--wait-timeout",
];
/// Those of them that send a project to the cluster, or apply only there.
const CLUSTER_FLAGS: [&str; 5] =
    ["--cluster", "--namespace", "--registry", "--storage-class", "--volume-size"];

/// Runs `up -`, or `up -p NAME` without a file for a project that was pushed. Returns `None` for
/// any other `up`.
pub(super) async fn up(session: &Rc<Session>, flags: &Parsed) -> Result<Option<i32>> {
    let mut words = spell(flags, up::UP.flags);
    words.retain(|word| !word.starts_with("--project-name="));

    if flags.operands.first().is_some_and(|operand| operand == "-") {
        return deploy_archive(session, flags, words).await.map(Some);
    }
    let was_pushed = tree_without_file(&lookup(flags, &flags.operands))?.is_some();
    match flags.get("project-name") {
        Some(name) if was_pushed => deploy_again(session, flags, name, words).await.map(Some),
        _ => Ok(None),
    }
}

/// Deploys the tar archive on standard input. `words` are the flags, without the project's name.
async fn deploy_archive(session: &Rc<Session>, flags: &Parsed, words: Vec<String>) -> Result<i32> {
    ensure!(flags.operands.len() == 1, "an archive is deployed as a whole, so name no service");
    ensure!(!stdin_is_terminal(), "`up -` reads a tar archive: pipe `tar -c .` to it");
    for flag in ["dry-run", "project-directory"] {
        ensure!(!flags.given(flag), "`up -` does not support --{flag}");
    }
    ensure!(!up::is_attached(flags), "`up -` does not stay attached to the services");

    // This consumes nothing: the bytes stay in the buffer of standard input.
    let commit =
        commit::archive_commit(std::io::stdin().lock().fill_buf().context("read the archive")?);
    let version = Version::unpack(&Sources::own()?, std::io::stdin().lock())?;
    let name = flags.get("project-name").map_or_else(|| name_in(&version), |it| Ok(it.into()))?;
    share(session, &name).await;
    let source = Sources::own()?.open(&name)?;
    let is_generated =
        generated::complete(session, &source, &version.directory(), &words, None).await?;
    let version = source.add(version)?;
    let deployment = Deployment { version, words, preview: None, commit, is_generated };
    deploy_and_share(session, source, &deployment).await
}

/// Deploys the pushed version that runs, or else the last one, with `words` added to its flags.
async fn deploy_again(
    session: &Rc<Session>,
    flags: &Parsed,
    name: &str,
    words: Vec<String>,
) -> Result<i32> {
    ensure!(
        flags.operands.is_empty() && !flags.on("dry-run") && !up::is_attached(flags),
        "without its files, {name} is deployed as a whole and in the background"
    );

    share(session, name).await;
    let source = Sources::own()?.open(name)?;
    let record = application::find_record(session, name).await?.unwrap_or_default();
    let mut deployment =
        running_or_last(&source, &record)?
            .filter(|it| has_version(&source, it))
            .with_context(|| format!("the release of {name} was not pushed here: push it again"))?;
    // The application may have moved to the engine since that push.
    if record.current.is_some() && record.place == Place::Engine {
        deployment
            .words
            .retain(|word| word == "--cluster=false" || !CLUSTER_FLAGS.contains(&flag_of(word)));
    }
    deployment.words.extend(words);
    deploy_and_share(session, source, &deployment).await
}

/// Returns the deployment that runs if it was pushed here, or the last one if the application is down.
fn running_or_last(source: &Source, record: &Application) -> Result<Option<Deployment>> {
    if record.current.is_some() { source.running(record) } else { Ok(source.pushes()?.last) }
}

/// Reports whether this server has the files of a deployment. Files that cannot be reached cannot be
/// deployed either, so they count as missing.
fn has_version(source: &Source, deployment: &Deployment) -> bool {
    source.version(&deployment.version).exists()
}

async fn deploy_and_share(
    session: &Rc<Session>,
    source: Source,
    deployment: &Deployment,
) -> Result<i32> {
    let name = source.name.clone();
    let outcome = deploy(session, &source, deployment, &[]).await;
    drop(source);
    share(session, &name).await;
    outcome
}

/// Exchanges a project's pushes with the cluster's other servers at once. A failure is only a
/// warning, since the server repeats the exchange in the background.
async fn share(session: &Session, name: &str) {
    if cluster::reach(session, &Parsed::default()).is_some()
        && let Err(error) = Box::pin(isopod_app_cluster::share_pushes(name)).await
    {
        warn(format!("cannot exchange the pushes of {name} with the other servers: {error:#}"));
    }
}

/// Returns the tree of a pushed project that the command line names, and that has no file here.
pub(super) fn tree_without_file(lookup: &ProjectLookup) -> Result<Option<PathBuf>> {
    let Some(name) = &lookup.name else { return Ok(None) };
    if !lookup.files.is_empty() {
        return Ok(None);
    }
    // An account without a home has had no push.
    let Ok(sources) = Sources::own() else { return Ok(None) };
    let Some(tree) = sources.files(name)? else { return Ok(None) };
    let unresolved = ProjectLookup { no_interpolate: true, ..lookup.clone() };
    Ok(matches!(find_project(&unresolved), Err(Error::NoComposeFile { .. })).then_some(tree))
}

/// Releases a version. After a failure the tree has the former version again, since writable bind
/// mounts show it to the containers that still run.
async fn deploy(
    session: &Rc<Session>,
    source: &Source,
    deployment: &Deployment,
    ancestors: &[String],
) -> Result<i32> {
    let read_record = async || application::find_record(session, &source.name).await;
    let before = read_record().await?.and_then(|record| record.current);
    let mut interrupts = Interrupts::new()?;
    let (tree, former) = lay_out(session, source, deployment).await?;

    // The server goes on with a release whose client has ended, and only this process knows the tree.
    let second_signal = async {
        interrupts.next().await;
        warn("waiting for the end of the release; a second signal leaves its files in place");
        interrupts.next().await
    };
    let outcome = tokio::select! {
        outcome = Box::pin(release(session, source, deployment, ancestors, &tree)) => outcome,
        code = second_signal => return Ok(code),
    };

    // A broken connection fails the command even though the release runs.
    let record = match read_record().await {
        Err(error) if matches!(outcome, Ok(0)) => return Err(error),
        // The failure of the release is the one to report.
        record => record.unwrap_or_default().unwrap_or_default(),
    };
    let id = |commit: &Option<Commit>| commit.as_ref().map(|it| it.id.clone());
    let is_ours = |it: &Release| {
        it.origin == Origin::Up
            && Some(it.number) != before
            && id(&it.commit) == id(&deployment.commit)
    };
    if matches!(outcome, Ok(0)) || record.current_release().is_some_and(is_ours) {
        let mut lasting = deployment.clone();
        lasting.words.retain(|word| LASTING_FLAGS.contains(&flag_of(word)));
        source.record(&record, lasting)?;
    } else if let Some(former) = former
        && let Err(error) = source.check_out(&former)
    {
        warn(format!("{} keeps the files that have failed: {error:#}", source.tree().display()));
    }
    source.prune();
    outcome
}

/// Returns the directory from which a version is deployed, and the version that the tree had before.
///
/// A limited key's containers could put links into data that lies in the tree, and the key's next
/// deployment would follow those links. So if the application has data, a limited key deploys from
/// the version's own directory, and the tree stays as it is.
async fn lay_out(
    session: &Session,
    source: &Source,
    deployment: &Deployment,
) -> Result<(PathBuf, Option<String>)> {
    let version = source.version(&deployment.version);
    let may_mount = has_compose_file(&version, deployment);
    if is_limited() && data::is_at_stake(session, &source.name, may_mount).await? {
        return Ok((version.canonicalize()?, None));
    }
    let former = source.check_out(&deployment.version)?;
    Ok((source.tree().canonicalize()?, former))
}

/// The version of a pushed project that runs, in its tree. It holds the lock that
/// keeps pushes from changing the tree.
pub(super) struct RunningVersion {
    /// The flags of `up` that load it.
    pub(super) flags: Parsed,
    pub(super) tree: PathBuf,
    _source: Source,
}

/// Returns the version of an application that runs, if that was pushed to this account.
pub(super) async fn running_version(
    session: &Session,
    name: &str,
    record: &Application,
) -> Result<Option<RunningVersion>> {
    let Some(source) = Sources::own()?.open_existing(name)? else { return Ok(None) };
    let running = source.running(record)?.filter(|it| has_version(&source, it));
    let Some(deployment) = running else { return Ok(None) };

    let (tree, _) = lay_out(session, &source, &deployment).await?;
    let Entered { flags, .. } = enter(session, &source, &deployment, &tree).await?;
    Ok(Some(RunningVersion { flags, tree, _source: source }))
}

async fn release(
    session: &Rc<Session>,
    source: &Source,
    deployment: &Deployment,
    ancestors: &[String],
    tree: &Path,
) -> Result<i32> {
    let Entered { flags, checked_variables } = enter(session, source, deployment, tree).await?;
    let flags = up::as_deployment(&flags)?;
    let commit = deployment.commit.as_ref();
    let unfetched = &Unfetched::in_files(&source.version(&deployment.version), tree)?;
    let checked_variables = checked_variables.as_ref();
    let sent = up::Sent { tree, commit, ancestors, unfetched, checked_variables };
    up::deploy(session.clone(), flags, up::Mode::Release, up::Origin::Sent(sent)).await
}

/// A project that may be deployed.
struct Entered {
    /// The flags of `up` that load it.
    flags: Parsed,
    /// The variables with which it was checked, if it is a limited key's.
    checked_variables: Option<StoredVariables>,
}

/// Changes to the tree and checks its project.
async fn enter(
    session: &Session,
    source: &Source,
    deployment: &Deployment,
    tree: &Path,
) -> Result<Entered> {
    // `${PWD}` and relative paths must mean the same for a push, `up -` and `env set`.
    std::env::set_current_dir(tree).with_context(|| format!("enter {}", tree.display()))?;

    let mut words = vec![format!("--project-name={}", source.name), "--remove-orphans".to_owned()];
    for word in &deployment.words {
        match word.strip_prefix("--file=") {
            Some(path) => words.push(format!("--file={}", tree.join(path).display())),
            None => words.push(word.clone()),
        }
    }
    let flags = flags_for(tree, &words)?;

    // Without this check, the search for a compose file would go on above the tree.
    ensure!(
        has_compose_file(tree, deployment) || tree.join("Dockerfile").is_file(),
        "there is no compose file or Dockerfile at the top of the project, and no language that \
         `isopod init` knows: name the file with `-f PATH`, after `isopod up`, or after `isopod deploy \
         init` for Git's pushes"
    );

    if deployment.preview.is_some() || is_limited() {
        // The checks must see the values that the release will get.
        let files = ProjectFiles::read(&lookup(&flags, &flags.operands), Some(tree));
        passwords::generate(session, &flags, &files, None).await?;
        Box::pin(cluster::refresh_variables(session, &flags, &source.name)).await?;
        confine(session, deployment, tree, words, flags).await
    } else {
        Ok(Entered { flags, checked_variables: None })
    }
}

/// Checks the project of a preview or a limited key. `flags` were parsed from `words`, and a preview
/// gets its own compose files in place of those that they name.
async fn confine(
    session: &Session,
    deployment: &Deployment,
    tree: &Path,
    mut words: Vec<String>,
    mut flags: Parsed,
) -> Result<Entered> {
    // The preview's file quotes variables, so it is beside the tree, out of every build context.
    let root = if deployment.preview.is_some() { tree.parent().unwrap_or(tree) } else { tree };
    let load = async |flags: &Parsed| {
        let files = ProjectFiles::read(&lookup(flags, &flags.operands), Some(root));
        files.load_on(&session.client).await
    };
    let mut loaded = load(&flags).await?;
    if let Some(branch) = &deployment.preview {
        let files = preview::compose_files(&loaded.found.project, branch, root)?;
        words.retain(|word| flag_of(word) != "--file");
        words.extend(files.iter().map(|file| format!("--file={}", file.display())));
        flags = flags_for(tree, &words)?;
        loaded = load(&flags).await?;
    }

    let project = loaded.found.project;
    if is_limited() {
        // A deployment to the cluster does not pass the site's server, which has the same rule.
        if let Some(consent) = flags.list("accept").iter().find(|it| LossClass::needs_admin(it)) {
            bail!("only an admin may accept {consent}");
        }
        check_limits(session, &project, tree).await?;
    } else {
        confinement::check_data(session, &project, tree).await?;
    }
    Ok(Entered { flags, checked_variables: is_limited().then_some(loaded.source.stored) })
}

/// Fails if a project asks for more than a limited key may have. All its files must lie in `tree`.
pub(super) async fn check_limits(session: &Session, project: &Project, tree: &Path) -> Result<()> {
    confinement::check_data(session, project, tree).await?;
    let data = data::admit(session, project, tree).await?;
    confinement::check_privileges(project, tree, &data)
}

fn flags_for(tree: &Path, words: &[String]) -> Result<Parsed> {
    let has_files = words.iter().any(|word| flag_of(word) == "--file");
    let operands = if has_files { Vec::new() } else { vec![tree.display().to_string()] };
    reparse(up::UP.flags, words, operands)
}

/// Reports whether a deployment names a compose file, or `top` has one under a default name. A file
/// that cannot be examined cannot be loaded either, so it counts as missing.
fn has_compose_file(top: &Path, deployment: &Deployment) -> bool {
    deployment.words.iter().any(|word| flag_of(word) == "--file")
        || FILE_NAMES.iter().any(|name| top.join(name).is_file())
}

fn flag_of(word: &str) -> &str {
    word.split('=').next().unwrap_or_default()
}

/// Returns the `name` of a version's compose file.
fn name_in(version: &Version) -> Result<String> {
    let directory = version.directory();
    let advice = "name the project with -p";
    // Without a usable file here, the search would go on above the version's directory.
    ensure!(FILE_NAMES.iter().any(|name| directory.join(name).is_file()), advice);

    let operands = vec![directory.display().to_string()];
    let lookup = ProjectLookup { operands, no_interpolate: true, ..ProjectLookup::default() };
    let name = find_project(&lookup)?.project.name;
    // A file without `name` gets that of its directory, which the user has not chosen.
    ensure!(!directory.ends_with(&name), advice);
    Ok(name)
}
