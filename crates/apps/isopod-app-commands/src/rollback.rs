//! `rollback`.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use anyhow::{Result, ensure};
use isopod_app_api::{App, Change, Request, Rollback};
use isopod_command::{Flag, Operands, Parsed, boolean, text};

use crate::console::ask;
use crate::flags::{
    ACCEPT, CLUSTER_WITH_SHORT_FORMS, DRY_RUN, PROJECT_WITH_SHORT_FORMS, TIMEOUT, WAITING,
    wait_timeout_s,
};
use crate::releases::no_release;
use crate::{Backend, Description, Site};

static DATA_FLAGS: &[Flag] = &[
    text("checkpoint", ' ', "With --data: return to this checkpoint, from `isopod checkpoints`"),
    boolean("data", ' ', "Also return the data to its state before the last `up`"),
    boolean("yes", 'y', "With --data: undo the later changes without asking"),
];

static FLAGS: &[Flag] = &[
    boolean("cancel", ' ', "Make the release that is under way fail, which undoes it"),
    boolean("passwords", ' ', "On a cluster, after a restore of volumes: return the passwords too"),
];

/// `compose rollback`
pub const ROLLBACK: Description = Description {
    names: &["compose rollback", "rollback"],
    usage: "[OPTIONS] [DIR|GIT-URL] [RELEASE] [SERVICE...]",
    summary: "Return services to an earlier release",
    details: "Goes to the last good release before the present one, or to RELEASE, a number from \
              `releases`. After a failed `up` it goes to the last good one. No job runs, and \
              volumes keep their present data. A second rollback undoes the first. With --data, it \
              goes to the checkpoint or backup from before the last `up`, or from the end of \
              RELEASE: it prints the writes that it sets aside, and asks.",
    examples: &[
        ("rollback", "Undo the last release of the project in the current directory"),
        ("rollback 7", "Return to release 7"),
        ("rollback -p shop web", "Return one service, without the compose file"),
        ("rollback --data", "Undo the last `up`, with all changes to the data since"),
        ("rollback --cancel", "End a release that does not finish"),
    ],
    flags: &[
        FLAGS,
        DATA_FLAGS,
        ACCEPT,
        WAITING,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        CLUSTER_WITH_SHORT_FORMS,
    ],
    operands: Operands::AtLeast(0),
    ..Description::DEFAULT
};

/// The choices of a command line beside its flags.
#[derive(Default)]
pub struct Target {
    /// The release, if one is named.
    pub release: Option<u64>,
    /// The services, or none for all.
    pub services: Vec<String>,
    /// Whether the application is on another machine, where a rollback is checked unless the user
    /// says otherwise.
    pub is_remote: bool,
    /// The values of secrets, for a release that the server has adopted without them.
    pub variables: BTreeMap<String, String>,
}

/// Separates the number of a release from the other operands. `is_service` gets that word and the
/// others, since a service of that name wins.
pub fn take_release(
    flags: &Parsed,
    is_service: impl FnOnce(&str, &[String]) -> bool,
) -> (Option<u64>, Vec<String>) {
    let mut operands = flags.operands.clone();
    let is_number = |word: &String| word.bytes().all(|byte| byte.is_ascii_digit());
    let Some(index) = operands.iter().position(is_number) else { return (None, operands) };

    let word = operands.remove(index);
    match word.parse() {
        Ok(number) if !is_service(&word, &operands) => (Some(number), operands),
        _ => (None, flags.operands.clone()),
    }
}

/// Fails if the flags contradict each other or the operands.
pub fn check_flags(flags: &Parsed, Target { release, services, .. }: &Target) -> Result<()> {
    if flags.on("cancel") {
        let is_alone = release.is_none() && services.is_empty() && !flags.on("dry-run");
        ensure!(is_alone, "--cancel takes no release, no service and no --dry-run");
        ensure!(!flags.on("passwords"), "--passwords and --cancel are incompatible");
        ensure!(!flags.on("data"), "--data and --cancel are incompatible");
    }
    ensure!(flags.on("data") || !flags.on("yes"), "--yes requires --data");
    ensure!(flags.on("data") || !flags.given("checkpoint"), "--checkpoint requires --data");
    ensure!(
        !flags.on("data") || services.is_empty(),
        "--data returns the whole project, and takes no service"
    );
    Ok(())
}

/// Runs `rollback`. `app` is the application as the user has last seen it.
pub async fn run(site: &Site<'_, impl Backend>, app: Option<&App>, target: Target) -> Result<()> {
    let flags = site.flags;
    if flags.on("cancel") {
        return site.change(site.request(Change::Cancel)).await.map(drop);
    }

    let Target { release, services, is_remote, variables } = target;
    let data = flags.on("data");
    let request = site.request(Change::Rollback(Rollback {
        to: release,
        // A number names its release, whatever happens meanwhile. The default and a backup do not.
        base: app.filter(|_| release.is_none() || data).map(App::base),
        services,
        data,
        checkpoint: flags.get("checkpoint").map(str::to_owned),
        passwords: flags.on("passwords"),
        wait: flags.on("wait") || (is_remote && !flags.given("wait")),
        wait_timeout_s: wait_timeout_s(flags),
        stop_timeout_s: flags.int("timeout"),
        variables,
    }));

    if data {
        ensure!(app.is_some() || flags.given("checkpoint"), no_release(&site.name));
        site.change(Request { is_dry_run: true, ..request.clone() }).await?;
        if flags.on("dry-run") {
            return Ok(());
        }
        confirm_loss(flags, &site.name)?;
    }
    site.change(request).await.map(drop)
}

fn confirm_loss(flags: &Parsed, name: &str) -> Result<()> {
    if flags.on("yes") {
        return Ok(());
    }
    let writes = format!("everything that {name} has written since then");
    ensure!(std::io::stdin().is_terminal(), "nothing was changed; pass --yes to undo {writes}");
    let question = format!("This undoes {writes}.\nAre you sure you want to continue?");
    ensure!(ask(&question), "nothing was changed");
    Ok(())
}
