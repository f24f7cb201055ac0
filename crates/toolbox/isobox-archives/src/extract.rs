//! Adapts the shared extractor, which confines every path to the target directory, to applets.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Context, Error, Result, mode};
use isopod_archive::{Action, Entry, Extractor, Owner, Policy, Resolve, Source};

/// Returns the policy that all applets start from, which follows GNU tar and BusyBox.
pub(crate) fn base_policy() -> Policy {
    Policy {
        umask: mode::umask(),
        keep_directory_symlinks: true,
        delay_symlinks: true,
        overlay_xattrs: true,
        ..Policy::default()
    }
}

/// Returns the owner of new files, given whether the archive's IDs are restored.
pub(crate) fn owner(restore: bool) -> Owner {
    if restore { Owner::Archive } else { Owner::Process }
}

/// Returns how paths are resolved, given whether the user asked for absolute names.
pub(crate) fn resolve(absolute: bool) -> Resolve {
    if absolute { Resolve::Anywhere } else { Resolve::InRoot }
}

/// Extracts one entry and prints its warnings.
pub(crate) fn entry(
    cx: &mut Context<'_>,
    extractor: &mut Extractor,
    entry: &Entry,
    data: &mut dyn Source,
) -> Result<()> {
    let outcome = extractor.entry(entry, data);
    for warning in extractor.take_warnings() {
        cx.warn(&convert(warning));
    }
    outcome.map_err(convert)
}

/// Creates the delayed links, sets the attributes of directories and reports what failed.
pub(crate) fn finish(cx: &mut Context<'_>, extractor: Extractor) {
    for error in extractor.finish() {
        cx.report(&convert(error));
    }
}

/// Words an error as BusyBox does. A read error stays one, since it ends the whole archive.
fn convert(error: isopod_archive::Error) -> Error {
    let path = &error.path[..];
    let link = |kind: &[u8], target: &[u8]| {
        [b"can't create ", kind, b" '", path, b"' to '", target, b"'"].concat()
    };
    let subject = match &error.action {
        Action::Read => return Error::read(error.source),
        Action::Symlink(target) => link(b"symlink", target),
        Action::HardLink(target) => link(b"hardlink", target),
        Action::SetXattr(name) => [path, b": can't set extended attribute ", name].concat(),
        _ => path.to_vec(),
    };
    Error::path(OsStr::from_bytes(&subject), error.source)
}
