//! `apk mkpkg`.

use std::collections::HashSet;
use std::path::Path;

use isopod_apk_db::{Accounts, Directory, Error, FileTree};
use isopod_apk_format::adb::Compression;
use isopod_apk_format::{
    Control, Dependency, Manifest, PackageFile, Script, Text, host_arch, v3, version,
};
use isopod_archive::Kind;
use isopod_archive::path::split;
use isopod_base::hex;

use super::Command;
use crate::arguments::invalid;
use crate::context::{Context, Failure, Status, write_file};
use crate::options::{GENERATION, flag, switch, value};

pub(super) const MKPKG: Command = Command {
    name: "mkpkg",
    operands: "",
    summary: "Create a v3 package",
    example: "apk mkpkg -I name:hello -I version:1.0-r0 -F build/root --sign-key key.rsa",
    options: &[
        &[
            value("compat", "", "VERSION", "Target this version of apk-tools (default 3.0.0_pre1)"),
            value("files", "F", "DIR", "Take the files from this directory"),
            value("info", "I", "FIELD:VALUE", "Set a field, such as name, version or depends"),
            value("output", "o", "FILE", "Write to this file instead of NAME-VERSION.apk"),
            switch("rootnode", "", ""),
            value("script", "s", "TYPE:FILE", "Add a script, such as post-install or trigger"),
            flag("stdout", "", "Write to standard output"),
            value(
                "trigger",
                "t",
                "GLOB",
                "Run the trigger script when a matching directory changes",
            ),
            switch("xattrs", "", "Include extended attributes"),
        ],
        GENERATION,
    ],
    run,
};

fn run(context: &Context<'_>) -> Status {
    let compression = context.compression()?.unwrap_or(Compression::Deflate(0));
    let keys = context.signing_keys()?;
    let mut control = control(context)?;
    let accounts = Directory::open(&context.options()?.root)
        .map(|root| Accounts::read(&root))
        .unwrap_or_default();
    let mut tree = match context.arguments.value("files") {
        Some(path) => FileTree::read(Path::new(path), true)?,
        None => FileTree::default(),
    };
    let epoch = isopod_apk_db::source_date_epoch();
    for PackageFile { entry, .. } in &mut tree.files {
        accounts.name_owner(entry);
        entry.mtime.0 = epoch.map_or(entry.mtime.0, |epoch| epoch as i64);
        entry.xattrs.retain(|_| !context.arguments.off("xattrs"));
    }
    let default_compat =
        if context.arguments.off("rootnode") { "3.0.0_pre3" } else { "3.0.0_pre1" };
    let compat = context
        .arguments
        .parsed("compat", |text| version::is_valid(text).then(|| text.to_owned()))?;
    let files =
        omit_implied_directories(tree.files.clone(), compat.as_deref().unwrap_or(default_compat));
    control.info.installed_size = tree.installed_size(&control);
    let default_name = format!("{}.apk", control.info);
    let manifest = Manifest { control, files };
    let mut write = |out: &mut dyn std::io::Write| {
        v3::write_package(
            &manifest,
            &mut |index| tree.open(&manifest.files[index]),
            compression,
            &keys,
            out,
        )
    };
    if context.on("stdout") {
        context.claim_binary_stdout()?;
        let mut bytes = Vec::new();
        write(&mut bytes).map_err(Error::format("standard output"))?;
        context.console.write(&bytes);
    } else {
        write_file(context.arguments.value("output").unwrap_or(&default_name), &mut write)?;
    }
    Ok(0)
}

/// Leaves out what newer versions of apk-tools supply by themselves: the root, and from 3.0.0_rc9 on
/// the directories that have default attributes and only lead to other directories.
fn omit_implied_directories(mut files: Vec<PackageFile>, compat: &str) -> Vec<PackageFile> {
    let parents = |directories: bool| -> HashSet<Vec<u8>> {
        let children = files.iter().filter(|file| {
            !file.entry.path.is_empty() && (file.entry.kind == Kind::Directory) == directories
        });
        children.map(|file| split(&file.entry.path).0.to_vec()).collect()
    };
    let have_directories = parents(true);
    let have_files = parents(false);
    let at_least = |version| version::compare(compat, version).is_ge();
    files.retain(|PackageFile { entry, .. }| {
        let is_default = entry.mode == 0o755
            && entry.uname == b"root"
            && entry.gname == b"root"
            && entry.xattrs.is_empty();
        let is_implied = match entry.path.is_empty() {
            true => at_least("3.0.0_pre3"),
            false => at_least("3.0.0_rc9") && is_default && have_directories.contains(&entry.path),
        };
        !is_implied || have_files.contains(&entry.path)
    });
    files
}

fn control(context: &Context<'_>) -> Result<Control, Failure> {
    let mut control = Control { sha256: true, ..Control::default() };
    control.info.arch = host_arch().into();
    for argument in context.arguments.values("info") {
        let (field, value) = argument.split_once(':').ok_or_else(|| invalid("info", argument))?;
        set_field(&mut control, field, value).ok_or_else(|| invalid("info", argument))?;
    }
    for argument in context.arguments.values("script") {
        let script =
            argument.split_once(':').and_then(|(name, path)| Some((Script::parse(name)?, path)));
        let (script, path) = script.ok_or_else(|| invalid("script", argument))?;
        control.scripts.insert(script, std::fs::read(path).map_err(Error::io(path))?);
    }
    control.triggers = context.arguments.values("trigger").map(String::from).collect();
    match [("name", &control.info.name), ("version", &control.info.version)]
        .iter()
        .find(|(_, value)| value.is_empty())
    {
        Some((field, _)) => {
            Err(Failure::fatal(format!("required info field '{field}' not provided")))
        }
        None => Ok(control),
    }
}

fn set_field(control: &mut Control, field: &str, value: &str) -> Option<()> {
    let info = &mut control.info;
    let consists_of = |text: &str, extra: &str| {
        text.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c))
    };
    let checked = |is_valid: bool| is_valid.then(|| Text::from(value));
    let dependencies = || {
        let mut list: Vec<_> = Dependency::list(value).collect();
        isopod_sort::sort_by_key(&mut list, |dependency| dependency.name);
        let is_valid =
            list.iter().all(|dependency| dependency.is_valid() && dependency.tag.is_empty());
        is_valid
            .then(|| Text::from(list.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")))
    };
    match field {
        "name" => {
            info.name = checked(
                value.starts_with(|c: char| c.is_ascii_alphanumeric())
                    && consists_of(value, "._+-"),
            )?
        }
        "version" => info.version = checked(version::is_valid(value))?,
        "description" => info.description = value.into(),
        "arch" => info.arch = checked(consists_of(value, "._+-"))?,
        "license" => info.license = value.into(),
        "origin" => info.origin = value.into(),
        "maintainer" => info.maintainer = value.into(),
        "url" => info.url = value.into(),
        "repo-commit" => info.commit = checked(hex::decode(value).is_some())?,
        "build-time" => info.build_time = value.parse().ok()?,
        "provider-priority" => info.provider_priority = value.parse().ok()?,
        "depends" => info.depends = dependencies()?,
        "provides" => info.provides = dependencies()?,
        "replaces" => info.replaces = dependencies()?,
        "install-if" => info.install_if = dependencies()?,
        "recommends" => info.recommends = dependencies()?,
        "layer" => info.layer = value.parse().ok().filter(|layer| *layer <= 1)?,
        "tags" => info.tags = checked(consists_of(value, "._+-,:/[]= "))?,
        "replaces-priority" => control.replaces_priority = value.parse().ok()?,
        _ => return None,
    }
    Some(())
}
