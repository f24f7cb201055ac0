//! Gives the binary its version and its linkage.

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
    static_link::emit()
}

/// Links `target/PROFILE/{isobox,isopod}` to the binaries. The workspace always names its target, so
/// cargo puts them in `target/TRIPLE/PROFILE`, where few users look.
fn add_shortcuts() {
    let (Ok(out), Ok(target)) = (var("OUT_DIR"), var("TARGET")) else { return };
    let directories: Vec<&Path> = Path::new(&out).ancestors().collect();
    // TARGET_DIR/TRIPLE/PROFILE/build/PACKAGE/out
    let [_, _, _, profile, triple, all, ..] = directories[..] else { return };
    let Some(name) = profile.file_name() else { return };
    if triple.file_name() != Some(target.as_ref()) || var("HOST").as_ref() != Ok(&target) {
        return;
    }
    let links = all.join(name);
    let _exists = std::fs::create_dir(&links);
    for program in ["isobox", "isopod"] {
        let binary = Path::new("..").join(&target).join(name).join(program);
        let _exists = std::os::unix::fs::symlink(binary, links.join(program));
    }
}
