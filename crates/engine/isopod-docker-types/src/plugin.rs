//! Managed plugins.

use crate::go::is_empty;

document! {
    /// A managed plugin.
    pub struct Plugin {
        /// Its `config.json`.
        pub config: serde_json::Value,
        /// Whether it runs.
        pub enabled: bool,
        /// Full ID.
        pub id: String,
        /// Local name.
        pub name: String,
        /// The reference that it was pulled by.
        #[serde(skip_serializing_if = "is_empty")]
        pub plugin_reference: String,
        /// The current `Args`, `Devices`, `Env` and `Mounts`.
        pub settings: serde_json::Value,
    }

    /// A privilege that a plugin asks for.
    pub struct PluginPrivilege {
        /// The kind, such as `mount`.
        pub name: String,
        /// An explanation for the user.
        pub description: String,
        /// The paths, capabilities or other objects.
        pub value: Vec<String>,
    }
}
