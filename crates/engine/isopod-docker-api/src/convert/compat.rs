//! Adapts a create request from its API version: later fields are removed or refused, and older
//! ones move to their present place.

use crate::error::{ApiError, ApiResult};
use crate::version::ApiVersion;
use isopod_docker_types::{ContainerCreateRequest, EndpointSettings, HostConfig, Mount};

/// Docker's option key for an interface's sysctls.
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

const fn api(minor: u32) -> ApiVersion {
    ApiVersion::new(1, minor)
}

/// Changes a request to what it means in the newest version; returns what its sender should know.
pub(crate) fn translate(
    request: &mut ContainerCreateRequest,
    version: ApiVersion,
) -> ApiResult<Vec<String>> {
    let host = request.host_config.get_or_insert_default();
    if version == api(40) && !host.capabilities.is_empty() {
        return Err(ApiError::bad_request(
            "the field HostConfig.Capabilities is not supported: use CapAdd and CapDrop",
        ));
    }
    if version < api(25) {
        // Clients of that time remove the container themselves.
        host.auto_remove = false;
    }
    if version < api(40) && host.ipc_mode.is_empty() {
        // The default of the time; these clients expect to be able to join the namespace.
        host.ipc_mode = "shareable".into();
    }
    if version < api(41) && host.cgroupns_mode.is_empty() && !has_unified_cgroups() {
        // These clients know no cgroup namespace, so the engine's default does not apply.
        host.cgroupns_mode = "host".into();
    }
    if version < api(42) {
        host.console_size = [0, 0];
    }
    if version < api(43) {
        host.annotations.clear();
    }
    if version < api(44)
        && let Some(check) = &mut request.config.healthcheck
    {
        check.start_interval = 0;
    }
    for mount in &mut host.mounts {
        translate_mount(mount, version)?;
    }
    translate_endpoints(request, version)?;
    let mut warnings = Vec::new();
    warnings.extend(volume_driver(request.host_config.get_or_insert_default(), version));
    if version >= api(44) && !request.config.mac_address.is_empty() {
        warnings.push(
            "The container-wide MacAddress field is now deprecated. It should be specified in EndpointsConfig instead."
                .into(),
        );
    }
    warnings.extend(interface_sysctls(request, version)?);
    Ok(warnings)
}

