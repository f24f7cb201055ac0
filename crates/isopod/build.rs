//! Gives the binary its version and its linkage, and in a release its linker script.

#[path = "../../xtask/src/link_script.rs"]
mod link_script;
#[path = "../../xtask/src/stamp.rs"]
mod stamp;
#[path = "../../xtask/src/static_link.rs"]
mod static_link;

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    stamp::emit(Path::new("../.."));
    static_link::emit()?;

    let variable = |name: &str| env::var(name).unwrap_or_default();
    // The default linkers, LLD and GNU ld, understand INSERT. Others, such as mold, may not.
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let has_other_linker = ["fuse-ld", "ld-path", "linker"].iter().any(|flag| flags.contains(flag))
        || ["RUSTC_LINKER", "MOLD_PATH"].iter().any(|name| env::var_os(name).is_some());
    if variable("PROFILE") != "release" || has_other_linker {
        return Ok(());
    }
    let path = PathBuf::from(variable("OUT_DIR")).join("layout.ld");
    std::fs::write(&path, link_script::text())?;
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
