//! Images of services: pulled, pushed, listed.

use std::collections::BTreeSet;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use isopod_app_commands::flags::{CLUSTER, PROJECT};
use isopod_client::api::optional;
use isopod_compose::{Service, ordered};
use isopod_compose_executor::{Event, Labeled, Object, Reporter, Status, containers};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::image::pull_image;
use isopod_docker_cli::output::{align, short_id, stdout};
use isopod_docker_cli::reference::{split_tag, with_tag};
use isopod_docker_cli::session::Session;

use super::cluster::{self, Location};
use super::console::{Console, warn};
use super::each;
use super::project::load_without_env;

static PULL_FLAGS: &[Flag] = &[
    boolean("ignore-buildable", ' ', "Skip images that can be built"),
    boolean("ignore-pull-failures", ' ', "Continue after a failure"),
    boolean("include-deps", ' ', "Include dependencies"),
    text("policy", ' ', "Pull policy: missing or always").default("always"),
    boolean("quiet", 'q', "Hide the progress"),
];

pub(super) static PULL: Command = Command {
    names: &["compose pull"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Pull the images of services",
    examples: &[("compose pull", "Pull all images of a project")],
    flags: &[PULL_FLAGS, PROJECT],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(pull(session, flags)),
    ..Command::DEFAULT
};

static PUSH_FLAGS: &[Flag] = &[
    boolean("ignore-push-failures", ' ', "Continue after a failure"),
    boolean("include-deps", ' ', "Include dependencies"),
    boolean("quiet", 'q', "Hide the progress"),
];

pub(super) static PUSH: Command = Command {
    names: &["compose push"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Push the built images of services",
    examples: &[("compose push web", "Push the image of a service")],
    flags: &[PUSH_FLAGS, PROJECT],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(push(session, flags)),
    ..Command::DEFAULT
};

static IMAGES_FLAGS: &[Flag] = &[
    text("format", ' ', "Output format: table or json"),
    text("output", 'o', "Same as --format"),
    boolean("quiet", 'q', "Print IDs only"),
];

pub(super) static IMAGES: Command = Command {
    names: &["compose images"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "List the images of services",
    examples: &[("compose images", "List the images of a project")],
    flags: &[IMAGES_FLAGS, PROJECT, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(images(session, flags)),
    ..Command::DEFAULT
};

/// The cases in which `compose pull` pulls an image.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Policy {
    Always,
    Missing,
    Never,
}

impl Policy {
    /// Returns the policy for one of a service's images, unless that of `--policy` applies.
    fn of(service: &Service, image: &str, is_buildable: bool, flags: &Parsed) -> Option<Self> {
        if is_buildable && flags.on("ignore-buildable") {
            return Some(Self::Never);
        }
        match service.text("pull_policy").filter(|_| !flags.given("policy"))? {
            "never" => Some(Self::Never),
            "build" if is_buildable => Some(Self::Never),
            // `latest` is pulled even under the policy `missing`, as in docker compose.
            "missing" | "if_not_present" if !with_tag(image).ends_with(":latest") => {
                Some(Self::Missing)
            }
            _ => None,
        }
    }
}

async fn pull(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = load_without_env(&session, &flags, &flags.operands).await?;
    let default_policy = match flags.get("policy") {
        Some("missing") => Policy::Missing,
        None | Some("always") => Policy::Always,
        Some(other) => bail!("invalid --policy {other:?}: expected missing or always"),
    };
    let services = ordered(&project, &services, !flags.on("include-deps"));
    let mut console = Console::new(&flags);
    console.quiet |= flags.on("quiet");
    for service in services.iter().filter(|service| service.text("image").is_none()) {
        let image = project.image_of(service);
        console.report(Event::Watch(&format!("Image {image} Skipped No image to be pulled")));
    }

    let mut pulled = BTreeSet::new();
    let mut to_build = Vec::new();
    let images = services.into_iter().flat_map(|service| {
        let images = service.text("image").into_iter().chain(service.hook_images());
        images.map(move |image| (service, image))
    });
    for (service, image) in images {
        let is_buildable = project
            .services
            .values()
            .any(|other| other.at("build").is_some() && project.image_of(other) == image);
        let policy = Policy::of(service, image, is_buildable, &flags).unwrap_or(default_policy);
        if policy == Policy::Never || !pulled.insert(image) {
            continue;
        }
        if policy == Policy::Missing
            && optional(session.client.images().inspect(image).await)?.is_some()
        {
            let note = format!("Image {image} Skipped Image is already present locally");
            console.report(Event::Watch(&note));
            continue;
        }

        console.report(Event::Status(Object::Image, image, Status::Pulling));
        let platform = project.platform_of(service).unwrap_or_default();
        let result = pull_image(&session, &with_tag(image), platform, !console.quiet).await;
        match result.with_context(|| format!("service {}: pull {image}", service.name)) {
            Err(error) if flags.on("ignore-pull-failures") || is_buildable => {
                warn(isopod_base::chain(error.as_ref()));
                to_build.extend(service.at("build").map(|_| service.name.as_str()));
            }
            Err(error) => return Err(error),
            Ok(()) => console.report(Event::Status(Object::Image, image, Status::Pulled)),
        }
    }

    if !to_build.is_empty() {
        to_build.dedup();
        warn(format!(
            "Some service image(s) must be built from source by running:\n    isopod compose build {}",
            to_build.join(" ")
        ));
    }
    Ok(0)
}

async fn push(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = load_without_env(&session, &flags, &flags.operands).await?;
    let mut code = 0;
    for service in ordered(&project, &services, !flags.on("include-deps")) {
        let (Some(image), Some(_)) = (service.text("image"), service.at("build")) else { continue };
        let mut words: Vec<String> =
            flags.on("quiet").then(|| "--quiet".to_owned()).into_iter().collect();
        words.push(with_tag(image));
        match each::run(&session, "push", words).await {
            Ok(status) => code = code.max(status),
            Err(error) if flags.on("ignore-push-failures") => {
                warn(format!("service {}: {}", service.name, isopod_base::chain(error.as_ref())));
            }
            Err(error) => {
                return Err(error.context(format!("service {}: push {image}", service.name)));
            }
        }
    }
    Ok(code)
}

async fn images(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (services, mut all) = match cluster::locate(&session, &flags, &flags.operands).await? {
        Location::Engine(project, services) => {
            (services, containers(&session.client, &project.name).await?)
        }
        Location::Cluster(found) => (found.services, found.listing.containers),
    };
    all.retain(|container| {
        services.is_empty() || services.iter().any(|name| name == container.service())
    });

    let text = match flags.get("format").or(flags.get("output")) {
        _ if flags.on("quiet") => {
            let ids: BTreeSet<String> =
                all.iter().map(|container| short_id(&container.image_id)).collect();
            ids.iter().map(|id| format!("{id}\n")).collect()
        }
        Some("json") => {
            let documents = all.iter().map(|container| {
                let (repository, tag) = split_tag(&container.image);
                serde_json::json!({
                    "ID": container.image_id, "ContainerName": container.name(),
                    "Repository": repository, "Tag": if tag.is_empty() { "latest" } else { tag },
                })
            });
            format!("{}\n", serde_json::Value::from_iter(documents))
        }
        None | Some("table") => {
            let mut table = "CONTAINER\tIMAGE\tIMAGE ID\n".to_owned();
            for container in &all {
                let (name, id) = (container.name(), short_id(&container.image_id));
                table += &format!("{name}\t{}\t{id}\n", container.image);
            }
            align(&table)
        }
        Some(other) => bail!("invalid --format {other:?}: expected table or json"),
    };
    stdout().write_all(text.as_bytes()).context("write to standard output")?;
    Ok(0)
}
