//! The commands of `isopod package`, and `isopod image build`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use isopod_apk_db::Error;
use isopod_apk_format::{SigningKey, host_arch};
use isopod_command::{Flag, Operands, Parsed, boolean, list, switch_on, text};

use crate::from_deb::Conversion;
use crate::image::ImageBuild;
use crate::image::config::{Contents, ImageConfig};
use crate::recipe::PackageBuild;
use crate::{alpine, base, repository, say};

pub(crate) type Command = isopod_command::Command<(), Result<(), Error>>;

const NO_LETTER: char = ' ';
const SIGNING: &[Flag] =
    &[text("signing-key", NO_LETTER, "Sign with this private key").named("FILE")];
const OUT_DIR: &[Flag] = &[text("out-dir", NO_LETTER, "Repository to add the packages to")
    .named("DIR")
    .default("packages")];
const APPEND: &[Flag] = &[
    list("repository-append", 'r', "Use this repository too").named("URL"),
    list("keyring-append", 'k', "Trust this public key too").named("FILE"),
    list("package-append", 'p', "Install this package too").named("NAME"),
    boolean("ignore-signatures", NO_LETTER, "Accept repositories without a trusted signature"),
];
/// Each of these flags implies the first.
const ALPINE: &[Flag] = &[
    boolean("alpine", NO_LETTER, "Add Alpine's repositories and signing key"),
    text("alpine-branch", NO_LETTER, "Release of Alpine").named("NAME").default(alpine::BRANCH),
    text("alpine-mirror", NO_LETTER, "Mirror of Alpine").named("URL").default(alpine::MIRROR),
    text("alpine-keys", NO_LETTER, "Folder or URL that holds Alpine's keys")
        .named("DIR")
        .default(alpine::KEYS),
];

pub(crate) static PACKAGE: [Command; 6] = [
    Command {
        names: &["build"],
        usage: "[OPTIONS] RECIPE.yaml|APKBUILD",
        summary: "Build packages from a melange recipe or an APKBUILD in a container",
        examples: &[(
            "build hello.yaml --signing-key local.rsa",
            "Build, sign and index into ./packages",
        )],
        flags: &[
            SIGNING,
            OUT_DIR,
            APPEND,
            ALPINE,
            &[
                text(
                    "source-dir",
                    NO_LETTER,
                    "Copy this directory into the workspace (default: NAME/ beside NAME.yaml)",
                )
                .named("DIR"),
                list("pipeline-dir", NO_LETTER, "Look for the pipelines of 'uses' here first")
                    .named("DIR"),
                text("runtime", NO_LETTER, "Use this OCI runtime instead of isopod's")
                    .named("PROGRAM"),
            ],
        ],
        operands: Operands::Exactly(1),
        run: |(), flags| build(&flags),
        ..Command::DEFAULT
    },
    Command {
        names: &["from-deb"],
        usage: "[OPTIONS] (NAME | FILE.deb)...",
        summary: "Convert Debian packages and their libraries",
        details: "Names and dependencies are downloaded with the host's apt. Maintainer scripts are not converted.",
        examples: &[(
            "from-deb --signing-key local.rsa nginx jq",
            "Make a repository with nginx and jq",
        )],
        flags: &[
            SIGNING,
            OUT_DIR,
            &[
                switch_on("download", NO_LETTER, "Download dependencies"),
                boolean(
                    "all-depends",
                    NO_LETTER,
                    "Follow all dependencies, not only libraries and parts of the same program",
                ),
                boolean("docs", NO_LETTER, "Keep manual pages and documentation"),
            ],
        ],
        operands: Operands::AtLeast(1),
        run: |(), flags| {
            let conversion = Conversion {
                repository: out_dir(&flags),
                keys: &keys(&flags)?,
                download: !flags.off("download"),
                all_depends: flags.on("all-depends"),
                keep_documentation: flags.on("docs"),
            };
            conversion.run(&flags.operands)
        },
        ..Command::DEFAULT
    },
    Command {
        names: &["base"],
        summary: "Build the image isopod/base from the installed programs",
        details: "It needs no network, except that --alpine downloads Alpine's signing key and checks its digest.",
        examples: &[
            ("base", "Build it and load it into the engine"),
            ("base --alpine", "Let its apk install Alpine's packages"),
            (
                "base -o base.tar -r https://example.org/repo -k repo.rsa.pub",
                "Write an archive whose apk uses a repository",
            ),
        ],
        flags: &[
            SIGNING,
            &[
                text("output", 'o', "Write an archive instead of loading the image").named("FILE"),
                text("tag", 't', "Name of the image").named("NAME").default("isopod/base"),
                list("repository", 'r', "List this repository in /etc/apk/repositories")
                    .named("URL"),
                list("keyring", 'k', "Put this public key into /etc/apk/keys").named("FILE"),
                text("out-dir", NO_LETTER, "Also add the image's packages to this repository")
                    .named("DIR"),
                boolean("minimal", NO_LETTER, "Hold only the shell, the core applets and apk"),
                text("isobox", NO_LETTER, "Use this toolbox binary").named("FILE"),
                text("apk", NO_LETTER, "Use this apk binary instead of the toolbox's")
                    .named("FILE"),
                text("ca-bundle", NO_LETTER, "Use these CA certificates instead of the host's")
                    .named("FILE"),
            ],
            ALPINE,
        ],
        run: |(), flags| build_base(&flags),
        ..Command::DEFAULT
    },
    Command {
        names: &["keygen"],
        usage: "[OPTIONS] FILE",
        summary: "Create an RSA signing key, and its public key as FILE.pub",
        flags: &[&[text("key-size", NO_LETTER, "Bits of the key: 2048, 3072 or 4096")
            .named("BITS")
            .default("4096")]],
        operands: Operands::Exactly(1),
        run: |(), flags| match flags.get("key-size").unwrap_or("4096").parse() {
            Ok(bits @ (2048 | 3072 | 4096)) => {
                repository::generate_key(Path::new(&flags.operands[0]), bits)
            }
            _ => Err(Error::Refused("--key-size must be 2048, 3072 or 4096".to_owned())),
        },
        ..Command::DEFAULT
    },
    Command {
        names: &["index"],
        usage: "[OPTIONS] REPOSITORY",
        summary: "Index every version of every package in a repository's directory",
        flags: &[SIGNING],
        operands: Operands::Exactly(1),
        run: |(), flags| {
            let keys = keys(&flags)?;
            for directory in repository::arch_directories(Path::new(&flags.operands[0]))? {
                say(format!(
                    "{}: {} packages",
                    directory.display(),
                    repository::write_index(&directory, &keys)?
                ));
            }
            Ok(())
        },
        ..Command::DEFAULT
    },
    Command {
        names: &["snapshot"],
        usage: "REPOSITORY NAME",
        summary: "Freeze a repository as REPOSITORY/snapshots/NAME",
        examples: &[(
            "snapshot packages 2026-01",
            "Keep today's versions available at a URL of their own",
        )],
        operands: Operands::Exactly(2),
        run: |(), flags| {
            repository::snapshot(Path::new(&flags.operands[0]), &flags.operands[1])
                .map(|path| say(path.display()))
        },
        ..Command::DEFAULT
    },
];

