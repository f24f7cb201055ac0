//! Gives the binary its version. In a release it drops the unwind tables, and keeps the code and
//! constants of a container's start together.
//!
//! The kernel maps a file in windows of 64 KiB, one page fault each. Spread among the other parts,
//! the runtime touches a third more of them, which shows in a process that lives for 6 ms.

#[path = "../../xtask/src/stamp.rs"]
mod stamp;

use std::env;
use std::path::{Path, PathBuf};

/// The crates that the runtime and the supervisor run.
const CRATES: &str = "alloc compiler_builtins core hashbrown isopod_base isopod_cgroups \
    isopod_command isopod_oci isopod_runtime isopod_runtime_cli isopod_seccomp isopod_supervisor \
    isopod_sys itoa lexopt memchr rustix serde_core serde_json sha2 std time";

/// A release aborts on panic, so it needs no unwind tables, which take 6 MB. Even with
/// `-Cforce-unwind-tables=no`, LLVM writes one for each function that has a destructor to run.
///
/// Without tables libgcc aborts when it is asked for a backtrace, and under `RUST_BACKTRACE` every
/// `anyhow` error asks. So a call that does nothing takes that function's place, and backtraces are
/// empty. A stripped binary's had no names anyway.
///
/// GNU ld must keep the sections that the C start-up files refer to. LLD drops them all.
const NO_UNWIND_TABLES: &str = "
    SECTIONS { /DISCARD/ : { EXCLUDE_FILE(*crt*.o) *(.eh_frame) } } INSERT BEFORE .text;
    _Unwind_Backtrace = sched_yield;
";

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    stamp::emit(Path::new("../.."));

    let variable = |name: &str| env::var(name).unwrap_or_default();
    // The default linkers, LLD and GNU ld, understand INSERT. Others, such as mold, may not.
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let has_other_linker = ["fuse-ld", "ld-path", "linker"].iter().any(|flag| flags.contains(flag))
        || ["RUSTC_LINKER", "MOLD_PATH"].iter().any(|name| env::var_os(name).is_some());
    if variable("PROFILE") != "release" || has_other_linker {
        return Ok(());
    }
    let path = PathBuf::from(variable("OUT_DIR")).join("layout.ld");
    std::fs::write(&path, section("text") + &section("rodata") + NO_UNWIND_TABLES)?;
    println!("cargo::rustc-link-arg-bins=-T{}", path.display());
    Ok(())
}

/// Returns the linker script for an output section with the crates' part of `.name`.
fn section(name: &str) -> String {
    let mut files = Vec::from(["*crt1.o", "*libc.a:*", "*/isopod-*.rcgu.o"].map(String::from));
    files.extend(CRATES.split(' ').map(|name| format!("*lib{name}-*.rlib:*")));
    let inputs = Vec::from_iter(files.iter().map(|file| format!("{file}(.{name} .{name}.*)")));
    format!("SECTIONS {{ .{name}.start : {{ {} }} }} INSERT BEFORE .{name};\n", inputs.join(" "))
}
