//! The commands that prune: one for each kind of object, and one for all.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_base::units::human_size;
use isopod_client::{Payload, filters, query};
use isopod_docker_types::{
    BuildPruneReport, ContainersPruneReport, ImagesPruneReport, NetworksPruneReport,
    VolumesPruneReport,
};
use serde::de::DeserializeOwned;

use crate::args::{Flag, Parsed, boolean, typed};
use crate::commands::Command;
use crate::output::stdout;
use crate::prompt::confirm;
use crate::session::{Session, answered};

const FILTER: Flag = typed("filter", ' ', "filter", "Filter, e.g. until=24h or label=a");
const FORCE: Flag = boolean("force", 'f', "Do not prompt for confirmation");

pub(crate) static CONTAINERS: Command = Command {
    names: &["container prune"],
    summary: "Remove all stopped containers",
    examples: &[(
        "container prune -f --filter until=24h",
        "Remove containers created over a day ago",
    )],
    flags: &[&[FILTER, FORCE]],
    run: |session, flags| Box::pin(containers(session, flags)),
    ..Command::DEFAULT
};

pub(crate) static IMAGES: Command = Command {
    names: &["image prune"],
    summary: "Remove unused images",
    examples: &[("image prune -af", "Remove every image that no container uses")],
    flags: &[&[boolean("all", 'a', "Remove every image that no container uses"), FILTER, FORCE]],
    run: |session, flags| Box::pin(images(session, flags)),
    ..Command::DEFAULT
};

pub(crate) static NETWORKS: Command = Command {
    names: &["network prune"],
    summary: "Remove all unused networks",
    examples: &[("network prune -f", "Prune without a prompt")],
    flags: &[&[typed("filter", ' ', "filter", "Filter networks, such as until=24h"), FORCE]],
    run: |session, flags| Box::pin(networks(session, flags)),
    ..Command::DEFAULT
};

pub(crate) static VOLUMES: Command = Command {
    names: &["volume prune"],
    summary: "Remove unused volumes",
    examples: &[("volume prune -af", "Remove all unused volumes, including named ones")],
    flags: &[&[
        boolean("all", 'a', "Remove named volumes too"),
        typed("filter", ' ', "filter", "Filter, e.g. label=a"),
        FORCE,
    ]],
    run: |session, flags| Box::pin(volumes(session, flags)),
    ..Command::DEFAULT
};

pub(crate) static BUILD_CACHE: Command = Command {
    names: &["builder prune"],
    summary: "Remove the build cache",
    examples: &[
        ("builder prune -f", "Remove all build cache"),
        ("builder prune -f --keep-storage 1g", "Keep the newest gigabyte"),
    ],
    flags: &[&[
        boolean("all", 'a', "Ignored: all unused build cache is removed"),
        typed("filter", ' ', "filter", "Filter cache entries, such as until=24h"),
        FORCE,
        typed("keep-storage", ' ', "bytes", "Keep this much of the most recently used cache"),
    ]],
    run: |session, flags| Box::pin(build_cache(session, flags)),
    ..Command::DEFAULT
};

pub(crate) static SYSTEM: Command = Command {
    names: &["system prune", "prune"],
    summary: "Remove unused data",
    examples: &[("prune -f", "Remove stopped containers and dangling images")],
    flags: &[&[
        boolean("all", 'a', "Remove all unused images, not only dangling ones"),
        FILTER,
        FORCE,
        boolean("volumes", ' ', "Remove anonymous volumes too"),
    ]],
    run: |session, flags| Box::pin(system(session, flags)),
    ..Command::DEFAULT
};

async fn containers(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    ask(&flags, " all stopped containers.")?;
    print_total(prune_containers(&session, flags.list("filter")).await?)
}

async fn images(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let all = flags.on("all");
    let doomed = match all {
        true => " all images without at least one container associated to them.",
        false => " all dangling images.",
    };
    ask(&flags, doomed)?;
    print_total(prune_images(&session, all, flags.list("filter")).await?)
}

async fn networks(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    ask(&flags, " all custom networks not used by at least one container.")?;
    prune_networks(&session, flags.list("filter")).await?;
    Ok(0)
}

async fn volumes(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let all = flags.on("all");
    let kind = if all { "all" } else { "anonymous" };
    ask(&flags, &format!(" {kind} local volumes not used by at least one container."))?;
    print_total(prune_volumes(&session, all, flags.list("filter")).await?)
}

