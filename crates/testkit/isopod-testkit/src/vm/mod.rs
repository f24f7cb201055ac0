//! Virtual machines: Debian's cloud kernel under QEMU, in software, with an init of our own.
//!
//! A job is a set of files and a list of commands. [`Vm::run`] packs them into an initrd, boots
//! it, and reads the results from the serial console. The guest has cgroup v2 with every
//! controller, which the machines that build and test this project do not.
//!
//! ```no_run
//! use isopod_testkit::vm::{Job, Vm};
//! let vm = Vm::prepare()?;
//! let report = vm.run(&Job::new("/path/to/vm-init").command(["/bin/busybox", "uname", "-r"]))?;
//! assert_eq!(report.results[0].status, 0);
//! # Ok::<(), anyhow::Error>(())
//! ```

mod console;
mod cpio;
mod debian;
mod init;
mod kernel;
mod modules;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_vm::{Accelerator, Architecture, Disk, DiskFormat, Kernel, Machine};
use serde_json::json;

use console::Ending;
pub use console::{CommandResult, Report};
pub use debian::Debian;
pub use init::{init, is_init};

use crate::{ProcessGuard, peer};

/// A kernel that can be booted.
#[derive(Debug, Clone)]
pub struct Vm {
    kernel: kernel::Kernel,
    qemu: PathBuf,
}

/// The work for a virtual machine.
#[derive(Debug, Clone)]
pub struct Job {
    init: PathBuf,
    files: Vec<(PathBuf, String)>,
    modules: Vec<String>,
    commands: Vec<Vec<String>>,
    memory_mib: u32,
    disk_mib: Option<u64>,
    limit: Duration,
}

impl Job {
    /// A job whose first process is the static binary `init` (this crate's `vm-init`), or any
    /// other program that says `@vm done` on the serial console in the end.
    pub fn new(init: impl Into<PathBuf>) -> Self {
        Self {
            init: init.into(),
            files: Vec::new(),
            modules: Vec::new(),
            commands: Vec::new(),
            memory_mib: 1024,
            disk_mib: None,
            limit: Duration::from_secs(300),
        }
    }

    /// Puts the file `from` of this machine at `to` in the guest, with its mode.
    #[must_use]
    pub fn file(mut self, from: impl Into<PathBuf>, to: &str) -> Self {
        self.files.push((from.into(), to.to_owned()));
        self
    }

    /// Puts the program `from` at `to`, together with the shared libraries that it loads.
    pub fn program(mut self, from: &Path, to: &str) -> Result<Self> {
        let listed = crate::Limited::seconds(10).output(Command::new("ldd").arg(from))?;
        // For a static program ldd fails, and there is nothing to add.
        for line in String::from_utf8_lossy(&listed.stdout).lines() {
            let path = line.split_ascii_whitespace().find(|word| word.starts_with('/'));
            if let Some(path) = path {
                self.files.push((PathBuf::from(path), path.to_owned()));
            }
        }
        Ok(self.file(from, to))
    }

    /// Loads a kernel module, and before it those that it needs.
    #[must_use]
    pub fn module(mut self, name: &str) -> Self {
        self.modules.push(name.to_owned());
        self
    }

