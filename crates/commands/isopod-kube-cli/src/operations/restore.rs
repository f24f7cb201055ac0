//! `isopod cluster restore` and `recover`, which work on the files of a stopped server.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_command::output::stdout;
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_kube_join::state;
use isopod_kube_operations::snapshot::s3::Source;
use isopod_kube_operations::snapshot::{
    DEFAULT_DIRECTORY, Recovery, Restore, TOKEN_FILE, check_name,
};

use super::{block_on, s3_flags, say};
use crate::{Action, config_file};

const FLAGS: &[Flag] = &[
    text(
        "data-dir",
        'd',
        "Directory of the server's state (default: /var/lib/isopod/cluster for root)",
    ),
    boolean("dry-run", ' ', "Say what would be lost, and change nothing"),
    boolean("yes", 'y', "Do not ask for confirmation"),
];

pub(super) static RESTORE: Action = Action {
    names: &["restore", "snapshot restore"],
    usage: "[OPTIONS] FILE|NAME",
    summary: "Restore a cluster from a snapshot, on a stopped or new server",
    details: "Stop every server first. This machine becomes the only server of a cluster with the snapshot's objects, CA and keys. The state that it replaces is kept in DATA-DIR/server/replaced-TIME.",
    examples: &[
        ("restore on-demand-alpha-1790000000", "Go back to one of this server's snapshots"),
        ("restore --token-file token backup.snapshot", "Restore on a new machine"),
        ("restore --token-file token --etcd-s3-bucket backups NAME", "Restore from S3"),
    ],
    flags: &[
        FLAGS,
        s3_flags::BUCKET,
        &[
            text(
                "token",
                't',
                "Token of the cluster that took the snapshot (default: this server's)",
            ),
            text("token-file", ' ', "File with that token"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| restore(&flags),
    ..Action::DEFAULT
};

pub(super) static RECOVER: Action = Action {
    names: &["recover"],
    summary: "Make this stopped server the only one, after a lost quorum",
    details: "Use it when half or more of the servers are gone for good. It says what will be lost, and asks. If several servers remain, compare their dry runs and use the one with the highest revision.",
    examples: &[("recover --dry-run", "See what would be lost"), ("recover", "Recover")],
    flags: &[FLAGS],
    run: |(), flags| block_on(recover(&flags)),
    ..Action::DEFAULT
};

fn restore(flags: &Parsed) -> Result<()> {
    let directory = server_directory(flags)?;
    let restore = prepare(flags, &directory)?;

    let header = &restore.header;
    say(&format!(
        "The snapshot holds {} objects. {} took it at {}.",
        header.objects, header.server, header.created
    ))?;
    if restore.replaces_store() {
        say("Every change since then will be lost, and this will be the only server.")?;
    }
    if !is_confirmed(flags, restore.replaces_store())? {
        return Ok(());
    }
    // Their caches and credentials belong to the cluster that is being replaced.
    block_on(async { Ok(crate::supervisor::stop_addons(&directory).await) })?;
    print_next_steps("Restored", restore.commit()?)
}

/// Reads and verifies the snapshot that the operand names: in S3, as a file, or on this server.
fn prepare(flags: &Parsed, directory: &Path) -> Result<Restore> {
    let name = &flags.operands[0];
    if let Some(Source::Flags(bucket)) = s3_flags::of_command(flags)? {
        check_name(name)?;
        let token = token(flags, directory)?;
        let file = block_on(async { Ok(bucket.download(name).await?) })?;
        let path = PathBuf::from(format!("{}/{name}", bucket.location()));
        return Ok(Restore::prepare_from(&mut &file[..], &path, &token, directory)?);
    }
    ensure!(s3_flags::switch(flags) != Some(true), "--etcd-s3 needs --etcd-s3-bucket here");

    let named = directory.join(DEFAULT_DIRECTORY).join(name);
    let given = Path::new(name);
    let file = if state::exists(given)? { given } else { named.as_path() };
    ensure!(state::exists(file)?, "{name} is neither a file nor a snapshot of this server");
    Ok(Restore::prepare(file, &token(flags, directory)?, directory)?)
}

async fn recover(flags: &Parsed) -> Result<()> {
    let recovery = Recovery::prepare(&server_directory(flags)?).await?;
    ensure!(
        !recovery.lost_members.is_empty(),
        "this server is the only member and needs no recovery; start it"
    );
    let time = recovery.last_write.map_or("an unknown time".into(), |time| time.rfc3339());
    say(&format!(
        "This server holds {} objects, up to revision {}, written at {time}.",
        recovery.objects, recovery.revision
    ))?;
    say(&format!("These members will be removed for good: {}.", recovery.lost_members.join(", ")))?;
    say("Any later write that reached only them will be lost, even if it was acknowledged.")?;
    say("They must not run: if they still form a quorum, there will be two clusters.")?;
    if !is_confirmed(flags, true)? {
        return Ok(());
    }
    print_next_steps("Recovered", recovery.commit()?)
}

fn server_directory(flags: &Parsed) -> Result<PathBuf> {
    let data = config_file::data_directory(flags, &[config_file::SERVER_FILE])?;
    // A configuration file that was taken over from k3s may still name its directory.
    crate::server::refuse_k3s_directory(&data)?;
    Ok(data.join("server"))
}

fn token(flags: &Parsed, directory: &Path) -> Result<String> {
    let read =
        |file: &str| isopod_base::text::read(file).with_context(|| format!("cannot read {file}"));
    if let Some(token) = flags.get("token") {
        return Ok(token.to_owned());
    }
    if let Some(file) = flags.get("token-file") {
        return read(file);
    }
    if let Some(token) = config_file::variable("TOKEN") {
        return Ok(token);
    }
    if let Some(file) = config_file::variable("TOKEN_FILE") {
        return read(&file);
    }

    let own = state::read_bytes(&directory.join(TOKEN_FILE))?.context(
        "the snapshot is encrypted with its cluster's token; pass --token or --token-file",
    )?;
    Ok(String::from_utf8_lossy(&own).into_owned())
}

/// Returns whether to go on: not in a dry run. It fails if the user declines or cannot be asked.
fn is_confirmed(flags: &Parsed, loses_data: bool) -> Result<bool> {
    if flags.on("dry-run") || flags.on("yes") || !loses_data {
        return Ok(!flags.on("dry-run"));
    }
    ensure!(std::io::stdin().is_terminal(), "nothing was changed; pass --yes to go on");
    write!(stdout(), "Go on? [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    ensure!(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()), "nothing was changed");
    Ok(true)
}

fn print_next_steps(verb: &str, replaced: Option<PathBuf>) -> Result<()> {
    say(&format!("{verb}. Start `isopod server` on this machine."))?;
    replaced
        .map(|path| say(&format!("The earlier state is in {}.", path.display())))
        .transpose()?;
    say(
        "To add an earlier server again, delete its DATA-DIR/server/store and start it with --server URL.",
    )
}
