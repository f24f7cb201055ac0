//! Projects in Git repositories: `up URL`, `up --watch-git URL` and `down URL`.
//!
//! Each deployment of a repository has one checkout, whose path stays the same for all commits and
//! branches, because writable bind mounts keep data there.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_checkout::Unfetched;
use isopod_app_commands::flags::lookup;
use isopod_base::{Digest, user_places};
use isopod_client::api::apps::{Outcome, Release};
use isopod_compose::{FILE_NAMES, Project};
use isopod_compose_executor::git::{GitSource, Repository};
use isopod_compose_executor::{Event, Labeled, ProjectFiles, Reporter, containers};
use isopod_docker_cli::args::{Flag, Parsed, boolean, reparse, spell, typed};
use isopod_docker_cli::session::Session;

use super::console::{Console, warn};
use super::pushed::read_commit;
use super::{site, up};

/// The directory of the checkouts, below the user's data directory.
const CHECKOUTS: &str = "isopod/git";
/// The flags that tell two deployments of one repository on one host apart.
const IDENTITY: [&str; 6] =
    ["cluster", "context", "env-file", "kubeconfig", "namespace", "project-name"];
const INTERVAL: Duration = Duration::from_secs(30);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The attempts to deploy one commit. The server may have been down; the commit may be broken.
const ATTEMPTS_MAX: u32 = 3;

pub(super) static FLAGS: &[Flag] = &[
    boolean("watch-git", ' ', "Keep running, and deploy each new commit of the Git URL's branch"),
    typed("git-interval", ' ', "duration", "Time between the fetches of --watch-git")
        .default("30s"),
];

/// The working copy of one deployment.
pub(super) struct Checkout {
    source: GitSource,
    /// The directory of the bare repository, the lock and the files.
    home: PathBuf,
}

impl Checkout {
    /// Returns the checkout of the first operand, if that is a Git URL.
    pub(super) fn of(session: &Session, flags: &Parsed) -> Result<Option<Self>> {
        let is_watched = flags.on("watch-git");
        ensure!(is_watched || !flags.given("git-interval"), "--git-interval requires --watch-git");
        let Some(source) = flags.operands.first().and_then(|it| GitSource::parse(it)) else {
            ensure!(!is_watched, "--watch-git requires a Git URL");
            return Ok(None);
        };

        let url = source.public_url();
        let mut identity = vec![
            url.trim_end_matches('/').trim_end_matches(".git").to_owned(),
            source.directory.clone(),
            session.client.endpoint.to_string(),
            std::env::var("COMPOSE_PROJECT_NAME").unwrap_or_default(),
        ];
        identity.extend(IDENTITY.map(|flag| flags.list(flag).join(",")));
        let digest = Digest::sha256(identity.join("\n").as_bytes());

        let data = user_places::data_directory().context("a checkout needs a home directory")?;
        Ok(Some(Self { home: data.join(CHECKOUTS).join(digest.short()), source }))
    }

    /// Deploys the newest commit, and with `--watch-git` each later one.
    pub(super) async fn up(&self, session: &Rc<Session>, flags: &Parsed) -> Result<i32> {
        ensure!(!flags.on("watch"), "--watch follows local files: use --watch-git for a Git URL");
        if flags.on("watch-git") {
            return self.watch(session, flags).await;
        }

        let repository = self.open()?;
        let commit = self.fetch(&repository).await?;
        self.deploy(session, flags, &repository, &commit).await
    }

    async fn watch(&self, session: &Rc<Session>, flags: &Parsed) -> Result<i32> {
        let is_once = flags.on("dry-run") || up::is_attached(flags);
        ensure!(!is_once, "--watch-git excludes --dry-run and the flags that attach to services");
        let given = u64::try_from(flags.duration_ns("git-interval")).unwrap_or(0);
        let interval =
            if flags.given("git-interval") { Duration::from_nanos(given) } else { INTERVAL };
        ensure!(interval >= INTERVAL_MIN, "--git-interval must be at least 100ms");

        let mut progress = Progress::default();
        loop {
            let repository = self.open()?;
            match self.fetch(&repository).await {
                // The URL or the branch is probably wrong.
                Err(error) if progress.commit.is_empty() => return Err(error),
                Err(error) => warn(format!("{error:#}")),
                Ok(commit) if progress.is_due(&commit) => {
                    let is_new = !progress.is_first;
                    let outcome = self.follow(session, flags, &repository, &commit, is_new).await;
                    let next = progress.record(outcome.is_ok());
                    let commit = short(&commit);
                    match outcome {
                        Ok(status) => note(flags, &format!("Commit {commit}  {status}")),
                        Err(error) => {
                            let cause = isopod_base::chain(error.as_ref());
                            warn(format!("{commit} failed: {cause}\n{next}"));
                        }
                    }
                }
                Ok(_) => {}
            }
            drop(repository);
            tokio::time::sleep(interval).await;
        }
    }

