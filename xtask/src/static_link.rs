//! Links a program statically where `.cargo/config.toml` is not read, as by `cargo install --git`.
//! Our programs go into images that have no C library. Their build scripts include this file, so it
//! uses only `std`.
//!
//! A build script cannot turn on `crt-static`, and without that rustc asks the linker for shared
//! libraries by name. So each of those names gets a linker script that leads to the static archive.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The libraries that `std` names on glibc, besides the unwinder `gcc_s`.
const LIBRARIES: [&str; 6] = ["c", "dl", "m", "pthread", "rt", "util"];
/// The archives that refer to each other, and so must be searched as one `GROUP`.
const CORE: &str = "-l:libc.a -l:libgcc_eh.a -l:libgcc.a";

/// Prints the instructions for cargo, unless the flags have chosen a linkage.
pub(crate) fn emit() -> io::Result<()> {
    let variable = |name: &str| env::var(name).unwrap_or_default();
    let is_chosen = variable("CARGO_ENCODED_RUSTFLAGS").contains("crt-static");
    if is_chosen || variable("CARGO_CFG_TARGET_ENV") != "gnu" {
        return Ok(());
    }
    if !has_static_libc() {
        println!("cargo::warning=libc.a is missing, so this program will not start in an image");
        return Ok(());
    }

    let directory = PathBuf::from(variable("OUT_DIR")).join("static");
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("libgcc_s.so"), format!("GROUP({CORE})\n"))?;
    for name in LIBRARIES {
        fs::write(
            directory.join(format!("lib{name}.so")),
            format!("GROUP(-l:lib{name}.a {CORE})\n"),
        )?;
    }

    for argument in [&format!("-L{}", directory.display()), "-static", "-no-pie"] {
        println!("cargo::rustc-link-arg-bins={argument}");
    }
    Ok(())
}

/// Returns whether the linker finds `libc.a`, which some distributions keep in a package of its own,
/// such as `glibc-static`. If the linker cannot run, the answer is no, and rustc reports the cause
/// when it links.
fn has_static_libc() -> bool {
    let linker = env::var_os("RUSTC_LINKER").unwrap_or("cc".into());
    let answer = Command::new(linker).arg("-print-file-name=libc.a").output();
    // The linker prints the bare name of a file that it does not find.
    answer.is_ok_and(|it| Path::new(String::from_utf8_lossy(&it.stdout).trim()).is_absolute())
}
