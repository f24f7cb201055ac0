//! Messages and stubs from the `.proto` files, without `protoc`.

use std::error::Error;

const FILES: &[&str] = &[
    "common.proto",
    "content.proto",
    "control.proto",
    "gateway.proto",
    "policy.proto",
    "session.proto",
    "secrets.proto",
    "upload.proto",
    "ssh.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::Compiler::new(["proto"])?.open_files(FILES)?.file_descriptor_set();
    tonic_prost_build::configure()
        .bytes(".")
        .include_file("packages.rs")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)?;
    Ok(())
}
