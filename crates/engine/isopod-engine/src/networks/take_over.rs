//! Puts a running container in the place of another, without refusing a connection.
//!
//! The rules change first, and then both records in one commit. An engine that is killed in between
//! has acknowledged nothing, and the next one makes the rules from the old records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use isopod_journal::Batch;
use isopod_network::{Publication, PublishRequest};
use tokio::time::{Instant, sleep};

use super::NetworkService;
use crate::background::blocking;
use crate::container_store::{Container, Record};
use crate::error::{Error, Result};
use crate::trace::traced;
use crate::{NetworkMode, PortBinding, Status, journal};

const DRAIN_POLL: Duration = Duration::from_millis(50);
/// The time without a connection that ends a drain. A client may have resolved the name just before.
const DRAIN_QUIET: Duration = Duration::from_millis(500);

/// The settings that a successor gets at the moment at which it takes over.
#[derive(Debug, Clone, Default)]
pub struct TakeOver {
    /// The container that is replaced.
    pub predecessor: String,
    /// The successor's published ports.
    pub port_bindings: BTreeMap<String, Vec<PortBinding>>,
    /// The successor's aliases, by network.
    pub aliases: BTreeMap<String, Vec<String>>,
    /// The longest wait for the predecessor's connections to end.
    pub drain_timeout: Duration,
}

impl NetworkService {
    /// Gives a container its ports and aliases, takes the predecessor's away, and swaps their names.
    /// Then waits for the predecessor's connections to end; it keeps running.
    pub async fn take_over(self: &Arc<Self>, name: &str, request: TakeOver) -> Result<()> {
        let new = self.containers.find(name)?;
        let old = self.containers.find(&request.predecessor)?;
        if new.id == old.id {
            return Err(Error::invalid("a container cannot take over from itself"));
        }

        // The switch runs to its end even if the client leaves.
        let timeout = request.drain_timeout;
        let (service, predecessor) = (Arc::clone(self), Arc::clone(&old));
        let span = new.span();
        let switch = async move { service.switch(&predecessor, &new, request).await };
        let switch = tokio::spawn(traced(span, "take over", switch));
        switch.await.map_err(|error| Error::internal("take over").because(error))??;

        drain(&old, timeout).await;
        Ok(())
    }

    /// Takes a container's aliases away, and waits for its connections to end. It keeps running.
    pub async fn drain_container(self: &Arc<Self>, name: &str, timeout: Duration) -> Result<()> {
        let container = self.containers.find(name)?;
        let operation = container.operation.lock().await;
        if !container.status().is_alive() {
            return Ok(());
        }

        let record = container.change(|record| {
            record
                .networks
                .endpoints
                .values_mut()
                .for_each(|endpoint| endpoint.settings.aliases.clear());
        });
        self.containers.commit(&record).await?;
        drop(operation);

        drain(&container, timeout).await;
        Ok(())
    }

    async fn switch(
        self: &Arc<Self>,
        old: &Arc<Container>,
        new: &Arc<Container>,
        request: TakeOver,
    ) -> Result<()> {
        // Two requests for the same pair must lock in the same order.
        let [first, second] = if old.id < new.id { [old, new] } else { [new, old] };
        let _operations = (first.operation.lock().await, second.operation.lock().await);

        tracing::debug!(predecessor = %old.id, "taking over ports and aliases");
        let before = old.record();
        let after = successor(new.record(), request)?;
        let (service, records) = (Arc::clone(self), (before.clone(), after.clone()));
        let published = blocking(move || service.move_ports(&records.0, &records.1)).await?;

        self.begin_handover(&before, &after);
        // For a moment both have the aliases, so that these never fail to resolve.
        let new_record = new.change(|record| {
            record.name.clone_from(&before.name);
            record.host.port_bindings = after.host.port_bindings;
            record.networks.published = published;
            for (network, endpoint) in after.networks.endpoints {
                if let Some(own) = record.networks.endpoints.get_mut(&network) {
                    own.settings.aliases = endpoint.settings.aliases;
                }
            }
        });
        let old_record = old.change(|record| {
            record.name.clone_from(&after.name);
            record.host.port_bindings.clear();
            record.host.publish_all_ports = false;
            record.networks.published.clear();
            record
                .networks
                .endpoints
                .values_mut()
                .for_each(|endpoint| endpoint.settings.aliases.clear());
        });

        let committed = self.commit_renamed([&new_record, &old_record]).await;
        self.finish_handover(&new_record).await;
        committed?;

        self.containers.emit(old, "rename", &[("oldName", format!("/{}", new_record.name))]);
        self.containers.emit(new, "rename", &[("oldName", format!("/{}", old_record.name))]);
        Ok(())
    }

