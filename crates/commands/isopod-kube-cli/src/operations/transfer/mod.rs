//! The flags of `isopod cluster drain` and `replace`. `isopod-app-cluster` does the work.

mod remote;

use std::time::Duration;

use anyhow::{Result, ensure};
use isopod_app_cluster::nodes::{Request, adopt, drain, replace};
use isopod_command::{Flag, Operands, Parsed, boolean, text, typed};

use crate::Action;
use crate::operations::{CONNECTION_FLAGS, block_on, connect};

const FLAGS: &[Flag] = &[
    boolean("dry-run", ' ', "Print the plan, and change nothing"),
    text("host", 'H', "Run the command on the server ssh://USER@HOST"),
    typed(
        "wait-timeout",
        ' ',
        "uint16",
        "Seconds for an image to arrive, a run to end, or a pod to be ready",
    )
    .default("300"),
    boolean("yes", 'y', "Do not ask"),
];

pub(crate) static DRAIN: Action = Action {
    names: &["drain"],
    usage: "[OPTIONS] NODE",
    summary: "Move a node's pods and local volumes to the other nodes, and cordon it",
    details: "The volumes are copied to one other server while their pods run. The pods are then \
        stopped, the rest is copied, and they start there. The servers do that, and go on without \
        this command. The old data is kept. Other pods are evicted one at a time.",
    examples: &[
        ("drain a --dry-run", "Print the plan"),
        ("drain --host ssh://root@b a --to c", "Drain a, and give its volumes to c"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        FLAGS,
        &[
            boolean(
                "force",
                'f',
                "Also stop the pods that cannot run elsewhere or lose data, and runs that do not end",
            ),
            text("to", ' ', "Server that gets the volumes (default: chosen by their pods' rules)"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(run_drain(&flags)),
    ..Action::DEFAULT
};

pub(crate) static REPLACE: Action = Action {
    names: &["replace"],
    usage: "[OPTIONS] NODE",
    summary: "Remove a machine that is gone, and restore its volumes from the latest backup",
    details: "Run it on the server that is to get the volumes, which needs the repository in its \
        /etc/isopod/backup.yaml. Nothing is removed before all volumes are restored. The servers \
        do the work, and go on without this command.",
    examples: &[
        ("replace a --dry-run", "Print the plan, with the age of each backup"),
        ("replace --host ssh://root@b a", "Replace a, and give its volumes to b"),
        ("replace a --adopt", "Use the ./data on this server, after a has been removed"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        FLAGS,
        &[
            boolean(
                "adopt",
                ' ',
                "Restore nothing, and use this server's files for paths such as ./data",
            ),
            boolean("allow-empty", ' ', "Give an empty volume to each claim that has no backup"),
            boolean(
                "force",
                'f',
                "Go on although a pod lacks room or its image, or a singleton may still run",
            ),
            text(
                "backup",
                ' ',
                "ID of the backup to use (default: the newest that has each claim)",
            ),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(run_replace(&flags)),
    ..Action::DEFAULT
};

async fn run_drain(flags: &Parsed) -> Result<()> {
    match flags.get("host") {
        Some(host) => remote::run(host, "drain", flags, &["force", "to"], drain::QUESTION).await,
        None => drain::run(&connect(flags)?, &request(flags), flags.get("to")).await,
    }
}

async fn run_replace(flags: &Parsed) -> Result<()> {
    let adopts = flags.on("adopt");
    ensure!(!adopts || !flags.given("backup"), "--adopt restores nothing, so it takes no --backup");
    if let Some(host) = flags.get("host") {
        let forwarded = ["adopt", "allow-empty", "backup", "force"];
        let question = if adopts { adopt::QUESTION } else { replace::QUESTION };
        return remote::run(host, "replace", flags, &forwarded, question).await;
    }
    if adopts {
        return adopt::run(&connect(flags)?, &request(flags), flags.on("allow-empty")).await;
    }

    let choice =
        replace::BackupChoice { id: flags.get("backup"), allows_empty: flags.on("allow-empty") };
    replace::run(&connect(flags)?, &request(flags), choice).await
}

fn request(flags: &Parsed) -> Request {
    Request {
        node: flags.operands[0].clone(),
        is_dry_run: flags.on("dry-run"),
        is_confirmed: flags.on("yes"),
        is_forced: flags.on("force"),
        wait_timeout: Duration::from_secs(flags.int("wait-timeout").unwrap_or(300).unsigned_abs()),
    }
}
