//! `deploy init` and `deploy receive`: a bare repository whose hook deploys each push.
//!
//! The hook is `pre-receive`, the only one that can fail a push. So a branch on the server names a
//! commit only once that has been released.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command as Process, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::Problem;
use isopod_app_checkout::{ANCESTORS_QUERY, parse_ancestors};
use isopod_app_source::{
    AcceptedPush, Account, Deployment, Repository, Source, Sources, Version, check_name, git,
};
use isopod_client::api::apps::LossClass;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::{stderr, stdout};
use isopod_docker_cli::session::Session;

use super::settings::{self, Settings, USUAL_BRANCHES};
use super::{deploy, keys, preview, previews, read_commit, share};
use crate::console::warn;

/// The time for Git to move a branch after its hook has accepted the push.
const BRANCH_PATIENCE: Duration = Duration::from_secs(10);

pub(crate) static INIT: Command = Command {
    names: &["deploy init"],
    usage: "[OPTIONS] NAME",
    summary: "Create the repository ~/NAME.git, to which a push deploys an application",
    details: "Run it on the server. A push builds and releases there, and fails if the release does. \
              Any branch but production's becomes a preview, until the branch is deleted. Run it again \
              to change a setting.",
    examples: &[
        ("deploy init shop", "Prepare for `git push USER@SERVER:shop main`"),
        ("deploy init shop -f compose.yaml -f compose.prod.yaml", "Name the files to deploy"),
    ],
    flags: &[settings::FLAGS],
    operands: Operands::Exactly(1),
    run: |_, flags| Box::pin(async move { init(&flags) }),
    ..Command::DEFAULT
};

pub(crate) static RECEIVE: Command = Command {
    names: &["deploy receive"],
    usage: "[OPTIONS] NAME",
    summary: "Deploy the commits of a push, as the hook of a repository",
    examples: &[(
        "deploy receive shop",
        "The line of the hook pre-receive that `deploy init` writes",
    )],
    flags: &[keys::KEY_FLAGS],
    operands: Operands::Exactly(1),
    run: |session, flags| Box::pin(receive(session, flags)),
    ..Command::DEFAULT
};

/// The options of `git push -o`.
#[derive(Default)]
struct PushOptions {
    is_forced: bool,
    /// The losses to which the push consents.
    accepted: Vec<String>,
}

/// A reference that a push changes.
struct Update {
    reference: String,
    /// The commit that the client has seen at the reference. `None` if the push creates the reference.
    base: Option<String>,
    /// The new commit. `None` if the push deletes the reference.
    commit: Option<String>,
}

fn init(flags: &Parsed) -> Result<i32> {
    let name = &flags.operands[0];
    let repository = Repository::create(&Account::own()?, name)?;
    if let Some(format) = flags.get("object-format") {
        repository.set_object_format(format)?;
    }
    settings::store(&repository.path, flags)?;

    let settings = Settings::read(&repository.path)?;
    let branch = settings.branch.as_deref().unwrap_or(USUAL_BRANCHES[0]);
    writeln!(stdout(), "git remote add server USER@SERVER:{name}\ngit push server {branch}")?;
    Ok(0)
}

