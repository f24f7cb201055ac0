//! The QEMU provider: a machine's disks and its process.

use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_vagrantfile::{text, texts};
use isopod_vm::{
    Accelerator, Architecture, Console, Disk, DiskBus, DiskFormat, Kernel, Nic, Qmp, Switch, Uefi,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::boxes::InstalledBox;
use crate::project::Machine;
use crate::{host, ignition, network};

/// The version of `state.json` and of the files beside it.
const FORMAT: u64 = 1;

/// Returns QEMU's process id. The command line shows that the number has not been reused.
fn process(directory: &Path) -> Option<Pid> {
    let file = directory.join("pid");
    let pid = fs::read_to_string(&file).ok()?.trim().parse().ok()?;
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    arguments.split('\0').any(|argument| file == Path::new(argument)).then(|| Pid::from_raw(pid))?
}

pub(crate) fn state(directory: &Path) -> &'static str {
    match process(directory) {
        Some(_)
            if monitor(directory)
                .and_then(|mut qmp| Ok(qmp.status()?))
                .is_ok_and(|it| it == "paused") =>
        {
            "paused"
        }
        Some(_) => "running",
        None if directory.join("id").exists() => "poweroff",
        None => "not_created",
    }
}

/// Returns what the last start recorded: the monitor's socket and the forwarded ports.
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

pub(crate) fn monitor(directory: &Path) -> Result<Qmp> {
    Ok(Qmp::connect(Path::new(recorded(directory)?["monitor"].as_str().unwrap_or_default()))?)
}

/// Returns whether the guest has set a NIC up. A virtio NIC is promiscuous until then.
pub(crate) fn has_link(directory: &Path) -> bool {
    let filters =
        monitor(directory).and_then(|mut qmp| Ok(qmp.execute("query-rx-filter", json!({}))?));
    filters.is_ok_and(|it| it.as_array().into_iter().flatten().any(|it| it["promiscuous"] == false))
}

pub(crate) fn disks(directory: &Path) -> Vec<PathBuf> {
    (0..)
        .map(|index| directory.join(format!("disk{index}.qcow2")))
        .take_while(|disk| disk.exists())
        .collect()
}

/// Clones a box. Its files are linked, so the machine outlives the box's removal.
pub(crate) fn create(machine: &Machine<'_>, source: &InstalledBox) -> Result<()> {
    let base = machine.directory.join("box");
    fs::remove_dir_all(&machine.directory).ok();
    fs::create_dir_all(&base)?;
    for file in host::children(&source.directory).iter().filter(|path| path.is_file()) {
        let link = base.join(file.file_name().unwrap_or_default());
        fs::hard_link(file, &link).or_else(|_| fs::copy(file, &link).map(drop))?;
    }
    let create = |arguments: &[&str]| {
        host::output(
            Command::new("qemu-img")
                .args(["create", "-f", "qcow2"])
                .args(arguments)
                .current_dir(&machine.directory),
        )
    };
    create(&["-F", "qcow2", "-b", "box/box.img", "disk0.qcow2"])?;
    let config = &machine.config;
    let declared = config
        .vm
        .calls
        .iter()
        .chain(&config.provider.calls)
        .filter(|(name, _)| name == "disk" || name == "storage");
    let (primary, extra): (Vec<_>, Vec<_>) = declared
        .filter_map(|(_, arguments)| arguments.last())
        .partition(|it| it["primary"] == true);
    let bytes = |size: &Value| {
        Ok::<_, anyhow::Error>(
            isopod_base::units::parse_bytes(&text(size).unwrap_or_else(|| "10G".into()))?
                .to_string(),
        )
    };
    for size in primary
        .iter()
        .map(|it| &it["size"])
        .chain(config.plugins.get("disksize").map(|it| it.get("size")))
    {
        host::output(
            Command::new("qemu-img")
                .arg("resize")
                .arg(machine.directory.join("disk0.qcow2"))
                .arg(bytes(size)?),
        )?;
    }
    let mut sizes = extra.iter().map(|it| bytes(&it["size"])).collect::<Result<Vec<_>>>()?;
    for words in config.provider.calls.iter().filter_map(|call| call.1.last()).map(texts) {
        if words.first().is_some_and(|verb| verb == "createhd" || verb == "createmedium") {
            sizes.extend(
                words
                    .windows(2)
                    .find(|pair| pair[0] == "--size")
                    .map(|pair| format!("{}M", pair[1])),
            );
        }
    }
    for (index, size) in sizes.iter().enumerate() {
        create(&[&format!("disk{}.qcow2", index + 1), size])?;
    }
    host::write(&machine.directory.join("id"), &isopod_base::id::full()[..32])
}

