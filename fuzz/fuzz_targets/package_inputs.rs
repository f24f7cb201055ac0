//! The package builder's readers of Debian packages and ELF files take any bytes.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let _ = isopod_package_build::deb::Deb::parse(bytes);
    let _ = isopod_package_build::elf::linkage(bytes);
});