async fn build_cache(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    ask(&flags, " all build cache.\n")?;
    let keep = flags.bytes("keep-storage").to_string();
    let query = query(&[
        ("all", if flags.on("all") { "1" } else { "" }),
        ("filters", &filters(flags.list("filter"))),
        ("keep-storage", if flags.given("keep-storage") { &keep } else { "" }),
    ]);
    let path = format!("/build/prune{query}");
    let report: BuildPruneReport = session.client.json(Method::POST, &path, Payload::Empty).await?;
    print_deleted("build cache objects", &report.caches_deleted)?;
    print_total(report.space_reclaimed)
}

async fn system(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (all, volumes, wanted) = (flags.on("all"), flags.on("volumes"), flags.list("filter"));
    if volumes && wanted.iter().any(|filter| filter.starts_with("until=")) {
        bail!("the \"until\" filter is not supported with \"--volumes\"");
    }
    ask(&flags, &warning(all, volumes))?;
    let mut freed = prune_containers(&session, wanted).await?;
    prune_networks(&session, wanted).await?;
    if volumes {
        let labels: Vec<String> =
            wanted.iter().filter(|filter| filter.starts_with("label")).cloned().collect();
        freed += prune_volumes(&session, false, &labels).await?;
    }
    freed += prune_images(&session, all, wanted).await?;
    freed += prune_build_cache(&session, all).await?;
    print_total(freed)
}

/// Asks for consent, unless `--force` gives it. `doomed` completes the sentence.
fn ask(flags: &Parsed, doomed: &str) -> Result<()> {
    if flags.on("force") { Ok(()) } else { confirm(&format!("WARNING! This will remove{doomed}")) }
}

/// Removes stopped containers and names them; returns the bytes freed.
async fn prune_containers(session: &Session, wanted: &[String]) -> Result<u64> {
    let report: ContainersPruneReport = request(session, "containers", wanted).await?;
    print_deleted("Containers", &report.containers_deleted)?;
    Ok(report.space_reclaimed)
}

/// Removes unused images and names them; returns the bytes freed.
async fn prune_images(session: &Session, all: bool, wanted: &[String]) -> Result<u64> {
    let wanted = [wanted, &[format!("dangling={}", !all)]].concat();
    let report: ImagesPruneReport = request(session, "images", &wanted).await?;
    let lines = report.images_deleted.iter().map(|item| match item.untagged.as_str() {
        "" => format!("deleted: {}", item.deleted),
        name => format!("untagged: {name}"),
    });
    print_deleted("Images", &Vec::from_iter(lines))?;
    Ok(report.space_reclaimed)
}

/// Removes unused networks and names them.
async fn prune_networks(session: &Session, wanted: &[String]) -> Result<()> {
    let report: NetworksPruneReport = request(session, "networks", wanted).await?;
    print_deleted("Networks", &report.networks_deleted)
}

/// Removes unused volumes and names them; returns the bytes freed.
async fn prune_volumes(session: &Session, all: bool, wanted: &[String]) -> Result<u64> {
    let mut wanted = wanted.to_vec();
    wanted.extend(all.then(|| "all=true".to_owned()));
    let report: VolumesPruneReport = request(session, "volumes", &wanted).await?;
    print_deleted("Volumes", &report.volumes_deleted)?;
    Ok(report.space_reclaimed)
}

async fn request<T: DeserializeOwned>(
    session: &Session,
    kind: &str,
    wanted: &[String],
) -> Result<T> {
    let path = format!("/{kind}/prune{}", query(&[("filters", &filters(wanted))]));
    Ok(session.client.json(Method::POST, &path, Payload::Empty).await?)
}

fn print_deleted(kind: &str, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    writeln!(stdout(), "Deleted {kind}:\n{}\n", names.join("\n"))
        .context("write to standard output")
}

fn print_total(freed_bytes: u64) -> Result<i32> {
    writeln!(stdout(), "Total reclaimed space: {}", human_size(freed_bytes))
        .context("write to standard output")?;
    Ok(0)
}

fn warning(all: bool, volumes: bool) -> String {
    let mut text = String::from(
        ":\n  - all stopped containers\n  - all networks not used by at \
         least one container\n",
    );
    if volumes {
        text.push_str("  - all anonymous volumes not used by at least one container\n");
    }
    text.push_str(match all {
        true => "  - all images without at least one container associated to them\n",
        false => "  - all dangling images\n",
    });
    text.push_str("  - unused build cache\n");
    text
}

/// An engine that builds nothing has no cache to prune, which is no error.
async fn prune_build_cache(session: &Session, all: bool) -> Result<u64> {
    let path = format!("/build/prune{}", query(&[("all", if all { "1" } else { "" })]));
    match session.client.json::<BuildPruneReport>(Method::POST, &path, Payload::Empty).await {
        Ok(report) => Ok(report.space_reclaimed),
        Err(error) if answered(&error, 404) || answered(&error, 501) => Ok(0),
        Err(error) => Err(error.into()),
    }
}
