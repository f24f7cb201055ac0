//! The `box` commands, and `package`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::files;
use isopod_command::{Command, Flag, Operands, Parsed, boolean, text};

use super::{Action, on_machines};
use crate::boxes::download::{self, BoxSource};
use crate::boxes::transfer::Transfer;
use crate::guest::{Guest, PUBLISHED_KEY_COMMENT};
use crate::project::Project;
use crate::{NONE, boxes, disks, host, keys, lifecycle, storage, ui};

const VERSION: &[Flag] = &[
    text("box-version", NONE, "Version constraints, such as '~> 1.2'"),
    boolean("force", 'f', "Replace or remove without objection"),
];
const ADD: &[Flag] = &[
    text("name", NONE, "The box's name"),
    text("checksum", NONE, "The expected digest"),
    text("checksum-type", NONE, "md5, sha1, sha256, sha384 or sha512"),
    text("provider", NONE, "The format to prefer: libvirt (default), qemu or virtualbox"),
    text("architecture", 'a', "The box's architecture, which must be this machine's"),
    boolean("insecure", NONE, "Do not verify the server's certificate"),
    text("cacert", NONE, "A file of CA certificates to trust"),
    text("capath", NONE, "A directory of CA certificates to trust"),
    text("cert", NONE, "A file with a client certificate and its key"),
];
const BUILD: &[Flag] = &[
    text("kernel", NONE, "The kernel image (required)"),
    text("initrd", NONE, "An initramfs; without one the kernel needs NVMe and ext4 built in"),
    text("size", NONE, "The disk's size (default 10G)"),
    boolean("force", 'f', "Replace an existing box"),
];

pub(super) const COMMANDS: &[Action] = &[
    Command {
        usage: "[OPTIONS] [NAME] FILE|DIRECTORY|URL|USER/BOX",
        operands: Operands::Between(1, 2),
        flags: &[ADD, VERSION],
        ..on_machines(&["box add"], "Add a box from a file, a URL or a catalog", |(), flags| {
            add(&flags)
        })
    },
    Command {
        usage: "[OPTIONS] NAME IMAGE|DIRECTORY|TAR",
        operands: Operands::Exactly(2),
        flags: &[BUILD],
        ..on_machines(
            &["box build"],
            "Build a box from an image, a Dockerfile or a root file system",
            |(), flags| {
                let kernel = Path::new(flags.get("kernel").context("name a kernel with --kernel")?);
                let size = isopod_base::units::parse_bytes(flags.get("size").unwrap_or("10G"))?;
                let staged = boxes::build::build(
                    &flags.operands[1],
                    kernel,
                    flags.get("initrd").map(Path::new),
                    size,
                )?;
                boxes::install(staged, &flags.operands[0], "0", flags.on("force"))
                    .map(|built| ui::say("box", &format!("Built {}", built.name)))
            },
        )
    },
    Command {
        usage: "[OPTIONS]",
        operands: Operands::None,
        flags: &[&[boolean("box-info", 'i', "Print each box's info.json too")]],
        ..on_machines(&["box list"], "List boxes", |(), flags| {
            for installed in boxes::list()? {
                for (kind, value) in [
                    ("box-name", installed.name.as_str()),
                    ("box-provider", "qemu"),
                    ("box-version", &installed.version),
                ] {
                    ui::record("", kind, &[value]);
                }
                ui::print(&format!(
                    "{} (qemu, {})",
                    ui::without_logins(&installed.name),
                    installed.version
                ));
                if flags.on("box-info") {
                    print_info(&installed.directory.join("info.json"))?;
                }
            }
            Ok(())
        })
    },
    Command {
        usage: "[OPTIONS] NAME",
        operands: Operands::Exactly(1),
        flags: &[VERSION, &[boolean("all", NONE, "Remove all matching versions")]],
        ..on_machines(&["box remove"], "Remove a box; its machines keep working", |(), flags| {
            let mut found = boxes::list()?;
            found.retain(|installed| {
                installed.name == flags.operands[0]
                    && boxes::satisfies(&installed.version, &flags.text("box-version"))
            });
            ensure!(!found.is_empty(), "the box {} is not installed", flags.operands[0]);
            ensure!(
                found.len() == 1 || flags.on("all"),
                "several versions are installed: use --box-version or --all"
            );
            Ok(found.iter().try_for_each(|installed| fs::remove_dir_all(&installed.directory))?)
        })
    },
    Command {
        flags: &[&[text("output", NONE, "The file to write (default package.box)")]],
        ..on_machines(&["package"], "Stop a machine and save it as a box", |(), flags| {
            package(&flags)
        })
    },
];

fn add(flags: &Parsed) -> Result<()> {
    let (address, name) = flags.operands.split_last().context("name the box")?;
    boxes::check_architecture(flags.get("architecture"))?;
    let path = |name| flags.get(name).map(PathBuf::from);
    let mut transfer = Transfer::from_environment();
    transfer.is_insecure = flags.on("insecure");
    transfer.client_certificate = path("cert");
    transfer.trust(path("cacert"), path("capath"));

    let source = BoxSource {
        address: address.clone(),
        name: name.first().cloned().or(flags.get("name").map(str::to_owned)),
        constraints: flags.text("box-version"),
        checksum: flags
            .get("checksum")
            .map(|digest| (flags.text("checksum-type"), digest.to_owned())),
        provider: flags.get("provider").map(str::to_owned),
        replaces: flags.on("force"),
    };
    let added = download::add(source, &transfer)?;
    ui::say("box", &format!("Added {} ({})", added.name, added.version));
    Ok(())
}

fn package(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, false)?;
    let output = Path::new(flags.get("output").unwrap_or("package.box"));
    let machine = project.single(flags.operands.first())?;
    ensure!(
        machine.id().is_some() && !machine.is_container(),
        "{} is not a created virtual machine",
        machine.name
    );
    ensure!(!output.exists(), "{} exists", output.display());
    let _lock = machine.lock()?;

    // Clones of the box log in with these keys. This machine drops them at its next boot.
    lifecycle::boot(&machine)?;
    let mut lines = isopod_ssh::quote(&keys::shared_public_key()?);
    if let Some(file) = keys::published_key_file()? {
        let line = format!("{} {PUBLISHED_KEY_COMMENT}", keys::read(&file)?.public.trim_end());
        lines += &format!(" {}", isopod_ssh::quote(&line));
    }
    files::remove(&machine.directory.join("key_inserted"))?;
    Guest::connect(&machine)?
        .succeed(&format!("printf '%s\\n' {lines} >>~/.ssh/authorized_keys"), false)?;
    lifecycle::halt(&machine, false)?;

    let staged = boxes::staging()?;
    storage::link_tree(&machine.directory.join("box"), staged.path(), &[download::CATALOG_FILE])?;
    for (image, overlay) in disks::overlays(&machine.directory)? {
        // Writing through the link would change the box of other machines.
        let image = staged.path().join(image);
        fs::remove_file(&image)?;
        let mut convert = std::process::Command::new("qemu-img");
        host::output(convert.args(["convert", "-c", "-O", "qcow2"]).args([overlay, image]))?;
    }
    boxes::pack(staged.path(), output)
}

/// Prints the fields with which a box's author describes it, if there are any.
fn print_info(file: &Path) -> Result<()> {
    if !file.exists() {
        return Ok(());
    }
    for (name, value) in host::read_json(file)?.as_object().into_iter().flatten() {
        let value = isopod_vagrantfile::text(value).unwrap_or_default();
        ui::record("", "box-info", &[name, &value]);
        ui::print(&format!("  - {name}: {value}"));
    }
    Ok(())
}
