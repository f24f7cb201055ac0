//! `depmod`: which module needs which, and which devices want it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};
use isopod_kmod::{Index, IndexBuilder};

use crate::{module_tree, unpacked};

/// The `depmod` applet, which computes the dependencies of kernel modules.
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

fn depmod(cx: &mut Context<'_>) -> Result<Status> {
    let mut root = None;
    let mut dry = false;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'b' => root = Some(PathBuf::from(arguments.value())),
            'n' => dry = true,
            // Accepted for compatibility; no effect.
            'a' | 'A' | 'o' | 'e' | 'F' | 'q' | 'u' | 'v' | 'w' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let release = arguments.operands_between(0, 1)?.pop().map(|name| name.display().to_string());
    let directory = module_tree::directory(root.as_deref(), release.as_deref());
    let found = examine(cx, &directory)?;
    for (name, text) in found.files() {
        if dry {
            cx.stdout.put(text.as_bytes())?;
            continue;
        }
        // A machine that stops in between keeps the old file.
        let path = directory.join(name);
        let new = directory.join(format!("{name}.new"));
        std::fs::write(&new, text)
            .and_then(|()| std::fs::rename(&new, &path))
            .map_err(|error| Error::path(&path, error))?;
    }
    Ok(Status::SUCCESS)
}

/// Reads all modules below a directory.
pub(crate) fn examine(cx: &mut Context<'_>, directory: &Path) -> Result<Index> {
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

    let mut builder = IndexBuilder::default();
    for path in &paths {
        if !builder.add(path, &unpacked::read(cx, &directory.join(path))?) {
            cx.warn(&Error::message(format!("{path}: no module")));
        }
    }
    Ok(builder.finish())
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
