//! `rehearse`: machines of the host OS that stand in for rented servers.
//!
//! It writes an ordinary project, so every other command works on its machines.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Flag, Parsed, list, text, typed};
use isopod_ssh::KeyPair;
use isopod_vm::{Accelerator, Architecture};
use serde_json::json;

use super::{Action, DEFAULT, up};
use crate::project::Project;
use crate::{NONE, host, ignition, keys, ui};

const VAGRANTFILE: &str = "Vagrantfile";
const CONFIGURATION: &str = "machines.ign";
const SYSTEM: &str = "host.yml";
const BOX: &str = "host.box";
const HEADER: &str = "# The machines of `isopod devbox rehearse`.\n";
/// An emulated machine stalls for seconds, which Raft's default timers take for a failure.
const PATIENT_SERVER: &str = "[Service]
ExecStart=
ExecStart=/usr/bin/isopod server --etcd-arg election-timeout=5000 --etcd-arg heartbeat-interval=500
";
/// The machines' names, which are those that the guides use for servers.
const NAMES: [&str; 10] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];

/// The flags that describe new machines.
const FLAGS: &[Flag] = &[
    typed("machines", 'n', "uint16", "Number of machines, up to 10").default("3"),
    list("ssh-key", NONE, "Public key that may log in as root (default: ~/.ssh/id_*.pub)")
        .named("FILE"),
    text("box", NONE, "Box from isopod host build (default: build one)").named("FILE"),
];

pub(super) const COMMANDS: &[Action] = &[Command {
    names: &["rehearse"],
    usage: "[OPTIONS]",
    summary: "Start servers of the host OS, and print their addresses",
    details: "Run it in an empty directory. There, suspend and fault then break machines, and destroy deletes them.",
    examples: &[("rehearse", "Start the three servers a, b and c")],
    flags: &[FLAGS],
    run: |(), flags| rehearse(&flags),
    ..DEFAULT
}];

fn rehearse(flags: &Parsed) -> Result<()> {
    for name in ["VAGRANT_CWD", "VAGRANT_VAGRANTFILE"] {
        ensure!(
            std::env::var_os(name).is_none(),
            "a rehearsal is the working directory's project: unset {name}"
        );
    }

    // An unreadable Vagrantfile is not overwritten: `write_project` needs an empty directory.
    if fs::read_to_string(VAGRANTFILE).is_ok_and(|text| text.starts_with(HEADER)) {
        let has_flags = FLAGS.iter().any(|flag| flags.given(flag.long));
        ensure!(
            !has_flags,
            "this directory has its machines already: drop the options, or edit the Vagrantfile"
        );
    } else {
        write_project(flags)?;
    }
    if !Path::new(BOX).try_exists()? {
        build_box()?;
    }
    up::up(&Parsed::default())?;

    for machine in Project::load(None, false)?.select(&[])? {
        let target = machine.ssh_target()?;
        ui::print(&format!(
            "{}  ssh://{}@{}:{}",
            machine.name, target.user, target.host, target.port
        ));
    }
    Ok(())
}

fn write_project(flags: &Parsed) -> Result<()> {
    // `machines.ign` holds private keys, which must not end up in an application's build context.
    ensure!(fs::read_dir(".")?.next().is_none(), "a new rehearsal needs an empty directory");
    let count = usize::try_from(flags.int("machines").unwrap_or(3))?;
    ensure!((1..=NAMES.len()).contains(&count), "--machines must be from 1 to {}", NAMES.len());
    let configuration = configuration(users_keys(flags)?)?;

    if let Some(path) = flags.get("box") {
        let target = fs::canonicalize(path).with_context(|| format!("cannot open {path}"))?;
        std::os::unix::fs::symlink(target, BOX)?;
    }
    isopod_base::files::replace(Path::new(CONFIGURATION), configuration.as_bytes(), 0o600)?;
    fs::write(SYSTEM, include_str!("../../../../../examples/os/host.yml"))?;

    // NAMES and HASH are the template's placeholders.
    let machines =
        include_str!("rehearsal.Vagrantfile").replace("NAMES", &NAMES[..count].join(" "));
    // Boxes are stored by name, and rehearsals may differ in their release, so the name has a hash
    // of the directory.
    let directory = std::env::current_dir()?;
    let machines = machines.replace("HASH", &host::short_hash(&directory.to_string_lossy()));
    Ok(fs::write(VAGRANTFILE, format!("{HEADER}{machines}"))?)
}

