//! `modinfo`: what modules say of themselves.

use std::path::{Path, PathBuf};

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status};

use crate::module_tree::{Tree, directory};
use crate::unpacked;

/// The `modinfo` applet, which describes kernel modules.
pub(crate) const MODINFO: Applet = Applet::new(
    "modinfo",
    modinfo,
    "[-adlpn0] [-F KEY] [-b ROOT] [-k VERSION] {MODULE | FILE}...\n\n\
     Show information about kernel modules\n\n\
     \t-a, -d, -l, -p, -n\tShow only the author, description, license, parm, filename field\n\
     \t-F KEY\tShow only this field\n\
     \t-0\tSeparate fields with NUL\n\
     \t-b ROOT, -k VERSION\tRoot directory and kernel version of the module tree",
)
.at(Place::Sbin);

const SPEC: Spec = Spec::new(
    "adlpn0F:b:k:",
    "author:a description:d license:l parameters:p filename:n null:0 field=:F basedir=:b \
     set-version=:k",
);

fn modinfo(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = Vec::new();
    let mut end = '\n';
    let mut root = None;
    let mut release = None;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => wanted.push("author".to_owned()),
            'd' => wanted.push("description".to_owned()),
            'l' => wanted.push("license".to_owned()),
            'p' => wanted.push("parm".to_owned()),
            'n' => wanted.push("filename".to_owned()),
            '0' => end = '\0',
            'F' => wanted.push(arguments.text()?),
            'b' => root = Some(PathBuf::from(arguments.value())),
            'k' => release = Some(arguments.text()?),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    for operand in arguments.operands_between(1, usize::MAX)? {
        let text = operand.to_string_lossy();
        let path = if text.contains('/') || text.contains(".ko") {
            Ok(PathBuf::from(&operand))
        } else {
            Tree::read(cx, directory(root.as_deref(), release.as_deref())).and_then(|tree| {
                let found = tree.find(&text.replace('-', "_"));
                let found = found.or_else(|| tree.find(tree.index.by_alias(&text).first()?));
                let missing = || Error::message(format!("module {text} not found"));
                found.map(|module| module.path).ok_or_else(missing)
            })
        };
        let outcome = path.and_then(|path| show(cx, &path, &wanted, end));
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

fn show(cx: &mut Context<'_>, path: &Path, wanted: &[String], end: char) -> Result<()> {
    let file = unpacked::read(cx, path)?;
    let mut facts = isopod_kmod::modinfo(&file)
        .ok_or_else(|| Error::message(format!("{}: no module", path.display())))?;
    facts.insert(0, ("filename".to_owned(), path.display().to_string()));
    for (key, value) in &facts {
        if wanted.is_empty() {
            write!(cx.stdout, "{:<15} {value}{end}", format!("{key}:"))?;
        } else if wanted.contains(key) {
            write!(cx.stdout, "{value}{end}")?;
        }
    }
    Ok(())
}
