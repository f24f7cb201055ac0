//! The QEMU provider: a machine's disks and its process.

use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_vagrantfile::texts;
use isopod_vm::{
    Accelerator, Architecture, Console, Disk, DiskBus, DiskFormat, Kernel, Nic, Qmp, Switch, Uefi,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::project::{Machine, PROVIDER_FILE};
use crate::{cloud_init, disks, folders, host, host_link, ignition, network, storage};

/// The version of `state.json` and of the files beside it.
const FORMAT: u64 = 1;

/// The file that holds the NAT card's address, if the box or the Vagrantfile gave one at creation.
const MAC_FILE: &str = "base_mac";
/// The PCI slots of VirtualBox's eight cards, from which guests derive names such as `enp0s8`.
const VIRTUALBOX_SLOTS: [u8; 8] = [3, 8, 9, 10, 16, 17, 18, 19];

/// Returns QEMU's process id. QEMU names the file in its arguments and holds it open, and either
/// shows that the number has not been reused. Only the second survives a renamed directory.
fn process(directory: &Path) -> Option<Pid> {
    let file = directory.join("pid");
    let pid = fs::read_to_string(&file).ok()?.trim().parse().ok()?;
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let is_named = arguments
        .split(|byte| *byte == 0)
        .any(|argument| argument == file.as_os_str().as_encoded_bytes());

    let inode = |path: &Path| path.metadata().ok().map(|stat| (stat.dev(), stat.ino()));
    let own = inode(&file)?;
    let is_open = || {
        host::children(format!("/proc/{pid}/fd").as_ref()).iter().any(|fd| inode(fd) == Some(own))
    };
    (is_named || is_open()).then(|| Pid::from_raw(pid))?
}

/// Returns a machine's state, by Vagrant's name for it.
pub(crate) fn state(directory: &Path) -> &'static str {
    let is_paused = || {
        let status = monitor(directory).and_then(|mut qmp| Ok(qmp.status()?));
        status.is_ok_and(|status| status == "paused")
    };

    match process(directory) {
        Some(_) if is_paused() => "paused",
        Some(_) => "running",
        None if directory.join("id").exists() => "poweroff",
        None => "not_created",
    }
}

/// Returns the record of the last start: the monitor's socket and the forwarded ports.
pub(crate) fn recorded(directory: &Path) -> Result<Value> {
    let state = host::read_json(&directory.join("state.json"))?;
    ensure!(state["format"] == FORMAT, "{} was written by a newer isopod", directory.display());
    Ok(state)
}

/// Returns the host port that the last start forwarded to a port of the guest.
pub(crate) fn host_port(directory: &Path, guest_port: u64) -> Option<u64> {
    let state = recorded(directory).ok()?;
    state["ports"].as_array()?.iter().find(|pair| pair[0] == guest_port)?[1].as_u64()
}

pub(crate) fn monitor_path(directory: &Path) -> Result<PathBuf> {
    Ok(recorded(directory)?["monitor"].as_str().unwrap_or_default().into())
}

pub(crate) fn monitor(directory: &Path) -> Result<Qmp> {
    Ok(Qmp::connect(&monitor_path(directory)?)?)
}

/// Returns whether the guest has set a NIC up. A virtio NIC is promiscuous until then.
pub(crate) fn has_link(directory: &Path) -> bool {
    let filters =
        monitor(directory).and_then(|mut qmp| Ok(qmp.execute("query-rx-filter", json!({}))?));
    let is_up = |filter: &Value| filter["promiscuous"] == false;
    filters.is_ok_and(|filters| filters.as_array().into_iter().flatten().any(is_up))
}

/// Clones the machine's box. Its files are linked, so the machine outlives the box's removal.
pub(crate) fn create(machine: &Machine<'_>) -> Result<()> {
    let source = machine.box_directory.as_ref().context("the box is not installed: run `up`")?;
    let directory = &machine.directory;
    storage::prepare(directory)?;
    storage::link_tree(source, &directory.join("box"), &[])?;
    disks::clone_box(machine)?;

    if let Some(provider) = &machine.project.provider {
        host::write(&directory.join(PROVIDER_FILE), provider)?;
    }
    if let Some(mac) = machine.config.vm.text("base_mac").filter(|mac| !mac.is_empty()) {
        host::write(&directory.join(MAC_FILE), &network::parse_mac(&mac)?)?;
    }

    // A copied project still has the files of the original's machine. They go before the commit,
    // after which any command or parallel boot that looks the machine up may publish its files.
    storage::remove(&machine.local)?;
    storage::commit(directory, &machine.owner())?;
    storage::publish(directory, &machine.local)
}