    /// Deploys a commit of a watched branch, and returns its status. One that `is_new` has arrived during
    /// the watch. The one that a watch finds at its start may have been rolled back.
    async fn follow(
        &self,
        session: &Rc<Session>,
        flags: &Parsed,
        repository: &Repository,
        commit: &str,
        is_new: bool,
    ) -> Result<&'static str> {
        if !is_new && self.was_replaced(session, flags, commit).await? {
            return Ok("Left alone: another release has replaced it");
        }
        match self.deploy(session, flags, repository, commit).await? {
            0 => Ok("Deployed"),
            code => bail!("exit status {code}"),
        }
    }

    /// Reports whether the application has run a commit, and runs another now.
    async fn was_replaced(&self, session: &Session, flags: &Parsed, commit: &str) -> Result<bool> {
        // Nothing was deployed from here, or only manifests, which have no releases.
        let Ok(flags) = self.last_deployed(up::UP.flags, flags) else { return Ok(false) };
        let files = ProjectFiles::read(&lookup(&flags, &flags.operands), None);
        let Some(name) = files.name() else { return Ok(false) };
        let Some(app) = site::open(session, &flags, name)?.app().await? else { return Ok(false) };

        let has_it = |it: &&Release| it.commit.as_ref().is_some_and(|it| it.id == commit);
        let mut own = app.releases.iter().filter(has_it).filter(|it| it.outcome != Outcome::Failed);
        Ok(app.current.is_some()
            && own.clone().next().is_some()
            && own.all(|release| Some(release.number) != app.current))
    }

    async fn deploy(
        &self,
        session: &Rc<Session>,
        flags: &Parsed,
        repository: &Repository,
        commit: &str,
    ) -> Result<i32> {
        let url = self.source.public_url();
        note(flags, &format!("Commit {}  Fetched from {url}", short(commit)));

        // A dry run must not change the files that containers have mounted.
        if flags.on("dry-run") {
            let scratch = tempfile::tempdir_in(&self.home).context("create a directory")?;
            let exported = repository.export(commit, scratch.path()).await?;
            let files = scratch.path().join("tree").join(self.source.name());
            create_directory(&files)?;
            std::fs::rename(exported, &files).context("name the exported files")?;
            return self.deploy_files(session, flags, &files, commit).await;
        }

        let files = self.files();
        let former = repository.head().await;
        create_directory(&files)?;
        let checked_out = repository.check_out(commit, &files).await;
        checked_out.with_context(|| format!("update {}", files.display()))?;

        let outcome = self.deploy_files(session, flags, &files, commit).await;
        if let Some(former) = former.filter(|_| !matches!(outcome, Ok(0)))
            && let Err(error) = repository.check_out(&former, &files).await
        {
            warn(format!("{} keeps the files of the failed commit: {error}", files.display()));
        }
        outcome
    }

    async fn deploy_files(
        &self,
        session: &Rc<Session>,
        flags: &Parsed,
        files: &Path,
        commit: &str,
    ) -> Result<i32> {
        let flags = self.point_at(files, up::UP.flags, flags)?;
        let flags = up::as_deployment(&flags)?;
        let repository = self.home.join("repository.git");
        let unfetched = Unfetched::in_commit(&repository, commit, files)?;
        let commit = read_commit(&repository, commit)?;
        let sent = up::Sent {
            tree: files,
            commit: Some(&commit),
            ancestors: &[],
            unfetched: &unfetched,
            checked_variables: None,
        };
        up::deploy(session.clone(), flags, up::Mode::Release, up::Origin::Sent(sent)).await
    }

    /// Returns a command's flags as they are for the files of the last deployment.
    pub(super) fn last_deployed(
        &self,
        tables: &[&'static [Flag]],
        flags: &Parsed,
    ) -> Result<Parsed> {
        let url = self.source.public_url();
        ensure!(
            self.files().is_dir(),
            "{url} was not deployed from here with these flags: repeat those of `up`, or use only --project-name"
        );
        self.point_at(&self.files(), tables, flags)
    }

    /// Replaces the URL by the project's directory, and resolves the compose files against that.
    fn point_at(&self, files: &Path, tables: &[&'static [Flag]], flags: &Parsed) -> Result<Parsed> {
        let directory = files.join(&self.source.directory);
        let is_inside = |path: PathBuf| files.canonicalize().is_ok_and(|it| path.starts_with(it));
        if !directory.canonicalize().is_ok_and(is_inside) {
            bail!("the repository has no directory {:?}", self.source.directory);
        }

        // Without this check, the search for a compose file would go on above the checkout.
        let mut markers = FILE_NAMES.iter().chain(&["Dockerfile"]);
        let is_project = markers.any(|name| directory.join(name).is_file());
        let names_project =
            ["env-file", "profile", "project-directory", "project-name", "remove-orphans"];
        let is_manifests = flags.on("cluster")
            && flags.operands.len() == 1
            && !names_project.iter().any(|flag| flags.given(flag))
            && has_manifests(&directory);
        if !is_project && !flags.given("file") && !is_manifests {
            bail!("the repository has no compose file or Dockerfile: try URL#BRANCH:DIRECTORY");
        }

        let mut words = Vec::new();
        for word in spell(flags, tables) {
            match word.split_once('=') {
                Some((flag @ ("--file" | "--project-directory"), path)) => {
                    words.push(format!("{flag}={}", directory.join(path).display()));
                }
                Some(("--git-interval" | "--watch-git", _)) => {}
                _ if word == "--watch-git" => {}
                _ => words.push(word),
            }
        }
        let first = (!flags.given("file")).then(|| directory.display().to_string());
        let operands = first.into_iter().chain(flags.operands.iter().skip(1).cloned());
        reparse(tables, &words, operands.collect())
    }

    /// Waits until no other command uses the checkout, and locks it while the result lives.
    fn open(&self) -> Result<Repository> {
        create_directory(&self.home)?;
        let path = self.home.join("lock");
        let lock = File::create(&path).and_then(|file| file.lock().map(|()| file));
        let lock = lock.with_context(|| format!("lock {}", path.display()))?;
        Ok(Repository::new(self.home.join("repository.git")).holding(lock))
    }

    async fn fetch(&self, repository: &Repository) -> Result<String> {
        let fetched = repository.fetch(&self.source.url, &self.source.reference).await;
        fetched.with_context(|| format!("fetch {}", self.source.public_url()))
    }

    /// Returns the top of the files. Its name is the project's default name.
    fn files(&self) -> PathBuf {
        self.home.join("tree").join(self.source.name())
    }
}

/// Fails if the project writes to another checkout, whose data the new containers would not have.
pub(super) async fn check_no_data_is_left_behind(
    session: &Session,
    project: &Project,
    checkout: &Path,
) -> Result<()> {
    let checkouts = format!("/{CHECKOUTS}/");
    for container in containers(&session.client, &project.name).await? {
        let mut written = container.mounts.iter().filter(|mount| mount.kind == "bind" && mount.rw);
        let elsewhere = written.find(|mount| {
            mount.source.contains(&checkouts) && !Path::new(&mount.source).starts_with(checkout)
        });
        if let Some(mount) = elsewhere {
            bail!(
                "{} keeps data in {}, a checkout for another URL, host or flags: repeat those of \
                 the last `up`, or run `down -p {}` and move the data to {}",
                container.name(),
                mount.source,
                project.name,
                checkout.display()
            );
        }
    }
    Ok(())
}

/// Reports whether a directory has a Kubernetes manifest at its top.
fn has_manifests(directory: &Path) -> bool {
    let is_manifest = |path: PathBuf| {
        let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes()[0] == b'.');
        path.extension().is_some_and(|it| it == "yaml" || it == "yml" || it == "json")
            && !is_hidden
            && path.is_file()
            && std::fs::read_to_string(path).is_ok_and(|text| text.contains("apiVersion"))
    };
    directory.read_dir().into_iter().flatten().flatten().any(|entry| is_manifest(entry.path()))
}

