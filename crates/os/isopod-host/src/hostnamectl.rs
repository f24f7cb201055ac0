//! `hostnamectl`: the host's static and transient names, as hostnamectl(1) sets them.

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, boolean};

use crate::host::{Host, ROOT_FLAGS};
use crate::{Action, say};

const HOSTNAME_FILE: &str = "/etc/hostname";
/// The kernel's limit.
const HOST_NAME_MAX: usize = 64;

pub(crate) static HOSTNAMECTL: Action = Action {
    names: &["hostnamectl"],
    usage: "[OPTIONS] [status | hostname [NAME] | set-hostname NAME]",
    summary: "Show or set the host's name (the host's hostnamectl runs this)",
    flags: &[
        ROOT_FLAGS,
        &[
            boolean("static", ' ', "Only the name in /etc/hostname"),
            boolean("transient", ' ', "Only the kernel's name, which lasts until the next boot"),
        ],
    ],
    operands: Operands::Between(0, 2),
    run: |(), flags| run(&Host::new(&flags), &flags),
    ..Action::DEFAULT
};

fn run(host: &Host, flags: &Parsed) -> Result<()> {
    let static_name = host.root.read(HOSTNAME_FILE)?;
    let kernel_name = rustix::system::uname().nodename().to_string_lossy().into_owned();

    let words: Vec<&str> = flags.operands.iter().map(String::as_str).collect();
    match words[..] {
        ["hostname" | "set-hostname", name] => set(host, name, flags),
        [] | ["status" | "hostname"] if flags.on("static") => say(static_name.trim()),
        [] | ["status"] if !flags.on("transient") => {
            say(format_args!("   Static hostname: {}", static_name.trim()))?;
            say(format_args!("Transient hostname: {kernel_name}"))
        }
        [] | ["status" | "hostname"] => say(kernel_name),
        _ => bail!("{} is not supported: see hostnamectl --help", words.join(" ")),
    }
}

fn set(host: &Host, name: &str, flags: &Parsed) -> Result<()> {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed)
    };
    ensure!(
        name.len() <= HOST_NAME_MAX && name.split('.').all(is_label),
        "{name:?} is not a host name: use up to {HOST_NAME_MAX} letters, digits, dashes and dots"
    );

    // As under systemd, a new static name also becomes the kernel's.
    if flags.on("static") || !flags.on("transient") {
        host.root.write(HOSTNAME_FILE, format!("{name}\n").as_bytes(), 0o644)?;
    }
    if host.is_running()? {
        rustix::system::sethostname(name.as_bytes()).context("cannot set the hostname")?;
    }
    Ok(())
}
