//! Boots under QEMU. Each boot answers the same list of questions.

use isopod_testkit::skip;
use isopod_testkit::vm::Vm;

use crate::Workspace;

/// Lines that the console must show, in this order.
const EXPECTED: [&str; 11] = [
    "onboot.000-broken failed: exit status 3",
    "onboot.001-page finished",
    "flaky failed: exit status 7",
    "flaky: first attempt",
    "page: written at boot",
    "inet 10.0.2.15/24",
    "nameserver 10.0.2.3",
    "init: shutting down",
    "init: web finished",
    "goodbye",
    "init: powering off",
];

fn workspace() -> Option<Workspace> {
    let vm = Vm::prepare().map_err(|error| skip("machines", &format!("{error:#}"))).ok()?;
    let workspace = Workspace::new();
    let package = vm.modules().ancestors().find(|path| path.join("boot").is_dir()).unwrap();
    workspace.add_kernel(&package.to_string_lossy());
    workspace.write("os.yml", include_str!("system.yml"));
    Some(workspace)
}

fn boot(systems: &[(&str, &str)]) {
    let Some(workspace) = workspace() else { return };
    for (options, root) in systems {
        workspace.run(&format!("rm -f os-* os.efi; linuxkit build -f {options} os.yml"));
        check_console(&workspace, options, "os", root);
    }
}

fn check_console(workspace: &Workspace, format: &str, arguments: &str, root: &str) {
    // The emulator loses an interrupt now and then, and its guest hangs for good.
    let run = format!("timeout 180 linuxkit run --accel tcg --mem 512 {arguments}");
    let console = workspace.run(&format!("{run} || {run} || true"));
    let mut rest = console.as_str();
    for line in EXPECTED {
        rest = rest
            .split_once(line)
            .unwrap_or_else(|| panic!("{format}: no {line:?} in:\n{console}"))
            .1;
    }
    assert!(console.contains(&format!("root: {root} ro")), "{format}:\n{console}");
}

#[test]
fn an_initramfs_boots() {
    boot(&[("kernel+initrd", "rootfs rootfs")]);
}

mod long {
    #[test]
    fn the_other_formats_boot() {
        super::boot(&[
            ("raw-efi --root squashfs", "/dev/mapper/root squashfs"),
            ("kernel+erofs", "/dev/vda erofs"),
            ("iso-efi", "rootfs rootfs"),
            ("qcow2-efi", "rootfs rootfs"),
            ("uki", "rootfs rootfs"),
            ("kernel+squashfs", "/dev/vda squashfs"),
        ]);
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn the_bios_and_cloud_formats_boot() {
        let Some(workspace) = super::workspace() else { return };
        for (format, arguments) in [
            ("iso-bios", "--bios os.iso"),
            ("raw-bios", "os-bios.img"),
            ("qcow2-bios", "--bios os.qcow2"),
            ("aws", "--bios os.raw"),
            ("gcp", "--bios disk.raw"),
            ("vhd", "os.vhd"),
            ("vmdk", "os.vmdk"),
        ] {
            workspace.run(&format!("linuxkit build -f {format} os.yml"));
            if format == "gcp" {
                workspace.run("tar -xzf os.img.tar.gz");
            }
            super::check_console(&workspace, format, arguments, "rootfs rootfs");
        }
    }
}
