//! ClusterTrustBundles.

use std::collections::BTreeMap;

use isopod_kube_schema::Object;
use serde_json::Value;

use super::certificates::{signer_name, trust_bundle_name};
use super::cursor::Cursor;
use super::pem::{self, Block};
use crate::metadata::{invalid, mask_trailing_dash};

const BUNDLE_BYTES_MAX: usize = 1 << 20;
const OMITTED: &str = "<value omitted>";

pub(super) fn validate(bundle: &Cursor<'_>, old: Option<&Value>) {
    let signer = bundle.get("spec.signerName");
    let check_name = |name: &Cursor<'_>, text: &str| {
        name.report(invalid(&name.path, name.text(), trust_bundle_name(signer.text(), text)));
    };
    if let Some(prefix) = bundle.find("metadata.generateName") {
        check_name(&prefix, &mask_trailing_dash(prefix.text()));
    }
    bundle.find("metadata.name").inspect(|name| check_name(name, name.text()));
    if signer.is_set() {
        signer_name(&signer);
    }

    let content = bundle.get("spec.trustBundle");
    if old.is_none_or(|old| old["spec"]["trustBundle"] != *content.value) {
        anchors(&content);
    }
    if old.is_some_and(|old| old["spec"]["signerName"].text() != signer.text()) {
        signer.invalid("field is immutable");
    }
}

fn anchors(content: &Cursor<'_>) {
    if !content.passes(|| content.no_longer_than(BUNDLE_BYTES_MAX)) {
        return;
    }
    let blocks = pem::blocks(content.text());
    if blocks.is_empty() {
        return content.invalid_as(OMITTED, "at least one trust anchor must be provided");
    }

    let mut positions: BTreeMap<&[u8], Vec<String>> = BTreeMap::new();
    let are_valid = content.passes(|| {
        for (index, block) in blocks.iter().enumerate() {
            match fault(block) {
                Some(fault) => content.invalid_as(OMITTED, &format!("entry {index} {fault}")),
                None => positions.entry(&block.der).or_default().push(index.to_string()),
            }
        }
    });
    if !are_valid {
        return;
    }
    for indexes in positions.values().filter(|indexes| indexes.len() > 1) {
        let detail = format!("duplicate trust anchor (indices [{}])", indexes.join(" "));
        content.invalid_as(OMITTED, &detail);
    }
}

fn fault(block: &Block<'_>) -> Option<String> {
    if block.label != pem::CERTIFICATE {
        return Some(format!("has bad block type: {}", block.label));
    }
    let fault = match block.certificate() {
        _ if block.has_headers => "has PEM block headers",
        None => "does not parse as X.509",
        Some(certificate) if !certificate.is_ca() => "does not have the CA bit set",
        Some(_) => return None,
    };
    Some(fault.to_owned())
}
