//! The Leases of a cluster's only server, which are rarely written.
//!
//! Each renewal is a synced write, and on a sole server it keeps out nobody. So a leader there
//! writes a long Lease with a mark, and in place of most renewals reads that its server is still
//! alone. Such a read extends its deadline as a renewal does. That is safe against both kinds of
//! rival:
//!
//! - One on another server waits the usual short time, counted from when it saw its own server
//!   listed. From then on no read finds the leader alone, so the leader renews or stops in time.
//! - Any other, such as client-go or an older isopod, waits out the long duration.

use std::time::Duration;

use serde_json::Value;

use crate::{Client, Error, Object, Query, Resource};

const LEASE_SECONDS: u64 = 90;
/// The time between writes of a marked Lease. This plus the leader's deadline is well below
/// [`LEASE_SECONDS`].
pub(super) const WRITE_INTERVAL: Duration = Duration::from_secs(60);
/// The annotation that marks a long Lease. It counts only while it equals the `renewTime`, so a
/// renewal by a program that does not know the annotation ends the mark.
const MARK: &str = "isopod.io/sole-server";
const SERVER_LEASE_PREFIX: &str = "isopod-server-";

/// The Leases of `kube-system` at one revision. Every server has one, even while it is down.
pub(super) struct Leases(Vec<Value>);

impl Leases {
    pub(super) async fn read(client: &Client) -> Result<Self, Error> {
        client.list(&Resource::LEASES, &Query::in_namespace("kube-system")).await.map(Self)
    }

    fn servers(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|lease| lease.name().strip_prefix(SERVER_LEASE_PREFIX))
    }

    /// Returns whether a candidate runs on the only server.
    pub(super) fn is_alone(&self, identity: &str) -> bool {
        self.servers().count() == 1 && self.servers().next() == server_of(identity)
    }

    /// Returns whether a candidate runs on a listed server other than the holder's.
    pub(super) fn is_on_other_server(&self, identity: &str, holder: &str) -> bool {
        let own = server_of(identity);
        own != server_of(holder) && self.servers().any(|server| Some(server) == own)
    }

    /// Returns whether this revision of a Lease is the stored one, and is marked.
    pub(super) fn has_marked(&self, lease: &Value) -> bool {
        let stored = self.0.iter().find(|stored| stored.uid() == lease.uid());
        stored.is_some_and(|stored| stored.revision() == lease.revision() && is_marked(stored))
    }
}

/// Returns the machine in an identity of the form `MACHINE_SUFFIX`.
pub(super) fn server_of(identity: &str) -> Option<&str> {
    identity.rsplit_once('_').map(|(machine, _)| machine)
}

pub(super) fn is_marked(lease: &Value) -> bool {
    lease.annotation(MARK) == Some(lease["spec"]["renewTime"].text())
}

/// Makes a renewed Lease a long one.
pub(super) fn mark(lease: &mut Value) {
    lease["spec"]["leaseDurationSeconds"] = LEASE_SECONDS.into();
    lease["metadata"]["annotations"][MARK] = lease["spec"]["renewTime"].clone();
}

pub(super) fn unmark(lease: &mut Value) {
    if let Some(Value::Object(annotations)) = lease["metadata"].get_mut("annotations") {
        annotations.remove(MARK);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_rival_waits_briefly_while_the_leader_counts_as_alone() {
        for (servers, is_alone, brief_rivals) in [
            (vec![], false, vec![]),
            (vec!["a"], true, vec![]),
            (vec!["b"], false, vec!["b_1"]),
            (vec!["a", "b"], false, vec!["b_1"]),
        ] {
            let lease = |name| json!({"metadata": {"name": format!("isopod-server-{name}")}});
            let leases = Leases(servers.iter().map(lease).collect());
            let mut rivals = vec!["a_2", "b_1", "c_1", "b"];
            rivals.retain(|rival| leases.is_on_other_server(rival, "a_1"));

            assert_eq!(leases.is_alone("a_1"), is_alone, "{servers:?}");
            assert_eq!(rivals, brief_rivals, "{servers:?}");
        }
    }

    #[test]
    fn a_write_by_another_program_ends_the_mark() {
        let mut lease = json!({"metadata": {}, "spec": {"renewTime": "first"}});
        assert!(!is_marked(&lease));
        mark(&mut lease);
        assert!(is_marked(&lease));
        lease["spec"]["renewTime"] = "second".into();
        assert!(!is_marked(&lease));
    }
}
