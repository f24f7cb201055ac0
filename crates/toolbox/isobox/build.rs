//! Gives the binary its version and its linkage.

#[path = "../../../xtask/src/release_link.rs"]
mod release_link;
#[path = "../../../xtask/src/stamp.rs"]
mod stamp;
#[path = "../../../xtask/src/static_link.rs"]
mod static_link;

use std::env::var;
use std::path::Path;

fn main() -> std::io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    stamp::emit(Path::new("../../.."));
    add_shortcuts();
    static_link::emit()?;
    release_link::emit("")
}

/// Links `target/PROFILE/{isobox,isopod}` to the binaries. The workspace always names its target, so
/// cargo puts them in `target/TRIPLE/PROFILE`, where few users look.
fn add_shortcuts() {
    let (Ok(out), Ok(target)) = (var("OUT_DIR"), var("TARGET")) else { return };
    let directories: Vec<&Path> = Path::new(&out).ancestors().collect();
    // TARGET_DIR/TRIPLE/PROFILE/build/PACKAGE/out
    let [_, _, _, profile, triple, target_dir, ..] = directories[..] else { return };
    let Some(name) = profile.file_name() else { return };
    let has_triple_directory = triple.file_name() == Some(target.as_ref());
    let runs_on_host = var("HOST").as_ref() == Ok(&target);
    if !has_triple_directory || !runs_on_host {
        return;
    }

    // The links usually exist already. They are only a convenience, so no error fails the build.
    let links = target_dir.join(name);
    std::fs::create_dir(&links).ok();
    for program in ["isobox", "isopod"] {
        let binary = Path::new("..").join(&target).join(name).join(program);
        std::os::unix::fs::symlink(binary, links.join(program)).ok();
    }
}
