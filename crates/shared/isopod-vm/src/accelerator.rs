//! The choice between KVM and software emulation.
//!
//! On some nested hosts `/dev/kvm` opens, but the host kernel interprets a guest's privileged code
//! one instruction at a time, and Linux never boots. A probe guest tells the two cases apart.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use isopod_base::{files, user_places};

use crate::Architecture;

/// The probe needs about 0.1 s of processor time on hardware. Processor time is limited, and wall
/// time only generously, so that a busy host is not mistaken for a broken one.
const PROBE_LIMIT_TICKS: u64 = 100;
const PROBE_LIMIT: Duration = Duration::from_secs(30);
/// `isa-debug-exit` makes QEMU exit with `2 * value + 1`.
const PROBE_EXIT_CODE: i32 = 2 * 0x2a + 1;

/// A BIOS at f000:0000 that enters long mode, counts down from 50 million and exits.
const PROBE_CODE: &[&[u8]] = &[
    b"\x66\xc7\x06\x00\x10\x03\x20\x00\x00", // PML4[0] = PDPT
    b"\x66\xc7\x06\x00\x20\x03\x30\x00\x00", // PDPT[0] = PD
    b"\x66\xc7\x06\x00\x30\x83\x00\x00\x00", // PD[0] = the first 2 MiB
    b"\x66\xb8\x00\x10\x00\x00\x0f\x22\xd8", // CR3 = PML4
    b"\xb0\x20\x66\x0f\xb6\xc0\x0f\x22\xe0", // CR4 = PAE
    b"\x66\xb9\x80\x00\x00\xc0\x0f\x32\x0d\x00\x01\x0f\x30", // EFER |= LME
    b"\x2e\x0f\x01\x16\x5f\x00",             // lgdt
    b"\x66\xb8\x11\x00\x00\x80\x0f\x22\xc0", // CR0 = PG | ET | PE
    b"\x66\xea\x51\x00\x0f\x00\x08\x00",     // far jump to 64-bit code
    b"\xb9\x80\xf0\xfa\x02\xff\xc9\x75\xfc", // the loop
    b"\xb0\x2a\xe6\xf4\xf4",                 // out 0xf4, 0x2a; hlt
    b"\x0f\x00\x5f\x00\x0f\x00\x00\x00",     // the GDT's limit and base, in its null entry
    b"\x00\x00\x00\x00\x00\x9b\x20\x00",     // a 64-bit code segment
];
const RESET_VECTOR: &[u8] = b"\xea\x00\x00\x00\xf0";

/// The way in which a guest's code runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accelerator {
    /// Hardware virtualization.
    Kvm,
    /// QEMU's software emulation.
    Tcg,
}

impl Accelerator {
    /// Returns KVM if it runs guests of this architecture at a usable speed, and otherwise TCG.
    ///
    /// `ISOPOD_ACCELERATOR=kvm` or `tcg` decides instead. The probe's verdict is cached until the
    /// host reboots.
    pub fn detect(architecture: Architecture) -> Self {
        static KVM_WORKS: OnceLock<bool> = OnceLock::new();
        match std::env::var("ISOPOD_ACCELERATOR").as_deref() {
            Ok("kvm") => Self::Kvm,
            Ok("tcg") => Self::Tcg,
            _ if architecture == Architecture::HOST && *KVM_WORKS.get_or_init(kvm_works) => {
                Self::Kvm
            }
            _ => Self::Tcg,
        }
    }

    /// Returns kernel arguments that a guest should get when it is booted directly.
    ///
    /// On a busy host an emulated x86 guest can hang while it calibrates its clock or tests its
    /// timer interrupt, so it is given the results.
    pub fn kernel_arguments(self, architecture: Architecture) -> &'static str {
        match (self, architecture) {
            (Self::Tcg, Architecture::X86_64) => {
                "tsc_early_khz=1000000 tsc=unstable lpj=1000000 no_timer_check"
            }
            _ => "",
        }
    }
}

fn kvm_works() -> bool {
    if File::options().read(true).write(true).open("/dev/kvm").is_err() {
        return false;
    }
    if Architecture::HOST != Architecture::X86_64 {
        return true;
    }
    let directory = user_places::runtime_directory().join("isopod-vm");
    let cache = directory.join("kvm");
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let record = |works: bool| format!("{} {works}\n", boot_id.trim());
    let cached = fs::read_to_string(&cache).unwrap_or_default();
    if let Some(works) = [true, false].into_iter().find(|works| cached == record(*works)) {
        return works;
    }
    let Some(works) = probe(&directory) else { return false };
    // Without the cache, the next start probes again.
    files::replace_volatile(&cache, record(works).as_bytes(), 0o600).ok();
    works
}

/// Runs the probe guest under KVM. Returns `None` if there is no verdict.
fn probe(directory: &Path) -> Option<bool> {
    fs::create_dir_all(directory).ok()?;
    let bios = directory.join("probe.bin");
    files::replace_volatile(&bios, &probe_bios(), 0o600).ok()?;
    run_probe(&bios, "kvm")
}

fn probe_bios() -> Vec<u8> {
    let mut image = PROBE_CODE.concat();
    image.resize(0xfff0, 0);
    image.extend(RESET_VECTOR);
    image.resize(0x10000, 0);
    image
}

fn run_probe(bios: &Path, accelerator: &str) -> Option<bool> {
    let mut qemu = Command::new(Architecture::X86_64.find_qemu().ok()?);
    qemu.args(["-M", "q35", "-accel", accelerator, "-cpu", "max", "-m", "16", "-no-reboot"]);
    qemu.args(["-nodefaults", "-no-user-config", "-display", "none"]);
    qemu.args(["-device", "isa-debug-exit,iobase=0xf4", "-bios"]).arg(bios);
    qemu.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = qemu.spawn().ok()?;
    let started = Instant::now();
    let verdict = loop {
        if let Ok(Some(status)) = child.try_wait() {
            // QEMU exits with 1 when KVM is unavailable, perhaps only while another hypervisor runs.
            return status.code().filter(|code| *code != 1).map(|code| code == PROBE_EXIT_CODE);
        }
        if processor_ticks(&child).is_some_and(|ticks| ticks > PROBE_LIMIT_TICKS) {
            break Some(false);
        }
        if started.elapsed() > PROBE_LIMIT {
            break None;
        }
        std::thread::sleep(Duration::from_millis(5));
    };
    // These fail only if the probe has already exited or been reaped.
    child.kill().ok();
    child.wait().ok();
    verdict
}

/// Returns user and system time in hundredths of a second: fields 14 and 15 of proc_pid_stat(5).
fn processor_ticks(child: &Child) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    let fields = status.rsplit_once(") ")?.1.split(' ');
    fields.skip(11).take(2).map(|field| field.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_passes_a_working_processor_and_fails_one_that_never_finishes() {
        let directory = tempfile::tempdir().unwrap();
        let bios = directory.path().join("bios");
        let mut image = probe_bios();
        fs::write(&bios, &image).unwrap();
        assert_eq!(run_probe(&bios, "tcg"), Some(true));
        image[..2].copy_from_slice(b"\xeb\xfe");
        fs::write(&bios, &image).unwrap();
        assert_ne!(run_probe(&bios, "tcg"), Some(true));
    }
}
