//! The build script, on a small program outside the workspace and its settings.

use std::fs;
use std::process::Command;

/// It needs threads, the unwinder and libm.
const PROGRAM: &str = r#"fn main() {
    assert!(std::thread::spawn(|| panic!()).join().is_err());
    assert!(std::hint::black_box(1f64).sin() > 0.8);
    print!("{}", std::fs::read_to_string("/proc/self/maps").unwrap());
}"#;

#[test]
fn a_program_is_static_unless_the_flags_say_otherwise() -> std::io::Result<()> {
    let package = tempfile::tempdir()?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/build.rs");
    let manifest =
        format!("package = {{ name = 'a', edition = '2024', build = {script:?} }}\n[workspace]");
    fs::write(package.path().join("Cargo.toml"), manifest)?;
    fs::create_dir(package.path().join("src"))?;
    fs::write(package.path().join("src/main.rs"), PROGRAM)?;

    for (flags, is_dynamic) in [("", false), ("-Ctarget-feature=-crt-static", true)] {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["run", "--offline", "--target-dir=target"]).current_dir(&package);
        let output = cargo
            .env("CARGO_ENCODED_RUSTFLAGS", flags)
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .output()?;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

        let mappings = String::from_utf8_lossy(&output.stdout);
        assert_eq!(mappings.contains("/libc.so"), is_dynamic, "{mappings}");
    }
    Ok(())
}