pub(crate) fn start(machine: &Machine<'_>) -> Result<()> {
    let (directory, runtime) = (&machine.directory, &machine.project.runtime);
    fs::DirBuilder::new().recursive(true).mode(0o700).create(runtime)?;
    let socket =
        |suffix: &str| runtime.join(format!("{}.{suffix}", host::short_hash(&machine.name)));
    let mut vm = hardware(machine)?;
    (vm.qmp, vm.pid_file) = (Some(socket("qmp")), Some(directory.join("pid")));
    if ignition::is_used(machine) {
        vm.fw_cfg.push((ignition::FIRMWARE_FILE.to_owned(), ignition::write(machine)?));
    }
    let lock = File::create(runtime.with_file_name("ports.lock"))?;
    lock.lock()?;
    let forwards = network::forwards(machine)?;
    let ports: Vec<_> = forwards.iter().map(|it| json!([it.guest_port, it.host.port()])).collect();
    host::write(
        &directory.join("state.json"),
        &json!({ "format": FORMAT, "monitor": vm.qmp, "ports": ports }).to_string(),
    )?;
    let mut nat = Nic::user(forwards);
    if vm.disks[0].bus == DiskBus::Sata {
        // VirtualBox boxes expect its card in its slot.
        (nat.model, nat.slot) = ("e1000".to_owned(), Some(3));
    }
    vm.nics.push(nat);
    for interface in network::interfaces(machine)? {
        fs::remove_file(runtime.join(format!("{}.port", interface.port))).ok();
        let mut nic = Nic::new(Switch::port(runtime, &interface.port));
        nic.mac = Some(interface.mac);
        vm.nics.push(nic);
    }
    for (index, folder) in
        crate::folders::enabled(machine).filter(|(_, folder)| folder["type"] != "rsync")
    {
        let (path, shared) = (
            socket(&index.to_string()),
            machine.path(&text(&folder["hostpath"]).unwrap_or_default()),
        );
        fs::create_dir_all(&shared)?;
        let id = |name: &str| {
            text(&folder[name])
                .and_then(|it| if it == "root" { Some(0) } else { it.parse::<u32>().ok() })
        };
        host::start_service(
            &json!({ "socket": path, "directory": shared, "uid": id("owner"), "gid": id("group") }),
        )?;
        let chardev = format!(
            "socket,id=share{index},path={}",
            path.display().to_string().replace(',', ",,")
        );
        let device = format!("vhost-user-fs-pci,chardev=share{index},tag=share{index}");
        vm.extra_arguments.extend(["-chardev", &chardev, "-device", &device].map(Into::into));
        vm.shared_memory = true;
    }
    vm.daemonize()?;
    if vm.nics.len() > 1 { host::start_service(&json!({ "switch": runtime })) } else { Ok(()) }
}

fn hardware(machine: &Machine<'_>) -> Result<isopod_vm::Machine> {
    let (base, config) = (machine.directory.join("box"), &machine.config);
    let metadata = host::read_json(&base.join("metadata.json"))?;
    let architecture = metadata["architecture"]
        .as_str()
        .and_then(Architecture::parse)
        .unwrap_or(Architecture::HOST);
    let mut vm = isopod_vm::Machine::new(architecture, Accelerator::detect(architecture));
    vm.memory_mib = config.resource("memory").unwrap_or(1024);
    vm.cpus = config.resource("cpus").unwrap_or(1).try_into().context("too many processors")?;
    vm.console = Console::File(machine.directory.join("console.log"));
    vm.disks = disks(&machine.directory)
        .into_iter()
        .map(|path| Disk::new(path, DiskFormat::Qcow2))
        .collect();
    let first =
        vm.disks.first_mut().context("the machine's disk is missing: destroy the machine")?;
    let asks_for_uefi = config
        .provider
        .calls
        .iter()
        .flat_map(|call| &call.1)
        .any(|it| texts(it).windows(2).any(|pair| pair == ["--firmware", "efi"]));
    if base.join("kernel").exists() {
        // Without an initramfs the root's driver must be built in, and cloud kernels have NVMe.
        let initrd = Some(base.join("initrd")).filter(|path| path.exists());
        let (bus, root) =
            if initrd.is_some() { (DiskBus::Virtio, "vda") } else { (DiskBus::Nvme, "nvme0n1") };
        first.bus = bus;
        let (console, timers) =
            (architecture.serial_device(), vm.accelerator.kernel_arguments(architecture));
        let cmdline =
            format!("console={console} quiet root=/dev/{root} rootwait rw net.ifnames=0 {timers}");
        vm.kernel = Some(Kernel { image: base.join("kernel"), initrd, cmdline });
    } else {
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
        |it| it.1,
    );
    let lines: Vec<_> = console.lines().collect();
    format!(
        "likely cause: {cause}\nThe serial console ends with:\n{}",
        lines[lines.len().saturating_sub(20)..].join("\n")
    )
}