/// Runs as the hook: deploys the pushed branch, or removes the preview of a deleted branch.
async fn receive(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let name = &flags.operands[0];
    check_name(name)?;
    let _lock = keys::enter_hook(&session, &flags).await?;
    let settings = Settings::read(Path::new("."))?;

    let PushOptions { is_forced, accepted } = push_options()?;
    let updates = read_updates(std::io::stdin().lock())?;
    let Some((branch, update)) = only_branch(&updates)? else { return Ok(0) };

    let is_on_cluster = previews::is_on_cluster(&session, name).await? || settings.is_on_cluster;
    let (project, preview) = match settings.is_production(branch) {
        true => (name.clone(), None),
        false => (preview::name(name, branch), Some(branch.to_owned())),
    };
    // A record says where the application runs, also after a move back to the engine. So only an
    // application without a record gets `--cluster`.
    let has_record = crate::application::find_record(&session, &project).await?.is_some();
    let mut words = up_flags(&settings, is_on_cluster && !has_record);
    words.extend(accepted.iter().map(|id| format!("--accept={id}")));

    share(&session, &project).await;
    let Some(commit) = &update.commit else {
        ensure!(preview.is_some(), "{branch} runs production; `isopod down -p {name}` stops that");
        return previews::remove(&session, &project).await.map(|()| 0);
    };

    previews::expire(&session, name, &project, &settings).await?;
    if preview.is_some() {
        previews::check_limit(name, &project, &settings)?;
    } else if settings.branch.is_none() {
        check_not_stale(branch, commit)?;
    }

    let source = Sources::own()?.open(&project)?;
    check_base(&source, update).await?;
    if preview.is_none() && !is_forced {
        check_other_repositories(&source, update, commit)?;
    }

    let is_new_preview = preview.is_some() && update.base.is_none() && !has_record;
    let deployment = add_commit(&session, &source, commit, words, preview, &settings).await?;
    writeln!(stderr(), "Deploying {commit:.12} as {project}")?;

    let ancestors = git(Path::new("."), &[&ANCESTORS_QUERY[..], &[commit, "--"]].concat())?;
    let outcome = deploy(&session, &source, &deployment, &parse_ancestors(&ancestors)).await;
    let outcome = outcome.map_err(|error| {
        match error.downcast_ref::<Problem>().filter(|problem| !problem.losses.is_empty()) {
            Some(problem) => {
                anyhow::anyhow!("{}", problem.message.replace(" --accept ", " -o accept="))
            }
            None => error,
        }
    });
    if matches!(outcome, Ok(0)) {
        let Update { reference, base, .. } = update;
        source
            .note_push(AcceptedPush { reference: reference.clone(), base: base.clone() }, commit)?;
        drop(source);
        share(&session, &project).await;
    } else if is_new_preview {
        // Git does not create the branch, so no deletion of it would ever remove the preview.
        drop(source);
        if let Err(error) = previews::remove(&session, &project).await {
            warn(format!("{error:#}"));
        }
    }
    outcome
}

/// Stores a commit's files as a version of the source, and returns the deployment of that version.
async fn add_commit(
    session: &Session,
    source: &Source,
    commit: &str,
    words: Vec<String>,
    preview: Option<String>,
    settings: &Settings,
) -> Result<Deployment> {
    let version = export(commit)?;
    let (top, domain) = (version.directory(), settings.domain.as_deref());
    let is_generated = super::generated::complete(session, source, &top, &words, domain).await?;
    let version = source.add(version)?;
    let commit = Some(read_commit(Path::new("."), commit)?);
    Ok(Deployment { version, words, preview, commit, is_generated })
}

/// Returns the flags of `up` that the repository's settings ask for.
fn up_flags(settings: &Settings, starts_on_cluster: bool) -> Vec<String> {
    let mut words = Vec::new();
    if starts_on_cluster {
        words.push("--cluster".to_owned());
    }
    words.extend(settings.files.iter().map(|file| format!("--file={file}")));
    words.extend(settings.profiles.iter().map(|profile| format!("--profile={profile}")));
    words
}

/// Returns the one branch that a push changes, if any, with its name.
fn only_branch(updates: &[Update]) -> Result<Option<(&str, &Update)>> {
    let mut branches = Vec::new();
    for update @ Update { reference, .. } in updates {
        match reference.strip_prefix("refs/heads/") {
            Some(branch) => branches.push((branch, update)),
            None => writeln!(stderr(), "{reference} is no branch, so it is only stored.")?,
        }
    }

    // Git accepts all of a push or nothing, and a release cannot be taken back with it.
    ensure!(branches.len() <= 1, "each branch is a release of its own: push one at a time");
    Ok(branches.pop())
}

