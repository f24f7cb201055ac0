//! `depmod`: which module needs which, and which devices want it.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

use crate::{module_file, module_tree, unpacked};

/// `depmod`
pub(crate) const DEPMOD: Applet = Applet::new(
    "depmod",
    depmod,
    "[-an] [-b ROOT] [VERSION]\n\n\
     Write modules.dep, modules.alias, modules.symbols, modules.softdep and \
     modules.devname\n\n\
     \t-b ROOT\tUse ROOT/lib/modules/VERSION\n\
     \t-n\tDry run: print to standard output",
)
.at(Place::Sbin);

const SPEC: Spec =
    Spec::new("aAnb:o:eF:quvw", "all:a quick:A dry-run:n show:n basedir=:b outdir=:o");

/// What the files will hold.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) needs: String,
    pub(crate) aliases: String,
    pub(crate) symbols: String,
    pub(crate) soft_needs: String,
    pub(crate) device_names: String,
}

fn depmod(cx: &mut Context<'_>) -> Result<Status> {
    let (mut root, mut dry) = (None, false);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'b' => root = Some(PathBuf::from(arguments.value())),
            'n' => dry = true,
            _ => {}
        }
    }
    let release = arguments.operands_between(0, 1)?.pop().map(|name| name.display().to_string());
    let directory = module_tree::directory(root.as_deref(), release.as_deref());
    let found = examine(cx, &directory)?;
    for (name, text) in [
        ("modules.dep", &found.needs),
        ("modules.alias", &found.aliases),
        ("modules.symbols", &found.symbols),
        ("modules.softdep", &found.soft_needs),
        ("modules.devname", &found.device_names),
    ] {
        if dry {
            cx.stdout.put(text.as_bytes())?;
            continue;
        }
        // A machine that stops in between keeps the old file.
        let (path, new) = (directory.join(name), directory.join(format!("{name}.new")));
        std::fs::write(&new, text)
            .and_then(|()| std::fs::rename(&new, &path))
            .map_err(|error| Error::path(&path, error))?;
    }
    Ok(Status::SUCCESS)
}

/// Reads all modules below a directory.
pub(crate) fn examine(cx: &mut Context<'_>, directory: &Path) -> Result<Found> {
    let mut paths = Vec::new();
    collect(directory, Path::new(""), &mut paths)?;
    // Where several modules fit a device, the build's order decides.
    let order = std::fs::read_to_string(directory.join("modules.order")).unwrap_or_default();
    let order: HashMap<&str, usize> =
        order.lines().enumerate().map(|(at, path)| (path, at)).collect();
    let place = |path: &str| {
        let plain = path.find(".ko").map_or(path, |at| &path[..at + 3]);
        order.get(plain).copied().unwrap_or(usize::MAX)
    };
    isobox_applet::order::sort_by(&mut paths, |a, b| {
        place(a).cmp(&place(b)).then_with(|| a.cmp(b))
    });

    let mut found = Found::default();
    let mut needs: BTreeMap<String, (String, Vec<String>)> = BTreeMap::new();
    for path in &paths {
        let file = unpacked::read(cx, &directory.join(path))?;
        let Some(facts) = module_file::facts(&file) else {
            cx.warn(&Error::message(format!("{path}: no module")));
            continue;
        };
        let name = module_file::name(path);
        let mut direct = Vec::new();
        let (mut device, mut numbers) = (None, None);
        for (key, value) in &facts {
            match key.as_str() {
                "depends" => {
                    let names = value.split(',').filter(|name| !name.is_empty());
                    direct.extend(names.map(|name| name.replace('-', "_")));
                }
                "alias" => {
                    found.aliases.push_str(&format!("alias {value} {name}\n"));
                    if let Some(file) = value.strip_prefix("devname:") {
                        device = Some(file.to_owned());
                    }
                    numbers = numbers.or_else(|| device_numbers(value));
                }
                "softdep" => found.soft_needs.push_str(&format!("softdep {name} {value}\n")),
                _ => {}
            }
        }
        if let (Some(device), Some(numbers)) = (device, numbers) {
            found.device_names.push_str(&format!("{name} {device} {numbers}\n"));
        }
        for symbol in module_file::symbols(&file) {
            found.symbols.push_str(&format!("alias symbol:{symbol} {name}\n"));
        }
        // The first of a name counts: what people add goes to directories that come first.
        needs.entry(name).or_insert_with(|| (path.clone(), direct));
    }
    for path in &paths {
        let name = module_file::name(path);
        if needs.get(&name).is_none_or(|(known, _)| known != path) {
            continue;
        }
        let mut all = Vec::new();
        follow(&name, &needs, &mut all);
        found.needs.push_str(path);
        found.needs.push(':');
        // The last is loaded first.
        for need in all.iter().rev().skip(1) {
            found.needs.push(' ');
            found.needs.push_str(&needs[need].0);
        }
        found.needs.push('\n');
    }
    Ok(found)
}

/// `c10:200` for the alias `char-major-10-200`; nothing for patterns.
fn device_numbers(alias: &str) -> Option<String> {
    let (kind, numbers) = match alias.strip_prefix("char-major-") {
        Some(numbers) => ('c', numbers),
        None => ('b', alias.strip_prefix("block-major-")?),
    };
    let (major, minor) = numbers.split_once('-')?;
    let (major, minor): (u32, u32) = (major.parse().ok()?, minor.parse().ok()?);
    Some(format!("{kind}{major}:{minor}"))
}

/// Adds what a module needs, and then itself. What is built into the kernel is not in the table.
fn follow(name: &str, needs: &BTreeMap<String, (String, Vec<String>)>, all: &mut Vec<String>) {
    let mut pending = vec![(name.to_owned(), false)];
    let mut entered = Vec::new();
    while let Some((name, is_done)) = pending.pop() {
        if is_done {
            all.push(name);
            continue;
        }
        let Some((_, direct)) = needs.get(&name) else { continue };
        if entered.contains(&name) {
            continue;
        }
        entered.push(name.clone());
        pending.push((name, true));
        pending.extend(direct.iter().rev().map(|need| (need.clone(), false)));
    }
}

fn collect(directory: &Path, below: &Path, paths: &mut Vec<String>) -> Result<()> {
    let here = directory.join(below);
    let entries = std::fs::read_dir(&here).map_err(|error| Error::path(&here, error))?;
    for entry in entries {
        let entry = entry.map_err(|error| Error::path(&here, error))?;
        let path = below.join(entry.file_name());
        let kind = entry.file_type().map_err(|error| Error::path(&path, error))?;
        // `build` and `source` are links out of the tree.
        if kind.is_dir() {
            collect(directory, &path, paths)?;
        } else if let Some(text) = path.to_str()
            && (text.ends_with(".ko") || text.contains(".ko.") && unpacked::is_packed(&path))
        {
            paths.push(text.to_owned());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn needs_are_in_the_order_of_loading() {
        let mut needs = BTreeMap::new();
        for (name, direct) in [("a", "b c"), ("b", "d"), ("c", "d b"), ("d", "missing a")] {
            let direct = direct.split(' ').map(str::to_owned).collect();
            needs.insert(name.to_owned(), (String::new(), direct));
        }
        let mut all = Vec::new();
        follow("a", &needs, &mut all);
        assert_eq!(all, ["d", "b", "c", "a"]);
    }
}
