//! `isopod site upgrade`: sends this release to the servers, which install it.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::install;
use isopod_command::{Flag, Operands, Parsed, boolean, text, typed};
use isopod_site::calls::Call;
use isopod_site::upgrade::Upgrade;
use isopod_site::{block_on, note};

use crate::server::{Server, Site};
use crate::{Action, say};

const FLAGS: &[Flag] = &[
    boolean("allow-downgrade", ' ', "Install this version also where a newer one runs"),
    boolean("dry-run", ' ', "Show the plan, and install nothing"),
    text("host", 'H', "Any server of the site, as ssh://USER@HOST"),
    boolean("rollback", ' ', "Take the last upgrade back"),
    typed(
        "timeout",
        ' ',
        "duration",
        "Time for each machine to become healthy (default: 90s, or 2m in a cluster)",
    ),
];

/// The shortest `--timeout`, as for `isopod cluster upgrade`.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

pub(crate) static UPGRADE: Action = Action {
    names: &["upgrade"],
    usage: "[OPTIONS] [ssh://USER@HOST...]",
    summary: "Install this isopod, with its units and isobox, on a server or a cluster",
    details: "Containers keep running, and an upgrade that causes a problem is taken back. A cluster replaces the program on all its machines, one at a time. Name its other machines to give them the units and isobox too.",
    examples: &[
        ("upgrade -H ssh://me@a", "Upgrade one server"),
        ("upgrade -H ssh://me@a ssh://me@b ssh://me@c", "Upgrade a cluster"),
        ("upgrade -H ssh://me@a --rollback", "Return to the previous release"),
    ],
    flags: &[FLAGS],
    operands: Operands::AtLeast(0),
    run: |site, flags| run(site, &flags),
    ..Action::DEFAULT
};

fn run(site: Site, flags: &Parsed) -> Result<()> {
    let Site::Remote(first) = site else {
        bail!("this sends the running isopod to a server: pass --host ssh://USER@HOST");
    };
    let followers: Vec<Server> =
        flags.operands.iter().map(|it| Server::parse(it)).collect::<Result<_>>()?;
    let request = Upgrade {
        is_rollback: flags.on("rollback"),
        is_dry_run: flags.on("dry-run"),
        allows_downgrade: flags.on("allow-downgrade"),
        is_follower: false,
        timeout: timeout(flags)?,
    };

    // Nothing changes unless every machine can be reached.
    let first = Staged::send(first)?;
    let followers: Vec<Staged> = followers.into_iter().map(Staged::send).collect::<Result<_>>()?;

    let others = first.call(request)?;
    for follower in &followers {
        follower.call(Upgrade { is_follower: true, ..request })?;
    }
    if others.len() > followers.len() {
        let others = others.join(", ");
        note(format!(
            "warning: systemd units and isobox are replaced only on the machines that you name. \
             Add ssh://USER@HOST for each of the cluster's other machines: {others}"
        ));
    }

    match request {
        Upgrade { is_dry_run: true, .. } => say("Nothing was installed"),
        Upgrade { is_rollback: true, .. } => say("The upgrade is taken back"),
        // The servers have said whether they had it already.
        _ => say(format!("The site runs {}", isopod_base::version::current())),
    }
}

fn timeout(flags: &Parsed) -> Result<Option<Duration>> {
    if !flags.given("timeout") {
        return Ok(None);
    }
    let timeout = Duration::from_nanos(flags.duration_ns("timeout").max(0).unsigned_abs());
    ensure!(timeout >= TIMEOUT_MIN, "--timeout must be at least {}s", TIMEOUT_MIN.as_secs());
    Ok(Some(timeout))
}

/// A server that has got this release.
struct Staged {
    server: Server,
    program: String,
}

impl Staged {
    fn send(server: Server) -> Result<Self> {
        let machine = server.probe()?;
        ensure!(machine.has_isopod, "{} has no isopod to upgrade", server.0);

        note(format!("Sending this release to {}", server.0));
        let program = block_on(install::stage(&server.0, &machine))?;
        Ok(Self { server, program })
    }

    /// Runs the upgrade there, and returns the names of the cluster's other machines.
    fn call(&self, request: Upgrade) -> Result<Vec<String>> {
        self.server
            .call(&self.program, &Call::Upgrade(request))
            .with_context(|| self.server.0.to_string())
    }
}