/// Fails if a push to one of production's usual branches lacks commits of the other. A forgotten
/// `master` would otherwise replace the site that `main` has deployed.
fn check_not_stale(branch: &str, commit: &str) -> Result<()> {
    for other in USUAL_BRANCHES.into_iter().filter(|other| *other != branch) {
        let reference = format!("refs/heads/{other}");
        let query = ["for-each-ref", "--format=%(refname)", "--no-merged", commit, &reference];
        ensure!(
            git(Path::new("."), &query)? != reference,
            "production also runs {other}, and {branch} lacks commits of that: merge them, or choose \
             one with `isopod deploy init --branch`"
        );
    }
    Ok(())
}

/// Fails if the branch has moved on in the repository of another account or server, and this push
/// lacks those commits. Git compares a push only with the repository that receives it.
fn check_other_repositories(source: &Source, update: &Update, commit: &str) -> Result<()> {
    let Some(tip) = source.pushes()?.tip else { return Ok(()) };
    let is_known_to_git =
        tip.reference != update.reference || update.base.as_ref() == Some(&tip.commit);
    if is_known_to_git {
        return Ok(());
    }

    // Git also fails if this repository has never seen the other commit, which means "no" as well.
    let query = ["merge-base", "--is-ancestor", "--", &tip.commit, commit];
    let includes_tip = git(Path::new("."), &query).is_ok();
    ensure!(
        includes_tip,
        "{:.12} was pushed through another account or server, and this push lacks it: merge that, \
         or replace it with `git push -o force`, which `isopod deploy init` enables",
        tip.commit
    );
    Ok(())
}

fn push_options() -> Result<PushOptions> {
    let mut options = PushOptions::default();
    for option in (0..).map_while(|index| std::env::var(format!("GIT_PUSH_OPTION_{index}")).ok()) {
        match option.split_once('=') {
            None if option == "force" => {
                options.is_forced = true;
                options.accepted.push(LossClass::Older.to_string());
            }
            Some(("accept", id)) => options.accepted.push(id.to_owned()),
            _ => bail!("unknown push option {option:?}: expected force or accept=LOSS"),
        }
    }
    Ok(options)
}

/// Fails if another push has moved the branch while this push waited for the source's lock. Git
/// itself would reject the push only after the hook has released it.
async fn check_base(source: &Source, update: &Update) -> Result<()> {
    let tip = || {
        let listing = ["for-each-ref", "--format=%(refname) %(objectname)", &update.reference];
        let lines = git(Path::new("."), &listing)?;
        let own =
            lines.lines().find_map(|it| it.strip_prefix(&update.reference)?.strip_prefix(' '));
        anyhow::Ok(own.map(str::to_owned))
    };

    // The hook of the last push ends, and frees the source, a moment before Git moves the branch.
    let last = source.last_push()?.filter(|it| it.reference == update.reference);
    let began = Instant::now();
    while let Some(last) = &last
        && last.base == tip()?
        && began.elapsed() < BRANCH_PATIENCE
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    ensure!(
        tip()? == update.base,
        "another push has changed {} meanwhile: fetch it, and push again",
        update.reference
    );
    Ok(())
}

fn read_updates(input: impl BufRead) -> Result<Vec<Update>> {
    let mut updates = Vec::new();
    for line in input.lines() {
        let line = line.context("read the push")?;
        let [old, new, reference] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            bail!("expected the input of Git's hook pre-receive");
        };
        ensure!(new.bytes().all(|byte| byte.is_ascii_hexdigit()), "{new:?} is no commit");
        // Git gives an ID of zeros for a reference that does not exist.
        let existing = |id: &str| id.bytes().any(|digit| digit != b'0').then(|| id.to_owned());
        let reference = reference.to_owned();
        updates.push(Update { reference, base: existing(old), commit: existing(new) });
    }
    Ok(updates)
}

/// Unpacks the files of a commit.
fn export(commit: &str) -> Result<Version> {
    let mut command = Process::new("git");
    command.args(["archive", "--format=tar", commit]).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().context("cannot run git")?;

    let version = Version::unpack(
        &Sources::own()?,
        BufReader::new(child.stdout.take().expect("it was piped")),
    );
    let status = child.wait()?;
    let version = version?;
    ensure!(status.success(), "git cannot export {commit}");
    Ok(version)
}
