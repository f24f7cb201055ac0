//! Limited sockets: isopod's own part of the API.

use std::collections::BTreeMap;

document! {
    /// A limited socket.
    pub struct Socket {
        /// Name.
        pub name: String,
        /// The socket's path.
        pub path: String,
        /// Owner of the file, if that is not who runs the engine.
        pub user: Option<u32>,
        /// Group that may connect.
        pub group: Option<u32>,
        /// The permissions, each `KIND:VERB`.
        pub allow: Vec<String>,
        /// Labels of the objects that exist for it.
        pub labels: BTreeMap<String, String>,
        /// The creation time.
        pub created: String,
        /// The path of its audit log.
        pub audit_log: String,
    }

    /// `POST /isopod/sockets/create`.
    pub struct SocketCreateRequest {
        /// Name.
        pub name: String,
        /// The socket's path; empty to let the engine choose.
        pub path: String,
        /// Owner of the file, by name or number; empty for who runs the engine.
        pub user: String,
        /// Group that may connect, by name or number.
        pub group: String,
        /// The permissions, each `KIND:VERB[,VERB...]`.
        pub allow: Vec<String>,
        /// Labels of the objects that exist for it.
        pub labels: BTreeMap<String, String>,
    }
}
