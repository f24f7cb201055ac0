//! Messages of gRPC's own services from their `.proto` files.

use std::error::Error;
use std::path::{Path, PathBuf};

use prost::Message;

const FILES: &[&str] =
    &["grpc/health.proto", "grpc/reflection_v1.proto", "grpc/reflection_v1alpha.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);

    // The two versions of reflection differ only in their package's name.
    let v1 = std::fs::read_to_string("proto/grpc/reflection_v1.proto")?;
    let v1alpha = v1.replace("grpc.reflection.v1;", "grpc.reflection.v1alpha;");
    std::fs::create_dir_all(out.join("grpc"))?;
    std::fs::write(out.join("grpc/reflection_v1alpha.proto"), v1alpha)?;

    let mut compiler = protox::Compiler::new([Path::new("proto"), &out])?;
    let descriptors = compiler.open_files(FILES)?.file_descriptor_set();
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    prost_build::Config::new().compile_fds(descriptors)?;
    Ok(())
}