fn has_unified_cgroups() -> bool {
    std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

fn translate_mount(mount: &mut Mount, version: ApiVersion) -> ApiResult<()> {
    if version < api(42) {
        // Not looked at then, so that clients left them in.
        if mount.kind != "volume" {
            mount.volume_options = None;
        }
        if mount.kind != "tmpfs" {
            mount.tmpfs_options = None;
        }
        if let Some(options) = &mut mount.bind_options {
            options.create_mountpoint = false;
            options.non_recursive &= version >= api(40);
        }
    }
    let bind = mount.bind_options.as_ref();
    let subpath = mount.volume_options.as_ref().is_some_and(|options| !options.subpath.is_empty());
    let newer = [
        (
            bind.is_some_and(|options| options.read_only_force_recursive),
            44,
            "BindOptions.ReadOnlyForceRecursive",
        ),
        (subpath, 45, "VolumeOptions.Subpath"),
        (mount.kind == "image", 48, "Mount type \"Image\""),
    ];
    match newer.into_iter().find(|(asked, since, _)| *asked && version < api(*since)) {
        Some((_, since, what)) => {
            Err(ApiError::bad_request(format!("{what} needs API v1.{since} or newer")))
        }
        None => Ok(()),
    }
}

fn translate_endpoints(request: &mut ContainerCreateRequest, version: ApiVersion) -> ApiResult<()> {
    let Some(networks) = &mut request.networking_config else { return Ok(()) };
    if version < api(44) && networks.endpoints_config.len() > 1 {
        let names: Vec<&str> = networks.endpoints_config.keys().map(String::as_str).collect();
        return Err(ApiError::bad_request(format!(
            "Container cannot be created with multiple network endpoints: {}",
            names.join(", ")
        )));
    }
    if version < api(48) {
        for settings in networks.endpoints_config.values_mut().flatten() {
            settings.gw_priority = 0;
        }
    }
    Ok(())
}

/// The driver for all volumes is not that of the volumes in `Mounts`.
fn volume_driver(host: &HostConfig, version: ApiVersion) -> Option<String> {
    let unnamed = |mount: &Mount| {
        let driver =
            mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
        mount.kind == "volume" && driver.is_none_or(|driver| driver.name.is_empty())
    };
    (version >= api(48) && !host.volume_driver.is_empty() && host.mounts.iter().any(unnamed)).then(
        || {
            "WARNING: the container-wide volume-driver configuration is ignored for volumes specified via 'mount'. Use '--mount type=volume,volume-driver=...' instead"
                .into()
        },
    )
}

/// Settings of interfaces cannot be made before there are interfaces: since 1.46 they are options
/// of a container in a network, and before, those of `eth0` were meant for its first network.
fn interface_sysctls(
    request: &mut ContainerCreateRequest,
    version: ApiVersion,
) -> ApiResult<Option<String>> {
    let host = request.host_config.get_or_insert_default();
    if matches!(host.network_mode.as_str(), "host" | "none")
        || host.network_mode.starts_with("container:")
    {
        return Ok(None);
    }
    let mut names = Vec::new();
    let mut settings = Vec::new();
    for (name, value) in &host.sysctls {
        let parts: Vec<&str> = name.splitn(5, '.').collect();
        let ["net", family, kind, interface, setting] = parts[..] else { continue };
        if !interface.starts_with("eth") {
            continue;
        }
        if version > api(47) {
            return Err(ApiError::bad_request(format!(
                "interface specific sysctl setting \"{name}\" must be supplied using driver option '{SYSCTLS}'"
            )));
        }
        if interface != "eth0" {
            return Err(ApiError::bad_request(format!(
                "unable to determine network endpoint for sysctl {name}, use driver option '{SYSCTLS}' to set per-interface sysctls"
            )));
        }
        names.push(name.clone());
        settings.push(format!("net.{family}.{kind}.IFNAME.{setting}={value}"));
    }
    if names.is_empty() {
        return Ok(None);
    }
    host.sysctls.retain(|name, _| !names.contains(name));
    let network = match host.network_mode.as_str() {
        "" => "default".to_owned(),
        name => name.to_owned(),
    };
    let endpoints = &mut request.networking_config.get_or_insert_default().endpoints_config;
    let name = endpoints.keys().next().cloned().unwrap_or(network);
    let endpoint: &mut EndpointSettings =
        endpoints.entry(name).or_default().get_or_insert_default();
    let moved = settings.join(",");
    let warning =
        format!("Migrated sysctl {:?} to DriverOpts{{{SYSCTLS:?}:{moved:?}}}.", names.join(","));
    // What is said of the interface itself wins.
    let own = endpoint.driver_opts.remove(SYSCTLS).map(|own| format!(",{own}")).unwrap_or_default();
    endpoint.driver_opts.insert(SYSCTLS.to_owned(), moved + &own);
    Ok(Some(warning))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(minor: u32, body: &str) -> Result<(ContainerCreateRequest, Vec<String>), String> {
        let mut request = serde_json::from_str(body).expect("a request");
        let warnings = translate(&mut request, api(minor)).map_err(|error| error.message)?;
        Ok((request, warnings))
    }

    #[test]
    fn later_fields_are_refused_or_left_out() {
        for (minor, body, part) in [
            (40, r#"{"HostConfig":{"Capabilities":["CAP_CHOWN"]}}"#, "CapAdd"),
            (43, r#"{"NetworkingConfig":{"EndpointsConfig":{"a":{},"b":{}}}}"#, "a, b"),
            (
                44,
                r#"{"HostConfig":{"Mounts":[{"Type":"volume","VolumeOptions":{"Subpath":"x"}}]}}"#,
                "v1.45",
            ),
            (47, r#"{"HostConfig":{"Mounts":[{"Type":"image"}]}}"#, "v1.48"),
            (48, r#"{"HostConfig":{"Sysctls":{"net.ipv4.conf.eth0.x":"1"}}}"#, SYSCTLS),
            (47, r#"{"HostConfig":{"Sysctls":{"net.ipv4.conf.eth1.x":"1"}}}"#, "eth1"),
        ] {
            let message = check(minor, body).expect_err(body);
            assert!(message.contains(part), "{message}");
        }
        let body = r#"{"Healthcheck":{"StartInterval":5},"HostConfig":{"Annotations":{"a":"b"}}}"#;
        let old = check(42, body).expect("valid").0;
        assert!(old.host_config.expect("set").annotations.is_empty());
        assert_eq!(old.config.healthcheck.expect("set").start_interval, 0);
        let new = check(51, body).expect("valid").0;
        assert_eq!(new.config.healthcheck.expect("set").start_interval, 5);
    }

    #[test]
    fn settings_of_the_first_interface_move() {
        let body =
            r#"{"HostConfig":{"NetworkMode":"n","Sysctls":{"net.ipv4.conf.eth0.x":"1","a":"b"}}}"#;
        let (request, warnings) = check(45, body).expect("valid");
        assert_eq!(request.host_config.expect("set").sysctls.len(), 1);
        let endpoints = request.networking_config.expect("made").endpoints_config;
        let options = &endpoints["n"].as_ref().expect("made").driver_opts;
        assert_eq!(options[SYSCTLS], "net.ipv4.conf.IFNAME.x=1");
        assert!(
            warnings[0].starts_with("Migrated sysctl \"net.ipv4.conf.eth0.x\""),
            "{warnings:?}"
        );
    }
}
