//! Decides which images to pull and build, by `pull_policy` and the caller's options.

use isopod_base::times::Timestamp;
use isopod_client::Client;
use isopod_client::api::optional;
use isopod_compose::{Project, Service, build_order, check_deployable};
use isopod_docker_types::ImageInspect;

use crate::error::{BoxError, Error, Result};
use crate::event::{Object, Status};
use crate::execute::Executor;
use crate::observe::text;

/// The provider of pulls and builds.
pub trait ImageSource {
    /// Pulls an image. An empty platform is the engine's.
    fn pull(
        &self,
        image: &str,
        platform: &str,
    ) -> impl Future<Output = std::result::Result<(), BoxError>>;

    /// Builds a service's image for the platform that it runs on.
    fn build(&self, service: &Service) -> impl Future<Output = std::result::Result<(), BoxError>>;
}

/// Options that override the services' `pull_policy`.
#[derive(Debug, Clone, Default)]
pub struct ImageOptions {
    /// Builds even the images that exist.
    pub rebuild: bool,
    /// Builds nothing.
    pub no_build: bool,
    /// The pull policy for all services.
    pub pull_policy: Option<String>,
}

/// An operation that provides an image.
#[derive(Debug, Clone)]
pub enum ImageAction<'a> {
    /// Pulls the named image for a service.
    Pull(&'a Service, String),
    /// Pulls the service's image, and builds it if that fails.
    PullOrBuild(&'a Service),
    /// Builds the service's image.
    Build(&'a Service),
}

/// Returns the pulls, then the builds, that the services need. Fails if one of them cannot run.
///
/// The image of a service that the executor has pinned to an ID is neither pulled nor built.
pub async fn plan_images<'a>(
    executor: &Executor<'a>,
    services: &[&'a Service],
    options: &ImageOptions,
) -> Result<Vec<ImageAction<'a>>> {
    let project = executor.project;
    let is_pinned = |service: &Service| executor.supervision.image_ids.contains_key(&service.name);
    let mut builders = if options.no_build { Vec::new() } else { build_order(project, services)? };
    builders.retain(|builder| !is_pinned(builder));
    let (mut pulls, mut builds) = (Vec::new(), Vec::new());
    for service in services.iter().copied().filter(|service| service.scale() > 0) {
        check_deployable(project, service)?;
    }
    for service in services.iter().copied() {
        for mount in service.items("volumes").iter().filter(|mount| text(mount, "type") == "image")
        {
            let source = text(mount, "source");
            let is_built = builders.iter().any(|builder| project.image_of(builder) == source);
            if !is_built && optional(executor.client.images().inspect(&source).await)?.is_none() {
                pulls.push((service, source));
            }
        }
        let image = project.image_of(service);
        if is_pinned(service) || builders.iter().any(|builder| project.image_of(builder) == image) {
            continue;
        }
        match need(executor, service, options).await? {
            Need::Missing if !may_pull(service, options) => {
                let cause = if service.at("build").is_some() {
                    "--no-build was given"
                } else {
                    "its pull policy forbids pulling"
                };
                return Err(Error::Failed(format!(
                    "service {}: no such image: {image}, and {cause}",
                    service.name
                )));
            }
            Need::Missing | Need::Refresh
                if may_pull(service, options)
                    && !pulls.iter().any(|(_, known)| *known == image) =>
            {
                pulls.push((service, image));
            }
            _ => {}
        }
    }
    for service in services.iter().copied().filter(|service| policy(service, options) != "never") {
        for image in service.hook_images() {
            let is_provided = pulls.iter().any(|(_, known)| known == image)
                || builders.iter().any(|builder| project.image_of(builder) == image);
            if !is_provided
                && (policy(service, options) == "always"
                    || optional(executor.client.images().inspect(image).await)?.is_none())
            {
                pulls.push((service, image.to_owned()));
            }
        }
    }
    for service in builders {
        // A name without a slash is an official image of Docker Hub, and never the user's own.
        let published = service.text("image").is_some_and(|image| image.contains('/'))
            && may_pull(service, options);
        let built = |action: &ImageAction<'_>| matches!(action, ImageAction::Build(other) if other.at("build") == service.at("build") && project.image_of(other) == project.image_of(service));
        builds.push(match need(executor, service, options).await? {
            _ if builds.iter().any(built) => continue,
            _ if options.rebuild || policy(service, options) == "build" => {
                ImageAction::Build(service)
            }
            Need::Refresh if may_pull(service, options) => ImageAction::PullOrBuild(service),
            Need::Missing if published => ImageAction::PullOrBuild(service),
            Need::Missing => ImageAction::Build(service),
            _ => continue,
        });
    }
    Ok(pulls
        .into_iter()
        .map(|(service, image)| ImageAction::Pull(service, image))
        .chain(builds)
        .collect())
}

/// Pulls and builds what [`plan_images`] finds.
pub async fn ensure_images<'a>(
    executor: &Executor<'a>,
    services: &[&'a Service],
    options: &ImageOptions,
    source: &impl ImageSource,
) -> Result<()> {
    let project = executor.project;
    let pull = async |service: &Service, image: &str| {
        executor.status(Object::Image, image, Status::Pulling);
        let result = source.pull(image, project.platform_of(service).unwrap_or_default()).await;
        result.map_err(|source| Error::Image {
            service: service.name.clone(),
            action: format!("pull {image}"),
            source,
        })?;
        executor.status(Object::Image, image, Status::Pulled);
        Ok::<(), Error>(())
    };
    for action in plan_images(executor, services, options).await? {
        match action {
            ImageAction::Pull(service, image) => pull(service, &image).await?,
            ImageAction::Build(service) => build(executor, service, source).await?,
            ImageAction::PullOrBuild(service) => {
                if let Err(error) = pull(service, &project.image_of(service)).await {
                    executor.warn(format!("{}: building it instead", isopod_base::chain(&error)));
                    build(executor, service, source).await?;
                }
            }
        }
    }
    Ok(())
}

/// Fails unless an image from another machine is for a service's `platform`, or else for the engine's.
pub async fn check_architecture(
    client: &Client,
    project: &Project,
    service: &Service,
    id: &str,
) -> Result<()> {
    let image = client.images().inspect(id).await?;
    let platform = match project.platform_of(service) {
        Some(platform) => platform.to_owned(),
        None => format!("linux/{}", client.version().await?.arch),
    };
    if runs_on(&image, &platform) {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "service {}: its image is for {}, and it runs on {platform} here: build it here with `up`",
        service.name, image.architecture
    )))
}

