//! The `[Socket]` section of systemd.socket(5), for sockets that one service accepts from.

use isopod_init_config::socket::{Address, MAX_ADDRESSES, SocketKind, SocketUnit};
use isopod_init_config::{Command, HealthCheck, Probe, Unit};

use crate::error::{KeyError, UnitError};
use crate::values::boolean;

/// Keys that only tune a socket. Any other might limit who can connect.
const TUNING_KEYS: &str = "Backlog DeferAcceptSec KeepAlive KeepAliveIntervalSec KeepAliveProbes \
    KeepAliveTimeSec NoDelay Priority ReceiveBuffer RemoveOnStop ReusePort SendBuffer \
    TriggerLimitBurst TriggerLimitIntervalSec";

/// The host's own services, which would fail with a passed TCP socket or a taken port.
const SELF_BINDING: [(&str, &str); 2] = [
    ("docker.service", "set hosts in /etc/isopod/daemon.json"),
    ("sshd.service", "set Port in /etc/ssh/sshd_config.d"),
];

/// Applies a key, and returns whether it is supported. After an error the unit must not run.
pub(crate) fn assign(socket: &mut SocketUnit, key: &str, value: &str) -> Result<bool, KeyError> {
    let text = || Some(value.to_owned()).filter(|value| !value.is_empty());
    match key {
        _ if key.starts_with("Listen") && value.is_empty() => socket.listen.clear(),
        "ListenStream" => socket.listen.push((SocketKind::Stream, address(value)?)),
        "ListenDatagram" => socket.listen.push((SocketKind::Datagram, address(value)?)),
        "Accept" if boolean(value)? => return Err(KeyError::SocketAccept),
        "Accept" => {}
        "Service" if value.ends_with(".service") && !value.contains('/') => {
            socket.service = value.into();
        }
        "FileDescriptorName" if !value.contains(':') => socket.descriptor_name = text(),
        "SocketUser" => socket.user = text(),
        "SocketGroup" => socket.group = text(),
        "SocketMode" => {
            let mode = u32::from_str_radix(value, 8).ok().filter(|&mode| mode <= 0o777);
            socket.mode = Some(mode.ok_or(KeyError::SocketMode)?);
        }
        "BindIPv6Only" if matches!(value, "default" | "both" | "ipv6-only") => {
            socket.ipv6_only = value == "ipv6-only";
        }
        "FreeBind" => socket.free_bind = boolean(value)?,
        _ if TUNING_KEYS.split(' ').any(|known| known == key) => return Ok(false),
        _ => return Err(KeyError::UnsupportedKey),
    }
    Ok(true)
}

/// Makes `unit` hold the sockets, and returns the name of the service that it activates.
pub(crate) fn finish(mut socket: SocketUnit, unit: &mut Unit) -> Result<String, UnitError> {
    if !(1..=MAX_ADDRESSES).contains(&socket.listen.len()) {
        return Err(UnitError::ListenerCount);
    }

    socket.name.clone_from(&unit.name);
    if socket.service.is_empty() {
        socket.service = format!("{}.service", unit.name.trim_end_matches(".socket"));
    }
    if let Some(&(service, hint)) = SELF_BINDING.iter().find(|(name, _)| *name == socket.service) {
        return Err(UnitError::SelfBinding { service, hint });
    }

    let handover = socket.handover_path();
    unit.start = vec![socket.command()];
    unit.stop_post = vec![Command::new(["rm", "-f", &handover.to_string_lossy()])];
    unit.health = Some(HealthCheck::new(Probe::Path(handover)));
    unit.before.push(socket.service.clone());
    Ok(socket.service)
}

fn address(text: &str) -> Result<Address, KeyError> {
    if text.starts_with('/') {
        return Ok(Address::Path(text.into()));
    }
    let address = text.parse().map(Address::Port).or_else(|_| text.parse().map(Address::Inet));
    address.map_err(|_| KeyError::SocketAddress)
}