pub(crate) static IMAGE: [Command; 1] = [Command {
    names: &["build"],
    usage: "[OPTIONS] FILE.yaml [NAME [OUTPUT.tar]]",
    summary: "Build a reproducible OCI image from packages, described in apko's format",
    details: "No container and no root privileges are needed. The lock file FILE.ARCH.lock is written beside \
              FILE.yaml, and the SBOM beside the archive.",
    examples: &[(
        "build web.yaml example/web:1 web.tar",
        "Write an archive for 'isopod load' or 'docker load'",
    )],
    flags: &[
        APPEND,
        &[
            list("arch", NO_LETTER, "Build for this architecture instead of those in the file")
                .named("ARCH"),
            boolean("locked", NO_LETTER, "Install exactly the packages in the lock file"),
            boolean("load", NO_LETTER, "Also load the image into the engine"),
            switch_on("sbom", NO_LETTER, "Write sbom-ARCH.spdx.json"),
            text("sbom-path", NO_LETTER, "Write the SBOM into this directory").named("DIR"),
        ],
    ],
    operands: Operands::Between(1, 3),
    run: |(), flags| build_image(&flags),
    ..Command::DEFAULT
}];

fn keys(flags: &Parsed) -> Result<Vec<SigningKey>, Error> {
    flags.get("signing-key").map(|path| repository::read_key(Path::new(path))).into_iter().collect()
}

fn out_dir(flags: &Parsed) -> &Path {
    Path::new(flags.get("out-dir").unwrap_or("packages"))
}

fn build(flags: &Parsed) -> Result<(), Error> {
    let recipe = Path::new(&flags.operands[0]);
    let is_apkbuild = crate::recipe::is_apkbuild(recipe);
    let mut extra = Contents {
        repositories: flags.list("repository-append").to_vec(),
        keyring: flags.list("keyring-append").to_vec(),
        packages: flags.list("package-append").to_vec(),
        ..Contents::default()
    };

    // An APKBUILD names no repository. Unless the user does, it is meant for Alpine's.
    let scratch = tempfile::tempdir().map_err(Error::io("create a temporary directory"))?;
    if wants_alpine(flags) || (is_apkbuild && extra.repositories.is_empty()) {
        add_alpine(flags, &mut extra, scratch.path())?;
        extra.repositories.append(&mut extra.runtime_repositories);
    }

    let beside = Some(recipe.with_extension("")).filter(|directory| directory.is_dir());
    let build = PackageBuild {
        repository: out_dir(flags),
        keys: &keys(flags)?,
        source: flags.get("source-dir").map(Path::new).or(beside.as_deref()),
        pipeline_directories: flags.list("pipeline-dir").iter().map(PathBuf::from).collect(),
        extra,
        runtime: flags.get("runtime"),
        allow_untrusted: flags.on("ignore-signatures"),
    };
    if is_apkbuild { build.run_apkbuild(recipe) } else { build.run(recipe) }
}

