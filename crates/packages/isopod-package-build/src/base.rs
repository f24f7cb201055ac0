//! The packages of `isopod/base`, made offline from the installed programs.

use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_apk_db::Error;
use isopod_apk_format::{Control, PackageInfo, Script, SigningKey, host_arch};

use crate::tree::Tree;
use crate::{elf, package, repository, say};

const LAYOUT: &str = "isopod-baselayout";
const TOOLBOX: &str = "isobox";
const PACKAGE_MANAGER: &str = "isopod-apk";
const CERTIFICATES: &str = "ca-certificates-bundle";
/// The packages that the image's `/etc/apk/world` names.
pub(crate) const PACKAGES: [&str; 4] = [LAYOUT, TOOLBOX, PACKAGE_MANAGER, CERTIFICATES];

/// The places where distributions keep their CA certificates. The first that this user can see is
/// taken. If there is none, the error asks for `--ca-bundle`.
const CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];
/// Restores the links of applets that a removed package had replaced. An applet's second path leads
/// to its first, so that it does not hide a full version installed there.
const RELINK: &str = "#!/bin/sh
previous=
while read -r path; do
\ttarget=/bin/busybox
\t[ \"${path##*/}\" != \"${previous##*/}\" ] || target=/$previous
\t[ -e \"/$path\" ] || [ -L \"/$path\" ] || /bin/busybox ln -s \"$target\" \"/$path\"
\tprevious=$path
done </etc/busybox-paths.d/busybox
exit 0
";
/// Applets that get no link, because scripts recognize a distribution by its package manager.
const UNLINKED: [&str; 4] = ["dpkg", "dpkg-deb", "rpm", "rpm2cpio"];

/// The files that the packages are made of; by default those that are installed.
#[derive(Debug)]
pub(crate) struct Sources<'a> {
    pub(crate) isobox: Option<&'a str>,
    /// Whether the default toolbox is `isobox-minimal`.
    pub(crate) is_minimal: bool,
    pub(crate) apk: Option<&'a str>,
    pub(crate) ca_bundle: Option<&'a str>,
    /// The release of Alpine whose packages the image installs, such as `3.23.0`.
    pub(crate) alpine_release: Option<String>,
}

/// Writes the packages and an index into the repository at `path`.
pub(crate) fn write_repository(
    path: &Path,
    sources: &Sources<'_>,
    keys: &[SigningKey],
) -> Result<(), Error> {
    let directory = path.join(host_arch());
    let read = |path: &Path| std::fs::read(path).map_err(Error::io(path.display()));
    let name = if sources.is_minimal { "isobox-minimal" } else { "isobox" };
    let isobox = program(sources.isobox, name, "isobox")?;
    let applets = list_applets(&isobox)?;
    let apk = if sources.apk.is_none() && has_apk(&isobox) {
        None
    } else {
        Some(read(&program(sources.apk, "apk", "apk")?)?)
    };
    let bundle = sources.ca_bundle.or(CA_BUNDLES.into_iter().find(|path| Path::new(path).exists()));
    let bundle = bundle.ok_or_else(|| {
        Error::Refused("this host has no CA certificates: pass --ca-bundle".to_owned())
    })?;

    let binary = read(&isobox)?;
    if let Some(warning) = missing_library(&isobox, &binary) {
        say(format!("warning: {warning}"));
    }

    for built in [
        layout(sources.alpine_release.as_deref()),
        toolbox(binary, applets),
        package_manager(apk),
        certificates(read(Path::new(bundle))?),
    ] {
        let (control, tree) = built.map_err(Error::Refused)?;
        package::write(&directory, control, &tree, keys)?;
    }
    repository::write_index(&directory, keys).map(drop)
}

/// Returns the paths of a toolbox's applets, one a line.
fn list_applets(isobox: &Path) -> Result<Vec<u8>, Error> {
    let output = Command::new(isobox).arg("--list-full").output();
    let output = output.map_err(Error::io(isobox.display()))?;
    if !output.status.success() {
        return Err(Error::Refused(format!("{} --list-full failed", isobox.display())));
    }
    Ok(output.stdout)
}

/// Describes what a dynamically linked toolbox lacks in the image.
fn missing_library(path: &Path, binary: &[u8]) -> Option<String> {
    let library = elf::linkage(binary)?.needed.into_iter().next()?;
    Some(format!(
        "{} needs {library}, which the image lacks, so no command will start in it. \
         Use a static isobox: that of the package, or of a build on a machine with libc.a",
        path.display()
    ))
}

/// Tells whether a toolbox was built with `apk`. [`list_applets`] has already reported a
/// toolbox that cannot be run at all.
fn has_apk(isobox: &Path) -> bool {
    let output = Command::new(isobox).args(["apk", "--version"]).output();
    output.is_ok_and(|output| output.status.success())
}

/// Returns the `given` path, or else that of the program `name` beside this executable. A path that
/// cannot be examined counts as missing, and the error then asks for `flag`.
fn program(given: Option<&str>, name: &str, flag: &str) -> Result<PathBuf, Error> {
    // `apk` is installed as `isopod-apk`, so that it does not hide the host's own.
    let beside = || {
        let own = std::env::current_exe().ok()?;
        [own.with_file_name(format!("isopod-{name}")), own.with_file_name(name)]
            .into_iter()
            .find(|path| path.is_file())
    };
    given.and_then(|path| std::path::absolute(path).ok()).or_else(beside).ok_or_else(|| {
        Error::Refused(format!("there is no {name} beside isopod: pass --{flag} FILE"))
    })
}

/// Returns isopod's version as apk and os-release(5) allow it: `0.2.0_p20270105093000`. apk sorts
/// the suffix `_p` after the bare release.
pub(crate) fn own_version() -> String {
    isopod_base::version::current().replace('+', "_p").replace('-', "_")
}

/// Returns a package's metadata. `provides` lists the names of Alpine's packages that it stands in
/// for, so that packages which depend on those can be installed.
fn control(name: &str, description: &str, provides: &str) -> Control {
    let info = PackageInfo {
        name: name.into(),
        version: format!("{}-r0", own_version()).into(),
        description: description.into(),
        arch: host_arch().into(),
        license: env!("CARGO_PKG_LICENSE").into(),
        origin: name.into(),
        url: env!("CARGO_PKG_REPOSITORY").into(),
        build_time: isopod_apk_db::source_date_epoch().unwrap_or(0),
        provides: provides.into(),
        ..PackageInfo::default()
    };
    Control { info, ..Control::default() }
}

fn layout(alpine_release: Option<&str>) -> Result<(Control, Tree), String> {
    let mut provides = "alpine-baselayout=3.7.0-r0".to_owned();
    provides.extend(alpine_release.map(|release| format!(" alpine-release={release}-r0")));
    let control = control(LAYOUT, "Base directories and configuration", &provides);
    Ok((control, crate::baselayout::tree(alpine_release)?))
}

/// Only the binary and the shell belong to the package. The other links are unowned, as on Alpine,
/// so that a package with the full version of a program can replace one.
fn toolbox(binary: Vec<u8>, applets: Vec<u8>) -> Result<(Control, Tree), String> {
    let mut tree = Tree::default();
    tree.write("bin/isobox", 0o755, binary)?;
    tree.symlink("bin/busybox", "isobox")?;
    tree.symlink("bin/sh", "isobox")?;
    let applets = String::from_utf8_lossy(&applets);
    let is_linked = |path: &&str| !UNLINKED.contains(&path.rsplit('/').next().unwrap_or(path));
    let links: String = applets.lines().filter(is_linked).flat_map(|path| [path, "\n"]).collect();
    tree.write("etc/busybox-paths.d/busybox", 0o644, links)?;
    let provides =
        "/bin/sh busybox=1.38.0-r0 busybox-binsh=1.38.0-r0 cmd:busybox=1.38.0-r0 cmd:sh=1.38.0-r0";
    let mut control = control(TOOLBOX, "BusyBox-compatible toolbox and shell", provides);
    control.info.provider_priority = 100;
    control.scripts.insert(Script::Trigger, RELINK.into());
    control.triggers = ["/bin", "/sbin", "/usr/bin", "/usr/sbin"].map(String::from).into();
    Ok((control, tree))
}

/// Without a binary of its own, `apk` is a link to the toolbox.
fn package_manager(binary: Option<Vec<u8>>) -> Result<(Control, Tree), String> {
    let provides = "apk-tools=3.0.6-r0 cmd:apk=3.0.6-r0";
    let mut control = control(PACKAGE_MANAGER, "Alpine-compatible package manager", provides);
    let mut tree = Tree::default();
    match binary {
        Some(binary) => tree.write("sbin/apk", 0o755, binary)?,
        None => {
            tree.symlink("sbin/apk", "../bin/isobox")?;
            control.info.depends = TOOLBOX.into();
        }
    }
    Ok((control, tree))
}

fn certificates(bundle: Vec<u8>) -> Result<(Control, Tree), String> {
    let mut tree = Tree::default();
    tree.write("etc/ssl/certs/ca-certificates.crt", 0o644, bundle)?;
    tree.symlink("etc/ssl/cert.pem", "certs/ca-certificates.crt")?;
    let mut control = control(CERTIFICATES, "CA certificates of the host that built the image", "");
    control.info.license = "MPL-2.0".into();
    Ok((control, tree))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_toolbox_that_cannot_list_its_applets_is_refused() {
        assert!(matches!(list_applets(Path::new("/bin/false")), Err(Error::Refused(_))));
    }

    #[test]
    fn only_a_dynamically_linked_toolbox_gets_a_warning() {
        let warning = |path: &str| missing_library(path.as_ref(), &std::fs::read(path).unwrap());
        assert!(warning("/bin/true").unwrap().starts_with("/bin/true needs libc.so.6"));
        assert_eq!(warning("/proc/self/exe"), None);
    }
}