    /// Stores two records that have swapped their names.
    async fn commit_renamed(&self, records: [&Record; 2]) -> Result<()> {
        let mut batch = Batch::new();
        for record in records {
            self.containers.release_name(&record.name);
            self.containers.reserve_name(&record.name, &record.id)?;
            batch = batch.put(record.key(), record.to_bytes());
        }
        journal::commit(&self.journal, batch).await
    }

    /// Publishes the ports of `new` and withdraws those of `old`, wholly or not at all. A port of the
    /// host that both have is never without a container.
    pub(super) fn move_ports(&self, old: &Record, new: &Record) -> Result<Vec<Publication>> {
        let host_network = &self.host_network;
        let mut gone = old.networks.published.clone();
        let (mut from, mut to, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        for request in self.port_requests(new, &new.networks)? {
            match inherit(&request, &mut gone) {
                Some(pairs) => pairs.into_iter().for_each(|(before, after)| {
                    from.push(before);
                    to.push(after);
                }),
                None => missing.push(request),
            }
        }

        // These go first, so that a port can move to another address of the host.
        self.withdraw_ports(&gone)?;
        let outcome = host_network.ports.take(&missing).map_err(Error::from).and_then(|taken| {
            let added = self.publish_ports(taken)?;
            if let Err(error) = host_network.redirect(&from, &to) {
                host_network.redirect(&to, &from)?;
                self.withdraw_ports(&added)?;
                return Err(error.into());
            }
            Ok([to, added].concat())
        });
        if outcome.is_err() {
            host_network.retake(&gone);
            host_network.publish(&gone)?;
        }
        outcome
    }
}

/// Returns the successor's record with its new settings, if it can take over.
fn successor(mut record: Record, request: TakeOver) -> Result<Record> {
    let name = record.name.clone();
    if record.state.status != Status::Running {
        return Err(Error::conflict(format_args!("container {name} is not running")));
    }
    let has_bridge = matches!(record.host.network_mode, NetworkMode::Named(_));
    if !record.networks.published.is_empty() || !(has_bridge || request.port_bindings.is_empty()) {
        return Err(Error::conflict(format_args!(
            "container {name} cannot take over ports: expected a bridge network and no published port"
        )));
    }

    // The names on an overlay network are those of the container's pod, which cannot be moved.
    if let Some(network) = record.overlay.networks.first() {
        return Err(Error::conflict(format_args!(
            "container {name} cannot take over on the overlay network {}: stop the old container first",
            network.name
        )));
    }

    record.host.port_bindings = request.port_bindings;
    for (network, aliases) in request.aliases {
        let endpoint = record.networks.endpoints.get_mut(&network).ok_or_else(|| {
            Error::invalid(format_args!("container {name} is not connected to network {network}"))
        })?;
        endpoint.settings.aliases = aliases;
    }
    Ok(record)
}

/// Takes a port of the host out of `published` that satisfies the request on each of its addresses.
/// Returns its publications, each with the one that replaces it.
fn inherit(
    request: &PublishRequest,
    published: &mut Vec<Publication>,
) -> Option<Vec<(Publication, Publication)>> {
    let fits = |one: &Publication| {
        // A port that the engine chose stays with its port of the container.
        let ports = request.host_ports.as_ref();
        one.protocol == request.port.protocol
            && ports.map_or(one.container_port == request.port.port, |ports| {
                ports.contains(&one.host_port)
            })
    };
    let on_all_addresses = |host_port: u16| {
        let pairs = request.addresses.iter().map(|&(host, container)| {
            let mut candidates = published.iter().filter(|one| fits(one));
            let before = *candidates.find(|one| (one.host, one.host_port) == (host, host_port))?;
            Some((before, Publication { container, container_port: request.port.port, ..before }))
        });
        pairs.collect::<Option<Vec<_>>>()
    };

    let pairs =
        published.iter().filter(|one| fits(one)).find_map(|one| on_all_addresses(one.host_port))?;
    published.retain(|one| pairs.iter().all(|(before, _)| before != one));
    Some(pairs)
}

/// Waits until a container serves no TCP connection.
async fn drain(container: &Container, timeout: Duration) {
    tracing::debug!(container = %container.id, ?timeout, "draining connections");
    let began = Instant::now();
    let mut last_busy = began;
    while began.elapsed() < timeout && last_busy.elapsed() < DRAIN_QUIET {
        sleep(DRAIN_POLL).await;

        let pid = container.look(|record| record.state.pid);
        let read = move |name| std::fs::read_to_string(format!("/proc/{pid}/net/{name}"));
        let tables =
            blocking(move || Ok(["tcp", "tcp6"].map(|name| read(name).unwrap_or_default())));
        if tables.await.is_ok_and(|tables| serves_connections(&tables.concat())) {
            last_busy = Instant::now();
        }
    }
}

/// Returns whether the lines of `/proc/net/tcp` show a connection that a listening socket has
/// accepted from elsewhere, and has not finished answering.
fn serves_connections(table: &str) -> bool {
    const LISTEN: &str = "0A";
    /// `ESTABLISHED`, `SYN_RECV`, `FIN_WAIT1`, `CLOSE_WAIT` and `LAST_ACK`.
    const OPEN: [&str; 5] = ["01", "03", "04", "08", "09"];

    let sockets = Vec::from_iter(table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (address, port) = fields.next()?.split_once(':')?;
        let (peer, _) = fields.next()?.split_once(':')?;
        // Health checks connect from the container's own address.
        Some((port, fields.next()?, address != peer))
    }));
    let listening = sockets.iter().filter(|(_, state, _)| *state == LISTEN);
    let listening = BTreeSet::from_iter(listening.map(|(port, ..)| port));

    sockets.iter().any(|(port, state, is_remote)| {
        *is_remote && OPEN.contains(state) && listening.contains(port)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_accepted_connections_delay_the_stop() {
        let listener = "0: 00000000:0050 00000000:0000 0A\n";
        for (socket, expected) in [
            ("", false),
            ("1: 020011AC:0050 010011AC:9C40 01", true),
            ("1: 020011AC:0050 010011AC:9C40 08", true),
            // TIME_WAIT, a health check, and the container's connection to its database.
            ("1: 020011AC:0050 010011AC:9C40 06", false),
            ("1: 0100007F:0050 0100007F:9C40 01", false),
            ("1: 020011AC:9C40 030011AC:1538 01", false),
        ] {
            assert_eq!(serves_connections(&format!("{listener}{socket}")), expected, "{socket}");
        }
    }

    #[test]
    fn a_port_of_the_host_is_inherited_where_the_request_allows_it() {
        let any = [0; 4].into();
        let (old, new) = ([10, 0, 0, 2].into(), [10, 0, 0, 3].into());
        let before = Publication {
            host: any,
            host_port: 8080,
            container: old,
            container_port: 80,
            protocol: isopod_network::Protocol::Tcp,
        };
        for (host, host_ports, port, expected) in [
            (any, Some(8080..=8080), "80", true),
            (any, Some(8000..=8100), "81", true),
            (any, None, "80", true),
            (any, None, "81", false),
            (any, Some(8081..=8081), "80", false),
            (any, Some(8080..=8080), "80/udp", false),
            ([127, 0, 0, 1].into(), Some(8080..=8080), "80", false),
        ] {
            let request = PublishRequest {
                addresses: vec![(host, new)],
                host_ports,
                port: port.parse().unwrap(),
            };
            let after = Publication { container: new, container_port: request.port.port, ..before };
            let mut published = vec![before];

            let pairs = inherit(&request, &mut published);
            assert_eq!(pairs, expected.then(|| vec![(before, after)]), "{request:?}");
            assert_eq!(published.is_empty(), expected);
        }
    }
}
