//! `build` and `validate`.

use std::io::{BufWriter, Read};
use std::path::{Path, PathBuf};

use isopod_assemble::{
    BiosFormat, Error, Format, OutputOptions, Outputs, RootFileSystem, System, canonical_name,
};
use isopod_base::files::FileError;
use isopod_boot_image::Node;
use isopod_command::{Operands, Parsed, boolean, list, text};
use isopod_linuxkit::Config;

use crate::{Command, NO_LETTER, cache, package, parse_size, print, say};

const SBOM_PATH: &str = "sbom.spdx.json";
const MAX_CONFIG_BYTES: u64 = 16 << 20;

pub(crate) static BUILD: Command = Command {
    names: &["build"],
    usage: "[OPTIONS] FILE.yml...",
    summary: "Build a system from LinuxKit YAML files",
    details: "Formats: tar, docker, kernel+initrd (the default), kernel+squashfs, kernel+erofs, iso-efi, raw-efi, qcow2-efi and uki; for a BIOS, iso-bios, raw-bios, qcow2-bios, aws, gcp, vhd and vmdk. Several files are merged in order; - is standard input.",
    examples: &[
        ("build web.yml", "Write web-kernel, web-initrd.img and web-cmdline"),
        ("build -f qcow2-efi --root squashfs web.yml", "Write a disk whose root is verified"),
    ],
    flags: &[
        cache::FLAGS,
        &[
            list("format", 'f', "Formats to write, separated by commas").named("FORMAT"),
            text("name", NO_LETTER, "Prefix of the output files (default: the last file's name)")
                .named("NAME"),
            text("dir", NO_LETTER, "Directory of the output files").named("DIR"),
            text("o", 'o', "Write one single-file format here; - is standard output").named("FILE"),
            text("size", NO_LETTER, "Size of a disk (default: the smallest that fits)")
                .named("SIZE"),
            text("root", NO_LETTER, "Keep a disk's root under dm-verity: squashfs or erofs")
                .named("TYPE"),
            text("efi-stub", NO_LETTER, "Use this systemd EFI stub instead of the installed one")
                .named("FILE"),
            boolean("pull", NO_LETTER, "Pull images even if they are cached"),
            boolean("docker", NO_LETTER, "Take images from the engine first"),
            boolean("no-sbom", NO_LETTER, "Leave out the software bill of materials"),
            text("sbom-output", NO_LETTER, "Path of the SBOM in the root")
                .named("PATH")
                .default(SBOM_PATH),
            boolean("dry-run", NO_LETTER, "Print the merged configuration and build nothing"),
        ],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| build(&flags),
    ..Command::DEFAULT
};

pub(crate) static VALIDATE: Command = Command {
    names: &["validate"],
    usage: "FILE.yml...",
    summary: "Check a configuration without pulling anything",
    examples: &[("validate web.yml", "Exit with status 1 at the first mistake")],
    operands: Operands::AtLeast(1),
    run: |(), flags| load(&flags.operands).map(|_| say("The configuration is valid.")),
    ..Command::DEFAULT
};

/// A format of either family.
#[derive(Clone, Copy)]
enum Target {
    Plain(Format),
    Bios(BiosFormat),
}

impl Target {
    fn parse(name: &str) -> Result<Self, Error> {
        if let Some(format) = BiosFormat::parse(name) {
            return Ok(Self::Bios(format));
        }
        Format::parse(name).map(Self::Plain).map_err(|unknown| {
            let names: Vec<_> = BiosFormat::ALL.iter().map(|(_, name, _)| *name).collect();
            Error::Input(format!("{unknown}, {}", names.join(", ")))
        })
    }
}

/// Reads a configuration file, or standard input for `-`.
pub(crate) fn read_text(path: &Path) -> Result<String, Error> {
    let source = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    let mut bytes = Vec::new();
    let read = std::fs::File::open(source)
        .and_then(|file| file.take(MAX_CONFIG_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(FileError::at("read", path))? as u64 > MAX_CONFIG_BYTES {
        return Err(Error::Input(format!("{} is larger than 16 MiB", path.display())));
    }
    let text = isopod_base::text::decode(&bytes);
    Ok(text.map_err(|error| Error::Input(format!("{}: {error}", path.display())))?.into_owned())
}

fn load(files: &[String]) -> Result<Config, Error> {
    let mut config = Config::default();
    for file in files {
        config.append(file, &read_text(file.as_ref())?)?;
        let directory = Path::new(file).parent().unwrap_or(Path::new(""));
        let mut kernel = std::mem::take(&mut config.kernel);
        let items =
            config.sections_mut().into_iter().flat_map(|(_, items)| items).chain([&mut kernel]);
        for item in items.filter(|item| !item.image().is_empty()) {
            let name = item.image().strip_prefix("@pkg:").map_or(Ok(item.image().into()), |path| {
                package::name_of(&directory.join(path)).map(|name| name.to_string())
            });
            let checked = name.and_then(|name| canonical_name(&name).map(|_| name));
            item.fields["image"] =
                checked.map_err(|error| item.error(isopod_base::chain(&error)))?.into();
        }
        config.kernel = kernel;
    }
    config.validate()?;
    Ok(config)
}

fn build(flags: &Parsed) -> Result<(), Error> {
    let formats = formats(flags)?;
    let options = output_options(flags, &formats)?;
    let config = load(&flags.operands)?;
    if flags.on("dry-run") {
        return print(isopod_yaml::to_string(&config.to_json()).map_err(Error::other)?.trim_end());
    }
    let mut cache = cache::open(flags)?;
    cache.always_pull = flags.on("pull");
    if flags.on("docker") {
        let items =
            config.containers().chain(&config.init).chain(&config.volumes).chain([&config.kernel]);
        for name in items.map(|item| item.image()).filter(|name| !name.is_empty()) {
            // An image that the engine lacks comes from the cache or a registry.
            cache::import_from_engine(&cache, name).ok();
        }
    }
    let mut system = System::assemble(&config, &cache)?;
    let base = base_path(flags);
    let mut outputs = Outputs::default();
    if !flags.on("no-sbom") {
        system.root.insert(
            flags.get("sbom-output").unwrap_or(SBOM_PATH),
            Node::file(system.sbom.as_str(), 0o644),
        )?;
    }
    for format in formats {
        match (format, flags.get("o")) {
            (Target::Plain(format), Some("-")) => {
                return format.stream(
                    &system,
                    &options,
                    &mut BufWriter::new(std::io::stdout().lock()),
                );
            }
            (Target::Bios(_), Some("-")) => {
                return Err(Error::Input("this format needs a file: -o FILE".into()));
            }
            (Target::Plain(format), Some(path)) => {
                format.write_main(&system, &options, path.as_ref(), &mut outputs)?;
            }
            (Target::Plain(format), None) => {
                format.write(&system, &options, &base, &mut outputs)?
            }
            (Target::Bios(format), path) => {
                let path = path.map_or_else(|| format.path(&base), PathBuf::from);
                format.write(&system, &options, &path, &mut outputs)?;
            }
        }
    }
    if !flags.on("no-sbom") && !flags.given("o") {
        outputs
            .add(format!("{}-sbom.spdx.json", base.display()).as_ref(), system.sbom.as_bytes())?;
    }
    for path in outputs.commit()? {
        say(&format!(
            "Wrote {} ({})",
            path.display(),
            isopod_base::units::human_size(path.metadata()?.len())
        ));
    }
    Ok(())
}

fn formats(flags: &Parsed) -> Result<Vec<Target>, Error> {
    let names = flags.list("format").iter().flat_map(|names| names.split(','));
    let mut formats = names.map(Target::parse).collect::<Result<Vec<_>, _>>()?;
    if formats.is_empty() {
        formats.push(Target::Plain(if flags.given("o") {
            Format::Tar
        } else {
            Format::KernelInitrd
        }));
    }
    if flags.given("o")
        && (formats.len() > 1
            || matches!(formats[0], Target::Plain(Format::KernelInitrd | Format::KernelRoot(_))))
    {
        return Err(Error::Input(
            "-o takes one format that is a single file; use --name and --dir".into(),
        ));
    }
    Ok(formats)
}

fn output_options(flags: &Parsed, formats: &[Target]) -> Result<OutputOptions, Error> {
    let root = match flags.get("root") {
        None => None,
        Some("squashfs") => Some(RootFileSystem::Squashfs),
        Some("erofs") => Some(RootFileSystem::Erofs),
        Some(other) => {
            return Err(Error::Input(format!("--root takes squashfs or erofs, not {other}")));
        }
    };
    if root.is_some()
        && !formats
            .iter()
            .all(|format| matches!(format, Target::Plain(Format::Raw | Format::Qcow2)))
    {
        return Err(Error::Input("--root applies only to raw-efi and qcow2-efi".into()));
    }
    let size_bytes = flags.get("size").map(parse_size).transpose()?;
    Ok(OutputOptions { root, size_bytes, efi_stub: flags.get("efi-stub").map(Into::into) })
}

fn base_path(flags: &Parsed) -> PathBuf {
    let last = flags.operands.last().filter(|file| *file != "-");
    let stem = last.and_then(|file| Path::new(file).file_stem()?.to_str()).unwrap_or("linuxkit");
    Path::new(&flags.text("dir")).join(flags.get("name").unwrap_or(stem))
}
