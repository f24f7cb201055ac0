//! `cache` and `kernel`: the commands that fill the image cache.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use isopod_assemble::{Cache, DEFAULT_MODULES, Error, KERNEL_IMAGE, KernelImage};
use isopod_base::files::FileError;
use isopod_command::{Flag, Operands, Parsed, boolean, list, output, text};
use serde_json::{Value, json};

use crate::{Command, NO_LETTER, print, say};

pub(crate) const FLAGS: &[Flag] = &[
    text("cache", NO_LETTER, "Image cache (default: $LINUXKIT_CACHE, or ~/.cache/isopod/assemble)")
        .named("DIR"),
    text("arch", NO_LETTER, "Architecture of the images (default: this machine's)").named("ARCH"),
];

pub(crate) static KERNEL: Command = Command {
    names: &["kernel"],
    usage: "[OPTIONS] PACKAGE.deb",
    summary: "Make a kernel image from a Debian kernel package",
    details: "The image keeps the modules for virtual machines and containers, those named by --module, and their dependencies.",
    examples: &[(
        "kernel -m wireguard,nft_* linux-image-*.deb",
        "Store isopod/kernel with more modules",
    )],
    flags: &[
        FLAGS,
        &[
            list("module", 'm', "Modules to keep: names or patterns, separated by commas")
                .named("NAME"),
            boolean("no-default-modules", NO_LETTER, "Keep only the modules named by --module"),
            text("tag", 't', "Name of the image").named("IMAGE").default(KERNEL_IMAGE),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| kernel(&flags),
    ..Command::DEFAULT
};

pub(crate) static LIST: Command = Command {
    names: &["cache ls", "cache list"],
    summary: "List the cached images",
    flags: &[FLAGS, &[text("output", 'o', "Output format: table or json").named("FORMAT")]],
    operands: Operands::None,
    run: |(), flags| list_images(&flags),
    ..Command::DEFAULT
};

pub(crate) static PULL: Command = Command {
    names: &["cache pull"],
    usage: "[OPTIONS] IMAGE...",
    summary: "Pull images into the cache",
    flags: &[FLAGS],
    operands: Operands::AtLeast(1),
    run: |(), flags| {
        let cache = Cache { always_pull: true, ..open(&flags)? };
        flags.operands.iter().try_for_each(|name| cache.ensure(name).map(drop))
    },
    ..Command::DEFAULT
};

pub(crate) static IMPORT: Command = Command {
    names: &["cache import"],
    usage: "[OPTIONS] FILE",
    summary: "Import an archive that isopod save or docker save wrote; - is standard input",
    flags: &[FLAGS],
    operands: Operands::Exactly(1),
    run: |(), flags| {
        let path =
            Path::new(if flags.operands[0] == "-" { "/dev/stdin" } else { &flags.operands[0] });
        let file = std::fs::File::open(path).map_err(FileError::at("open", path))?;
        open(&flags)?.import(file)?.iter().try_for_each(|name| print(name))
    },
    ..Command::DEFAULT
};

pub(crate) static REMOVE: Command = Command {
    names: &["cache rm"],
    usage: "[OPTIONS] IMAGE...",
    summary: "Remove image names from the cache",
    flags: &[FLAGS],
    operands: Operands::AtLeast(1),
    run: |(), flags| flags.operands.iter().try_for_each(|name| open(&flags)?.remove(name)),
    ..Command::DEFAULT
};

pub(crate) static CLEAN: Command = Command {
    names: &["cache clean"],
    summary: "Remove all cached images",
    flags: &[FLAGS],
    operands: Operands::None,
    run: |(), flags| open(&flags)?.clean(),
    ..Command::DEFAULT
};

/// Returns the cache that the flags and the environment select.
pub(crate) fn open(flags: &Parsed) -> Result<Cache, Error> {
    let variable =
        |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let default = || {
        Some(
            variable("XDG_CACHE_HOME")
                .or(variable("HOME").map(|home| home.join(".cache")))?
                .join("isopod/assemble"),
        )
    };
    let directory =
        flags.get("cache").map(PathBuf::from).or(variable("LINUXKIT_CACHE")).or_else(default);
    let directory =
        directory.ok_or_else(|| Error::Input("HOME is not set; pass --cache".into()))?;
    let mut cache = Cache { progress: say, ..Cache::new(directory) };
    if let Some(name) = flags.get("arch") {
        cache.platform.architecture =
            isopod_vm::Architecture::parse(name).map_or(name, |known| known.oci_name()).into();
        cache.platform.variant = None;
    }
    Ok(cache)
}

/// Copies an image from the engine into the cache.
pub(crate) fn import_from_engine(cache: &Cache, name: &str) -> Result<(), Error> {
    let saved = crate::isopod()?.args(["save", name]).stdin(Stdio::null()).output()?;
    if !saved.status.success() {
        return Err(Error::Input(String::from_utf8_lossy(&saved.stderr).trim().into()));
    }
    cache.import(saved.stdout.as_slice()).map(drop)
}

fn kernel(flags: &Parsed) -> Result<(), Error> {
    let path = Path::new(&flags.operands[0]);
    let deb = std::fs::read(path).map_err(FileError::at("read", path))?;
    let required: Vec<_> = flags.list("module").iter().flat_map(|names| names.split(',')).collect();
    let defaults: Vec<_> =
        DEFAULT_MODULES.split(' ').filter(|_| !flags.on("no-default-modules")).collect();
    let image = KernelImage::from_deb(&deb, &required, &defaults).map_err(|error| {
        Error::Input(format!("{}: {}", path.display(), isopod_base::chain(&error)))
    })?;
    let name = flags.get("tag").unwrap_or(KERNEL_IMAGE);
    image.store(&open(flags)?, name)?;
    say(&format!("Stored {}: Linux {} with {} modules", name, image.release, image.module_count));
    Ok(())
}

fn list_images(flags: &Parsed) -> Result<(), Error> {
    let images = open(flags)?.list()?.into_iter();
    match flags.get("output").unwrap_or("table") {
        "json" => print(
            &images
                .map(|(name, it)| json!({"name": name, "digest": it["digest"]}))
                .collect::<Value>()
                .to_string(),
        ),
        "table" => {
            let rows: String = images
                .map(|(name, it)| format!("{name}\t{}\n", it["digest"].as_str().unwrap_or("")))
                .collect();
            print(output::align(&format!("IMAGE\tDIGEST\n{rows}")).trim_end())
        }
        other => Err(Error::Input(format!("--output takes table or json, not {other}"))),
    }
}
