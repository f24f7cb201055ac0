//! The passwords that a project lists in `x-isopod.generate`, which must exist before it is loaded.

use anyhow::Result;
use isopod_app_api::{Change, Request, SetVariables};
use isopod_app_commands::ensure_success;
use isopod_app_server::Releaser;
use isopod_client::api::apps::inherits_from;
use isopod_compose_executor::ProjectFiles;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::session::Session;

use crate::site;

/// Has the server make each password that it does not store. All previews share theirs. The site's
/// worker passes its `releaser`, since a second operation would wait for the first.
pub(super) async fn generate(
    session: &Session,
    flags: &Parsed,
    files: &ProjectFiles,
    releaser: Option<&dyn Releaser>,
) -> Result<()> {
    let is_wanted = !files.passwords().is_empty() && !flags.on("dry-run");
    let Some(name) = files.name().filter(|_| is_wanted) else { return Ok(()) };
    let site = site::open(session, flags, name)?;

    // This only spares an operation. The server keeps any value that it has.
    let stored = Box::pin(site.variable_names()).await?;
    let mut generate = files.passwords().to_vec();
    generate.retain(|name| !stored.contains(name));
    if generate.is_empty() {
        return Ok(());
    }

    let parent = inherits_from(name);
    let previews = parent.is_some();
    let terms = SetVariables { generate, previews, no_release: true, ..SetVariables::default() };
    let request = site.request(Change::SetVariables(terms.into()));
    let request = Request { application: parent.unwrap_or(name).to_owned(), ..request };
    match releaser {
        Some(releaser) => ensure_success(releaser.store(request).await?).map(drop),
        None => Box::pin(site.change(request)).await.map(drop),
    }
}