/// Returns the lines for `authorized_keys` with which the user's own `ssh` gets in.
fn users_keys(flags: &Parsed) -> Result<Vec<String>> {
    let mut files = Vec::from_iter(flags.list("ssh-key").iter().map(Into::into));
    if files.is_empty() {
        // An unreadable `~/.ssh` yields no key, which is refused below.
        files = host::children(&host::user_home().context("HOME is not set")?.join(".ssh"));
        files.retain(|file| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with("id_") && name.ends_with(".pub") && !name.ends_with("-cert.pub")
        });
    }

    let mut lines = Vec::new();
    for file in files {
        let name = file.display();
        let text = isopod_base::text::read(&file).with_context(|| format!("cannot read {name}"))?;
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let is_public = ["ssh-", "ecdsa-", "sk-"].iter().any(|kind| line.starts_with(kind));
            ensure!(is_public, "{name} is no public key of OpenSSH");
            lines.push(line.to_owned());
        }
    }
    ensure!(!lines.is_empty(), "you have no SSH key: run ssh-keygen, or name one with --ssh-key");
    // Ignition refuses a key that is listed twice.
    lines.sort();
    lines.dedup();
    Ok(lines)
}

/// Returns the Ignition of all machines. Root may log in from each to the others, as backups and moves need.
fn configuration(mut authorized: Vec<String>) -> Result<String> {
    let host_key = host_key()?;
    let root_key = KeyPair::generate()?;
    authorized.push(root_key.public);

    let files = [
        // A registry on the laptop has no certificate. Releases must still be signed.
        ignition::file("/etc/isopod/host.yaml", "insecure_registry: true", 0o644),
        ignition::file("/etc/ssh/ssh_host_ed25519_key", host_key.private.trim_end(), 0o600),
        ignition::file("/root/.ssh/id_ed25519", root_key.private.trim_end(), 0o600),
        ignition::file(
            "/root/.ssh/known_hosts",
            &format!("{},192.168.57.* {}", NAMES.join(","), host_key.public),
            0o600,
        ),
    ];
    let mut document = json!({
        "ignition": { "version": "3.3.0" },
        "passwd": { "users": [{ "name": "root", "sshAuthorizedKeys": authorized }] },
        "storage": { "files": files },
    });
    if Accelerator::detect(Architecture::HOST) == Accelerator::Tcg {
        let drop_in = json!({ "name": "emulated.conf", "contents": PATIENT_SERVER });
        document["systemd"] =
            json!({ "units": [{ "name": "isopod-server.service", "dropins": [drop_in] }] });
    }
    Ok(format!("{document:#}\n"))
}

/// Returns the machines' SSH host key. All of a user's rehearsals share it, because they reuse the
/// same ports, and `ssh` would refuse a changed key there.
fn host_key() -> Result<KeyPair> {
    let file = host::home()?.join("rehearsal_host_key");
    if !file.try_exists()? {
        host::write(&file, &KeyPair::generate()?.private)?;
    }
    keys::read(&file)
}

fn build_box() -> Result<()> {
    ui::warn("Building the host OS from Debian's kernel and packages; this takes some minutes.");
    let kernel = if cfg!(target_arch = "aarch64") {
        "linux-image-cloud-arm64"
    } else {
        "linux-image-cloud-amd64"
    };

    // The machines accept the later releases that this key signs.
    if !Path::new("signing.pub").try_exists()? {
        let mut keygen = host::isopod()?;
        keygen.args(["host", "keygen", "signing"]);
        ensure!(host::status(&mut keygen)? == 0, "cannot make a key for releases");
    }

    let mut build = host::isopod()?;
    build.args([
        "host",
        "build",
        "--version=1.0",
        "--kernel",
        kernel,
        "--box",
        BOX,
        SYSTEM,
        "release",
    ]);
    ensure!(
        host::status(&mut build)? == 0,
        "the host OS was not built: correct the cause above, and run this again"
    );
    Ok(())
}
