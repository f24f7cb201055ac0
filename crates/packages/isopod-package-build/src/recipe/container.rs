//! The container in which a recipe's scripts run: an OCI bundle, given to a runtime for each step.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use isopod_apk_db::{Directory, Error};
use isopod_archive::{Action, Extractor, Owner, Policy};
use serde_json::{Value, json};

use super::plan::{Command, WORKSPACE};
use crate::tree::Tree;

/// The capabilities that installing files with owners and modes takes.
const CAPABILITIES: [&str; 7] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETUID",
];

pub(super) struct Container<'a> {
    bundle: tempfile::TempDir,
    /// A runtime with runc's command line; by default isopod's own.
    runtime: Option<&'a str>,
}

impl<'a> Container<'a> {
    pub(super) fn new(tree: &Tree, runtime: Option<&'a str>) -> Result<Self, Error> {
        let failed = || Error::io::<std::io::Error>("create the build environment");
        let bundle =
            tempfile::Builder::new().prefix("isopod-package-").tempdir().map_err(failed())?;
        let directory = Directory::open(bundle.path()).map_err(failed())?;
        directory.create_child("workspace", 0o755).map_err(failed())?;
        let root = directory
            .create_child("rootfs", 0o755)
            .and_then(|root| root.root())
            .map_err(failed())?;
        let owner =
            if rustix::process::geteuid().is_root() { Owner::Archive } else { Owner::Process };
        let policy = Policy {
            owner,
            permissions: true,
            times: true,
            skip_devices: true,
            ..Policy::default()
        };
        let mut extractor = Extractor::new(root, policy);
        let to_error = |error: isopod_archive::Error| Error::io(&error.to_string())(error.source);
        tree.entries(0)
            .try_for_each(|(entry, mut data)| extractor.entry(&entry, &mut data))
            .map_err(to_error)?;
        let error = extractor.finish().into_iter().find(|error| error.action != Action::Create);
        error.map_or(Ok(Self { bundle, runtime }), |error| Err(to_error(error)))
    }

    /// Returns the workspace's path on the host.
    pub(super) fn workspace(&self) -> PathBuf {
        self.bundle.path().join("workspace")
    }

    pub(super) fn run(&self, command: &Command, time: u64) -> Result<(), Error> {
        crate::write_file(
            &self.bundle.path().join("config.json"),
            self.spec(command, time).to_string().as_bytes(),
        )?;
        let mut runtime = match self.runtime {
            Some(path) => std::process::Command::new(path),
            None => {
                let mut own = std::process::Command::new(
                    std::env::current_exe().map_err(Error::io("find the runtime"))?,
                );
                own.arg("runtime");
                own
            }
        };
        let id = self.bundle.path().file_name().unwrap_or_default();
        runtime
            .arg("--root")
            .arg(self.bundle.path().join("state"))
            .args(["run", "--bundle"])
            .arg(self.bundle.path())
            .arg(id);
        match runtime
            .stdin(Stdio::null())
            .status()
            .map_err(Error::io("run the container runtime"))?
        {
            status if status.success() => Ok(()),
            status => Err(Error::Refused(format!("the step {:?} failed: {status}", command.name))),
        }
    }

    fn spec(&self, command: &Command, time: u64) -> Value {
        let defaults = [
            ("HOME", WORKSPACE),
            ("PATH", crate::image::DEFAULT_PATH),
            ("SOURCE_DATE_EPOCH", &time.to_string()),
        ];
        let mut environment: std::collections::BTreeMap<&str, &str> = defaults.into();
        environment.extend(
            command.environment.iter().map(|(name, value)| (name.as_str(), value.as_str())),
        );
        let script = format!("mkdir -p \"$1\"; cd \"$1\"; shift\n{}", command.script);
        let mut mounts = vec![
            json!({"destination": "/proc", "type": "proc", "source": "proc"}),
            json!({"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "mode=755"]}),
            json!({"destination": WORKSPACE, "type": "bind", "source": self.workspace(), "options": ["rbind"]}),
        ];
        let resolver = Some("/etc/resolv.conf").filter(|path| Path::new(path).exists());
        mounts.extend(resolver.map(|path| json!({"destination": path, "type": "bind", "source": path, "options": ["rbind", "ro"]})));
        let mut namespaces = vec!["pid", "mount", "ipc", "uts"];
        let mut linux = json!({"readonlyPaths": isopod_oci::defaults::READONLY_PATHS});
        let uid = rustix::process::geteuid();
        let gid = rustix::process::getegid();
        if !uid.is_root() {
            namespaces.push("user");
            linux["uidMappings"] = json!([{"containerID": 0, "hostID": uid.as_raw(), "size": 1}]);
            linux["gidMappings"] = json!([{"containerID": 0, "hostID": gid.as_raw(), "size": 1}]);
        }
        linux["namespaces"] = namespaces.iter().map(|kind| json!({"type": kind})).collect();
        json!({
            "ociVersion": "1.0.2",
            "hostname": "build",
            "root": {"path": "rootfs"},
            "mounts": mounts,
            "linux": linux,
            "process": {
                "args": ["/bin/sh", "-ec", script, "sh", command.directory],
                "cwd": WORKSPACE,
                "env": environment.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>(),
                "user": {"uid": 0, "gid": 0, "umask": 0o022},
                "noNewPrivileges": true,
                "capabilities": {"bounding": CAPABILITIES, "effective": CAPABILITIES, "permitted": CAPABILITIES},
            },
        })
    }
}
