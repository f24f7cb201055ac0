//! End-to-end cases for a cluster: scripts of kubectl.
//!
//! Each `cases/TOPIC.txt` holds cases in the format of `isopod_testkit::suite::script`. Each case is
//! the test `TOPIC::NAME`, with a cluster of its own in new network, mount and PID namespaces. It has
//! a Kubernetes namespace and a directory. `tools.sh` defines commands for the cases, and `$CASES`
//! names their folder. `kubectl` is the program that `isopod_testkit::kubectl` chooses.
//!
//! A case that `needs` `long` or `peers` belongs to that tier of `scripts/test`. One that needs
//! `linux-6.3` is skipped on older kernels, and one that needs `user-mode-linux` without the
//! kernel that `hosts/replicas-uml.sh` describes.
//!
//! On Kubernetes' own control plane, the cases of some topics share a cluster. There a case that
//! needs `alone` runs after the others, by itself. One that needs `standalone` starts the agent
//! itself, and runs only there.
//!
//! [`hosts`] runs the cases that need several machines.

pub mod hosts;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use isopod_testkit::suite::script::{self, Case};
use isopod_testkit::suite::{Exceptions, Record, run_all};
use isopod_testkit::{Limited, busybox_rootfs, isopod, kubectl, remove_cgroups};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/cases");
/// Set for the test's second run, inside the namespaces. It names the agent's cgroup root.
const CGROUP: &str = "CGROUP";
const TOOLS: &str = include_str!("../tools.sh");
const PARALLEL_CASES: usize = 4;
const LOG_LINES: usize = 60;

/// Returns the cases for a cluster of one node.
pub fn cases() -> Result<Vec<Case>> {
    script::read_directory(CASES)
}

/// A cluster, and the cases to run on it.
pub struct Suite<'a> {
    /// The calling test's full name. It is run again inside the namespaces.
    pub test: &'a str,
    /// The shell script that starts the cluster and writes `$KUBECONFIG`. Logs go to `/run/*.log`.
    pub start: &'a str,
    /// The cases.
    pub cases: &'a [Case],
    /// Further variables for the script and the cases.
    pub environment: &'a [(&'a str, &'a str)],
    /// Runs on a thread beside the cases, for mock servers.
    pub background: fn(),
}

impl Suite<'_> {
    /// Runs the cases. It needs root.
    pub fn run(&self) -> Result<()> {
        if std::env::var_os(CGROUP).is_some() { self.run_inside() } else { self.enter() }
    }

    fn enter(&self) -> Result<()> {
        let cgroup = format!("isopod-cluster-{}", &isopod_base::id::full()[..12]);
        let isolate = "for directory in /run /var/lib /var/log; do mount -t tmpfs tmpfs $directory || exit; done; \"$@\"; exit $?";
        let mut command = Command::new("unshare");
        command.args([
            "--net",
            "--mount",
            "--uts",
            "--ipc",
            "--pid",
            "--kill-child",
            "--mount-proc",
        ]);
        command
            .args(["sh", "-c", isolate, "sh"])
            .arg(std::env::current_exe()?)
            .args(["--exact", self.test]);
        command
            .env_remove("ISOPOD_HOST")
            .env_remove("DOCKER_HOST")
            .envs(self.environment.iter().copied());
        command.env(CGROUP, &cgroup).env("ISOPOD", isopod()).env("CASES", CASES);
        command.env("PATH", format!("/run/bin:{}", std::env::var("PATH")?)).env("HOME", "/run");
        command
            .env("KUBECONFIG", "/run/admin.kubeconfig")
            .env("no_proxy", "*")
            .env("NO_PROXY", "*");
        let output = Limited::seconds(1800).output(&mut command);
        // A confined kubelet nests its groups deeper than `remove_cgroups` looks.
        let mut deep = Command::new("find");
        deep.args(["/sys/fs/cgroup", "-type", "d", "-path", &format!("*/{cgroup}/*"), "-delete"]);
        let is_removed = || deep.output().is_ok() && remove_cgroups(&cgroup);
        Limited::HANG.until("the cgroups' removal", is_removed)?;
        let output = output?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
        Ok(())
    }

    fn run_inside(&self) -> Result<()> {
        self.start_cluster()?;
        std::thread::spawn(self.background);

        let record = |_, case: &&Case| {
            let began = Instant::now();
            let outcome = Exceptions::default().judge(&case.name, run_case(case));
            Record { name: case.name.clone(), outcome, time: began.elapsed() }
        };
        let cases = Vec::from_iter(self.cases);
        let report = run_all(cases, PARALLEL_CASES, |case| case.has_need("alone"), record);
        report.verdict("the cluster suite").map_err(|error| anyhow::anyhow!("{error}\n{}", logs()))
    }

    fn start_cluster(&self) -> Result<()> {
        install_tools("/run/bin".as_ref(), "/run/rootfs".as_ref())?;
        let output = Limited::seconds(900).output(Command::new("sh").args(["-c", self.start]))?;
        ensure!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stderr), logs());
        Ok(())
    }
}

/// Installs kubectl, the commands of `tools.sh`, and the files of the image `bb`.
fn install_tools(tools: &Path, rootfs: &Path) -> Result<()> {
    fs::create_dir_all(tools)?;
    symlink(kubectl(), tools.join("kubectl"))?;
    script::install_await(tools)?;
    script::install(&tools.join("tools"), TOOLS)?;
    let labels = TOOLS.lines().filter_map(|line| line.strip_prefix("    ")?.split_once(')'));
    for (name, _) in
        labels.filter(|(name, _)| name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_'))
    {
        symlink("tools", tools.join(name))?;
    }
    busybox_rootfs(rootfs)?.ok().context("needs busybox-static")?;
    Ok(fs::set_permissions(rootfs.join("tmp"), fs::Permissions::from_mode(0o1777))?)
}

/// Runs a case in a namespace and a directory of its own.
fn run_case(case: &Case) -> Result<()> {
    let namespace = case.name.replace('/', "-");
    let directory = Path::new("/run/cases").join(&namespace);
    fs::create_dir_all(&directory)?;
    let create = "echo \"---\n{apiVersion: v1, kind: Namespace, metadata: {name: $NAMESPACE}}\" | kubectl apply -f - &&
        await k get serviceaccount/default configmap/kube-root-ca.crt";
    let created = Command::new("sh").args(["-c", create]).env("NAMESPACE", &namespace).output()?;
    ensure!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    case.carry_out(&directory, &[("NAMESPACE", namespace)], |_| None)
}

/// Returns the end of each of isopod's logs.
fn logs() -> String {
    let tail = |name: &str| {
        let text = fs::read_to_string(format!("/run/{name}.log")).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    };
    [tail("server"), tail("agent")].join("\n")
}
