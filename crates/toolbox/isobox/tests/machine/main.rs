//! A machine whose user space is isobox alone: from an initial RAM disk to a root file system of
//! its own making.

use std::path::Path;
use std::time::Duration;

use isopod_testkit::vm::{Job, Vm};
use isopod_testkit::{program, skip};

/// The directories of modules that find the disk and read it.
const MODULES: [&str; 4] =
    ["kernel/drivers/virtio", "kernel/drivers/block", "kernel/fs/fat", "kernel/fs/nls"];

#[test]
fn a_machine_starts_with_nothing_else() {
    let name = "a machine whose user space is isobox";
    let vm = match Vm::prepare() {
        Ok(vm) => vm,
        Err(error) => return skip(name, &format!("{error:#}")),
    };
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machine");
    let mut job = Job::new(files.join("init"))
        .file(program("ISOBOX_BIN", env!("CARGO_BIN_EXE_isobox")), "/bin/busybox")
        .file(files.join("second-init"), "/second-init")
        .disk_mib(256)
        .limit(Duration::from_secs(300));
    for directory in MODULES {
        for module in modules(&vm.modules().join(directory)) {
            let below = module.strip_prefix(vm.modules()).expect("a module of that kernel");
            let to = format!("/lib/modules/{}/{}", vm.release(), below.display());
            job = job.file(&module, &to);
        }
    }
    let report = vm.run(&job).expect("the machine works");
    let said: Vec<&str> =
        report.console.lines().filter_map(|line| line.strip_prefix("isobox: ")).collect();
    assert_eq!(
        said,
        [
            "nodes: /dev/null /dev/ttyS0",
            "clock: 2030-01-02",
            "modules: virtio_blk",
            "partitions: vda1 vda2",
            "types: vfat ext4",
            "FAT: r a /efi/F.TXT",
            "left of vfat and what it needed: 0",
            "swap: 0",
            "root: ext4",
            "first process: 1",
            "the disk keeps what was written",
            "left of the RAM disk: 0",
        ],
        "{}",
        report.console
    );
}

#[test]
fn services_start_let_people_in_and_stop() {
    let name = "a machine whose services are isobox";
    let vm = match Vm::prepare() {
        Ok(vm) => vm,
        Err(error) => return skip(name, &format!("{error:#}")),
    };
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/machine");
    let job = Job::new(files.join("services-init"))
        .file(program("ISOBOX_BIN", env!("CARGO_BIN_EXE_isobox")), "/bin/busybox")
        .limit(Duration::from_secs(300));
    // It turns itself off, which no other job does.
    let end = format!("{:#}", vm.run(&job).expect_err("a machine that is off"));
    let said: Vec<&str> = end.lines().filter_map(|line| line.strip_prefix("isobox: ")).collect();
    assert_eq!(
        said,
        [
            "root on /dev/ttyS0 at 115200 baud, 1 session",
            "anna is at home in /home/anna",
            "a job of anna",
            "the log has both",
            "at the end: 3 services",
        ],
        "{end}"
    );
    assert!(end.contains("ended early (exit status: 0)"), "{end}");
}

fn modules(directory: &Path) -> Vec<std::path::PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).expect("the kernel's modules").flatten() {
        let path = entry.path();
        if path.is_dir() {
            found.extend(modules(&path));
        } else if path.extension().is_some_and(|extension| extension == "ko") {
            found.push(path);
        }
    }
    found
}
