//! Lets stock manifests find the kubelet's directories on a node that keeps them elsewhere.
//!
//! CSI drivers, device plugins, backup agents and log collectors mount `/var/lib/kubelet` or
//! `/var/log` from the host. Such a `hostPath` leads to this node's directory instead. The container
//! also gets that directory under its real name, because that is the one in CSI's requests and in
//! the links to the logs.

use std::path::{Path, PathBuf};

use isopod_cri::v1;

use crate::Options;

const ROOT: &str = "/var/lib/kubelet";
/// The entries of the root that the agent manages. Others may hold somebody's data, and stay.
const MANAGED: [&str; 4] = ["device-plugins", "plugins", "plugins_registry", "pods"];
const LOGS: &str = "/var/log";

/// The directories of this node that are not where the kubelet has them.
pub(crate) struct StockPaths {
    root: Option<PathBuf>,
    /// The folders for `/var/log`, each with its name there.
    logs: Vec<(&'static str, PathBuf)>,
}

impl StockPaths {
    pub(crate) fn new(options: &Options) -> Self {
        let is_moved = |stock: &Path, actual: &Path| {
            stock != actual && !stock.canonicalize().is_ok_and(|path| path == actual)
        };
        let root = Some(options.root_directory.clone()).filter(|it| is_moved(ROOT.as_ref(), it));

        let pods = &options.log_directory;
        let mut logs = Vec::new();
        if is_moved(&Path::new(LOGS).join("pods"), pods) {
            logs = vec![("pods", pods.clone()), ("containers", pods.with_file_name("containers"))];
        }
        Self { root, logs }
    }

    /// Returns the place of a path that a manifest or a plugin names.
    pub(crate) fn resolve(&self, path: &Path) -> PathBuf {
        if let Some(root) = &self.root
            && let Ok(rest) = path.strip_prefix(ROOT)
            && rest.iter().next().is_none_or(|first| MANAGED.iter().any(|name| first == *name))
        {
            return join(root, rest);
        }

        for (name, actual) in &self.logs {
            if let Ok(rest) = path.strip_prefix(Path::new(LOGS).join(name)) {
                return join(actual, rest);
            }
        }
        path.to_owned()
    }

    /// Returns the further mounts for a container that has `mount`, of the `hostPath` `named`.
    pub(crate) fn companions(&self, named: &Path, mount: &v1::Mount) -> Vec<v1::Mount> {
        let bind = |source: &Path, target: &Path| v1::Mount {
            host_path: source.display().to_string(),
            container_path: target.display().to_string(),
            ..mount.clone()
        };

        let mut mounts = Vec::new();
        if named == Path::new(LOGS) {
            for (name, actual) in &self.logs {
                mounts.push(bind(actual, &Path::new(&mount.container_path).join(name)));
                mounts.push(bind(actual, actual));
            }
        } else if self.resolve(named) != named {
            let actual = self.resolve(named);
            mounts.push(bind(&actual, &actual));
        }
        mounts
    }

    /// Creates the folders that [`Self::companions`] needs for a `hostPath`. The runtime cannot
    /// create a mount point inside a read-only mount.
    pub(crate) fn create_folders(&self, named: &Path) -> std::io::Result<()> {
        for (name, actual) in self.logs.iter().filter(|_| named == Path::new(LOGS)) {
            std::fs::create_dir_all(actual)?;
            std::fs::create_dir_all(named.join(name))?;
        }
        Ok(())
    }
}

/// Joins two paths, without the slash that an empty `rest` would add.
fn join(base: &Path, rest: &Path) -> PathBuf {
    base.iter().chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(root: &str, logs: &str) -> StockPaths {
        let mut options = Options::new("node", [192, 0, 2, 1].into(), "cri.sock");
        options.root_directory = root.into();
        options.log_directory = logs.into();
        StockPaths::new(&options)
    }

    #[test]
    fn only_the_agents_own_directories_move() {
        for (named, expected) in [
            ("/var/lib/kubelet/", "/d/kubelet"),
            ("/var/lib/kubelet/plugins/disks/csi.sock", "/d/kubelet/plugins/disks/csi.sock"),
            ("/var/lib/kubelet/plugins_registry", "/d/kubelet/plugins_registry"),
            ("/var/lib/kubelet/my-data", "/var/lib/kubelet/my-data"),
            ("/var/lib/kubelet-old/pods", "/var/lib/kubelet-old/pods"),
            ("/var/log/containers", "/d/log/containers"),
            ("/var/log/pods/a", "/d/log/pods/a"),
            ("/var/log", "/var/log"),
        ] {
            let named = Path::new(named);
            assert_eq!(paths("/d/kubelet", "/d/log/pods").resolve(named).to_str(), Some(expected));

            let stock = paths(ROOT, "/var/log/pods");
            assert_eq!(stock.resolve(named), named);
            assert!(stock.companions(named, &v1::Mount::default()).is_empty());
        }
    }
}
