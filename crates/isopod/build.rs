//! Gives the binary its version and its linkage, and in a release its linker script.

#[path = "../../xtask/src/link_script.rs"]
mod link_script;
#[path = "../../xtask/src/release_link.rs"]
mod release_link;
#[path = "../../xtask/src/stamp.rs"]
mod stamp;
#[path = "../../xtask/src/static_link.rs"]
mod static_link;

use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    stamp::emit(Path::new("../.."));
    static_link::emit()?;
    release_link::emit(&link_script::text())
}
