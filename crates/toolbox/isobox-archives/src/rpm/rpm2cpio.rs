//! `rpm2cpio`: the archive within an RPM package, decompressed.

use std::ffi::OsString;
use std::io;

use isobox_applet::{Applet, Context, Error, Result, Spec, Status};

use super::package;
use crate::stream::copy_out;

/// The `rpm2cpio` applet, which prints the archive within an RPM package.
pub(crate) const RPM2CPIO: Applet = Applet::new(
    "rpm2cpio",
    rpm2cpio,
    "[PACKAGE]\n\nWrite the cpio archive within an RPM package (or standard input) to standard output",
);

const SPEC: Spec = Spec::new("", "");

fn rpm2cpio(cx: &mut Context<'_>) -> Result<Status> {
    let mut arguments = cx.parse(&SPEC);
    arguments.skip_options()?;
    let operands = arguments.operands_between(0, 1)?;
    let name = operands.into_iter().next().unwrap_or_else(|| OsString::from("-"));
    let fail = |error: io::Error| Error::path(&name, error);
    let (_, mut archive) = package::open(cx.open(&name)?).map_err(fail)?;
    copy_out(cx, &mut archive, &name)?;
    Ok(cx.status())
}
