//! `rpm`, `rpm2cpio`: packages of RPM, without its database.

mod package;
mod query;
mod rpm2cpio;

use std::ffi::{OsStr, OsString};
use std::io::BufReader;
use std::os::unix::ffi::OsStrExt;

use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, users};

use crate::cpio;

pub(crate) use rpm2cpio::RPM2CPIO;

/// The `rpm` applet, which queries and installs RPM packages.
pub(crate) const RPM: Applet = Applet::new(
    "rpm",
    rpm,
    "-i PACKAGE...\n   \
     or: rpm -qp[ilcd] PACKAGE...\n\n\
     Install or query RPM packages; scriptlets are not run\n\n\
     \t-i\tInstall; an existing configuration file is saved as FILE.rpmorig\n\
     \t-qp\tShow name and version\n\
     \t-qpi\tShow package information\n\
     \t-qpl\tList files\n\
     \t-qpc\tList configuration files\n\
     \t-qpd\tList documentation files",
)
.at(Place::Bin);

const SPEC: Spec =
    Spec::new("iqplcd", "install:i info:i query:q package:p list:l configfiles:c docfiles:d");

fn rpm(cx: &mut Context<'_>) -> Result<Status> {
    let mut options = String::new();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        options.push(option);
    }
    let packages = arguments.operands_between(1, usize::MAX)?;
    if !options.contains(['i', 'q']) {
        return Err(Error::usage("one of -i and -qp is needed"));
    }
    for name in packages {
        let done = if options.contains('q') {
            query::show(cx, &name, &options)
        } else {
            install(cx, &name)
        };
        cx.attempt(done)?;
    }
    Ok(cx.status())
}

fn install(cx: &mut Context<'_>, name: &OsString) -> Result<()> {
    let fail = |error| Error::path(name, error);
    let (header, archive) = package::open(cx.open_file(name)?).map_err(fail)?;
    let mut owners = Vec::new();
    for file in header.files() {
        if file.is_config() && std::fs::symlink_metadata(OsStr::from_bytes(&file.path)).is_ok() {
            let path = OsStr::from_bytes(&file.path);
            let mut kept = path.to_owned();
            kept.push(".rpmorig");
            std::fs::rename(path, &kept).map_err(|error| Error::path(path, error))?;
        }
        // The archive's own numbers are those of the machine that the package was made on.
        if (file.user, file.group) != (b"root", b"root") {
            let text = |name| std::str::from_utf8(name).unwrap_or_default();
            let owner = (users::uid_of(text(file.user)), users::gid_of(text(file.group)));
            owners.push((file.path.strip_prefix(b"/").unwrap_or_default().to_vec(), owner));
        }
    }
    cpio::unpack(cx, name, Box::new(BufReader::new(archive)), owners)
}
