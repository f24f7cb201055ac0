//! The move of a project with two copies. An engine keeps one, so that is how the project travels: it
//! gets its second copy once it is on the cluster, and gives it up before it leaves.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use isopod_command::Parsed;
use isopod_compose::{Project, Service};
use isopod_compose_executor::{Labeled, containers};

use crate::Address;
use crate::compose::{self, Builder, Built, UpRequest};
use crate::engine::Engine;

pub(super) const GAINS_COPY: &str =
    "copy\tall data\tto a second node, by an `up` that restarts it again";
pub(super) const LOSES_COPY: &str = "delete\tthe second copy\tfirst, which restarts it once more";

/// Takes `copies` out of a project that asks for two. Returns the project as it was.
pub(super) fn set_aside(project: &mut Project) -> Result<Option<Project>> {
    if !project.is_replicated()? {
        return Ok(None);
    }
    let whole = project.clone();
    for (_, settings) in project.extensions.iter_mut().filter(|(name, _)| name == "x-isopod") {
        settings.remove("copies");
    }
    Ok(Some(whole))
}

/// The IDs of the images that a project has on the engine, by service. They stand in for a build.
pub(super) struct RunningImages(BTreeMap<String, String>);

impl RunningImages {
    pub(super) async fn read(flags: &Parsed, project: &str) -> Result<Self> {
        let own = containers(&Engine::from_flags(flags)?.client, project).await?;
        Ok(Self(own.iter().map(|it| (it.service().to_owned(), it.image_id.clone())).collect()))
    }
}

impl Builder for RunningImages {
    fn build<'a>(&'a self, project: &'a Project, services: &'a [&'a Service]) -> Built<'a> {
        let image = |it: &&Service| Some((project.image_of(it), self.0.get(&it.name)?.clone()));
        Box::pin(std::future::ready(Ok(services.iter().filter_map(image).collect())))
    }
}

/// Gives a project that has arrived its second copy. That takes a release, since a service with one
/// copy can be tied to its node.
pub(super) async fn add_second(flags: &Parsed, project: &str, images: RunningImages) -> Result<()> {
    let request = UpRequest::plain(Address::from_flags(flags)?, flags, Box::new(images));
    Box::pin(compose::deploy(&request)).await.with_context(|| {
        format!("{project} has moved, but may have one copy until `isopod up` succeeds")
    })
}
