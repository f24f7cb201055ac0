//! The reasons why a network file is not applied.

use crate::error::ValueError;
use crate::syntax::{Assignment, SyntaxError};

/// A fault that keeps a whole file from being applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum NetworkError {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error("{key}={value}")]
    Line { key: String, value: String, source: Box<NetworkError> },

    #[error("{0:?} is not an IP address")]
    Address(String),
    #[error("{0:?} is not a MAC address")]
    MacAddress(String),
    #[error("{0:?} is not a number in range")]
    Number(String),
    #[error("{0} lacks a /LENGTH")]
    MissingPrefixLength(String),
    #[error("the prefix of {0} is too long")]
    PrefixTooLong(String),
    #[error("the values are {allowed}")]
    Choice { allowed: &'static str },
    #[error("a route has neither a destination nor a gateway")]
    EmptyRoute,
    #[error("it would change the route")]
    RouteKey,

    #[error("[Match] selects no device; use Name=* for all")]
    EmptyMatch,
    #[error("only Name= and MACAddress= can select a device")]
    NetworkdMatch,
    #[error("only names and MAC addresses can select a device")]
    KeyfileMatch,
    #[error("mac-address cannot select the parent: name it")]
    ParentByMacAddress,
    #[error("a device cannot have conditions")]
    NetdevMatch,
    #[error("nothing could activate it")]
    NoAutoconnect,

    #[error("only ethernet, bond, bridge and vlan are supported")]
    ConnectionType,
    #[error("Kind={0}: only bond, bridge and vlan are supported")]
    NetdevKind(String),
    #[error("{0:?} is not a device name of 1 to 15 characters")]
    DeviceName(String),
    #[error("another file creates {0}")]
    DuplicateDevice(String),
    #[error("a VLAN needs an id from 1 to 4094")]
    VlanId,
    #[error("only 802.1Q is supported")]
    VlanProtocol,
    #[error("without it, the bridge would join the VLANs")]
    VlanFiltering,
}

impl NetworkError {
    /// Names the line that caused this error.
    pub(super) fn in_line(self, line: &Assignment) -> Self {
        Self::Line { key: line.key.clone(), value: line.value.clone(), source: self.into() }
    }
}
