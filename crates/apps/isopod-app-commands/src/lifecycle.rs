//! `compose start`, `stop`, `restart` and `scale`, and `down`.

use anyhow::{Result, bail};
use isopod_app_api::{Change, Down, Images, Restart, Scale, Start, Stop};
use isopod_command::{Flag, Operands, Parsed, boolean, text};

use crate::Description;
use crate::flags::{
    ACCEPT, CLUSTER, CLUSTER_WITH_SHORT_FORMS, DRY_RUN, NO_DEPS, ORPHANS, PROJECT,
    PROJECT_WITH_SHORT_FORMS, TIMEOUT, WAITING, parse_scale, wait_timeout_s,
};

/// `compose start`
pub const START: Description = Description {
    names: &["compose start"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Start existing containers in dependency order",
    examples: &[("compose start", "Start a stopped project")],
    flags: &[WAITING, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// `compose stop`
pub const STOP: Description = Description {
    names: &["compose stop"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Stop services without removing their containers",
    examples: &[("compose stop web", "Stop one service")],
    flags: &[TIMEOUT, PROJECT, DRY_RUN, CLUSTER],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// `compose restart`
pub const RESTART: Description = Description {
    names: &["compose restart"],
    usage: "[OPTIONS] [SERVICE...]",
    summary: "Restart services",
    details: "Changes to the compose file are not applied: use `up` for that.",
    examples: &[("compose restart web", "Restart one service")],
    flags: &[
        &[boolean(
            "no-deps",
            ' ',
            "Do not restart services that depend on these with restart: true",
        )],
        TIMEOUT,
        PROJECT,
        DRY_RUN,
        CLUSTER,
    ],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// `compose scale`
pub const SCALE: Description = Description {
    names: &["compose scale"],
    usage: "[OPTIONS] SERVICE=COUNT...",
    summary: "Set the number of replicas of services",
    examples: &[("compose scale web=3", "Run three replicas of a service")],
    flags: &[NO_DEPS, PROJECT, CLUSTER],
    operands: Operands::AtLeast(1),
    ..Description::DEFAULT
};

static DOWN_FLAGS: &[Flag] = &[
    boolean("volumes", 'v', "Remove named and anonymous volumes too"),
    boolean("now", ' ', "On a server, delete the data at once, and keep nothing in the trash"),
    text("rmi", ' ', "Remove images too: all, or local (built images without a custom name)"),
];

/// `compose down`
pub const DOWN: Description = Description {
    names: &["compose down", "down"],
    usage: "[OPTIONS] [DIR|GIT-URL] [SERVICE...]",
    summary: "Stop and remove a project's containers and networks",
    details: "With services named, removes only their containers, and the networks that no other service uses. \
              A project that runs on the machine's cluster is removed there.",
    examples: &[
        ("down", "Remove the project's containers and networks"),
        ("down -v --rmi local", "Also remove its volumes and built images"),
        ("down --project-name shop", "Remove a project whose files are gone"),
    ],
    flags: &[
        DOWN_FLAGS,
        ACCEPT,
        ORPHANS,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        CLUSTER_WITH_SHORT_FORMS,
    ],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// Returns the change of `start`.
#[must_use]
pub fn start(flags: &Parsed, services: Vec<String>) -> Change {
    Change::Start(Start { services, wait: flags.on("wait"), wait_timeout_s: wait_timeout_s(flags) })
}

/// Returns the change of `stop`.
#[must_use]
pub fn stop(flags: &Parsed, services: Vec<String>) -> Change {
    Change::Stop(Stop { services, stop_timeout_s: flags.int("timeout") })
}

/// Returns the change of `restart`.
#[must_use]
pub fn restart(flags: &Parsed, services: Vec<String>) -> Change {
    Change::Restart(Restart {
        services,
        no_deps: flags.on("no-deps"),
        stop_timeout_s: flags.int("timeout"),
    })
}

/// Returns the terms of `scale`.
pub fn scale_terms(flags: &Parsed) -> Result<Scale> {
    let replicas = flags.operands.iter().map(|text| parse_scale(text)).collect::<Result<_>>()?;
    Ok(Scale { replicas, no_deps: flags.on("no-deps") })
}

/// Returns the terms of `down`, for all services.
pub fn down_terms(flags: &Parsed) -> Result<Down> {
    let images = match flags.get("rmi") {
        None => None,
        Some("all") => Some(Images::All),
        Some("local") => Some(Images::Local),
        Some(other) => bail!("invalid --rmi {other:?}: expected all or local"),
    };
    Ok(Down {
        services: Vec::new(),
        volumes: flags.on("volumes"),
        remove_orphans: flags.on("remove-orphans"),
        images,
        now: flags.on("now"),
        stop_timeout_s: flags.int("timeout"),
    })
}
