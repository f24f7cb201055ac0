//! The traffic counters of a network namespace, from `/proc/PID/net/dev`.

/// The counters of one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) bytes: u64,
    pub(super) packets: u64,
    pub(super) errors: u64,
    pub(super) dropped: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) received: Traffic,
    pub(super) sent: Traffic,
}

/// Returns the interfaces in the namespace of a process.
pub(super) fn of_process(pid: i32) -> Option<Vec<Interface>> {
    Some(parse(&std::fs::read_to_string(format!("/proc/{pid}/net/dev")).ok()?))
}

/// Returns the node's interfaces, without the host's end of each container's link.
pub(super) fn of_node() -> Vec<Interface> {
    let mut interfaces = of_process(std::process::id().cast_signed()).unwrap_or_default();
    interfaces.retain(|interface| !interface.name.starts_with("veth"));
    interfaces
}

/// Parses the table. Each line has eight columns for receiving, then eight for sending.
fn parse(table: &str) -> Vec<Interface> {
    let interface = |line: &str| {
        let (name, columns) = line.rsplit_once(':')?;
        let columns = Vec::from_iter(columns.split_whitespace().map_while(|it| it.parse().ok()));
        let traffic = |start: usize| {
            let [bytes, packets, errors, dropped] = *columns.get(start..)?.first_chunk()?;
            Some(Traffic { bytes, packets, errors, dropped })
        };
        Some(Interface { name: name.trim().to_owned(), received: traffic(0)?, sent: traffic(8)? })
    };
    table.lines().filter_map(interface).filter(|interface| interface.name != "lo").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_read_by_column_without_loopback() {
        let table = "Inter-|   Receive |  Transmit\n face |bytes packets|bytes\n\
                     lo: 9 9 0 0 0 0 0 0 9 9 0 0 0 0 0 0\n\
                     eth0:123456789012 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\n\
                     short: 1 2 3\n";
        let received = Traffic { bytes: 123_456_789_012, packets: 2, errors: 3, dropped: 4 };
        let sent = Traffic { bytes: 5, packets: 6, errors: 7, dropped: 8 };
        assert_eq!(parse(table), [Interface { name: "eth0".into(), received, sent }]);
    }
}