/// The last commit that `--watch-git` has seen.
#[derive(Default)]
struct Progress {
    commit: String,
    attempts_left: u32,
    /// Whether the watch has seen no other.
    is_first: bool,
}

impl Progress {
    fn is_due(&mut self, commit: &str) -> bool {
        if self.commit != commit {
            let is_first = self.commit.is_empty();
            *self = Self { commit: commit.to_owned(), attempts_left: ATTEMPTS_MAX, is_first };
        }
        self.attempts_left > 0
    }

    /// Counts an attempt, and says what follows a failed one.
    fn record(&mut self, has_succeeded: bool) -> &'static str {
        self.attempts_left = if has_succeeded { 0 } else { self.attempts_left - 1 };
        match self.attempts_left {
            0 => "Waiting for the next commit.",
            _ => "It will be tried again.",
        }
    }
}

/// Creates a directory whose parents are private, since a repository may be.
fn create_directory(path: &Path) -> Result<()> {
    let mut private = DirBuilder::new();
    private.recursive(true).mode(0o700);
    // The top of the files may be mounted into a container that has another user.
    let created = private.create(path.parent().unwrap_or(path));
    let created = created.and_then(|()| std::fs::create_dir_all(path));
    created.with_context(|| format!("create {}", path.display()))
}

fn short(commit: &str) -> &str {
    commit.get(..12).unwrap_or(commit)
}

fn note(flags: &Parsed, text: &str) {
    Console::new(flags).report(Event::Watch(text));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_deployed_once_and_a_failure_is_retried_twice() {
        let mut progress = Progress::default();
        let mut deployed = String::new();
        // The capital letters are broken commits.
        for commit in "aaBBBBBaCc".chars() {
            if progress.is_due(&commit.to_string()) {
                progress.record(commit.is_lowercase());
                deployed.push(commit);
            }
        }
        assert_eq!(deployed, "aBBBaCc");
    }
}
