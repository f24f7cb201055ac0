//! `promote` in the full program, and its images in the site's worker.

use std::collections::BTreeMap;
use std::rc::Rc;

use anyhow::{Result, ensure};
use isopod_app_api::Promotion;
use isopod_app_checkout::promoted_image;
use isopod_app_client::Stream;
use isopod_app_commands::{project, promote};
use isopod_client::api::optional;
use isopod_client::{Client, Endpoint, PLAIN_PORT};
use isopod_compose::{Project, Service};
use isopod_compose_executor::check_architecture;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::commands::Command;
use isopod_docker_cli::reference::with_tag;
use isopod_docker_cli::session::Session;

use crate::console::warn;
use crate::{install, site};

pub(super) static PROMOTE: Command =
    promote::PROMOTE.with_action(|session, flags| Box::pin(run(session, flags)));

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let selection = project::select(&flags, &[])?;
    let site = site::open(&session, &flags, &selection.name)?;
    let promoted = promote::run(&site, &site.backend.server, selection, connect).await;
    install::explained(&session, promoted).await
}

fn connect<'a>(server: &str) -> Result<isopod_app_client::Client<'a>> {
    let engine = Rc::new(Client::new(Endpoint::parse(server, PLAIN_PORT)?, false, None));
    Ok(isopod_app_client::Client::new(move || {
        let engine = Rc::clone(&engine);
        async move { Ok(Box::new(engine.dial().await?) as Box<dyn Stream>) }
    }))
}

/// Returns the IDs of the images that services take from a promotion, by the services' names.
pub(super) async fn pin(
    session: &Session,
    promotion: &Promotion,
    services: &[&Service],
    project: &Project,
) -> Result<BTreeMap<String, String>> {
    let from = &promotion.application;
    let mut ids = BTreeMap::new();
    for service in services {
        let name = &service.name;
        let Some(id) = promoted_image(promotion, project, service)? else {
            warn(format!(
                "{name} gets {}, which it does not run in {from}",
                project.image_of(service)
            ));
            continue;
        };
        // The engine would also take a name, or a prefix of an ID.
        let found = optional(session.client.images().inspect(id).await)?;
        let is_here = found.is_some_and(|image| image.id == id);
        ensure!(is_here, "this server lacks the image that {name} runs in {from}");
        check_architecture(&session.client, project, service, id).await?;
        ids.insert(name.clone(), id.to_owned());
    }
    Ok(ids)
}

/// Gives pinned images their names, as a build or a pull would. A later `up` would otherwise return to
/// the former ones. Other applications may use a name too, so this comes after a successful release, and a
/// limited key may only set the names that it may build.
pub(super) async fn tag(
    session: &Session,
    project: &Project,
    ids: &BTreeMap<String, String>,
    is_limited: bool,
) -> Result<()> {
    for (name, id) in ids {
        let service = &project.services[name];
        let image = project.image_of(service);
        let is_digest = image.contains('@') || image.starts_with("sha256:");
        if !is_digest && (!is_limited || service.at("build").is_some()) {
            session.client.images().tag(id, &with_tag(&image)).await?;
        }
    }
    Ok(())
}