/// Starts QEMU, and the services for the machine's shared folders and private networks.
pub(crate) fn start(machine: &Machine<'_>) -> Result<()> {
    let directory = &machine.directory;
    let runtime = machine.project.runtime()?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&runtime)?;
    let socket =
        |suffix: &str| runtime.join(format!("{}.{suffix}", host::short_hash(&machine.name)));

    disks::reconcile(machine)?;
    let mut vm = hardware(machine)?;
    vm.qmp = Some(socket("qmp"));
    vm.pid_file = Some(directory.join("pid"));
    vm.disks.extend(disks::optical(machine).into_iter().map(Disk::cdrom));
    if ignition::is_used(machine) {
        vm.fw_cfg.push((ignition::FIRMWARE_FILE.to_owned(), ignition::write(machine)?));
    } else if cloud_init::is_used(machine) {
        let mut seed = Disk::new(cloud_init::write_seed(machine)?, DiskFormat::Raw);
        seed.read_only = true;
        vm.disks.push(seed);
    }

    // The lock is held until QEMU has bound the host ports that are chosen here.
    let _lock = lock_starts(&runtime)?;
    let forwards = network::forwards(machine)?;
    let ports: Vec<_> =
        forwards.iter().map(|forward| json!([forward.guest_port, forward.host.port()])).collect();
    let state = json!({ "format": FORMAT, "monitor": vm.qmp, "ports": ports });
    host::write(&directory.join("state.json"), &state.to_string())?;

    // The first card is NAT, and each private network adds one.
    let mut nat = Nic::user(forwards);
    nat.mac = fs::read_to_string(directory.join(MAC_FILE)).ok();
    vm.nics.push(nat);
    for interface in network::interfaces(machine)? {
        // Only an earlier run leaves this socket.
        fs::remove_file(runtime.join(format!("{}.port", interface.port))).ok();
        let mut nic = Nic::new(Switch::port(&runtime, &interface.port));
        nic.mac = Some(interface.mac);
        vm.nics.push(nic);
    }
    if vm.disks[0].bus == DiskBus::Sata {
        // With one model for all cards, a guest also numbers eth0 and eth1 by their slots.
        for (nic, slot) in vm.nics.iter_mut().zip(VIRTUALBOX_SLOTS) {
            nic.model = "e1000".to_owned();
            nic.slot = Some(slot);
        }
    }

    // Each shared folder has its own virtio-fs server, which needs access to the guest's memory.
    for (index, folder) in folders::shared(machine).enumerate() {
        let path = socket(&index.to_string());
        fs::create_dir_all(&folder.host_path)?;
        let attributes = folder.attributes_file(machine);
        host::start_service(
            &json!({ "socket": path, "directory": folder.host_path, "attributes": attributes }),
        )?;

        let chardev = format!(
            "socket,id=share{index},path={}",
            path.display().to_string().replace(',', ",,")
        );
        let device = format!("vhost-user-fs-pci,chardev=share{index},tag={}", folder.tag());
        vm.extra_arguments.extend(["-chardev", &chardev, "-device", &device].map(Into::into));
        vm.shared_memory = true;
    }

    vm.daemonize()?;
    if vm.nics.len() > 1 {
        host::start_service(&json!({ "switch": runtime }))?;
    }
    host_link::connect(machine, &runtime)
}

/// Keeps the machines of all projects from starting, until the file is dropped.
pub(crate) fn lock_starts(runtime: &Path) -> Result<File> {
    let lock = File::create(runtime.with_file_name("ports.lock"))?;
    lock.lock()?;
    Ok(lock)
}

