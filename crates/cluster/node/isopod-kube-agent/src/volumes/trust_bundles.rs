//! The content of a `clusterTrustBundle` projection.

use std::collections::BTreeSet;

use isopod_kube_client::Key;
use isopod_kube_types::Json;
use isopod_kube_types::certificates::ClusterTrustBundle;
use isopod_kube_types::core::ClusterTrustBundleProjection;

use super::{Error, pem};
use crate::sources::{self, Collection};
use crate::worker::Worker;

/// Returns the trust anchors that a projection selects, and wakes the pod when a bundle changes.
pub(super) fn read(
    worker: &Worker,
    source: &ClusterTrustBundleProjection,
) -> Result<String, Error> {
    let cache = sources::follow(worker, Collection::TrustBundles)?;
    let candidates = match &source.name {
        Some(name) => Vec::from_iter(cache.get(&Key::new("", name))),
        None => cache.list(),
    };

    let mut bundles = Vec::new();
    for json in candidates {
        bundles.push(ClusterTrustBundle::from_json(&json)?);
    }
    trust_anchors(source, bundles)
}

/// Returns each certificate of the selected bundles once. They are sorted, so that the file changes
/// only when the set does.
fn trust_anchors(
    source: &ClusterTrustBundleProjection,
    mut bundles: Vec<ClusterTrustBundle>,
) -> Result<String, Error> {
    let ClusterTrustBundleProjection {
        name,
        signer_name,
        label_selector,
        optional,
        path: _,
        other: _,
    } = source;
    bundles.retain(|bundle| match (name, label_selector) {
        (Some(name), _) => bundle.metadata.name == *name,
        (None, Some(selector)) => {
            signer_name.as_ref() == Some(&bundle.spec.signer_name)
                && selector.matches(&bundle.metadata.labels)
        }
        // Unlike an empty selector, a missing one matches nothing.
        (None, None) => false,
    });
    if bundles.is_empty() && *optional != Some(true) {
        return Err(name.clone().map_or(Error::NoMatchingTrustBundle, Error::NoTrustBundle));
    }

    let mut anchors = BTreeSet::new();
    for bundle in bundles {
        anchors.extend(pem::certificates(&bundle.spec.trust_bundle));
    }
    Ok(String::from_iter(anchors))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a block for each letter.
    fn blocks(letters: &str) -> String {
        letters.bytes().map(|letter| pem::encode("CERTIFICATE", &[letter])).collect()
    }

    #[test]
    fn bundles_are_selected_by_name_or_by_signer_and_labels() {
        let bundles = [("old", "s", "ba"), ("new", "s", "bc"), ("other", "t", "d")];
        let bundles = bundles.map(|(name, signer, letters)| {
            let metadata = json!({"name": name, "labels": {"age": name}});
            let spec = json!({"signerName": signer, "trustBundle": blocks(letters)});
            ClusterTrustBundle::from_json(&json!({"metadata": metadata, "spec": spec})).unwrap()
        });

        for (source, expected) in [
            (json!({"name": "other"}), Some("d")),
            (json!({"name": "absent"}), None),
            (json!({"name": "absent", "optional": true}), Some("")),
            (json!({"signerName": "s", "labelSelector": {}}), Some("abc")),
            (
                json!({"signerName": "s", "labelSelector": {"matchLabels": {"age": "new"}}}),
                Some("bc"),
            ),
            (json!({"signerName": "s"}), None),
            (json!({"signerName": "s", "optional": true}), Some("")),
        ] {
            let anchors = trust_anchors(&Json::from_json(&source).unwrap(), bundles.to_vec());
            assert_eq!(anchors.ok(), expected.map(blocks), "{source}");
        }
    }
}
