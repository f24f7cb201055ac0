//! How long writes wait for the disk: `PREFIX=memory,PREFIX=batched`.

use isopod_store::Durability;

use super::Settings;

const NAMES: [(&str, Durability); 3] = [
    ("fsync", Durability::Fsync),
    ("batched", Durability::Batched),
    ("memory", Durability::Memory),
];

/// Adds a list of prefixes to the settings. A prefix may have a `=` in it, and be empty: every key.
pub(super) fn add(settings: &mut Settings, text: &str) -> Result<(), String> {
    for rule in text.split(',').map(str::trim).filter(|rule| !rule.is_empty()) {
        let (prefix, wanted) = rule.rsplit_once('=').ok_or_else(|| {
            format!("{rule:?} has no durability: expected PREFIX=fsync, batched or memory")
        })?;
        let known = NAMES.iter().find(|(name, _)| *name == wanted);
        let (_, durability) = known.ok_or_else(|| {
            format!("{wanted:?} after {prefix:?} is not fsync, batched or memory")
        })?;
        if !settings.durability.add(prefix.to_owned(), *durability) {
            return Err(format!("{prefix:?} is given twice"));
        }
    }
    Ok(())
}

/// As the setting has it.
pub(crate) fn name(durability: Durability) -> &'static str {
    NAMES.iter().find(|(_, known)| *known == durability).map_or("fsync", |(name, _)| name)
}
