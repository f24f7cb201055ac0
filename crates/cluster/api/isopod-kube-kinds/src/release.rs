//! The release of Kubernetes that isopod implements.

/// The version that servers and nodes report. `scripts/setup.sh` and `cargo xtask kube-diff` read
/// this line too.
pub const VERSION: &str = "v1.37.3+isopod";

/// Returns the minor version: 2 for `v1.2.3`.
pub fn minor() -> u32 {
    let minor = VERSION.split('.').nth(1).and_then(|minor| minor.parse().ok());
    minor.expect("the constant is a semantic version")
}
