//! Reports on the installed system: `apk audit`, `apk stats` and `apk sbom`.

use std::collections::HashSet;

use isopod_apk_db::{AuditOptions, AuditScope, Error, Finding};
use isopod_apk_format::Dependency;
use isopod_base::hex;

use super::Command;
use crate::context::{Context, Status, write_file};
use crate::document::{Format, Node};
use crate::options::{OUTPUT, flag, value};

pub(super) const AUDIT: Command = Command {
    name: "audit",
    operands: "[DIRECTORY]...",
    summary: "List the files that differ from the database",
    example: "apk audit --system --packages -q | xargs apk fix",
    options: &[&[
        flag("backup", "", "Audit protected files (the default)"),
        flag("check-permissions", "", "Compare owners and modes too"),
        flag("details", "", "Print the recorded and the actual attributes"),
        flag("full", "", "Like --system, and list files that no package has"),
        flag("ignore-busybox-symlinks", "", "Leave out symbolic links to BusyBox"),
        flag("packages", "", "Print the affected packages instead of files"),
        value("protected-paths", "", "FILE", "Read the protected paths from this file"),
        flag("recursive", "r", "List the contents of new directories"),
        flag("system", "", "Audit the unprotected files of packages"),
    ]],
    run: audit,
};

pub(super) const STATS: Command = Command {
    name: "stats",
    operands: "",
    summary: "Count installed and available packages",
    example: "apk stats -o json",
    options: &[OUTPUT],
    run: stats,
};

pub(super) const SBOM: Command = Command {
    name: "sbom",
    operands: "",
    summary: "Print a software bill of materials of the installed packages in SPDX 2.3",
    example: "apk sbom --root /mnt -o sbom.spdx.json",
    options: &[&[value("output", "o", "FILE", "Write to this file")]],
    run: sbom,
};

fn audit(context: &Context<'_>) -> Status {
    let database = context.open(context.installed_only()?)?;
    let scopes = [("full", AuditScope::Full), ("system", AuditScope::System)];
    let rules = context
        .arguments
        .value("protected-paths")
        .map(|path| std::fs::read_to_string(path).map_err(Error::io(path)));
    let options = AuditOptions {
        scope: scopes
            .iter()
            .find(|(option, _)| context.on(option))
            .map_or(AuditScope::Backup, |&(_, scope)| scope),
        permissions: context.on("check-permissions"),
        recursive: context.on("recursive"),
        ignore_busybox_symlinks: context.on("ignore-busybox-symlinks"),
        protected_paths: rules.transpose()?,
    };
    let mut paths = Vec::from_iter(context.operands().is_empty().then(Vec::new));
    for operand in context.operands() {
        match isopod_archive::path::normalize(operand.as_bytes())
            .filter(|_| operand.starts_with('/'))
        {
            Some(path) => paths.push(path),
            None => context.console.warning(format!("{operand}: relative path skipped.")),
        }
    }
    let mut printed = HashSet::new();
    for finding in database.audit(&options, &paths)? {
        if !context.on("packages") {
            print_finding(context, &finding);
        } else if let Some(info) =
            finding.owner.map(|owner| &owner.control.info).filter(|info| printed.insert(info.id))
        {
            context.console.line(if context.verbosity() > 0 {
                info.to_string()
            } else {
                info.name.to_string()
            });
        }
    }
    Ok(0)
}

fn print_finding(context: &Context<'_>, finding: &Finding<'_>) {
    let path = String::from_utf8_lossy(&finding.path);
    if context.verbosity() <= 0 {
        return context.console.line(path);
    }
    for (sign, attributes) in [('-', finding.expected), ('+', finding.actual)] {
        if let Some((acl, checksum)) = attributes.filter(|_| context.on("details")) {
            let hash = if checksum.is_empty() {
                String::new()
            } else {
                format!(" hash={}", hex::encode(checksum.bytes()))
            };
            context
                .console
                .line(format!("{sign} mode={:o} uid={} gid={}{hash}", acl.mode, acl.uid, acl.gid));
        }
    }
    context.console.line(format!("{} {path}", finding.letter));
}

fn stats(context: &Context<'_>) -> Status {
    let database = context.open(context.options()?)?;
    let controls = || database.installed.values().map(|package| &package.control);
    let (directories, files) = super::commit::count_files(&database);
    let infos = || database.universe.packages().map(|(_, package)| &package.info);
    let mentioned = infos()
        .flat_map(|info| Dependency::list(&info.depends).chain(Dependency::list(&info.install_if)));
    let names: HashSet<_> =
        database.universe.names().chain(mentioned.map(|dependency| dependency.name)).collect();
    // apk-tools counts the distinct strings that it has interned.
    let strings: HashSet<_> = infos()
        .flat_map(|info| {
            [
                &info.version,
                &info.arch,
                &info.license,
                &info.origin,
                &info.maintainer,
                &info.url,
                &info.description,
            ]
        })
        .collect();
    let count = |count: usize| Node::Number(count as u64);
    let installed = vec![
        ("packages", count(database.installed.len())),
        ("dirs", count(directories)),
        ("files", count(files)),
        (
            "bytes",
            Node::Number(
                controls().map(|control| control.info.installed_size).fold(0, u64::saturating_add),
            ),
        ),
        ("triggers", count(controls().filter(|control| !control.triggers.is_empty()).count())),
    ];
    let document = Node::Map(vec![
        ("installed", Node::Map(installed)),
        (
            "available",
            Node::Map(vec![("names", count(names.len())), ("packages", count(infos().count()))]),
        ),
        ("atoms", Node::Map(vec![("num", count(strings.len()))])),
    ]);
    let format = context.format()?;
    context.console.write(
        (document.render(format) + if format == Format::Default { "\n" } else { "" }).as_bytes(),
    );
    Ok(0)
}

fn sbom(context: &Context<'_>) -> Status {
    let database = context.open(context.installed_only()?)?;
    let packages: Vec<_> =
        database.installed.values().map(|package| &package.control.info).collect();
    let release = database.root.read_text("etc/os-release").unwrap_or_default();
    let distribution = isopod_apk_db::distribution_id(&release);
    let text = format!(
        "{:#}\n",
        isopod_apk_db::spdx(distribution, distribution, &packages, isopod_apk_db::now())
    );
    match context.arguments.value("output").filter(|path| !matches!(*path, "-" | "json")) {
        Some(path) => write_file(path, &mut |out| Ok(out.write_all(text.as_bytes())?))?,
        None => context.console.write(text.as_bytes()),
    }
    Ok(0)
}
