//! Gives the binary its version.

#[path = "../../../xtask/src/stamp.rs"]
mod stamp;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    stamp::emit(std::path::Path::new("../../.."));
}
