//! The ports that the host's firewall closes to visitors, whoever has written its rules.
//!
//! ```no_run
//! if let Some(firewall) = isopod_closed_ports::find_closed_ports(&[80, 443]) {
//!     println!("{}; {}", firewall.message(), firewall.advice());
//! }
//! ```

mod ufw;

use isopod_client::api::proxy::{FirewallKind, ProxyFirewall};

/// Returns those of some TCP ports that this machine's firewall closes to visitors.
pub fn find_closed_ports(ports: &[u16]) -> Option<ProxyFirewall> {
    // ufw is asked first, since it may use iptables-legacy, or have rules that are not loaded yet.
    let closed_ports = ufw::closed_ports(ports);
    if !closed_ports.is_empty() {
        return Some(ProxyFirewall { closed_ports, kind: FirewallKind::Ufw });
    }

    let closed = isopod_network::closed_ports(ports).unwrap_or_else(|error| {
        // A rootless engine may not read the rules.
        tracing::debug!(error = %isopod_base::chain(&error), "cannot read the host's firewall");
        None
    })?;
    let kind = match closed.is_firewalld {
        true => FirewallKind::Firewalld,
        false => FirewallKind::Chain(closed.chain),
    };
    Some(ProxyFirewall { closed_ports: closed.ports, kind })
}