fn build_image(flags: &Parsed) -> Result<(), Error> {
    let path = Path::new(&flags.operands[0]);
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let output =
        flags.operands.get(2).map_or_else(|| PathBuf::from(format!("{stem}.tar")), PathBuf::from);
    let mut config = ImageConfig::read(path)?;
    config.contents.repositories.extend_from_slice(flags.list("repository-append"));
    config.contents.keyring.extend_from_slice(flags.list("keyring-append"));
    config.contents.packages.extend_from_slice(flags.list("package-append"));
    if flags.given("arch") {
        config.archs =
            flags.list("arch").iter().flat_map(|list| list.split(',')).map(String::from).collect();
    }
    let build = ImageBuild {
        reference: flags.operands.get(1).map_or(&stem, |name| name),
        lock_stem: Some(path.with_extension("")),
        locked: flags.on("locked"),
        sbom_directory: flags
            .get("sbom-path")
            .map(Path::new)
            .or(output.parent())
            .filter(|_| !flags.off("sbom")),
        allow_untrusted: flags.on("ignore-signatures"),
    };
    let archive = build.run(&config)?;
    crate::write_file(&output, &archive)?;
    if flags.on("load") { load(&archive) } else { Ok(()) }
}

fn build_base(flags: &Parsed) -> Result<(), Error> {
    if flags.on("minimal") && flags.given("isobox") {
        let conflict = "--minimal and --isobox both choose the toolbox: pass only one";
        return Err(Error::Refused(conflict.to_owned()));
    }

    let mut sources = base::Sources {
        isobox: flags.get("isobox"),
        is_minimal: flags.on("minimal"),
        apk: flags.get("apk"),
        ca_bundle: flags.get("ca-bundle"),
        alpine_release: None,
    };
    let scratch = tempfile::tempdir().map_err(Error::io("create a temporary directory"))?;
    let mut contents = Contents {
        build_repositories: vec![scratch.path().display().to_string()],
        runtime_repositories: flags.list("repository").to_vec(),
        keyring: flags.list("keyring").to_vec(),
        packages: base::PACKAGES.map(String::from).into(),
        repositories: Vec::new(),
    };
    if wants_alpine(flags) {
        add_alpine(flags, &mut contents, scratch.path())?;
        sources.alpine_release =
            alpine::release(flags.get("alpine-branch").unwrap_or(alpine::BRANCH));
        if sources.alpine_release.is_none() {
            say(
                "WARNING: vulnerability scanners need a numbered --alpine-branch to match packages",
            );
        }
    }

    base::write_repository(scratch.path(), &sources, &[])?;
    if flags.given("out-dir") {
        base::write_repository(out_dir(flags), &sources, &keys(flags)?)?;
    }
    let config = ImageConfig { contents, cmd: "/bin/sh".to_owned(), ..ImageConfig::default() };
    // The only repository of the build is the private one above.
    let build = ImageBuild {
        reference: flags.get("tag").unwrap_or("isopod/base"),
        allow_untrusted: true,
        ..ImageBuild::default()
    };
    let archive = build.run(&config)?;
    if config.contents.runtime_repositories.is_empty() {
        say("The image lists no repository. For Alpine's packages, build it with --alpine.");
    }
    flags
        .get("output")
        .map_or_else(|| load(&archive), |path| crate::write_file(Path::new(path), &archive))
}

fn wants_alpine(flags: &Parsed) -> bool {
    let has_alpine_option =
        ["alpine-branch", "alpine-mirror", "alpine-keys"].iter().any(|name| flags.given(name));
    flags.on("alpine") || has_alpine_option
}

/// Adds Alpine's repositories, and its verified key by way of a file in `scratch`.
fn add_alpine(flags: &Parsed, contents: &mut Contents, scratch: &Path) -> Result<(), Error> {
    let mirror = flags.get("alpine-mirror").unwrap_or(alpine::MIRROR);
    let branch = flags.get("alpine-branch").unwrap_or(alpine::BRANCH);
    contents.runtime_repositories.extend(alpine::repositories(mirror, branch)?);

    let key = alpine::pinned_key(host_arch())?;
    let pem = key.fetch(flags.get("alpine-keys").unwrap_or(alpine::KEYS))?;
    let path = scratch.join(key.name);
    crate::write_file(&path, &pem)?;
    contents.keyring.push(path.display().to_string());
    Ok(())
}

/// Loads an archive by way of `isopod load`, so that this area does not depend on the engine.
fn load(archive: &[u8]) -> Result<(), Error> {
    let run = || {
        let mut child = std::process::Command::new(std::env::current_exe()?)
            .arg("load")
            .stdin(Stdio::piped())
            .spawn()?;
        // If the command fails early, its status says more than the broken pipe.
        let _ = child.stdin.take().map(|mut input| input.write_all(archive));
        child.wait()
    };
    match run().map_err(Error::io("run 'isopod load'"))?.success() {
        true => Ok(()),
        false => Err(Error::Refused("the engine did not load the image".to_owned())),
    }
}
