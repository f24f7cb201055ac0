//! The provisioners that work over SSH. They run OpenSSH's client, with one shared connection.

use std::fs;
use std::io::{Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use isopod_infra_values::Value;

use crate::Failure;
use crate::provisioners::{Output, stream};

/// The supported arguments of a `connection` block. Any other is refused when it is decoded.
pub(crate) const ARGUMENTS: [&str; 16] = [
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
    "bastion_private_key",
    "bastion_host_key",
];
const RETRY: Duration = Duration::from_secs(1);

struct Connection<'a> {
    settings: &'a Value,
    directory: tempfile::TempDir,
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}

impl<'a> Connection<'a> {
    fn open(settings: &'a Value, output: Output<'_>) -> Result<Self, Failure> {
        if settings.is_null() {
            return Err("This provisioner needs a connection block.".into());
        }
        let directory = tempfile::Builder::new()
            .prefix("isopod-ssh-")
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir()?;
        let connection = Self { settings, directory };
        if connection.setting("type").is_some_and(|kind| kind != "ssh") {
            return Err("isopod supports only connections of type ssh, not winrm.".into());
        }
        let mut config = connection.host_entry("target", "")?;
        if connection.setting("bastion_host").is_some() {
            config +=
                &format!("ProxyJump bastion\n{}", connection.host_entry("bastion", "bastion_")?);
        }
        connection.write("config", &config, 0o600)?;
        connection.write(
            "askpass",
            "#!/bin/sh\nprintf '%s\\n' \"$ISOPOD_SSH_PASSWORD\"\n",
            0o700,
        )?;
        let timeout = connection.setting("timeout").unwrap_or("5m");
        let nanoseconds = isopod_base::units::parse_duration(timeout)
            .map_err(|_| format!("The timeout \"{timeout}\" is not a duration."))?;
        let deadline = Instant::now() + nanoseconds;
        output(&format!(
            "Connecting to remote host {} via SSH...",
            connection.setting("host").unwrap_or_default()
        ));
        loop {
            let attempt = connection
                .command("true")
                .stdout(Stdio::null())
                .stderr(fs::File::create(connection.directory.path().join("log"))?)
                .status()
                .map_err(|error| {
                    format!("Cannot run ssh, which remote provisioners need: {error}")
                })?;
            if attempt.success() {
                output("Connected!");
                return Ok(connection);
            }
            let reason = fs::read_to_string(connection.directory.path().join("log"))?;
            if Instant::now() > deadline || reason.contains("Host key verification failed") {
                return Err(format!("Cannot connect: {}", reason.trim()).into());
            }
            std::thread::sleep(RETRY);
        }
    }

