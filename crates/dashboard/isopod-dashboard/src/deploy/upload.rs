//! Sends a compose project to the site, as the command `up` of any client does.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::Scope;
use isopod_app_api::upload::Up;
use isopod_app_checkout::{Loaded, Parcel};
use isopod_app_client::{Client, Error, Stream};
use isopod_base::files::{self, FileError};
use isopod_compose_files::{ProjectLookup, Shell};
use tokio::net::UnixStream;

use super::record::{Application, REPOSITORY};
use crate::options::Options;

/// A larger file in an application's folder is data.
const COPIED_BYTES_MAX: u64 = 1 << 20;

/// Uploads the project of a compose file, and returns the terms that deploy it.
pub(super) async fn send(
    options: &Options,
    application: &Application,
    file: PathBuf,
) -> Result<Up> {
    let name = application.name.clone();
    let checkout = application.files().display().to_string();

    let parcel = with_site(options, async move |site| upload(site, &name, &file).await);
    let Parcel { source, choice, mut origin, .. } = parcel.await?;
    origin.checkout = checkout;
    Ok(Up { source, project: choice, origin, remove_orphans: Some(true), ..Up::default() })
}

/// Runs `work` with a client of the engine's server. It has a thread of its own, because reading files
/// blocks, and the client stays on one thread.
pub(super) fn with_site<T: Send + 'static, W>(
    options: &Options,
    work: W,
) -> impl Future<Output = Result<T>> + use<T, W>
where
    W: AsyncFnOnce(&Client<'_>) -> Result<T> + Send + 'static,
{
    let socket = options.socket.clone();
    let blocking = move || {
        let connect = async || Ok(Box::new(UnixStream::connect(&socket).await?) as Box<dyn Stream>);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(work(&Client::new(connect)))
    };
    let task = tokio::task::spawn_blocking(blocking);
    async { task.await? }
}

/// Makes an exported `tree` a linked work tree, as gitrepository-layout(5) describes one, so that the
/// release gets its commit. It also gets the small files that the user has put into the application's
/// folder, such as an `.env`.
pub(super) fn complete_checkout(
    application: &Application,
    commit: &str,
    tree: &Path,
) -> Result<()> {
    // The export has left its index there.
    let git_directory = tree.parent().unwrap_or(tree);
    let repository = application.folder.join(REPOSITORY);
    for (path, line) in [
        (git_directory.join("HEAD"), commit.to_owned()),
        (git_directory.join("commondir"), repository.display().to_string()),
        (tree.join(".git"), format!("gitdir: {}", git_directory.display())),
    ] {
        files::replace_volatile(&path, format!("{line}\n").as_bytes(), 0o600)?;
    }

    let others = git(application, &["ls-files", "-z", "--others", "--directory"])?;
    for name in others.unwrap_or_default().split_terminator('\0') {
        let (own, copy) = (application.files().join(name), tree.join(name));
        let is_small =
            own.symlink_metadata().is_ok_and(|it| it.is_file() && it.len() <= COPIED_BYTES_MAX);
        // A link of the repository's must not lead the copy out of the tree.
        let parent = copy.parent().and_then(|it| it.canonicalize().ok());
        let has_place =
            parent.is_some_and(|it| tree.canonicalize().is_ok_and(|top| it.starts_with(top)));
        if is_small && has_place && copy.symlink_metadata().is_err() {
            std::fs::copy(&own, &copy).map_err(FileError::at("copy", &own))?;
        }
    }
    Ok(())
}

/// Fails if a commit changes files that isopod 0.3 has checked out, and that a service mounts writable.
/// The site takes those for data, which no deployment replaces. `file` is the compose file's path in the
/// repository.
pub(super) fn refuse_stale_mounts(
    application: &Application,
    commit: &str,
    file: &Path,
    terms: &Up,
) -> Result<()> {
    if git(application, &["rev-parse", "--verify", "--quiet", "HEAD"])?.is_none() {
        return Ok(());
    }
    let uploaded = terms.project.files.first().and_then(|it| Path::new(it).parent());
    for mount in &terms.origin.tracked_mounts {
        let Some(relative) = uploaded.and_then(|it| Path::new(mount).strip_prefix(it).ok()) else {
            continue;
        };
        let path = Path::new(".").join(file.with_file_name(relative)).display().to_string();
        ensure!(
            git(
                application,
                &["--literal-pathspecs", "diff", "--quiet", "HEAD", commit, "--", &path]
            )?
            .is_some(),
            "{path} is mounted writable, so it is data, and would keep the files of an earlier commit: add \
             :ro to its mount"
        );
    }
    Ok(())
}

/// Runs Git in the application's folder. Returns its output, or `None` for the exit code 1, which means no.
pub(super) fn git(application: &Application, words: &[&str]) -> Result<Option<String>> {
    let mut git = std::process::Command::new("git");
    git.args(words).current_dir(application.files()).env("GIT_WORK_TREE", application.files());
    let output =
        git.env("GIT_DIR", application.folder.join(REPOSITORY)).output().context("run git")?;
    match output.status.code() {
        Some(0) => Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned())),
        Some(1) => Ok(None),
        _ => bail!("git has failed: {}", String::from_utf8_lossy(&output.stderr).trim()),
    }
}

async fn upload(site: &Client<'_>, name: &str, file: &Path) -> Result<Parcel> {
    let scope = Scope { cluster: Some(false), ..Scope::default() };
    let stored = match site.variables(name, false, &scope).await {
        Err(Error::NoApi) => {
            bail!("only isopod's engine, from 0.4 on, takes a project from the page")
        }
        stored => Vec::from_iter(stored?.into_iter().map(|variable| variable.name)),
    };

    // The variables of the shell in which the dashboard was started are not the project's.
    let directory = file.parent().unwrap_or(file).to_owned();
    let lookup = ProjectLookup {
        files: vec![file.display().to_string()],
        name: Some(name.to_owned()),
        shell: Some(Shell { directory, ..Shell::default() }),
        ..ProjectLookup::default()
    };
    let parcel = Parcel::of(&Loaded::new(&lookup, &stored)?)?;
    site.upload(name, &parcel.source, |digest| Ok(parcel.content(digest)?)).await?;
    Ok(parcel)
}
