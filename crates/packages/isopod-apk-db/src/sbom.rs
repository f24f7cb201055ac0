//! A software bill of materials in SPDX 2.3.

use isopod_apk_format::{Dependency, Hasher, PackageInfo};
use isopod_base::hex;
use isopod_base::times::Timestamp;
use serde_json::{Value, json};

/// Returns the SPDX document of `packages`. `distribution` is the `ID` of `os-release`. The result
/// depends on nothing but the arguments.
#[must_use]
pub fn spdx(name: &str, distribution: &str, packages: &[&PackageInfo], time: u64) -> Value {
    let ids: Vec<u8> = packages.iter().flat_map(|info| info.id.short().bytes().to_vec()).collect();
    let relation = |from: String, kind: &str, to: &PackageInfo| json!({"spdxElementId": from, "relationshipType": kind, "relatedSpdxElement": element(to)});
    let mut providers = std::collections::HashMap::new();
    for &info in packages {
        providers.extend(info.provided().map(|(name, _)| (name, info)));
    }
    let mut relationships = Vec::new();
    for &info in packages {
        relationships.push(relation("SPDXRef-DOCUMENT".to_owned(), "DESCRIBES", info));
        let requires = Dependency::list(&info.depends).filter(|dependency| !dependency.conflict);
        let mut needed: Vec<_> =
            requires.filter_map(|dependency| providers.get(dependency.name)).collect();
        isopod_sort::sort_by(&mut needed, |a, b| a.display_order(b));
        needed.dedup();
        relationships
            .extend(needed.into_iter().map(|other| relation(element(info), "DEPENDS_ON", other)));
    }
    json!({
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": name,
        "documentNamespace": format!("https://spdx.org/spdxdocs/isopod/{}", hex::encode(Hasher::of(true, &ids).bytes())),
        "creationInfo": {
            "created": Timestamp::from_nanos(i128::from(time) * 1_000_000_000).rfc3339(),
            "creators": [concat!("Tool: isopod-", env!("CARGO_PKG_VERSION"))],
        },
        "packages": packages.iter().map(|info| package(info, distribution)).collect::<Vec<_>>(),
        "relationships": relationships,
    })
}

/// Returns the `ID` in the text of `os-release`.
#[must_use]
pub fn distribution_id(os_release: &str) -> &str {
    os_release
        .lines()
        .find_map(|line| line.strip_prefix("ID="))
        .map_or("unknown", |id| id.trim_matches(['"', '\'']))
}

fn package(info: &PackageInfo, distribution: &str) -> Value {
    let or_none =
        |text: &str| if text.is_empty() { "NOASSERTION".to_owned() } else { text.to_owned() };
    let escape = |text: &str| text.replace('%', "%25").replace('+', "%2B").replace('@', "%40");
    let url = format!(
        "pkg:apk/{distribution}/{}@{}?arch={}",
        escape(&info.name),
        escape(&info.version),
        info.arch
    );
    json!({
        "SPDXID": element(info),
        "name": *info.name,
        "versionInfo": *info.version,
        "summary": *info.description,
        "homepage": or_none(&info.url),
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": false,
        "licenseConcluded": "NOASSERTION",
        "licenseDeclared": or_none(&info.license),
        "copyrightText": "NOASSERTION",
        "externalRefs": [{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": url}],
    })
}

/// Returns a package's identifier, in which SPDX allows only letters, digits, `.` and `-`.
fn element(info: &PackageInfo) -> String {
    let name = info.name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    format!("SPDXRef-Package-{name}-{}", hex::encode(info.id.bytes().get(..4).unwrap_or_default()))
}
