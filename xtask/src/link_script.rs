//! The linker script of `isopod`'s release build. Its build script includes this file, so it uses
//! only `std`.
//!
//! The script keeps the code and constants of a container's start together. The kernel maps a file in
//! windows of 64 KiB, one page fault each. Spread among the other parts, the runtime touches a third
//! more of them, which shows in a process that lives for 6 ms.
//!
//! A pattern sees a file's whole path, and its `*` also matches `/`. So no pattern may be satisfied
//! by a folder's name, or the program would depend on where it is built.

/// The crates that the runtime and the supervisor run.
const CRATES: &str = "alloc compiler_builtins core hashbrown isopod_base isopod_cgroups \
    isopod_command isopod_oci isopod_runtime isopod_runtime_cli isopod_seccomp isopod_supervisor \
    isopod_sys itoa lexopt memchr rustix serde_core serde_json sha2 std time";

/// The length of the hash that follows a crate's name in the names of its files.
const HASH_DIGITS: usize = 16;

/// A release has no unwind tables. Without them libgcc aborts when it is asked for a backtrace, and
/// under `RUST_BACKTRACE` every `anyhow` error asks. So a call that does nothing takes that function's
/// place, and backtraces are empty. A stripped binary's had no names anyway.
const NO_BACKTRACES: &str = "_Unwind_Backtrace = sched_yield;\n";

/// Returns the whole script.
pub(crate) fn text() -> String {
    section("text") + &section("rodata") + NO_BACKTRACES
}

/// Returns the script for an output section with the crates' part of `.name`.
fn section(name: &str) -> String {
    let hash = "[0-9a-f]".repeat(HASH_DIGITS);
    let mut files = vec!["*crt1.o".to_owned(), "*/libc.a:*".to_owned()];
    files.push(format!("*/isopod-{hash}.*.rcgu.o"));
    files.extend(CRATES.split(' ').map(|name| format!("*/lib{name}-{hash}.rlib:*")));

    let inputs = Vec::from_iter(files.iter().map(|file| format!("{file}(.{name} .{name}.*)")));
    format!("SECTIONS {{ .{name}.start : {{ {} }} }} INSERT BEFORE .{name};\n", inputs.join(" "))
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    /// Links a program named like `isopod` in `folder`, and prints the section of each function.
    /// `time` is among the crates of a container's start, and `other` is not.
    const BUILD: &str = r##"
        build() {
            rustc --edition 2021 -O -Cpanic=abort -Ctarget-feature=+crt-static -Crelocation-model=static \
                -Cextra-filename=-0123456789abcdef --out-dir "$PWD" -L "$PWD" --crate-name "$@" -
        }
        for name in time other; do
            echo "#[no_mangle] #[inline(never)] pub fn in_$name() { println!(\"$name\") }" |
                build $name --crate-type rlib
        done
        echo '#[no_mangle] #[inline(never)] fn in_isopod() { time::in_time(); other::in_other() }
            fn main() { in_isopod() }' |
            build isopod --extern time --extern other -Clink-arg=-Tlayout.ld
        ./isopod-0123456789abcdef
        objdump -t isopod-0123456789abcdef | awk '$NF ~ /^in_/ { print $NF, $4 }' | sort
        strip -o program isopod-0123456789abcdef"##;

    fn link_in(folder: &Path) -> Vec<u8> {
        std::fs::create_dir_all(folder).expect("a folder");
        std::fs::write(folder.join("layout.ld"), super::text()).expect("the script");

        let output = Command::new("sh").args(["-ec", BUILD]).current_dir(folder).output();
        let output = output.expect("sh runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "time\nother\nin_isopod .text.start\nin_other .text\nin_time .text.start\n",
            "in {}",
            folder.display()
        );
        std::fs::read(folder.join("program")).expect("the program")
    }

    #[test]
    fn the_program_does_not_depend_on_its_folder() {
        let top = tempfile::tempdir().expect("a folder");
        let expected = link_in(&top.path().join("plain"));

        // An archive's folder, a checkout of `cargo install --git`, and parts of the other patterns.
        for name in ["isopod-0.2.0", "isopod-0123456789abcdef/1b831ed", "libstd-x", "crt"] {
            let is_same = link_in(&top.path().join(name)) == expected;
            assert!(is_same, "another program in {name}");
        }
    }
}
