//! Chooses a box from a catalog, by the rules of Vagrant's `box_metadata.rb`.

use serde_json::Value;

use super::{formats, host_architecture, satisfies, version_key};

/// How sure it is that a catalog's entry runs on this machine. An earlier variant is preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Native,
    /// The entry predates architectures, and is the one that earlier Vagrants get.
    Unknown,
}

/// Returns the newest matching version, and its entry. `provider` is the format to prefer.
pub(super) fn choose<'a>(
    catalog: &'a Value,
    constraints: &str,
    provider: Option<&str>,
) -> Option<(&'a str, &'a Value)> {
    let usable = catalog["versions"].as_array()?.iter().filter_map(|release| {
        let entry = best_entry(release["providers"].as_array()?, provider)?;
        Some((release["version"].as_str()?, entry))
    });
    usable
        .filter(|(version, _)| satisfies(version, constraints))
        .max_by_key(|(version, _)| version_key(version))
}

fn best_entry<'a>(entries: &'a [Value], provider: Option<&str>) -> Option<&'a Value> {
    let rank = |entry: &Value| {
        let format = formats(provider).iter().position(|name| entry["name"] == *name)?;
        let is_other_provider = entry["name"].as_str() != provider;
        Some((is_other_provider, fit(entry)?, format))
    };
    let ranked = entries.iter().filter_map(|entry| Some((rank(entry)?, entry)));
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, entry)| entry)
}

fn fit(entry: &Value) -> Option<Fit> {
    match entry["architecture"].as_str() {
        Some(name) if name == host_architecture() => Some(Fit::Native),
        None | Some("unknown") if entry["default_architecture"] != false => Some(Fit::Unknown),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_machines_own_architecture_comes_before_an_unknown_one() {
        // An entry is PROVIDER/ARCHITECTURE, with a `*` if that is the default one.
        for (entries, provider, expected) in [
            ("libvirt/unknown* libvirt/native", None, Some("libvirt/native")),
            ("libvirt/s390x libvirt/unknown*", None, Some("libvirt/unknown*")),
            ("libvirt/s390x* libvirt/unknown", None, None),
            ("libvirt/unknown* virtualbox/native", None, Some("virtualbox/native")),
            ("libvirt/unknown* virtualbox/native", Some("libvirt"), Some("libvirt/unknown*")),
            ("virtualbox/native qemu/native hyperv/native", None, Some("qemu/native")),
            ("libvirt/native virtualbox/native", Some("virtualbox"), Some("virtualbox/native")),
            ("hyperv/native*", None, None),
        ] {
            let entry = |text: &str| {
                let (name, architecture) = text.trim_end_matches('*').split_once('/').unwrap();
                json!({
                    "name": name,
                    "architecture": architecture.replace("native", host_architecture()),
                    "default_architecture": text.ends_with('*'),
                    "url": text,
                })
            };
            let providers = Vec::from_iter(entries.split(' ').map(entry));
            let catalog = json!({ "versions": [{ "version": "1", "providers": providers }] });
            let chosen =
                choose(&catalog, "", provider).and_then(|(_, entry)| entry["url"].as_str());
            assert_eq!(chosen, expected, "{entries}");
        }
    }
}
