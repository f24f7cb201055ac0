//! Kubernetes' protobuf encoding of built-in kinds, to and from JSON values.
//!
//! A body is `k8s\0` and then an envelope: field 1 holds `apiVersion` and `kind`, field 2 the object.

mod decode;
mod encode;
mod wire;

pub use decode::{decode, decode_message};
pub use encode::{encode, encode_message, envelope};
pub use wire::{put_bytes, put_varint_field};

/// The media type of a body.
pub const MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf";

const MAGIC: &[u8] = b"k8s\0";
