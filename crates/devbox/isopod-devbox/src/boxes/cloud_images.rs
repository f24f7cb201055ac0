//! The distributions' cloud images, which stand in for common boxes when the public catalog is gone.

const DEBIAN: [(&str, &str); 3] = [("bullseye", "11"), ("bookworm", "12"), ("trixie", "13")];
const UBUNTU: [(&str, &str); 3] = [("focal", "20.04"), ("jammy", "22.04"), ("noble", "24.04")];
const ENTERPRISE_LINUX: [&str; 3] = ["8", "9", "10"];

/// Returns the URL of the current image for a box's name. `architecture` is `amd64` or `arm64`.
pub(super) fn url(name: &str, architecture: &str) -> Option<String> {
    // Bento, Roboxes and cloud-image each have a way of their own to write a release.
    let is_box_of = |system: &str, version: &str| {
        let roboxes_version = version.replace('.', "");
        [
            format!("bento/{system}-{version}"),
            format!("cloud-image/{system}-{version}"),
            format!("generic/{system}{roboxes_version}"),
        ]
        .iter()
        .any(|known| known == name)
    };

    for (release, version) in DEBIAN {
        if name == format!("debian/{release}64") || is_box_of("debian", version) {
            return Some(format!(
                "https://cloud.debian.org/images/cloud/{release}/latest/debian-{version}-generic-{architecture}.qcow2"
            ));
        }
    }
    for (release, version) in UBUNTU {
        if name == format!("ubuntu/{release}64") || is_box_of("ubuntu", version) {
            return Some(format!(
                "https://cloud-images.ubuntu.com/{release}/current/{release}-server-cloudimg-{architecture}.img"
            ));
        }
    }

    let machine = if architecture == "arm64" { "aarch64" } else { "x86_64" };
    for version in ENTERPRISE_LINUX {
        let is_named = |system: &str, short: &str| {
            name == format!("{system}/{version}")
                || is_box_of(system, version)
                || is_box_of(short, version)
        };
        if is_named("almalinux", "alma") {
            return Some(format!(
                "https://repo.almalinux.org/almalinux/{version}/cloud/{machine}/images/AlmaLinux-{version}-GenericCloud-latest.{machine}.qcow2"
            ));
        }
        if is_named("rockylinux", "rocky") {
            return Some(format!(
                "https://dl.rockylinux.org/pub/rocky/{version}/images/{machine}/Rocky-{version}-GenericCloud-Base.latest.{machine}.qcow2"
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_publishers_names_for_a_release_give_its_image() {
        for (name, architecture, file) in [
            ("debian/bookworm64", "amd64", Some("debian-12-generic-amd64.qcow2")),
            ("bento/debian-13", "arm64", Some("debian-13-generic-arm64.qcow2")),
            ("generic/ubuntu2204", "amd64", Some("jammy-server-cloudimg-amd64.img")),
            ("bento/ubuntu-24.04", "amd64", Some("noble-server-cloudimg-amd64.img")),
            ("generic/alma9", "arm64", Some("AlmaLinux-9-GenericCloud-latest.aarch64.qcow2")),
            ("rockylinux/9", "amd64", Some("Rocky-9-GenericCloud-Base.latest.x86_64.qcow2")),
            ("team/debian-12", "amd64", None),
        ] {
            let url = super::url(name, architecture);
            assert_eq!(url.as_deref().and_then(|url| url.rsplit('/').next()), file, "{name}");
        }
    }
}
