//! Commands that write indexes: `apk mkndx`, `apk index` and `apk convndx`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;

use isopod_apk_db::{Error, Level, Reporter};
use isopod_apk_format::adb::Compression;
use isopod_apk_format::{
    Dependency, Discard, Index, Keyring, PackageInfo, Trust, read_index, read_package, v2, v3,
};

use super::Command;
use crate::arguments::invalid;
use crate::console::{columns, wrap};
use crate::context::{Context, Failure, Status, write_file};
use crate::options::{GENERATION, Opt, flag, value};

const SHARED: &[Opt] = &[
    value("description", "d", "TEXT", "Describe the index"),
    value("index", "x", "FILE", "Reuse the entries of this older index"),
    value("output", "o", "FILE", "Write to this file"),
];

pub(super) const MKNDX: Command = Command {
    name: "mkndx",
    operands: "FILE.apk...",
    summary: "Create a v3 index",
    example: "apk mkndx --sign-key key.rsa -o Packages.adb *.apk",
    options: &[
        SHARED,
        &[
            value(
                "filter-spec",
                "",
                "TEMPLATE",
                "Template by which the arguments select entries of the older index",
            ),
            value("hash", "", "NAME", "Identify packages by sha256 (the default) or sha256-160"),
            value(
                "pkgname-spec",
                "",
                "TEMPLATE",
                "Package location template, with ${name}, ${version}, ${arch}, ${hash}",
            ),
        ],
        GENERATION,
    ],
    run: mkndx,
};

pub(super) const INDEX: Command = Command {
    name: "index",
    operands: "FILE.apk...",
    summary: "Create a v2 index",
    example: "apk index --sign-key key.rsa -o APKINDEX.tar.gz *.apk",
    options: &[
        SHARED,
        &[
            flag("merge", "", "Keep the other entries of the older index"),
            flag("no-warnings", "", "Do not warn about dependencies that the index lacks"),
            flag(
                "prune-origin",
                "",
                "With --merge, drop older entries of the same source packages",
            ),
            value("rewrite-arch", "", "ARCH", "Give all packages this architecture"),
            value("sign-key", "", "FILE", "Sign with this private RSA key"),
        ],
    ],
    run: index,
};

pub(super) const CONVNDX: Command = Command {
    name: "convndx",
    operands: "INDEX...",
    summary: "Merge indexes into a v3 index on standard output",
    example: "apk convndx APKINDEX.tar.gz >Packages.adb",
    options: &[GENERATION],
    run: convndx,
};

fn load(path: &str, keyring: &Keyring) -> Result<Index, Error> {
    read_index(&std::fs::read(path).map_err(Error::io(path))?, keyring).map_err(Error::format(path))
}

/// Returns the entries for the operands, and how many were not in the older index. An entry is
/// reused if its file has the same name and size and is not newer than that index.
fn collect(
    context: &Context<'_>,
    keyring: &Keyring,
    old: &Index,
) -> Result<(Vec<PackageInfo>, usize), Failure> {
    let modified =
        |path: &str| std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    let index_time = context.arguments.value("index").and_then(modified);
    let by_file: HashMap<_, _> =
        old.packages.iter().map(|info| (format!("{info}.apk"), info)).collect();
    let mut packages = Vec::new();
    let mut new = 0;
    for path in context.operands() {
        let mut file = File::open(path).map_err(Error::io(path))?;
        let file_size = file.metadata().map_err(Error::io(path))?.len();
        let known = by_file.get(path.rsplit('/').next().unwrap_or(path));
        let known =
            known.filter(|info| info.file_size == file_size && modified(path) <= index_time);
        let source = if known.is_some() { "from old index" } else { "new package" };
        context.console.report(Level::Debug, &format!("{path}: indexed {source}"));
        new += usize::from(known.is_none());
        packages.push(match known {
            Some(&info) => info.clone(),
            None => {
                let manifest = read_package(&mut file, Trust::Keys(keyring), &mut Discard)
                    .map_err(Error::format(path))?;
                PackageInfo { file_size, ..manifest.control.info }
            }
        });
    }
    Ok((packages, new))
}

fn new_index(context: &Context<'_>, mut packages: Vec<PackageInfo>) -> Index {
    isopod_sort::sort_by(&mut packages, |a, b| a.display_order(b).then(a.id.cmp(&b.id)));
    packages.dedup_by_key(|info| info.id);
    Index {
        description: context.arguments.value("description").unwrap_or_default().to_owned(),
        packages,
        ..Index::default()
    }
}

