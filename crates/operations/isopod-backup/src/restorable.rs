//! Decides whether a backup can bring back an application's bind mounts, on an engine or a cluster.
//!
//! Three commands share this check: if it fails, a backup warns, a trial fails, and a restore does
//! not start the application.

use std::collections::BTreeSet;
use std::path::Path;

use isopod_docker_types::ContainerInspect;

use crate::engine::{is_system_path, name_of};
use crate::links;
use crate::manifest::{Data, Manifest, Outcome, PodBind};

/// The trees that a new machine's operating system brings.
const SYSTEM_TREES: [&str; 8] =
    ["/bin", "/boot", "/etc/ssl/certs", "/lib", "/lib64", "/sbin", "/usr", "/var/log"];
/// Single paths of the operating system that monitors and agents mount. Paths below them do not count.
const SYSTEM_ENTRIES: [&str; 11] = [
    "/",
    "/etc",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/var",
    "/var/lib/docker",
];

/// The way in which the source of a bind mount gets to a new machine.
pub(crate) enum Provision<'a> {
    /// The backup knows it as this data, which is saved, excluded or a gap.
    Known(&'a Data),
    /// The kernel or the engine provides it.
    Runtime,
    /// Nothing brings it back.
    Unsaved,
}

impl Provision<'_> {
    /// Returns whether data is missing that nobody has left out on purpose.
    pub(crate) fn is_gap(&self) -> bool {
        match self {
            Self::Known(data) => data.is_partial || data.outcome == Outcome::Failed,
            Self::Runtime => false,
            Self::Unsaved => true,
        }
    }
}

pub(crate) fn provision<'a>(manifest: &'a Manifest, source: &Path) -> Provision<'a> {
    let real = links::follow(&manifest.links, source);
    let mut known = manifest.data.iter().chain(&manifest.unsaved);
    if let Some(data) = known.find(|data| real.starts_with(&data.path)) {
        return Provision::Known(data);
    }

    let is_socket = manifest.sockets.iter().any(|it| Path::new(&it.path).starts_with(source));
    if is_socket || is_system_path(source) { Provision::Runtime } else { Provision::Unsaved }
}

/// A path of the machine without which something cannot run.
pub(crate) struct Need<'a> {
    source: &'a Path,
    user: String,
}

pub(crate) fn of_containers<'a>(
    containers: impl Iterator<Item = &'a ContainerInspect>,
) -> impl Iterator<Item = Need<'a>> {
    containers.filter(|container| container.state.running).flat_map(|container| {
        let binds = container.mounts.iter().filter(|mount| mount.kind == "bind");
        binds.map(|mount| Need {
            source: Path::new(&mount.source),
            user: format!("container/{}", name_of(container)),
        })
    })
}

pub(crate) fn of_pods<'a>(
    binds: impl Iterator<Item = &'a PodBind>,
) -> impl Iterator<Item = Need<'a>> {
    binds.map(|bind| Need { source: &bind.source, user: bind.project.clone() })
}

/// Returns a message for each need that would keep its user from being restored on a new machine.
pub(crate) fn unsaved_mounts<'a>(
    manifest: &Manifest,
    needs: impl Iterator<Item = Need<'a>>,
) -> BTreeSet<String> {
    let mut messages = BTreeSet::new();
    for Need { source, user } in needs {
        let is_unsaved = matches!(provision(manifest, source), Provision::Unsaved);
        if is_unsaved && !comes_with_machine(source, manifest) {
            messages.insert(format!(
                "{} is not saved, and {user} cannot be restored without it; save it with --path, or \
                 leave it out with --exclude",
                source.display()
            ));
        }
    }
    messages
}

/// Returns whether a new machine has the source of a bind mount without any backup.
fn comes_with_machine(source: &Path, manifest: &Manifest) -> bool {
    let real = crate::engine::resolved(source);
    // A socket, a device or a pipe is made by the program behind it. A path that cannot be inspected
    // is not assumed to be one, and so is reported as unsaved.
    let is_special = real.metadata().is_ok_and(|it| !it.is_dir() && !it.is_file());
    // The administrator fills /usr/local, not the operating system.
    let is_in_system_tree = SYSTEM_TREES.iter().any(|tree| source.starts_with(tree))
        && !source.starts_with("/usr/local");

    is_special
        || is_system_path(&real)
        || is_in_system_tree
        || SYSTEM_ENTRIES.iter().any(|entry| source == Path::new(entry))
        || manifest.data_roots.iter().any(|root| real.starts_with(root))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_mount_that_nothing_brings_back_is_named() -> anyhow::Result<()> {
        let host = |path, outcome| json!({"owner": {"kind": "host", "projects": []}, "path": path, "outcome": outcome});
        for (source, is_named) in [
            ("/etc/letsencrypt", true),
            ("/usr/local/share/app", true),
            ("/no/saved/key", false),
            ("/no/excluded", false),
            ("/var/run/docker.sock", false),
            ("/var/log/nginx", false),
            ("/etc/passwd", false),
            ("/", false),
        ] {
            let manifest: Manifest = serde_json::from_value(json!({
                "containers": [{"Name": "/web", "State": {"Running": true}, "Mounts": [{"Type": "bind", "Source": source}]}],
                "data": [host("/no/saved", "saved")],
                "unsaved": [host("/no/excluded", "excluded")],
            }))?;
            let messages = unsaved_mounts(&manifest, of_containers(manifest.containers.iter()));
            assert_eq!(!messages.is_empty(), is_named, "{source}");
        }
        Ok(())
    }
}