pub(crate) async fn build(
    executor: &Executor<'_>,
    service: &Service,
    source: &impl ImageSource,
) -> Result<()> {
    let image = executor.project.image_of(service);
    executor.status(Object::Image, &image, Status::Building);
    source.build(service).await.map_err(|source| Error::Image {
        service: service.name.clone(),
        action: "build".to_owned(),
        source,
    })?;
    executor.status(Object::Image, &image, Status::Built);
    Ok(())
}

enum Need {
    Nothing,
    /// The image does not exist, or is for another platform.
    Missing,
    /// The policy asks for a newer image.
    Refresh,
}

async fn need(executor: &Executor<'_>, service: &Service, options: &ImageOptions) -> Result<Need> {
    let project = executor.project;
    let image = optional(executor.client.images().inspect(&project.image_of(service)).await)?;
    let Some(image) = image.filter(|image| {
        project.platform_of(service).is_none_or(|platform| runs_on(image, platform))
    }) else {
        return Ok(Need::Missing);
    };
    let tagged = Timestamp::parse(&image.metadata.last_tag_time).ok();
    let interval = service.refresh_interval().filter(|_| options.pull_policy.is_none());
    let expired = interval.is_some_and(|interval| {
        tagged.is_none_or(|time| time.elapsed_at(Timestamp::now()) >= interval)
    });
    Ok(if expired || policy(service, options) == "always" { Need::Refresh } else { Need::Nothing })
}

fn policy<'a>(service: &'a Service, options: &'a ImageOptions) -> &'a str {
    options.pull_policy.as_deref().or(service.text("pull_policy")).unwrap_or("missing")
}

fn may_pull(service: &Service, options: &ImageOptions) -> bool {
    service.text("image").is_some() && !matches!(policy(service, options), "never" | "build")
}

/// Compares the architecture of an image with that of `OS[/ARCHITECTURE[/VARIANT]]`.
fn runs_on(image: &ImageInspect, platform: &str) -> bool {
    platform.split('/').nth(1).is_none_or(|architecture| {
        image.architecture
            == match architecture {
                "x86_64" | "x86-64" => "amd64",
                "aarch64" => "arm64",
                "armhf" | "armel" => "arm",
                "i386" => "386",
                other => other,
            }
    })
}
