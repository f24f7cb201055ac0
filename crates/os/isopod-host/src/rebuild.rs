//! `rebuild`: a release again, with Debian's newest kernel, microcode and packages.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_update::Directory;

use crate::build::{KERNEL_COMPONENT, Prepared, WithoutApt};
use crate::recipe::Recipe;
use crate::{Action, apt, say, warn};

pub(crate) static REBUILD: Action = Action {
    names: &["rebuild"],
    usage: "[OPTIONS] DIRECTORY [IMAGE]",
    summary: "Rebuild a release with Debian's newest kernel and packages, and publish it",
    details: "It keeps the flags of the last build, and prints the versions that change. If none does, it builds\nnothing. With IMAGE it signs the release and pushes it there.",
    examples: &[(
        "rebuild --key signing.key release registry.example.com/os:stable",
        "Patch all hosts that poll an image",
    )],
    flags: &[&[
        text("version", ' ', "New version (default: the last number plus one)"),
        text("key", 'k', "Private key, for publishing").named("FILE"),
        boolean("dry-run", ' ', "Only show what would change"),
    ]],
    operands: Operands::Between(1, 2),
    run: |(), flags| rebuild(&flags),
    ..Action::DEFAULT
};

fn rebuild(flags: &Parsed) -> Result<()> {
    let directory = std::path::absolute(&flags.operands[0])?;
    let image = flags.operands.get(1);
    ensure!(image.is_some() == flags.given("key"), "--key and IMAGE need each other");
    let key = flags
        .get("key")
        .map(|file| isopod_base::text::read(file).with_context(|| format!("cannot read {file}")));
    let key = key.transpose()?;

    let old = Recipe::read(&directory)?;
    let mut recipe = successor(&old, flags.get("version"))?;
    std::env::set_current_dir(&old.directory).with_context(|| {
        format!("cannot enter {}, where the last build ran", old.directory.display())
    })?;
    let prepared = Prepared::new(&recipe, WithoutApt::Fail)?;
    let changes = changes(&old.components, &prepared.components);
    changes.iter().try_for_each(say)?;

    let is_current = changes.is_empty() && !flags.given("version");
    if is_current {
        say(format_args!("Version {} is up to date.", old.version))?;
    }
    if flags.on("dry-run") {
        return Ok(());
    }
    recipe = if is_current { old } else { prepared.write(recipe, &directory)? };

    // A push that failed is made up for by the next run.
    if let (Some(image), Some(key)) = (image, key)
        && recipe.published_as.as_ref() != Some(image)
    {
        publish(recipe, &directory, image, &key)?;
    }
    Ok(())
}

fn publish(mut recipe: Recipe, directory: &Path, image: &str, key: &str) -> Result<()> {
    let digest = isopod_update::publish(&Directory::open(directory)?, image, Some(key))?;
    recipe.published_as = Some(image.into());
    recipe.write(directory)?;
    say(format_args!("Published version {} as {image}@{digest}.", recipe.version))
}

/// Returns the recipe of the next release.
fn successor(old: &Recipe, version: Option<&str>) -> Result<Recipe> {
    let mut recipe = old.clone();
    recipe.published_as = None;
    recipe.version = match version {
        Some(version) => version.into(),
        None => next_version(&old.version).context("the last version is invalid: use --version")?,
    };

    // Apt can update only a kernel that is named by its package.
    if old.kernel.as_deref().is_none_or(apt::is_file) {
        match old.components.get(KERNEL_COMPONENT).and_then(|release| metapackage(release)) {
            Some(name) => recipe.kernel = Some(name),
            None => warn("the kernel is not Debian's, so it is not updated"),
        }
    }
    for file in [&old.firmware, &old.microcode, &old.packages]
        .into_iter()
        .flatten()
        .filter(|source| apt::is_file(source))
    {
        warn(format_args!("{file} is a file, so apt does not update it"));
    }
    Ok(recipe)
}

fn next_version(version: &str) -> Option<String> {
    let (start, last) = version.split_at(version.rfind('.').map_or(0, |dot| dot + 1));
    Some(format!("{start}{}", last.parse::<u64>().ok()?.checked_add(1)?))
}

/// Returns the package that follows a kernel's flavour, such as `cloud-amd64` in `6.1.0-59-cloud-amd64`.
fn metapackage(release: &str) -> Option<String> {
    let is_version = |part: &&str| part.starts_with(|first: char| first.is_ascii_digit());
    let flavour = release.split('-').skip_while(is_version).collect::<Vec<_>>().join("-");
    let is_debian = matches!(flavour.rsplit('-').next(), Some("amd64" | "arm64"));
    is_debian.then(|| format!("linux-image-{flavour}"))
}

fn changes(old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) -> Vec<String> {
    let describe = |name: &String| match (old.get(name), new.get(name)) {
        (Some(old), Some(new)) => (old != new).then(|| format!("{name}: {old} -> {new}")),
        (None, Some(new)) => Some(format!("{name}: added, {new}")),
        (_, None) => Some(format!("{name}: removed")),
    };
    old.keys().chain(new.keys()).collect::<BTreeSet<_>>().into_iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_release_names_its_metapackage() {
        for (release, expected) in [
            ("6.1.0-59-cloud-amd64", Some("linux-image-cloud-amd64")),
            ("6.12.43+deb13-arm64", Some("linux-image-arm64")),
            ("6.6.71-linuxkit", None),
        ] {
            assert_eq!(metapackage(release).as_deref(), expected);
        }
    }

    #[test]
    fn the_last_number_of_a_version_grows() {
        let next = ["1", "1.9", "1.x"].map(next_version);
        assert_eq!(next, [Some("2".into()), Some("1.10".into()), None]);
    }
}
