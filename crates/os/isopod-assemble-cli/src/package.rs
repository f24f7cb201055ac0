//! `pkg`: builds a directory with a `build.yml` and a Dockerfile, through the engine.

use std::fmt;
use std::path::Path;

use isopod_assemble::Error;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_linuxkit::{CONFIG_LABEL, Item, Package};

use crate::{Command, NO_LETTER, build_arguments, cache, print};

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
        &[
            list("build-arg-file", NO_LETTER, "File with a NAME=VALUE build argument in each line")
                .named("FILE"),
            boolean("network", NO_LETTER, "Let the build use the network"),
        ],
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
    run: |(), flags| {
        print(&describe(flags.operands[0].as_ref(), &|name| flags.get(name))?.1.to_string())
    },
    ..Command::DEFAULT
};

/// The name of a package's image.
pub(crate) struct ImageName {
    /// `ORG/IMAGE`
    pub(crate) repository: String,
    tag: String,
    hash: String,
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

/// Returns the image name that `@pkg:DIRECTORY` stands for.
pub(crate) fn name_of(directory: &Path) -> Result<ImageName, Error> {
    Ok(describe(directory, &|_| None)?.1)
}

/// Returns a package's description and image name.
fn describe<'a>(
    directory: &Path,
    flag: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<(Item, ImageName), Error> {
    let path = directory.join(flag("build-yml").unwrap_or("build.yml"));
    let Package(package) =
        Package::parse(&path.to_string_lossy(), &crate::build::read_text(&path)?)?;
    let setting = |name, default| flag(name).or(package.fields[name].as_str()).unwrap_or(default);
    let hash = flag("hash").map_or_else(|| tree_hash(directory), str::to_owned);
    let tag = setting("tag", "{{.Hash}}").replace("{{.Hash}}", &hash);
    let repository = format!("{}/{}", setting("org", "linuxkit"), package.image());
    Ok((package, ImageName { repository, tag, hash }))
}

/// Returns the output of git in a directory, or `None` if git does not track it.
fn git(directory: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = std::process::Command::new("git");
    // The time in a pseudo-version is UTC.
    command.current_dir(directory).env("TZ", "UTC").args(arguments);
    let output = command.output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the directory's git tree hash, or `latest` if git does not track it.
fn tree_hash(directory: &Path) -> String {
    let is_dirty =
        git(directory, &["status", "--porcelain", "."]).is_some_and(|changes| !changes.is_empty());
    git(directory, &["rev-parse", "HEAD:./"])
        .map_or("latest".into(), |hash| hash + if is_dirty { "-dirty" } else { "" })
}

/// Returns the last version tag, followed by the commit's time and hash unless the commit has the tag.
fn go_version(directory: &Path) -> Option<String> {
    let describe =
        |option| git(directory, &["describe", "--tags", "--match=v[0-9]*.[0-9]*.[0-9]*", option]);
    describe("--exact-match").or_else(|| {
        let tag = describe("--abbrev=0").unwrap_or_else(|| "v0.0.0".into());
        let format = [
            "show",
            "--quiet",
            "--abbrev=12",
            "--date=format-local:%Y%m%d%H%M%S",
            "--format=%cd-%h",
            "HEAD",
        ];
        Some(format!("{tag}-{}", git(directory, &format)?))
    })
}

/// Returns the arguments that LinuxKit passes to every build, and then the package's own, which win.
fn all_arguments(
    directory: &Path,
    package: &Item,
    image: &ImageName,
) -> Result<Vec<String>, Error> {
    let mut arguments =
        vec![format!("PKG_HASH={}", image.hash), format!("PKG_IMAGE={}", image.repository)];
    arguments.extend(package.fields["gitrepo"].as_str().map(|url| format!("SOURCE={url}")));
    arguments
        .extend(git(directory, &["rev-parse", "HEAD"]).map(|commit| format!("REVISION={commit}")));
    arguments.extend(go_version(directory).map(|version| format!("GOPKGVERSION={version}")));
    for argument in package.texts("buildArgs") {
        arguments.extend(build_arguments::expand(argument, directory)?);
    }
    Ok(arguments)
}

fn build(directory: &Path, flags: &Parsed) -> Result<(), Error> {
    let (package, image) = describe(directory, &|name| flags.get(name))?;
    let name = image.to_string();
    let mut arguments = all_arguments(directory, &package, &image)?;
    for file in flags.list("build-arg-file") {
        arguments.extend(build_arguments::read(file.as_ref())?);
    }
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
    command.args(arguments.iter().map(|argument| format!("--build-arg={argument}")));
    let config = &package.fields["config"];
    command.args(config.is_object().then(|| format!("--label={CONFIG_LABEL}={config}")));
    if !command.arg(directory).status()?.success() {
        return Err(Error::Input(format!("the build of {} failed", directory.display())));
    }
    cache::import_from_engine(&cache, &name)?;
    print(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_go_version_is_a_tag_or_a_pseudo_version() {
        let root = isopod_testkit::temp_dir("packages").unwrap();
        let run = |line: &str| git(root.path(), &Vec::from_iter(line.split(' '))).expect(line);
        let commit = || run("-c user.name=a -c user.email=a@example.org commit --allow-empty -m a");
        let shape =
            || go_version(root.path()).map(|it| Vec::from_iter(it.split('-').map(str::len)));
        run("init");
        assert_eq!(shape(), None);

        commit();
        assert!(go_version(root.path()).unwrap().starts_with("v0.0.0-20"));
        run("tag v1.12.0");
        assert_eq!(go_version(root.path()).unwrap(), "v1.12.0");
        commit();
        assert_eq!(shape().unwrap(), ["v1.12.0".len(), 14, 12]);
    }
}
