//! The feature gates of a Kubernetes release. A field behind a gate that is off is in the schema,
//! but kube-apiserver drops it.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::upstream::Release;

/// A generated file with each gate's stages, the oldest first. [`parse`] relies on the order of a
/// stage's keys: `default` and `preRelease`, then `version`, then any `minCompatibilityVersion`.
const LIST: &str = "test/compatibility_lifecycle/reference/versioned_feature_list.yaml";

/// The state of a gate in one release.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Gate {
    pub(super) is_on: bool,
    /// `Alpha`, `Beta`, `GA` or `Deprecated`.
    pub(super) stage: String,
}

/// The gates by name.
pub(super) type Gates = BTreeMap<String, Gate>;

pub(super) fn load(release: Release) -> Result<Gates> {
    let path = release.download("kubernetes")?.join(LIST);
    let context = || format!("read {}", path.display());
    let text = std::fs::read_to_string(&path).with_context(context)?;
    parse(&text, release.minor).with_context(context)
}

/// Returns the state of each gate in Kubernetes 1.`minor`.
fn parse(text: &str, minor: u32) -> Result<Gates> {
    let mut gates = Gates::new();
    let mut name = "";
    let mut gate = Gate::default();
    // The stage that the last insertion replaced.
    let mut earlier = None;
    for line in text.lines() {
        match line.trim_start_matches([' ', '-']).split_once(": ") {
            Some(("name", value)) => name = value,
            Some(("default", value)) => gate.is_on = value == "true",
            Some(("preRelease", value)) => value.clone_into(&mut gate.stage),
            Some(("version", value)) => {
                let since = value.trim_matches('"').strip_prefix("1.");
                let since = since.and_then(|since| since.parse::<u32>().ok());
                if since.with_context(|| format!("{name} has the version {value}"))? <= minor {
                    earlier = gates.insert(name.to_owned(), gate.clone());
                }
            }
            // By default a server stays compatible with the previous release. It skips a stage that
            // needs the current release, so the stage before applies.
            Some(("minCompatibilityVersion", value)) if value == format!("\"1.{minor}\"") => {
                gates.insert(name.to_owned(), earlier.take().unwrap_or_default());
            }
            _ => {}
        }
    }
    ensure!(!gates.is_empty(), "it lists no feature gate, so its format has probably changed");
    Ok(gates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_has_its_last_stage_up_to_the_release() {
        let text = r#"
- name: Wings
  versionedSpecs:
  - default: false
    preRelease: Alpha
    version: "1.9"
  - default: true
    preRelease: Beta
    version: "1.11"
"#;
        assert_eq!(parse(text, 10).unwrap()["Wings"], Gate { is_on: false, stage: "Alpha".into() });
        assert_eq!(parse(text, 11).unwrap()["Wings"], Gate { is_on: true, stage: "Beta".into() });

        let delayed = format!("{text}    minCompatibilityVersion: \"1.11\"");
        assert!(!parse(&delayed, 11).unwrap()["Wings"].is_on);
        assert!(parse(&delayed, 12).unwrap()["Wings"].is_on);
        assert!(parse("gates: []", 11).is_err());
    }
}
