//! Makes a release build smaller as it is linked. The build scripts of `isopod` and `isobox` include
//! this file, so it uses only `std`.

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// A release aborts on panic, so it needs no unwind tables, which are a tenth of its size. Even with
/// `-Cforce-unwind-tables=no`, LLVM writes one for each function that has a destructor to run.
///
/// GNU ld must keep the sections that the C start-up files refer to. LLD drops them all.
const NO_UNWIND_TABLES: &str = "
    SECTIONS {
        /DISCARD/ : {
            EXCLUDE_FILE(*crt?.o *crtbegin.o *crtbegin?.o *crtend.o *crtend?.o) *(.eh_frame)
        }
    } INSERT BEFORE .text;
";

/// Prints the instructions for cargo. `layout` is the program's own part of the linker script.
pub(crate) fn emit(layout: &str) -> std::io::Result<()> {
    let variable = |name: &str| env::var(name).unwrap_or_default();
    // The default linkers, LLD and GNU ld, understand INSERT. Others, such as mold, may not.
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let has_other_linker = ["fuse-ld", "ld-path", "linker"].iter().any(|flag| flags.contains(flag))
        || ["RUSTC_LINKER", "MOLD_PATH"].iter().any(|name| env::var_os(name).is_some());
    if variable("PROFILE") != "release" || has_other_linker {
        return Ok(());
    }
    let path = PathBuf::from(variable("OUT_DIR")).join("layout.ld");
    std::fs::write(&path, format!("{layout}{NO_UNWIND_TABLES}"))?;
    println!("cargo::rustc-link-arg-bins=-T{}", path.display());

    // Each crate has its own copies of generic functions, and LLD can merge those that are equal.
    if let Some(directory) = bundled_lld()? {
        println!("cargo::rustc-link-arg-bins=-B{}", directory.display());
        println!("cargo::rustc-link-arg-bins=-fuse-ld=lld");
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
    }
    Ok(())
}

/// Returns the directory of the LLD that comes with rustup's toolchains. A distribution's Rust may
/// have none, and on other targets than x86-64 Rust does not link with it by default.
fn bundled_lld() -> std::io::Result<Option<PathBuf>> {
    if env::var("TARGET").as_deref() != Ok("x86_64-unknown-linux-gnu") {
        return Ok(None);
    }
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let printed = Command::new(rustc).args(["--print", "target-libdir"]).output()?.stdout;
    let libraries = PathBuf::from(String::from_utf8_lossy(&printed).trim());
    let directory = libraries.with_file_name("bin").join("gcc-ld");
    Ok(directory.join("ld.lld").try_exists()?.then_some(directory))
}
