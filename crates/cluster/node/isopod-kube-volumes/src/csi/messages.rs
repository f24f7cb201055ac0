//! The fields of the CSI v1 node service and of the kubelet's plugin registration that are used.
//!
//! A `oneof` is written as its optional members, which is the same on the wire.

#![expect(missing_docs, reason = "the CSI specification defines each field")]

use std::collections::BTreeMap;

use prost::bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

type Strings = BTreeMap<String, String>;

#[derive(Clone, Message)]
pub struct PluginInfo {
    #[prost(string, tag = "1")]
    pub kind: String,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub endpoint: String,
    #[prost(string, repeated, tag = "4")]
    pub supported_versions: Vec<String>,
}

#[derive(Clone, Message)]
pub struct RegistrationStatus {
    #[prost(bool, tag = "1")]
    pub plugin_registered: bool,
    #[prost(string, tag = "2")]
    pub error: String,
}

#[derive(Clone, Message)]
pub struct NodeInfo {
    #[prost(string, tag = "1")]
    pub node_id: String,
    #[prost(int64, tag = "2")]
    pub max_volumes_per_node: i64,
    #[prost(message, optional, tag = "3")]
    pub accessible_topology: Option<Topology>,
}

#[derive(Clone, Message)]
pub struct Topology {
    #[prost(btree_map = "string, string", tag = "1")]
    pub segments: Strings,
}

#[derive(Clone, Message)]
pub struct NodeCapabilities {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<NodeCapability>,
}

#[derive(Clone, Message)]
pub struct NodeCapability {
    #[prost(message, optional, tag = "1")]
    pub rpc: Option<Enumerated>,
}

/// A message whose only field is an enumeration: `AccessMode` and `NodeServiceCapability.RPC`.
#[derive(Clone, Message)]
pub struct Enumerated {
    #[prost(int32, tag = "1")]
    pub value: i32,
}

/// The way in which a volume is used. Without `mount`, it is a raw block device.
#[derive(Clone, Debug, Default)]
pub struct VolumeCapability {
    pub mount: Option<MountVolume>,
    pub access_mode: Option<Enumerated>,
}

impl VolumeCapability {
    /// The other member of the `oneof` that holds `mount`. It is an empty message.
    const BLOCK: u32 = 1;
    const MOUNT: u32 = 2;
    const ACCESS_MODE: u32 = 3;
}

// The released struct has no field for `block`, so this cannot be derived.
impl Message for VolumeCapability {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        match &self.mount {
            Some(mount) => encoding::message::encode(Self::MOUNT, mount, buffer),
            None => encoding::message::encode(Self::BLOCK, &(), buffer),
        }
        if let Some(mode) = &self.access_mode {
            encoding::message::encode(Self::ACCESS_MODE, mode, buffer);
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        use encoding::message::merge;
        match tag {
            Self::MOUNT => merge(wire_type, self.mount.get_or_insert_default(), buffer, context),
            Self::ACCESS_MODE => {
                merge(wire_type, self.access_mode.get_or_insert_default(), buffer, context)
            }
            _ => encoding::skip_field(wire_type, tag, buffer, context),
        }
    }

    fn encoded_len(&self) -> usize {
        use encoding::message::encoded_len;
        let access_type = match &self.mount {
            Some(mount) => encoded_len(Self::MOUNT, mount),
            None => encoded_len(Self::BLOCK, &()),
        };
        let mode = self.access_mode.as_ref();
        access_type + mode.map_or(0, |mode| encoded_len(Self::ACCESS_MODE, mode))
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[derive(Clone, Message)]
pub struct MountVolume {
    #[prost(string, tag = "1")]
    pub fs_type: String,
    #[prost(string, repeated, tag = "2")]
    pub mount_flags: Vec<String>,
    #[prost(string, tag = "3")]
    pub volume_mount_group: String,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct NodeStageVolume {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub publish_context: Strings,
    #[prost(string, tag = "3")]
    pub staging_target_path: String,
    #[prost(message, optional, tag = "4")]
    pub volume_capability: Option<VolumeCapability>,
    #[prost(btree_map = "string, string", tag = "5")]
    pub secrets: Strings,
    #[prost(btree_map = "string, string", tag = "6")]
    pub volume_context: Strings,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct NodePublishVolume {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub publish_context: Strings,
    #[prost(string, tag = "3")]
    pub staging_target_path: String,
    #[prost(string, tag = "4")]
    pub target_path: String,
    #[prost(message, optional, tag = "5")]
    pub volume_capability: Option<VolumeCapability>,
    #[prost(bool, tag = "6")]
    pub readonly: bool,
    #[prost(btree_map = "string, string", tag = "7")]
    pub secrets: Strings,
    #[prost(btree_map = "string, string", tag = "8")]
    pub volume_context: Strings,
}

/// The request of `NodeUnpublishVolume`, `NodeUnstageVolume` and `NodeGetVolumeStats`.
#[derive(Clone, Message)]
pub struct VolumeAtPath {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "2")]
    pub path: String,
}

/// Values of [`VolumeUsage::unit`].
pub const UNIT_BYTES: i32 = 1;
pub const UNIT_INODES: i32 = 2;

#[derive(Clone, Message)]
pub struct VolumeStats {
    #[prost(message, repeated, tag = "1")]
    pub usage: Vec<VolumeUsage>,
}

#[derive(Clone, Message)]
pub struct VolumeUsage {
    #[prost(int64, tag = "1")]
    pub available: i64,
    #[prost(int64, tag = "2")]
    pub total: i64,
    #[prost(int64, tag = "3")]
    pub used: i64,
    #[prost(int32, tag = "4")]
    pub unit: i32,
}

#[derive(Clone, Message)]
#[prost(skip_debug)]
pub struct NodeExpandVolume {
    #[prost(string, tag = "1")]
    pub volume_id: String,
    #[prost(string, tag = "2")]
    pub volume_path: String,
    #[prost(message, optional, tag = "3")]
    pub capacity_range: Option<CapacityRange>,
    #[prost(string, tag = "4")]
    pub staging_target_path: String,
    #[prost(message, optional, tag = "5")]
    pub volume_capability: Option<VolumeCapability>,
    #[prost(btree_map = "string, string", tag = "6")]
    pub secrets: Strings,
}

#[derive(Clone, Message)]
pub struct CapacityRange {
    #[prost(int64, tag = "1")]
    pub required_bytes: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_has_one_access_type() {
        let access_mode = Some(Enumerated { value: 1 });
        let block = VolumeCapability { mount: None, access_mode };
        let mount = VolumeCapability { mount: Some(MountVolume::default()), ..block.clone() };

        for (capability, bytes) in
            [(block, [0x0a, 0, 0x1a, 2, 8, 1]), (mount, [0x12, 0, 0x1a, 2, 8, 1])]
        {
            assert_eq!(capability.encode_to_vec(), bytes);
            assert_eq!(capability.encoded_len(), bytes.len());
            assert_eq!(VolumeCapability::decode(&bytes[..]).unwrap().encode_to_vec(), bytes);
        }
    }
}
