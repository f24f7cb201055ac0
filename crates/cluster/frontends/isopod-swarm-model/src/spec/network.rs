//! A `NetworkSpec`.

use serde::{Deserialize, Serialize};

use super::Pairs;

structures! {
    struct NetworkSpec {
        name: String,
        driver: String,
        scope: String,
        #[serde(rename = "EnableIPv4")]
        enable_ipv4: Option<bool>,
        #[serde(rename = "EnableIPv6")]
        enable_ipv6: bool,
        #[serde(rename = "IPAM")]
        ipam: Ipam,
        internal: bool,
        attachable: bool,
        ingress: bool,
        config_only: bool,
        config_from: ConfigFrom,
        options: Pairs,
        labels: Pairs,
    }

    struct Ipam {
        driver: String,
        options: Pairs,
        config: Vec<IpamConfig>,
    }

    struct IpamConfig {
        subnet: String,
        #[serde(rename = "IPRange")]
        ip_range: String,
        gateway: String,
        auxiliary_addresses: Pairs,
    }

    struct ConfigFrom {
        network: String,
    }
}

impl NetworkSpec {
    /// Returns whether it has the option `encrypted`, with any value but `false`.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.options.get("encrypted").is_some_and(|value| value != "false")
    }
}
