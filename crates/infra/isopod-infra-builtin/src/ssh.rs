//! The provisioners that work over SSH.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::{Duration, Instant};

use isopod_infra_values::Value;
use isopod_ssh::{Session, Target, quote};

use crate::BuiltinError;
use crate::provisioners::{Lines, Output};

/// The supported arguments of a `connection` block. Any other is refused when it is decoded.
pub(crate) const ARGUMENTS: [&str; 18] = [
    "type",
    "host",
    "port",
    "user",
    "password",
    "private_key",
    "certificate",
    "host_key",
    "agent",
    "timeout",
    "script_path",
    "bastion_host",
    "bastion_port",
    "bastion_user",
    "bastion_password",
    "bastion_private_key",
    "bastion_certificate",
    "bastion_host_key",
];
const RETRY: Duration = Duration::from_secs(1);

fn setting<'a>(settings: &'a Value, name: &str) -> Option<&'a str> {
    settings.get(name).as_str().filter(|text| !text.is_empty())
}

/// Reads the settings whose names begin with `prefix`. A bastion inherits the target's credentials.
fn target(settings: &Value, prefix: &str) -> Result<Target, BuiltinError> {
    let own = |name: &str| setting(settings, &format!("{prefix}{name}"));
    let inherited = |name: &str| own(name).or(setting(settings, name));
    let host = own("host")
        .ok_or(BuiltinError::InvalidArgument("The host of a connection cannot be empty."))?;
    let port = inherited("port").unwrap_or("22");
    let port = port.parse().map_err(|_| BuiltinError::SshPort(port.to_string()))?;
    Ok(Target {
        private_keys: inherited("private_key").into_iter().map(str::to_owned).collect(),
        certificate: inherited("certificate").map(str::to_owned),
        password: inherited("password").map(str::to_owned),
        uses_agent: setting(settings, "agent") != Some("false"),
        // As in OpenTofu, the server's key is checked only if host_key is given.
        host_key: own("host_key").map(str::to_owned),
        ..Target::new(host, port, inherited("user").unwrap_or("root"))
    })
}

/// Connects, and tries again until the timeout while the machine may still be booting.
fn connect(settings: &Value, output: Output<'_>) -> Result<Session, BuiltinError> {
    if settings.is_null() {
        return Err(BuiltinError::InvalidArgument("This provisioner needs a connection block."));
    }
    if setting(settings, "type").is_some_and(|kind| kind != "ssh") {
        return Err(BuiltinError::Unsupported(
            "isopod supports only connections of type ssh, not winrm.",
        ));
    }
    let bastion = setting(settings, "bastion_host").map(|_| target(settings, "bastion_"));
    let target = Target { bastion: bastion.transpose()?.map(Box::new), ..target(settings, "")? };
    let timeout = setting(settings, "timeout").unwrap_or("5m");
    let timeout = isopod_base::units::parse_duration(timeout)
        .map_err(|_| BuiltinError::SshTimeout(timeout.to_string()))?;
    let began = Instant::now();
    output(&format!("Connecting to remote host {} via SSH...", target.host));
    loop {
        match Session::connect(&target) {
            Err(error) if error.is_transient() && began.elapsed() < timeout => {
                std::thread::sleep(RETRY)
            }
            session => return Ok(session.inspect(|_| output("Connected!"))?),
        }
    }
}

pub(crate) fn remote_exec(
    config: &Value,
    settings: &Value,
    output: Output<'_>,
) -> Result<(), BuiltinError> {
    if config.children().filter(|value| !value.is_null()).count() != 1 {
        return Err(BuiltinError::InvalidArgument(
            "Exactly one of inline, script and scripts must be set.",
        ));
    }
    let files =
        config.get("scripts").children().chain([config.get("script")]).filter_map(Value::as_str);
    let mut scripts = files
        .map(|path| {
            fs::read(path)
                .map_err(|cause| BuiltinError::Unreadable { path: path.to_string(), cause })
        })
        .collect::<Result<Vec<_>, _>>()?;
    scripts.extend(config.get("inline").items().map(|lines| {
        lines
            .iter()
            .filter_map(Value::as_str)
            .flat_map(|line| [line, "\n"])
            .collect::<String>()
            .into_bytes()
    }));
    let session = connect(settings, output)?;
    let pattern = setting(settings, "script_path").unwrap_or("/tmp/terraform_%RAND%.sh");
    for script in scripts {
        let path = quote(&pattern.replace("%RAND%", &isopod_base::id::full()[..12]));
        let interpreter: &[u8] = if script.starts_with(b"#!") { b"" } else { b"#!/bin/sh\n" };
        let command = format!(
            "(umask 077 && cat > {path} && chmod 700 {path}) && {path}; status=$?; rm -f {path}; exit $status"
        );
        let mut lines = Lines::new(output);
        let status =
            session.run(&command, &mut interpreter.chain(&script[..]), &mut |_, bytes| {
                lines.push(bytes)
            })?;
        lines.finish((status != 0).then(|| format!("exit status {status}")))?;
    }
    Ok(())
}

pub(crate) fn file(
    config: &Value,
    settings: &Value,
    output: Output<'_>,
) -> Result<(), BuiltinError> {
    let destination = config.get("destination").as_str().unwrap_or_default();
    match (config.get("source").as_str(), config.get("content").as_str()) {
        (None, Some(content)) => {
            Ok(connect(settings, output)?.write_file(destination, &mut content.as_bytes())?)
        }
        (Some(source), None) => {
            // A directory goes into the destination, unless a final slash says that its contents do.
            let path = Path::new(source);
            let name = path.file_name().filter(|_| path.is_dir() && !source.ends_with('/'));
            let destination =
                name.map_or(destination.into(), |name| format!("{destination}/{}", name.display()));
            Ok(connect(settings, output)?.upload(path, &destination)?)
        }
        _ => Err(BuiltinError::InvalidArgument("Exactly one of source and content must be set.")),
    }
}
