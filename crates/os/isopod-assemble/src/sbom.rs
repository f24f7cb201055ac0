//! The software bill of materials, in SPDX 2.3: each image and its apk or dpkg packages.

use isopod_base::Digest;
use serde_json::{Value, json};

use crate::Image;
use crate::kernel::text;

const DOCUMENT: &str = "SPDXRef-DOCUMENT";

/// Each package database, with the prefixes of its name and version lines.
const DATABASES: [(&str, &str, &str); 2] =
    [("lib/apk/db/installed", "P:", "V:"), ("var/lib/dpkg/status", "Package: ", "Version: ")];

/// Returns the document. It has no time of its own, so that builds stay reproducible.
pub(crate) fn document<'a>(images: impl Iterator<Item = &'a Image>) -> String {
    let mut contents = Contents::default();
    for image in images {
        let id = contents.add(DOCUMENT, "DESCRIBES", &image.name, &image.digest);
        for (path, name, version) in DATABASES {
            for record in text(&image.tree, path).split("\n\n") {
                let field = |prefix| record.lines().find_map(|line| line.strip_prefix(prefix));
                if let (Some(name), Some(version)) = (field(name), field(version)) {
                    contents.add(&id, "CONTAINS", name, version);
                }
            }
        }
    }
    contents.render()
}

/// Returns a document with one more package.
pub(crate) fn with_package(
    document: &str,
    name: &str,
    version: &str,
) -> serde_json::Result<String> {
    let mut document: Value = serde_json::from_str(document)?;
    let mut contents = Contents {
        packages: serde_json::from_value(document["packages"].take())?,
        relationships: serde_json::from_value(document["relationships"].take())?,
    };
    contents.add(DOCUMENT, "DESCRIBES", name, version);
    Ok(contents.render())
}

#[derive(Default)]
struct Contents {
    packages: Vec<Value>,
    relationships: Vec<Value>,
}

impl Contents {
    /// Adds a package, and returns its id.
    fn add(&mut self, parent: &str, relation: &str, name: &str, version: &str) -> String {
        let id = format!("SPDXRef-Package-{}", self.packages.len());
        self.packages.push(json!({"SPDXID": id, "name": name, "versionInfo": version, "downloadLocation": "NOASSERTION", "filesAnalyzed": false}));
        self.relationships.push(json!({"spdxElementId": parent, "relationshipType": relation, "relatedSpdxElement": id}));
        id
    }

    fn render(self) -> String {
        let packages = Value::from(self.packages);
        let document = json!({
            "spdxVersion": "SPDX-2.3",
            "dataLicense": "CC0-1.0",
            "SPDXID": DOCUMENT,
            "name": "system",
            "documentNamespace": format!("urn:isopod:sbom:{}", Digest::sha256(packages.to_string().as_bytes()).hex()),
            "creationInfo": {"created": "1970-01-01T00:00:00Z", "creators": ["Tool: isopod"]},
            "packages": packages,
            "relationships": self.relationships,
        });
        format!("{document:#}\n")
    }
}
