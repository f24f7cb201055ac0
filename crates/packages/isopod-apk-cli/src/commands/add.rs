//! `apk add`.

use std::path::Path;

use isopod_apk_db::{Database, set_constraint};
use isopod_apk_format::{Dependency, Hasher, Operator, PackageInfo};
use isopod_apk_solver::{Flags, NameFlags};

use super::{Command, commit};
use crate::context::{Context, Failure, Status, date_text};
use crate::options::{COMMIT, flag, value};

pub(super) const ADD: Command = Command {
    name: "add",
    operands: "[CONSTRAINT | FILE.apk]...",
    summary: "Add constraints to the world and install what they need",
    example: "apk add --no-cache curl 'nginx~1.26'",
    options: &[
        &[
            flag("initdb", "", "Create the database if there is none"),
            flag("latest", "l", "Require the newest versions"),
            flag("no-chown", "", ""),
            flag("upgrade", "u", "Upgrade the packages and their dependencies"),
            flag("usermode", "", "Keep files owned by the user, as always happens without root"),
            value(
                "virtual",
                "t",
                "NAME[=VERSION]",
                "Add one package that depends on the constraints",
            ),
        ],
        COMMIT,
    ],
    run,
};

fn run(context: &Context<'_>) -> Status {
    let mut database = context.open(context.write_options()?)?;
    let mut request = commit::request(context, &mut database)?;
    let group = context.arguments.value("virtual");
    let mut constraints = Vec::new();
    for operand in context.operands() {
        constraints.push(constraint(context, &mut database, operand, group.is_some())?);
    }
    if let Some(group) = group {
        constraints = vec![add_virtual(context, &mut database, group, &constraints)?];
    }
    let flags =
        Flags::UPGRADE.when(context.on("upgrade")) | Flags::LATEST.when(context.on("latest"));
    for constraint in &constraints {
        set_constraint(&mut request.world, constraint);
        request.names.push(NameFlags {
            name: Dependency::parse(constraint).name.to_owned(),
            own: flags,
            inherited: flags,
        });
    }
    commit::solve_and_commit(context, &mut database, &request)
}

/// Returns the constraint for an operand. A package file is pinned by its checksum.
fn constraint(
    context: &Context<'_>,
    database: &mut Database<'_>,
    operand: &str,
    in_package: bool,
) -> Result<String, Failure> {
    if operand.contains(".apk") && Path::new(operand).is_file() {
        let is_forced = ["force-non-repository", "force", "initramfs-diskless-boot"]
            .iter()
            .any(|option| context.on(option));
        if database.root_tmpfs && !database.cache_packages && !is_forced {
            return Err(Failure::fatal(
                "The root is on tmpfs and has no package cache, so a reboot would lose this package. \
                 Enable the cache or use --force-non-repository.",
            ));
        }
        let id = database.add_file(Path::new(operand))?;
        let info = &database.universe[id].info;
        return Ok(format!("{}><{}", info.name, info.id.short()));
    }
    let dependency = Dependency::parse(operand);
    let is_valid = dependency.is_valid() && !operand.contains(char::is_whitespace);
    match in_package {
        true if !is_valid || !dependency.tag.is_empty() => Err(Failure::fatal(format!(
            "'{operand}' is not a valid package dependency, format is name([<>~=]version)"
        ))),
        false if !is_valid => Err(Failure::fatal(format!(
            "'{operand}' is not a valid world dependency, format is name(@tag)([<>~=]version)"
        ))),
        _ => Ok(dependency.to_string()),
    }
}

/// Adds a package without files to the universe; returns the constraint that selects it.
fn add_virtual(
    context: &Context<'_>,
    database: &mut Database<'_>,
    specifier: &str,
    depends: &[String],
) -> Result<String, Failure> {
    let parsed = Dependency::parse(specifier);
    let version = match parsed.version {
        "" => date_text(isopod_apk_db::now()).replace(['-', ':'], "").replace(' ', "."),
        version => version.to_owned(),
    };
    let depends = depends.join(" ");
    let info = PackageInfo {
        id: Hasher::of(false, format!("{} {version} {depends}", parsed.name).as_bytes()),
        name: parsed.name.into(),
        version: version.into(),
        arch: "noarch".into(),
        description: "virtual meta package".into(),
        depends: depends.into(),
        ..PackageInfo::default()
    };
    let is_plain = matches!(parsed.operator, Operator::ANY | Operator::EQUAL)
        && !parsed.conflict
        && parsed.tag.is_empty();
    if !is_plain || !parsed.is_valid() || info.check().is_err() {
        return Err(Failure::fatal(format!("{specifier}: bad package specifier")));
    }
    if info.depends.is_empty() {
        context.console.warning("creating empty virtual package");
    }
    // An installed one with the same version but other dependencies must not satisfy the constraint.
    let universe = &database.universe;
    let has_twin = universe
        .named(&info.name)
        .any(|id| universe[id].info.version == info.version && universe[id].info.id != info.id);
    let constraint = if has_twin {
        format!("{}><{}", info.name, info.id)
    } else {
        format!("{}={}", info.name, info.version)
    };
    let id = database.add_package(info);
    database.universe[id].cached = true;
    Ok(constraint)
}
