//! Fetches the package of a module from git, an archive or a directory.

use std::path::Path;
use std::process::Command;

use isopod_infra_config::join_path;
use url::Url;

use super::{ModuleInstaller, normalized, split_directory};
use crate::InstallError;
use crate::package::{sha256, unpack};
use crate::registry::Auth;

const MAX_REDIRECTIONS: usize = 10;
const ARCHIVE_SUFFIXES: [&str; 7] =
    [".zip", ".tar.gz", ".tgz", ".tar.xz", ".txz", ".tar.bz2", ".tbz2"];

/// The place of a module's package.
pub(super) enum Location {
    /// An address in the syntax of a module's `source`.
    Source(String),
    /// An archive that a registry serves itself, whatever its name.
    Archive { url: Url, needs_token: bool },
}

impl ModuleInstaller<'_> {
    /// Asks a server where a module really is.
    pub(super) fn redirection(&self, url: &Url, auth: Auth<'_>) -> Result<Location, InstallError> {
        let (header, body) = self.network.get(url, auth, |response| {
            let response = response.error_for_status()?;
            Ok((response.header("x-terraform-get").map(str::to_owned), response.bytes(1 << 20)?))
        })?;
        let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
        let location =
            body["location"].as_str().map(str::to_owned).or(header).ok_or(InstallError::Source(
                "the address is not an archive, and the server named no other in \
             X-Terraform-Get",
            ))?;

        if let Some(needs_token) = body["use_registry_credentials"].as_bool() {
            let archive = url.join(&location)?;
            if needs_token && url.scheme() == "https" && archive.scheme() != "https" {
                return Err(InstallError::Source("the registry asks for its token without HTTPS"));
            }
            return Ok(Location::Archive { url: archive, needs_token });
        }

        let location = if ["/", "./", "../"].iter().any(|prefix| location.starts_with(prefix)) {
            url.join(&location)?.into()
        } else {
            location
        };
        if location.starts_with("file:") {
            Err(InstallError::Source("a server cannot redirect to a local directory"))
        } else {
            Ok(Location::Source(location))
        }
    }

    /// Fetches the package that a registry has named, and returns the module's directory within it.
    pub(super) fn fetch_from_registry(
        &self,
        host: &str,
        location: Location,
        target: &Path,
    ) -> Result<String, InstallError> {
        match location {
            Location::Source(source) => self.fetch(&source, target, 0),
            Location::Archive { url, needs_token } => {
                let auth = if needs_token { Auth::TokenOf(host) } else { Auth::None };
                unpack(self.network.download(&url, auth)?.path(), target)?;
                Ok(String::new())
            }
        }
    }

    /// Fetches a package into `target` and returns the directory within it that the address names.
    pub(super) fn fetch(
        &self,
        source: &str,
        target: &Path,
        depth: usize,
    ) -> Result<String, InstallError> {
        let (package, directory) = split_directory(&normalized(source));
        let (method, address) = package
            .split_once("::")
            .filter(|(method, _)| !method.contains('/'))
            .unwrap_or(("", &package));
        let mut url =
            Url::parse(address).map_err(|_| InstallError::InvalidSource(source.to_string()))?;
        let mut option = |name: &str| {
            let (taken, kept): (Vec<_>, Vec<_>) =
                url.query_pairs().into_owned().partition(|(key, _)| key == name);
            if !taken.is_empty() {
                url.set_query(None);
                if !kept.is_empty() {
                    url.query_pairs_mut().extend_pairs(kept);
                }
            }
            taken.into_iter().next().map(|(_, value)| value)
        };
        let reference = option("ref");
        let shallow = option("depth");
        let format = option("archive");
        let checksum = option("checksum");
        let is_archive =
            format.is_some() || ARCHIVE_SUFFIXES.iter().any(|suffix| url.path().ends_with(suffix));
        if checksum.is_some() && (method == "git" || !is_archive) {
            return Err(InstallError::Source("a checksum applies only to archives"));
        }

        match (method, url.scheme()) {
            ("git", _) => clone(&url, reference.as_deref(), shallow.as_deref(), target)?,
            ("" | "file", "file") if is_archive => {
                unpack_checked(Path::new(url.path()), checksum.as_deref(), target)?
            }
            ("" | "file", "file") => std::os::unix::fs::symlink(
                url.to_file_path().map_err(|()| InstallError::Source("invalid path"))?,
                target,
            )?,
            ("" | "http" | "https", "http" | "https") if is_archive => {
                let archive = self.network.download(&url, Auth::Netrc)?;
                unpack_checked(archive.path(), checksum.as_deref(), target)?;
            }
            ("" | "http" | "https", "http" | "https") if depth < MAX_REDIRECTIONS => {
                url.query_pairs_mut().append_pair("terraform-get", "1");
                let Location::Source(next) = self.redirection(&url, Auth::Netrc)? else {
                    return Err(InstallError::Source(
                        "only a registry may set use_registry_credentials",
                    ));
                };
                return Ok(join_path(&self.fetch(&next, target, depth + 1)?, &directory));
            }
            (method, scheme) => {
                return Err(InstallError::UnsupportedSource(
                    if method.is_empty() { scheme } else { method }.to_string(),
                ));
            }
        }
        Ok(directory)
    }
}

fn unpack_checked(
    archive: &Path,
    checksum: Option<&str>,
    target: &Path,
) -> Result<(), InstallError> {
    if let Some(wanted) = checksum
        && wanted.trim_start_matches("sha256:").to_lowercase() != sha256(archive)?
    {
        return Err(InstallError::Verification(
            "the archive does not match its checksum, which must be sha256",
        ));
    }
    unpack(archive, target)
}

fn clone(
    url: &Url,
    reference: Option<&str>,
    depth: Option<&str>,
    target: &Path,
) -> Result<(), InstallError> {
    if reference.is_some_and(|reference| reference.starts_with('-')) || url.query().is_some() {
        return Err(InstallError::Source("a git source takes only the options ref and depth"));
    }
    let git = |arguments: &[&str]| -> Result<(), InstallError> {
        let output = Command::new("git")
            .args(["-c", "protocol.ext.allow=never"])
            .args(arguments)
            .output()
            .map_err(|cause| InstallError::CannotRun { program: "git".into(), cause })?;
        if output.status.success() {
            Ok(())
        } else {
            Err(InstallError::program_failed("git", &output.stderr))
        }
    };
    let target = &*target.to_string_lossy();
    let shallow = depth
        .iter()
        .flat_map(|depth| {
            [["--depth", depth]]
                .into_iter()
                .chain(reference.map(|reference| ["--branch", reference]))
        })
        .flatten();
    git(&["clone", "--quiet"]
        .into_iter()
        .chain(shallow)
        .chain(["--", url.as_str(), target])
        .collect::<Vec<_>>())?;
    if let Some(reference) = reference.filter(|reference| !reference.is_empty()) {
        // Without `--`, git takes an unknown ref for a path, and stays on the default branch.
        git(&["-C", target, "checkout", "--quiet", reference, "--"])?;
    }
    git(&["-C", target, "submodule", "update", "--quiet", "--init", "--recursive"])
}
