//! File capabilities, which a package carries as the attribute `security.capability`.

use std::collections::BTreeMap;
use std::sync::Arc;

use isopod_archive::Kind;
use rustix::thread::CapabilitySet;

use super::format::SetCap;
use crate::tree::Tree;

const ATTRIBUTE: &[u8] = b"security.capability";
const VFS_CAP_REVISION_2: u32 = 0x0200_0000;
const VFS_CAP_FLAGS_EFFECTIVE: u32 = 1;

/// The capabilities of one file.
#[derive(Debug, Default)]
pub(super) struct FileCapabilities {
    effective: bool,
    permitted: u64,
    inheritable: u64,
}

/// Merges the entries of `setcap` by their paths.
pub(super) fn parse(entries: &[SetCap]) -> Result<BTreeMap<String, FileCapabilities>, String> {
    let mut files: BTreeMap<String, FileCapabilities> = BTreeMap::new();
    for entry in entries {
        let file = files.entry(entry.path.clone()).or_default();
        for (names, flags) in &entry.add {
            let bits =
                names.split(',').try_fold(0, |bits, name| bit(name).map(|bit| bits | bit))?;
            for flag in flags.trim_start_matches(['+', '=']).chars() {
                match flag {
                    'e' => file.effective = true,
                    'p' => file.permitted |= bits,
                    'i' => file.inheritable |= bits,
                    _ => return Err(format!("setcap: {flags:?} is not like +ep or +eip")),
                }
            }
        }
    }
    Ok(files)
}

fn bit(name: &str) -> Result<u64, String> {
    let upper = name.trim().to_ascii_uppercase();
    let capability = upper.strip_prefix("CAP_").and_then(CapabilitySet::from_name);
    Ok(capability.ok_or_else(|| format!("setcap: {name:?} is not a capability"))?.bits())
}

impl FileCapabilities {
    /// Sets the attribute on a file and on its hard links.
    pub(super) fn apply(&self, tree: &mut Tree, path: &str) -> Result<(), String> {
        let file = tree.0.get(&tree.resolve(path.as_bytes()));
        let file = file.filter(|node| node.entry.kind == Kind::File);
        let data = file.ok_or_else(|| format!("setcap: the package has no file {path}"))?;
        let data = Arc::clone(&data.data);

        for node in tree.0.values_mut().filter(|node| Arc::ptr_eq(&node.data, &data)) {
            node.entry.xattrs.retain(|(name, _)| name != ATTRIBUTE);
            node.entry.xattrs.push((ATTRIBUTE.to_vec(), self.encode()));
        }
        Ok(())
    }

    /// Returns a `struct vfs_cap_data`.
    fn encode(&self) -> Vec<u8> {
        let words = [
            VFS_CAP_REVISION_2 | if self.effective { VFS_CAP_FLAGS_EFFECTIVE } else { 0 },
            self.permitted as u32,
            self.inheritable as u32,
            (self.permitted >> 32) as u32,
            (self.inheritable >> 32) as u32,
        ];
        words.map(u32::to_le_bytes).concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(yaml: &str) -> Result<String, String> {
        let entries: Vec<SetCap> = isopod_yaml::from_str(yaml).unwrap();
        Ok(isopod_base::hex::encode(parse(&entries)?["/a"].encode()))
    }

    #[test]
    fn capabilities_are_encoded_as_setcap_does() {
        let web = encoded("[{path: /a, add: {cap_net_bind_service: +ep}}]");
        assert_eq!(web.unwrap(), "0100000200040000000000000000000000000000");
        let two = encoded(
            "[{path: /a, add: {'cap_chown,cap_bpf': +p}}, {path: /a, add: {cap_kill: =i}}]",
        );
        assert_eq!(two.unwrap(), "0000000201000000200000008000000000000000");

        assert!(encoded("[{path: /a, add: {cap_fly: +ep}}]").unwrap_err().contains("cap_fly"));
        assert!(encoded("[{path: /a, add: {cap_kill: -ep}}]").unwrap_err().contains("-ep"));
    }
}
