//! etcd's feature gates, `NAME=true,NAME=false`: most of what they turn on has no meaning here, or is
//! always there.

use super::Settings;
use super::values::switch;

/// Gates that change nothing, and why.
const MOOT: [(&str, &str); 10] = [
    ("AllAlpha", "only InitialCorruptCheck is implemented; name it"),
    ("AllBeta", "only InitialCorruptCheck is implemented; name it"),
    ("FastLeaseKeepAlive", "keep-alives never wait for the log"),
    ("PriorityRequest", "requests have no priorities"),
    ("CompactHashCheck", super::options::COMPARISON),
    ("LeaseCheckpoint", super::options::LEASES),
    ("LeaseCheckpointPersist", super::options::LEASES),
    ("SetMemberLocalAddr", "the kernel chooses the source address"),
    ("StopGRPCServiceOnDefrag", super::options::DEFRAGMENTED),
    ("TxnModeWriteWithSharedBuffer", super::options::BBOLT),
];

/// Reads a list of gates into the settings.
pub(super) fn set(settings: &mut Settings, text: &str) -> Result<(), String> {
    for gate in text.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
        let (name, value) =
            gate.split_once('=').ok_or_else(|| format!("missing bool value for {gate}"))?;
        let on = switch(value.trim())?;
        let name = name.trim();
        if name == "InitialCorruptCheck" {
            settings.compare_first = on;
        } else if let Some((_, reason)) = MOOT.iter().find(|(moot, _)| *moot == name) {
            settings.moot.push(format!("the feature gate {name} has no effect: {reason}"));
        } else {
            return Err(format!("unrecognized feature gate: {name}"));
        }
    }
    Ok(())
}