fn mkndx(context: &Context<'_>) -> Status {
    let arguments = &context.arguments;
    let compression = context.compression()?.unwrap_or(Compression::Deflate(0));
    let keys = context.signing_keys()?;
    let output =
        arguments.value("output").ok_or_else(|| Failure::fatal("Please specify --output FILE"))?;
    let short = arguments.parsed("hash", |name| {
        matches!(name, "sha256" | "sha256-160").then_some(name != "sha256")
    })?;
    let template = |option| {
        arguments.parsed(option, |text| {
            PackageInfo::default().expand(text).ok().map(|_| text.to_owned())
        })
    };
    let keyring = context.keyring()?;
    let old =
        arguments.value("index").map(|path| load(path, &keyring)).transpose()?.unwrap_or_default();
    let (mut packages, new) = match template("filter-spec")? {
        None => collect(context, &keyring, &old)?,
        Some(filter) => {
            let by_name: HashMap<_, _> = old
                .packages
                .iter()
                .map(|info| (info.expand(&filter).unwrap_or_default(), info))
                .collect();
            let find = |name: &String| {
                by_name
                    .get(name)
                    .map(|&info| info.clone())
                    .ok_or_else(|| invalid("filter-spec", name))
            };
            (context.operands().iter().map(find).collect::<Result<_, _>>()?, 0)
        }
    };
    if short == Some(true) {
        packages.iter_mut().for_each(|info| info.id = info.id.short());
    }
    let index = Index {
        name_template: template("pkgname-spec")?.unwrap_or_default(),
        ..new_index(context, packages)
    };
    write_file(output, &mut |out| v3::write_index(&index, compression, &keys, out))?;
    context
        .console
        .info(format!("Index has {} packages (of which {new} are new)", index.packages.len()));
    Ok(0)
}

fn index(context: &Context<'_>) -> Status {
    let arguments = &context.arguments;
    let output = arguments.value("output");
    if output.is_none() {
        context.claim_binary_stdout()?;
    }
    let keyring = context.keyring()?;
    // abuild passes the path of an index that does not exist yet.
    let old_path = arguments.value("index").filter(|path| std::path::Path::new(path).exists());
    let old = old_path.map(|path| load(path, &keyring)).transpose()?.unwrap_or_default();
    let (mut packages, new) = collect(context, &keyring, &old)?;
    if let Some(arch) = arguments.value("rewrite-arch") {
        packages.iter_mut().for_each(|info| info.arch = arch.into());
    }
    if context.on("merge") {
        let origins: HashSet<_> = packages
            .iter()
            .map(|info| info.origin.clone())
            .filter(|origin| !origin.is_empty())
            .collect();
        let files: HashSet<_> = packages.iter().map(ToString::to_string).collect();
        let is_replaced = |info: &PackageInfo| {
            files.contains(&info.to_string())
                || (context.on("prune-origin") && origins.contains(&info.origin))
        };
        packages.extend(old.packages.into_iter().filter(|info| !is_replaced(info)));
    }
    let index = new_index(context, packages);
    let bytes = v2::write_index(&index, isopod_apk_db::now(), &context.signing_keys()?)
        .map_err(Error::format("index"))?;
    match output {
        Some(path) => write_file(path, &mut |out| Ok(out.write_all(&bytes)?))?,
        None => context.console.write(&bytes),
    }
    if !context.on("no-warnings") {
        warn_of_missing(context, &index);
    }
    if output.is_some() {
        context
            .console
            .info(format!("Index has {} packages (of which {new} are new)", index.packages.len()));
    }
    Ok(0)
}

fn warn_of_missing(context: &Context<'_>, index: &Index) {
    let provided: HashSet<_> =
        index.packages.iter().flat_map(PackageInfo::provided).map(|(name, _)| name).collect();
    let depends = index.packages.iter().flat_map(|info| Dependency::list(&info.depends));
    let missing: BTreeSet<_> = depends
        .filter(|entry| !entry.conflict && !provided.contains(entry.name))
        .map(|entry| entry.name)
        .collect();
    if !missing.is_empty() {
        context.console.warning(format!(
            "No provider for the dependencies:\n{}",
            wrap(" ", 2, columns(), &missing)
        ));
        context.console.warning(format!(
            "Total of {} unsatisfiable package names. Your repository may be broken.",
            missing.len()
        ));
    }
}

fn convndx(context: &Context<'_>) -> Status {
    context.claim_binary_stdout()?;
    let keyring = context.keyring()?;
    let mut packages = Vec::new();
    for path in context.operands() {
        packages.extend(load(path, &keyring)?.packages);
    }
    let compression = context.compression()?.unwrap_or(Compression::None);
    let mut bytes = Vec::new();
    v3::write_index(
        &new_index(context, packages),
        compression,
        &context.signing_keys()?,
        &mut bytes,
    )
    .map_err(Error::format("index"))?;
    context.console.write(&bytes);
    Ok(0)
}
