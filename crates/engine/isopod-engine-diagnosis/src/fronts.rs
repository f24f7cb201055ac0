//! Follows a failed request from a front, such as nginx, to the containers behind it. No IO.

use std::path::Path;

use isopod_diagnosis::{Cause, unreachable_addresses};

use crate::addresses::has_peer;
use crate::container::Container;
use crate::dependencies;

/// A container on the way of a request.
pub(crate) struct Stop<'a> {
    pub(crate) container: &'a Container,
    /// The container that passes the request to it.
    pub(crate) caller: Option<&'a Container>,
}

/// Returns `first` and the containers of its project that it calls, directly or not, nearest first.
pub(crate) fn path<'a>(first: &'a Container, all: &'a [Container]) -> Vec<Stop<'a>> {
    let members = all.iter().filter(|it| it.project().is_some() && it.project() == first.project());

    let mut stops = vec![Stop { container: first, caller: None }];
    let mut next = 0;
    while let Some(caller) = stops.get(next).map(|stop| stop.container) {
        for container in members.clone().filter(|it| !it.is_one_off() && calls(caller, it, all)) {
            if stops.iter().all(|stop| stop.container.inspect.id != container.inspect.id) {
                stops.push(Stop { container, caller: Some(caller) });
            }
        }
        next += 1;
    }
    stops
}

/// Returns whether a container's settings, dependencies, log or connections lead to another.
fn calls(caller: &Container, server: &Container, all: &[Container]) -> bool {
    let failed = unreachable_addresses(&caller.site_log.lines);
    // A connection does not say who has opened it, but a worker has no socket to accept one.
    let listens = server.seen.listeners.as_ref().is_some_and(|it| !it.0.is_empty());

    let mut culprits = dependencies::failed(caller, all).into_iter().filter_map(|(_, it)| it);

    caller.references().iter().any(|it| server.answers(caller, &it.host))
        || culprits.any(|it| it.inspect.id == server.inspect.id)
        || server.addresses().any(|address| failed.iter().any(|(it, _)| *it == address))
        || listens && (has_peer(caller, server) || has_peer(server, caller))
}

/// Explains why a container's connections were not accepted while its site failed. A front has its
/// upstream in a file, so only its log tells where it connects.
pub(crate) fn upstream_cause(front: &Container, all: &[Container]) -> Option<Cause> {
    closed_port(front, all).or_else(|| missing_socket(front)).or_else(|| ended_upstream(front, all))
}

/// An exit with 0 is no fault in itself, since a migration ends so too.
fn ended_upstream(front: &Container, all: &[Container]) -> Option<Cause> {
    let (address, _) = *unreachable_addresses(&front.site_log.lines).first()?;
    let is_held = all.iter().any(|it| it.is_running() && it.addresses().any(|own| own == address));
    if is_held || !dependencies::failed(front, all).is_empty() {
        return None;
    }

    let server = dependencies::finished(front, all)?;
    Some(Cause::new(
        format!(
            "it cannot reach {address}, and {}, on which it depends, has exited with code 0",
            server.host_name()
        ),
        format!(
            "If that was stopped, run `isopod start {}`. Otherwise make its command a server that stays \
             in the foreground: a shell or an interpreter without input ends at once.",
            server.name()
        ),
    ))
}

fn closed_port(front: &Container, all: &[Container]) -> Option<Cause> {
    unreachable_addresses(&front.site_log.lines).into_iter().find_map(|(address, port)| {
        let server =
            all.iter().find(|it| it.is_running() && it.addresses().any(|own| own == address))?;
        let (port, sockets) = (port?, server.seen.listeners.as_ref()?);
        let complaint = sockets.complaint(server.name(), port)?;

        Some(Cause::new(
            format!("it connects to {}:{port}, but {complaint}", server.host_name()),
            sockets.advice(port, "the upstream's port in its configuration"),
        ))
    })
}

fn missing_socket(front: &Container) -> Option<Cause> {
    let socket = front.site_log.lines.iter().rev().find_map(|line| {
        Some(line.split_once("connect() to unix:")?.1.split_once(" failed (2: ")?.0)
    })?;

    let mut mounts = front.inspect.mounts.iter();
    let advice = match mounts.any(|mount| Path::new(socket).starts_with(&mount.destination)) {
        true => {
            "Check that the program behind it runs, has the same mount, and binds that very path."
        }
        false => {
            "Each container has its own files. Let the program listen on 0.0.0.0 and pass requests to \
             its service's name and port, or mount one volume at the socket's directory in both."
        }
    };
    Some(Cause::new(
        format!("it passes requests to the socket {socket}, which does not exist in it"),
        advice,
    ))
}
