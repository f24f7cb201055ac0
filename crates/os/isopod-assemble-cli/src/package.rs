//! `pkg`: builds a directory with a `build.yml` and a Dockerfile, through the engine.

use std::path::Path;

use isopod_assemble::Error;
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_linuxkit::{CONFIG_LABEL, Item, Package};

use crate::{Command, NO_LETTER, cache, print};

const FLAGS: &[Flag] = &[
    text("build-yml", NO_LETTER, "Name of the package's description")
        .named("FILE")
        .default("build.yml"),
    text("org", NO_LETTER, "Organization or registry of the image").named("NAME"),
    text("hash", NO_LETTER, "Use this instead of the directory's git tree hash").named("HASH"),
    text("tag", NO_LETTER, "Tag of the image; {{.Hash}} stands for the hash").named("TAG"),
];

pub(crate) static BUILD: Command = Command {
    names: &["pkg build"],
    usage: "[OPTIONS] DIR...",
    summary: "Build packages with the engine and add them to the cache",
    examples: &[(
        "pkg build ./sshd",
        "Build the image that \"@pkg:./sshd\" names in a configuration",
    )],
    flags: &[
        FLAGS,
        cache::FLAGS,
        &[boolean("network", NO_LETTER, "Let the build use the network")],
    ],
    operands: Operands::AtLeast(1),
    run: |(), flags| {
        flags.operands.iter().try_for_each(|directory| build(directory.as_ref(), &flags))
    },
    ..Command::DEFAULT
};

pub(crate) static SHOW_TAG: Command = Command {
    names: &["pkg show-tag"],
    usage: "[OPTIONS] DIR",
    summary: "Print the image name of a package",
    flags: &[FLAGS],
    operands: Operands::Exactly(1),
    run: |(), flags| print(&describe(flags.operands[0].as_ref(), &|name| flags.get(name))?.1),
    ..Command::DEFAULT
};

/// Returns the image name that `@pkg:DIRECTORY` stands for.
pub(crate) fn tag_of(directory: &Path) -> Result<String, Error> {
    Ok(describe(directory, &|_| None)?.1)
}

/// Returns a package's description and image name.
fn describe<'a>(
    directory: &Path,
    flag: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<(Item, String), Error> {
    let path = directory.join(flag("build-yml").unwrap_or("build.yml"));
    let Package(package) =
        Package::parse(&path.to_string_lossy(), &crate::build::read_text(&path)?)?;
    let setting = |name, default| flag(name).or(package.fields[name].as_str()).unwrap_or(default);
    let hash = flag("hash").map_or_else(|| tree_hash(directory), str::to_owned);
    let tag = setting("tag", "{{.Hash}}").replace("{{.Hash}}", &hash);
    let name = format!("{}/{}:{tag}", setting("org", "linuxkit"), package.image());
    Ok((package, name))
}

/// Returns the directory's git tree hash, or `latest` if git does not track it.
fn tree_hash(directory: &Path) -> String {
    let git = |arguments: &[&str]| {
        let output = std::process::Command::new("git")
            .current_dir(directory)
            .args(arguments)
            .output()
            .ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let is_dirty = git(&["status", "--porcelain", "."]).is_some_and(|changes| !changes.is_empty());
    git(&["rev-parse", "HEAD:./"])
        .map_or("latest".into(), |hash| hash + if is_dirty { "-dirty" } else { "" })
}

fn build(directory: &Path, flags: &Parsed) -> Result<(), Error> {
    let (package, name) = describe(directory, &|name| flags.get(name))?;
    if let Some(key) =
        ["extra-sources", "depends"].into_iter().find(|key| !package.fields[key].is_null())
    {
        return Err(package.error(format!("{key} is not supported")).into());
    }
    let cache = cache::open(flags)?;
    let mut command = crate::isopod()?;
    command.args([
        "build",
        "--tag",
        &name,
        "--platform",
        &format!("linux/{}", cache.platform.architecture),
    ]);
    command
        .arg("--file")
        .arg(directory.join(package.fields["dockerfile"].as_str().unwrap_or("Dockerfile")));
    command.args((!package.flag("network") && !flags.on("network")).then_some("--network=none"));
    command.args(package.flag("disable-cache").then_some("--no-cache"));
    command
        .args(package.texts("buildArgs").iter().map(|argument| format!("--build-arg={argument}")));
    let config = &package.fields["config"];
    command.args(config.is_object().then(|| format!("--label={CONFIG_LABEL}={config}")));
    if !command.arg(directory).status()?.success() {
        return Err(Error::Input(format!("the build of {} failed", directory.display())));
    }
    cache::import_from_engine(&cache, &name)?;
    print(&name)
}
