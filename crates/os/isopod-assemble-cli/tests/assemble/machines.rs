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

fn boot(systems: &[(&str, &str)]) {
    let vm = match Vm::prepare() {
        Ok(vm) => vm,
        Err(error) => return skip("machines", &format!("{error:#}")),
    };
    let workspace = Workspace::new();
    let package = vm.modules().ancestors().find(|path| path.join("boot").is_dir()).unwrap();
    workspace.add_kernel(&package.to_string_lossy());
    workspace.write("os.yml", include_str!("system.yml"));
    for (options, root) in systems {
        workspace.run(&format!("rm -f os-* os.efi; linuxkit build -f {options} os.yml"));
        // The emulator loses an interrupt now and then, and its guest hangs for good.
        let run = "timeout 180 linuxkit run --accel tcg --mem 512 os";
        let console = workspace.run(&format!("{run} || {run} || true"));
        let mut rest = console.as_str();
        for line in EXPECTED {
            rest = rest
                .split_once(line)
                .unwrap_or_else(|| panic!("{options}: no {line:?} in:\n{console}"))
                .1;
        }
        assert!(console.contains(&format!("root: {root} ro")), "{options}:\n{console}");
    }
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
}
