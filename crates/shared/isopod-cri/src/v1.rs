//! The messages and stubs of the protobuf package `runtime.v1`, generated from `proto/`.

#![expect(missing_docs, clippy::all, reason = "generated")]
#![allow(unreachable_pub, reason = "generated")]

include!(concat!(env!("OUT_DIR"), "/runtime.v1.rs"));

/// Leaves out the password and the tokens.
impl std::fmt::Debug for AuthConfig {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("AuthConfig")
            .field("username", &self.username)
            .field("server_address", &self.server_address)
            .finish_non_exhaustive()
    }
}