    fn setting(&self, name: &str) -> Option<&'a str> {
        self.settings.get(name).as_str().filter(|text| !text.is_empty())
    }

    fn write(&self, name: &str, text: &str, mode: u32) -> Result<String, Failure> {
        let path = self.directory.path().join(name);
        writeln!(
            fs::File::options().write(true).create_new(true).mode(mode).open(&path)?,
            "{}",
            text.trim()
        )?;
        Ok(format!("\"{}\"", path.display()))
    }

    /// Returns a `Host` section of an ssh configuration. A bastion inherits the target's user and key.
    fn host_entry(&self, alias: &str, prefix: &str) -> Result<String, Failure> {
        let own = |name: &str| self.setting(&format!("{prefix}{name}"));
        let inherited = |name: &str| own(name).or(self.setting(name));
        let (host, port, user) = (
            own("host").unwrap_or_default(),
            inherited("port").unwrap_or("22"),
            inherited("user").unwrap_or("root"),
        );
        if [host, port, user].iter().any(|text| {
            text.is_empty() || text.contains(|c: char| c.is_whitespace() || "\"'%".contains(c))
        }) {
            return Err("The host, port and user must each be one word.".into());
        }
        // As in OpenTofu, the server's key is checked only if host_key is given.
        let known_hosts = self.write(
            &format!("{alias}.known"),
            &own("host_key").map(|key| format!("{alias} {key}")).unwrap_or_default(),
            0o600,
        )?;
        let checking = if own("host_key").is_some() { "yes" } else { "no" };
        let mut entry = format!(
            "Host {alias}\nHostName {host}\nPort {port}\nUser {user}\nHostKeyAlias \
             {alias}\nUserKnownHostsFile {known_hosts}\nStrictHostKeyChecking \
             {checking}\nLogLevel ERROR\nConnectTimeout 15\nServerAliveInterval \
             15\nNumberOfPasswordPrompts 1\n"
        );
        entry += &format!(
            "ControlMaster auto\nControlPersist 30\nControlPath \"{}/{alias}.socket\"\n",
            self.directory.path().display()
        );
        entry += &format!(
            "IdentityFile {}\n",
            inherited("private_key").map_or(Ok("none".into()), |key| self.write(
                &format!("{alias}.key"),
                key,
                0o600
            ))?
        );
        if let Some(certificate) = own("certificate") {
            entry +=
                &format!("CertificateFile {}\n", self.write("certificate", certificate, 0o600)?);
        }
        if self.setting("agent") == Some("false") {
            entry += "IdentityAgent none\n";
        }
        Ok(entry)
    }

    fn client(&self) -> Command {
        let mut command = Command::new("ssh");
        command.arg("-F").arg(self.directory.path().join("config")).stdin(Stdio::null());
        command
            .env("SSH_ASKPASS", self.directory.path().join("askpass"))
            .env("SSH_ASKPASS_REQUIRE", "force")
            .env("ISOPOD_SSH_PASSWORD", self.setting("password").unwrap_or_default());
        command
    }

    fn command(&self, remote: &str) -> Command {
        let mut command = self.client();
        command.args(["target", remote]);
        command
    }

    /// Runs a remote command with `bytes` as its input.
    fn feed(&self, remote: &str, bytes: &[u8]) -> Result<(), Failure> {
        let mut input = tempfile::tempfile()?;
        input.write_all(bytes)?;
        input.rewind()?;
        let mut command = self.command(remote);
        command.stdin(input);
        stream(command, &|_| {})
    }

    fn upload(&self, source: &Path, destination: &str) -> Result<(), Failure> {
        let target = quoted(destination);
        if !source.is_dir() {
            return self.feed(
                &format!("cat > {target}"),
                &fs::read(source)
                    .map_err(|error| format!("Cannot read {}: {error}", source.display()))?,
            );
        }
        self.feed(&format!("mkdir -p {target}"), &[])?;
        fs::read_dir(source)?.try_for_each(|entry| {
            let entry = entry?;
            self.upload(
                &entry.path(),
                &format!("{destination}/{}", entry.file_name().to_string_lossy()),
            )
        })
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        for alias in ["target", "bastion"] {
            self.client().args(["-O", "exit", alias]).stderr(Stdio::null()).status().ok();
        }
    }
}

pub(crate) fn remote_exec(
    config: &Value,
    settings: &Value,
    output: Output<'_>,
) -> Result<(), Failure> {
    if config.children().filter(|value| !value.is_null()).count() != 1 {
        return Err("Exactly one of inline, script and scripts must be set.".into());
    }
    let files =
        config.get("scripts").children().chain([config.get("script")]).filter_map(Value::as_str);
    let mut scripts = files
        .map(|path| fs::read(path).map_err(|error| format!("Cannot read {path}: {error}")))
        .collect::<Result<Vec<_>, _>>()?;
    scripts.extend(config.get("inline").items().map(|lines| {
        lines
            .iter()
            .filter_map(Value::as_str)
            .flat_map(|line| [line, "\n"])
            .collect::<String>()
            .into_bytes()
    }));
    let connection = Connection::open(settings, output)?;
    for script in scripts {
        let path = quoted(
            &connection
                .setting("script_path")
                .unwrap_or("/tmp/terraform_%RAND%.sh")
                .replace("%RAND%", &isopod_base::id::full()[..12]),
        );
        connection.feed(
            &format!("umask 077 && cat > {path} && chmod 700 {path}"),
            &[if script.starts_with(b"#!") { &b""[..] } else { b"#!/bin/sh\n" }, &script].concat(),
        )?;
        stream(
            connection.command(&format!("{path}; status=$?; rm -f {path}; exit $status")),
            output,
        )?;
    }
    Ok(())
}

pub(crate) fn file(config: &Value, settings: &Value, output: Output<'_>) -> Result<(), Failure> {
    let destination = config.get("destination").as_str().unwrap_or_default();
    let destination = destination.strip_prefix("~/").unwrap_or(destination);
    match (config.get("source").as_str(), config.get("content").as_str()) {
        (None, Some(content)) => Connection::open(settings, output)?
            .feed(&format!("cat > {}", quoted(destination)), content.as_bytes()),
        (Some(source), None) => {
            // A directory goes into the destination, unless a final slash says that its contents do.
            let name = Path::new(source)
                .file_name()
                .filter(|_| Path::new(source).is_dir() && !source.ends_with('/'));
            Connection::open(settings, output)?.upload(
                Path::new(source),
                &name.map_or(destination.into(), |name| {
                    format!("{destination}/{}", name.to_string_lossy())
                }),
            )
        }
        _ => Err("Exactly one of source and content must be set.".into()),
    }
}
