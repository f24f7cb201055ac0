//! The sources of a projected volume, no two of which may write the same file.

use std::collections::HashSet;

use super::{downward_files, file_path, keys};
use crate::validation::certificates;
use crate::validation::cursor::Cursor;

const KEY_TYPES: &str = "RSA3072 RSA4096 ECDSAP256 ECDSAP384 ECDSAP521 ED25519";

/// The files that the sources of a volume have named so far.
struct Files<'a> {
    volume: Cursor<'a>,
    paths: HashSet<&'a str>,
}

impl<'a> Files<'a> {
    /// Adds a file. The message about a conflict shows `origin`.
    fn add(&mut self, path: &Cursor<'a>, origin: &Cursor<'_>) {
        if !self.paths.insert(path.text()) {
            self.volume.invalid_as(origin.text(), "conflicting duplicate paths");
        }
    }
}

pub(super) fn validate(volume: &Cursor<'_>) {
    let mut files = Files { volume: volume.clone(), paths: HashSet::new() };
    for projection in volume.get("sources").items() {
        for source in ["secret", "configMap"].iter().filter_map(|name| projection.find(name)) {
            source.require_all(&["name"]);
            keys(&source);
            item_paths(&source).for_each(|path| files.add(&path, &source.get("name")));
        }
        if let Some(source) = projection.find("downwardAPI") {
            downward_files(&source);
            item_paths(&source).for_each(|path| files.add(&path, &path));
        }
        projection.find("serviceAccountToken").inspect(|source| token(source, volume));
        projection.find("clusterTrustBundle").inspect(|source| trust_bundle(source, &mut files));
        projection.find("podCertificate").inspect(|source| certificate(source, &mut files));

        if projection.set_fields(&[]).len() > 1 {
            projection.forbidden("may not specify more than 1 volume type per source");
        }
    }
}

fn item_paths<'a>(source: &Cursor<'a>) -> impl Iterator<Item = Cursor<'a>> + use<'a> {
    source.get("items").items().filter_map(|item| item.find("path"))
}

fn token(source: &Cursor<'_>, volume: &Cursor<'_>) {
    let lifetime = source.get("expirationSeconds");
    lifetime.within(600.., "may not specify a duration less than 10 minutes");
    lifetime.within(..=1 << 32, "may not specify a duration larger than 2^32 seconds");
    file_path(&source.get("path").moved(volume.path.child("path")));
}

fn trust_bundle<'a>(source: &Cursor<'a>, files: &mut Files<'a>) {
    let name = source.get("name");
    let signer = source.get("signerName");
    let selector = source.get("labelSelector");
    match (name.value.as_str(), signer.value.as_str()) {
        (Some(_), Some(_)) => source.invalid_struct(
            "core.v1.ClusterTrustBundleProjection",
            source.value,
            "only one of name and signerName may be used",
        ),
        (Some(text), None) => {
            name.need("must be a valid object name");
            for message in bundle_name(text) {
                name.invalid(&format!("not a valid clustertrustbundlename: {message}"));
            }
            if selector.is_set() {
                selector.invalid("labelSelector must be unset if name is specified");
            }
        }
        (None, Some(_)) => {
            signer.need("must be a valid signer name");
            certificates::signer_name(&signer);
            selector.selector();
        }
        (None, None) => source.missing("either name or signerName must be specified"),
    }

    let path = source.get("path");
    file_path(&path);
    files.add(&path, &path);
}

/// Checks the name of a ClusterTrustBundle. The name `a.io:b:c` implies the signer `a.io/b`.
fn bundle_name(name: &str) -> Vec<String> {
    let signer = name.rsplit_once(':').map_or("", |(signer, _)| signer);
    certificates::trust_bundle_name(&signer.replace(':', "/"), name)
}

fn certificate<'a>(source: &Cursor<'a>, files: &mut Files<'a>) {
    let signer = source.get("signerName");
    certificates::signer_name(&signer);
    certificates::user_annotations(&source.get("userAnnotations"));
    source.get("keyType").required_one_of(KEY_TYPES);

    if let Some(seconds) = source.find("maxExpirationSeconds") {
        // Kubernetes' own signers issue certificates for one day at most, and others for 91 days.
        let days = if certificates::is_kubernetes_signer(signer.text()) { 1 } else { 91 };
        let most = days * 24 * 3600;
        seconds.within(3600.., "if provided, maxExpirationSeconds must be >= 3600");
        seconds.within(..=most, &format!("if provided, maxExpirationSeconds must be <= {most}"));
    }

    let paths =
        ["credentialBundlePath", "keyPath", "certificateChainPath"].map(|name| source.find(name));
    for path in paths.iter().flatten() {
        file_path(path);
        files.add(path, path);
    }
    if paths.iter().all(Option::is_none) {
        source.missing(
            "specify at least one of credentialBundlePath, keyPath, and certificateChainPath",
        );
    }
}
