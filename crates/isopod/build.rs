//! Gives the binary its version and its linkage, and in a release its linker script.

#[path = "../../xtask/src/link_script.rs"]
mod link_script;
#[path = "../../xtask/src/stamp.rs"]
mod stamp;
#[path = "../../xtask/src/static_link.rs"]
mod static_link;

use std::env;
use std::path::{Path, PathBuf};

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
    Ok(())
}