/// Derives the virtual hardware from the box and the Vagrantfile.
fn hardware(machine: &Machine<'_>) -> Result<isopod_vm::Machine> {
    let base = machine.directory.join("box");
    let config = &machine.config;
    let metadata = host::read_json(&base.join("metadata.json"))?;
    let architecture = metadata["architecture"]
        .as_str()
        .and_then(Architecture::parse)
        .unwrap_or(Architecture::HOST);

    let mut vm = isopod_vm::Machine::new(architecture, Accelerator::detect(architecture));
    vm.memory_mib = config.resource("memory").unwrap_or(1024);
    vm.cpus = config.resource("cpus").unwrap_or(1).try_into().context("too many processors")?;
    vm.console = Console::File(machine.directory.join("console.log"));
    vm.disks = disks::paths(&machine.directory)
        .into_iter()
        .map(|path| Disk::new(path, DiskFormat::Qcow2))
        .collect();

    let first =
        vm.disks.first_mut().context("the machine's disk is missing: destroy the machine")?;
    let mut customizations = config.provider.calls.iter().flat_map(|call| &call.1);
    let asks_for_uefi = customizations
        .any(|arguments| texts(arguments).windows(2).any(|pair| pair == ["--firmware", "efi"]));

    // A box with a kernel is booted directly, and any other by its firmware.
    if base.join("kernel").exists() {
        // Without an initramfs the root's driver must be built in, and cloud kernels have NVMe.
        let initrd = Some(base.join("initrd")).filter(|path| path.exists());
        let (bus, root) =
            if initrd.is_some() { (DiskBus::Virtio, "vda") } else { (DiskBus::Nvme, "nvme0n1") };
        first.bus = bus;
        let console = architecture.serial_device();
        let timers = vm.accelerator.kernel_arguments(architecture);
        let cmdline =
            format!("console={console} quiet root=/dev/{root} rootwait rw net.ifnames=0 {timers}");
        vm.kernel = Some(Kernel { image: base.join("kernel"), initrd, cmdline });
    } else {
        // A VirtualBox guest may lack virtio drivers. The AHCI controller has six ports.
        if metadata["provider"] == "virtualbox" && architecture == Architecture::X86_64 {
            vm.disks.iter_mut().take(6).for_each(|disk| disk.bus = DiskBus::Sata);
        }
        if asks_for_uefi
            || metadata["firmware"] == "uefi"
            || architecture == Architecture::Aarch64
            || config.provider.text("loader").is_some()
        {
            vm.uefi = Some(
                Uefi::find(architecture)?
                    .persist_variables(&machine.directory.join("uefi-variables"))?,
            );
        }
    }
    Ok(vm)
}

/// Cuts the power. QEMU still closes its disk images properly, unless it hangs.
pub(crate) fn power_off(directory: &Path) -> Result<()> {
    for signal in [Signal::TERM, Signal::KILL] {
        if let Some(pid) = process(directory) {
            // This fails if the process has just exited.
            kill_process(pid, signal).ok();
            wait_for_exit(directory, Duration::from_secs(30));
        }
    }
    ensure!(!is_alive(directory), "QEMU does not exit");
    Ok(())
}

pub(crate) fn is_alive(directory: &Path) -> bool {
    process(directory).is_some()
}

/// Waits until QEMU has exited, or `limit` has passed.
pub(crate) fn wait_for_exit(directory: &Path, limit: Duration) {
    let started = Instant::now();
    while is_alive(directory) && started.elapsed() < limit {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the end of the console, and the likely cause of a failed boot.
pub(crate) fn diagnose(directory: &Path) -> String {
    const CAUSES: [(&str, &str); 4] = [
        (
            "Unable to mount root",
            "the kernel has no driver for the disk: build the box with --initrd",
        ),
        ("No working init", "the box has no /sbin/init"),
        ("Kernel panic", "the kernel panicked"),
        ("emergency", "a file system did not mount"),
    ];
    let console =
        String::from_utf8_lossy(&fs::read(directory.join("console.log")).unwrap_or_default())
            .into_owned();

    let cause = CAUSES.iter().find(|(sign, _)| console.contains(sign));
    let cause = cause.map_or(
        "the guest has no DHCP client or SSH server, or needs a longer config.vm.boot_timeout",
        |&(_, cause)| cause,
    );

    let lines: Vec<_> = console.lines().collect();
    format!(
        "likely cause: {cause}\nThe serial console, {}, ends with:\n{}",
        directory.join("console.log").display(),
        lines[lines.len().saturating_sub(20)..].join("\n")
    )
}
