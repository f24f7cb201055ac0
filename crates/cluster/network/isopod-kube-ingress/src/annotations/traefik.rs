//! The annotations under `traefik.ingress.kubernetes.io/`.

use isopod_kube_types::Meta;
use isopod_kube_types::core::Service;
use isopod_proxy::settings::{items, priority, switch};
use isopod_proxy::{SettingError, StickyCookie};

use super::{Annotations, Fault, Settings, TRAEFIK};
use crate::Cluster;

/// The starts of the names that restrict nothing. `service.` belongs on the Service, and those
/// without a dot are Traefik 1's.
const HARMLESS: [&str; 17] = [
    "affinity",
    "app-root",
    "circuit-breaker-expression",
    "error-pages",
    "load-balancer-method",
    "preserve-host",
    "redirect-permanent",
    "router.observability.",
    "router.rulesyntax",
    "router.tls.domains",
    "service-weights",
    "service.nativelb",
    "service.nodeportlb",
    "service.passhostheader",
    "service.servers",
    "service.sticky.",
    "session-cookie-name",
];

pub(super) fn is_harmless(option: &str) -> bool {
    HARMLESS.iter().any(|start| option.starts_with(start))
}

pub(super) fn read_router(
    annotations: &mut Annotations<'_>,
    cluster: &dyn Cluster,
    settings: &mut Settings,
) -> Result<(), Fault> {
    if let Some([has_http, has_https]) =
        annotations.take(TRAEFIK, "router.entrypoints", entry_points)?
    {
        settings.refuses_http |= !has_http;
        settings.refuses_https |= !has_https;
    }
    settings.refuses_http |= annotations.take(TRAEFIK, "router.tls", section)? == Some(true);
    settings.refuses_http |= annotations.take(TRAEFIK, "router.tls.certresolver", Ok)?.is_some();
    // Naming the default options only turns TLS on. Others may ask for client certificates.
    let options = annotations.take(TRAEFIK, "router.tls.options", |name| match name {
        "" | "default" => Ok(()),
        _ => Err(SettingError::Unsupported),
    })?;
    settings.refuses_http |= options.is_some();

    annotations.take(TRAEFIK, "router.priority", priority)?;

    let is_exact = annotations.take(TRAEFIK, "router.pathmatcher", |matcher| match matcher {
        "Path" => Ok(true),
        "PathPrefix" => Ok(false),
        _ => Err(SettingError::invalid(matcher, "Path or PathPrefix")),
    })?;
    settings.matches_exactly = is_exact == Some(true);

    annotations.take_middlewares("router.middlewares", cluster, settings)
}

pub(super) fn read_service(
    annotations: &mut Annotations<'_>,
    service: &Service,
    cluster: &dyn Cluster,
    settings: &mut Settings,
) -> Result<(), Fault> {
    // It is read with the port.
    annotations.take(TRAEFIK, "service.serversscheme", Ok)?;

    let is_sticky = annotations.take_tuning(TRAEFIK, "service.sticky.cookie", settings, section);
    let prefix = format!("{TRAEFIK}service.sticky.cookie.");
    let options = annotations.take_all(&prefix);
    if is_sticky.unwrap_or(!options.is_empty()) {
        let mut cookie = StickyCookie::for_service(&service.key().to_string());
        for (option, value) in options {
            if let Err(error) = cookie.set(&option, value) {
                settings.ignored.push(format!("annotation {prefix}{option} ({error})"));
            }
        }
        settings.sticky = Some(cookie);
    }

    annotations.take_middlewares("service.middlewares", cluster, settings)
}

/// Reads the switch of a group of options, which an empty value turns on.
fn section(value: &str) -> Result<bool, SettingError> {
    if value.is_empty() { Ok(true) } else { switch(value) }
}

/// Returns whether a list names the entry points of HTTP and of HTTPS, as k3s calls them.
fn entry_points(list: &str) -> Result<[bool; 2], SettingError> {
    let named = ["web", "websecure"].map(|known| items(list).any(|name| name == known));
    if named.contains(&true) {
        Ok(named)
    } else {
        Err(SettingError::invalid(list, "web or websecure"))
    }
}
