//! Links the binary statically, even where `.cargo/config.toml` is not read.

#[path = "../../../xtask/src/static_link.rs"]
mod static_link;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    static_link::emit()
}
