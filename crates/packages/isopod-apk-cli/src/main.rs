//! `apk` as a small binary of its own, for images. `isopod apk` is the same program.

fn main() {
    std::process::exit(isopod_apk_cli::main(std::env::args_os().collect()));
}
