//! Sends a compose project to the site, as the command `up` of any client does.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use isopod_app_api::Scope;
use isopod_app_api::upload::Up;
use isopod_app_checkout::{Loaded, Parcel};
use isopod_app_client::{Client, Error, Stream};
use isopod_base::files::{self, FileError};
use isopod_compose_files::{ProjectLookup, Shell};
use tokio::net::UnixStream;

use super::record::{Application, REPOSITORY};
use crate::options::Options;

/// Uploads the project of a compose file, and returns the terms that deploy it.
pub(super) async fn send(
    options: &Options,
    application: &Application,
    file: PathBuf,
) -> Result<Up> {
    let (socket, name) = (options.socket.clone(), application.name.clone());
    let checkout = application.files().display().to_string();

    // Reading the files blocks, and the client stays on one thread.
    let upload = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(upload(&socket, &name, &file))
    });
    let Parcel { source, choice, mut origin, .. } = upload.await??;
    origin.checkout = checkout;
    Ok(Up { source, project: choice, origin, remove_orphans: Some(true), ..Up::default() })
}

/// Makes an exported `tree` a linked work tree, as gitrepository-layout(5) describes one, so that the
/// release gets its commit. It also gets the `.env` that the application's folder has for `file`.
pub(super) fn complete_checkout(
    application: &Application,
    commit: &str,
    tree: &Path,
    file: &Path,
) -> Result<(), FileError> {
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

    let variables = file.with_file_name(".env");
    let (own, copy) = (application.files().join(&variables), tree.join(&variables));
    if own.is_file() && copy.symlink_metadata().is_err() {
        std::fs::copy(&own, &copy).map_err(FileError::at("copy", &own))?;
    }
    Ok(())
}

async fn upload(socket: &Path, name: &str, file: &Path) -> Result<Parcel> {
    let site =
        Client::new(async || Ok(Box::new(UnixStream::connect(socket).await?) as Box<dyn Stream>));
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
