//! The binary inputs of `isopod assemble`: layers, EFI stubs and kernel packages.
#![no_main]

use isopod_boot_image::{Tree, Uki, erofs};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut tree = Tree::default();
    if tree.apply_tar(&mut &*bytes).is_ok() {
        let _ = erofs(&tree);
    }
    let _ = Uki { stub: bytes, os_release: "a", cmdline: "b", initrd: b"c", kernel: b"d" }.build();
    let _ = isopod_assemble::KernelImage::from_deb(bytes, &[], &["*"]);
});