    /// Adds a command; commands run one after the other.
    #[must_use]
    pub fn command<S: Into<String>>(mut self, argv: impl IntoIterator<Item = S>) -> Self {
        self.commands.push(argv.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the time limit for the whole machine.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> Self {
        self.limit = limit;
        self
    }

    /// Adds an empty disk, on virtio.
    #[must_use]
    pub fn disk_mib(mut self, mib: u64) -> Self {
        self.disk_mib = Some(mib);
        self
    }

    /// Sets the memory size.
    #[must_use]
    pub fn memory_mib(mut self, mib: u32) -> Self {
        self.memory_mib = mib;
        self
    }
}

impl Vm {
    /// Finds QEMU and a kernel; the kernel is downloaded from Debian and unpacked into a cache
    /// when it is not there yet. Nothing is installed.
    pub fn prepare() -> Result<Self> {
        let qemu = peer("qemu-system-x86_64").context("qemu-system-x86 is not installed")?;
        Ok(Self { kernel: kernel::obtain()?, qemu })
    }

    /// The guest kernel's release, such as `6.1.0-56-cloud-amd64`.
    pub fn release(&self) -> &str {
        &self.kernel.release
    }

    /// The kernel's module directory on this machine, which a guest would have as
    /// `/lib/modules/RELEASE`.
    pub fn modules(&self) -> &Path {
        &self.kernel.modules
    }

    /// Boots, runs the job, and returns what the console said.
    ///
    /// The emulator loses an interrupt now and then, and its guest hangs for good: then the job
    /// runs again in another machine, twice at most.
    #[allow(clippy::print_stderr, reason = "whoever reads a test's output should know")]
    pub fn run(&self, job: &Job) -> Result<Report> {
        let mut retries = 2;
        loop {
            match self.boot(job)? {
                Ending::Done(report) => return Ok(report),
                Ending::Hung(console) if retries == 0 => {
                    bail!("the virtual machine hangs; its console ends with:\n{console}")
                }
                Ending::Hung(console) => {
                    eprintln!("the virtual machine hangs; another one takes its place\n{console}");
                    retries -= 1;
                }
            }
        }
    }

    fn boot(&self, job: &Job) -> Result<Ending> {
        let dir = crate::temp_dir("vm")?;
        let initrd = dir.path().join("initrd");
        std::fs::write(&initrd, self.initrd(job)?).context("cannot write the initrd")?;
        let mut machine =
            emulated_machine(Architecture::X86_64, self.kernel.image.clone(), Some(initrd), "");
        machine.memory_mib = job.memory_mib.into();
        machine.exit_on_reboot = true;
        if let Some(mib) = job.disk_mib {
            let disk = dir.path().join("disk");
            let file = std::fs::File::create(&disk).context("cannot make the disk")?;
            file.set_len(mib << 20).context("cannot make the disk")?;
            machine.disks.push(Disk::new(disk, DiskFormat::Raw));
        }
        let mut command = Command::new(SETPRIV);
        command.args(IN_OWN_SESSION).arg(&self.qemu).args(machine.arguments()?);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut guard = ProcessGuard::spawn(&mut command)?;
        let output = guard.child().stdout.take().context("stdout was piped")?;
        console::read(output, &mut guard, job.commands.len(), job.limit)
    }

    fn initrd(&self, job: &Job) -> Result<Vec<u8>> {
        let mut archive = cpio::Archive::default();
        archive.file("init", &read(&job.init)?, 0o755);
        for (from, to) in &job.files {
            archive.file(to.trim_start_matches('/'), &read(from)?, 0o755);
        }
        let ordered = modules::closure(&self.kernel.modules, &job.modules)?;
        let mut paths = Vec::new();
        for (name, file) in ordered {
            let path = format!("lib/modules/{name}.ko");
            archive.file(&path, &read(&file)?, 0o644);
            paths.push(format!("/{path}"));
        }
        let plan = json!({ "modules": paths, "commands": job.commands });
        archive.file("vm-plan.json", plan.to_string().as_bytes(), 0o644);
        Ok(archive.finish())
    }
}

const SETPRIV: &str = "setpriv";
/// Arguments of [`SETPRIV`] that end QEMU with the test, and run it in a session with the weight of
/// nine. Linux shares processors among sessions, and each daemon and container of another test has one.
const IN_OWN_SESSION: [&str; 7] = [
    "--pdeathsig",
    "KILL",
    "setsid",
    "sh",
    "-c",
    r#"echo -10 2>/dev/null >/proc/self/autogroup; exec "$@""#,
    "sh",
];

/// Describes an emulated machine that boots `image` with the extra kernel `arguments`.
///
/// It has one processor. With two it is no faster, and on a busy host one spins while the other waits.
fn emulated_machine(
    architecture: Architecture,
    image: PathBuf,
    initrd: Option<PathBuf>,
    arguments: &str,
) -> Machine {
    let mut machine = Machine::new(architecture, Accelerator::Tcg);
    let timers = machine.accelerator.kernel_arguments(machine.architecture);
    let console = architecture.serial_device();
    let cmdline = format!("console={console} quiet panic=-1 reboot=t {timers} {arguments}");
    machine.kernel = Some(Kernel { image, initrd, cmdline });
    machine
}

fn read(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}
