//! The host's CA certificates: Mozilla's from the image, and those that a configuration adds.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_boot_image::{Node, Tree};
use isopod_ignition::Root;

use crate::host::drop_ins;
use crate::lint::Finding;

/// Debian's copy of Mozilla's list. Unlike the bundle, it has none of the build machine's own CAs.
const MOZILLA: &str = "/usr/share/ca-certificates/mozilla";
const IMAGE_BUNDLE: &str = "/usr/share/isopod/ca-certificates.crt";
const BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// The places for further CAs on Fedora CoreOS, Flatcar and Debian, with their files' suffixes.
const ANCHORS: [(&str, &str); 3] = [
    ("/etc/pki/ca-trust/source/anchors", ""),
    ("/etc/ssl/certs", ".pem"),
    ("/usr/local/share/ca-certificates", ".crt"),
];
/// The end of a bundle that is ours to replace.
const TRAILER: &str = "# isopod generates this file, unless this is no longer its last line.\n";
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// Adds Mozilla's CAs to an image, unless the system has a bundle of its own.
pub(crate) fn install(root: &mut Tree) -> Result<()> {
    if let Some(own) = root.read(BUNDLE).map(<[u8]>::to_vec) {
        return Ok(root.insert(IMAGE_BUNDLE, Node::file(own, 0o644))?);
    }
    let mut bundle = String::new();
    for file in drop_ins(&Root::new("/"), &[MOZILLA], ".crt")? {
        bundle += &certificates(&fs::read(&file).with_context(|| format!("cannot read {file}"))?);
    }
    if bundle.is_empty() {
        tracing::warn!("the release has no CA certificates: install ca-certificates");
        return Ok(());
    }
    bundle += TRAILER;
    for path in [IMAGE_BUNDLE, BUNDLE] {
        root.insert(path, Node::file(bundle.clone(), 0o644))?;
    }
    Ok(())
}

/// Makes the bundle hold the image's CAs and the configured ones, unless the user has replaced it.
pub(crate) fn refresh(root: &Root) -> Result<()> {
    let (anchors, findings) = read(root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    let current = root.read(BUNDLE)?;
    let image = root.read(IMAGE_BUNDLE)?;
    let is_generated = current.ends_with(TRAILER);
    if !is_generated && current != image {
        if !anchors.is_empty() {
            tracing::warn!("{BUNDLE} has been changed, so no further CAs are added to it");
        }
        return Ok(());
    }

    // Only a bundle that differs is written, since the copy would hide that of later releases.
    let bundle = format!("{}{anchors}{TRAILER}", image.strip_suffix(TRAILER).unwrap_or(&image));
    if bundle != current && (is_generated || !anchors.is_empty()) {
        root.write(BUNDLE, bundle.as_bytes(), 0o644)?;
    }
    Ok(())
}

/// Returns the configured CAs, and the files that hold none.
pub(crate) fn read(root: &Root) -> Result<(String, Vec<Finding>)> {
    let mut anchors = String::new();
    let mut findings = Vec::new();
    for (directory, suffix) in ANCHORS {
        for file in drop_ins(root, &[directory], suffix)? {
            match certificates(&fs::read(root.follow(&file)?).unwrap_or_default()) {
                found if found.is_empty() => {
                    findings.push(Finding {
                        file,
                        message: "it holds no certificate in PEM form".into(),
                    });
                }
                found => anchors += &found,
            }
        }
    }
    Ok((anchors, findings))
}

/// Tests whether a file is in one of the places for further CAs.
pub(crate) fn is_anchor(path: &str) -> bool {
    let is_in = |directory| Path::new(path).parent() == Some(Path::new(directory));
    ANCHORS.into_iter().any(|(directory, suffix)| is_in(directory) && path.ends_with(suffix))
}

/// Returns the certificates of a PEM file. A private key beside them must not reach the bundle.
fn certificates(file: &[u8]) -> String {
    let text = String::from_utf8_lossy(file);
    let bodies = text.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
    bodies.filter(|body| !body.contains('-')).map(|body| format!("{BEGIN}{body}{END}\n")).collect()
}
