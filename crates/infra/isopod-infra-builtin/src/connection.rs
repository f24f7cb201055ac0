//! The `connection` block: its arguments, and logging in with them.
//!
//! Defaults and retries are those of OpenTofu's `communicator/ssh/provisioner.go`.

use std::time::{Duration, Instant};

use isopod_infra_values::Value;
use isopod_ssh::{ConnectOptions, Proxy, Session, Target};

use crate::BuiltinError;
use crate::provisioners::Output;

/// The arguments of a connection of type `ssh`.
pub(crate) const SSH_ARGUMENTS: [&str; 25] = [
    "type",
    "host",
    "port",
    "user",
    "password",
    "private_key",
    "certificate",
    "host_key",
    "agent",
    "agent_identity",
    "timeout",
    "script_path",
    "target_platform",
    "bastion_host",
    "bastion_port",
    "bastion_user",
    "bastion_password",
    "bastion_private_key",
    "bastion_certificate",
    "bastion_host_key",
    "proxy_scheme",
    "proxy_host",
    "proxy_port",
    "proxy_user_name",
    "proxy_user_password",
];
/// The arguments that only WinRM reads. Modules set them whatever the type is.
pub(crate) const WINRM_ARGUMENTS: [&str; 4] = ["https", "insecure", "cacert", "use_ntlm"];

const SSH_PORT: u16 = 22;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const RETRY: Duration = Duration::from_secs(1);
/// OpenSSH penalises an address whose logins keep failing.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(5);

pub(crate) struct Connection {
    target: Target,
    options: ConnectOptions,
    /// The limit for all attempts to log in.
    timeout: Duration,
    /// The remote path of scripts, in which `%RAND%` stands for a random number.
    script_path: String,
}

/// The decoded block. An argument that is null, empty or not yet known counts as absent.
#[derive(Clone, Copy)]
struct Arguments<'a>(&'a Value);

impl Connection {
    /// Reads a block, and fails on anything in it that cannot be honoured.
    pub(crate) fn parse(block: &Value) -> Result<Self, BuiltinError> {
        if block.is_null() {
            return Err(BuiltinError::InvalidArgument(
                "This provisioner needs a connection block.",
            ));
        }
        let arguments = Arguments(block);
        arguments.require_one_of("type", &["ssh"])?;
        arguments.require_one_of("target_platform", &["unix"])?;
        arguments.require_one_of("agent", &["true", "false"])?;

        let mut target = arguments.target("")?;
        if arguments.text("bastion_host").is_some() {
            target.bastion = Some(Box::new(arguments.target("bastion_")?));
        }

        let options = ConnectOptions {
            agent_identity: arguments.text("agent_identity").map(str::to_owned),
            proxy: arguments.proxy()?,
        };

        let script_path =
            arguments.text("script_path").unwrap_or("/tmp/terraform_%RAND%.sh").into();
        let timeout = arguments.timeout().flatten().unwrap_or(DEFAULT_TIMEOUT);
        Ok(Self { target, options, timeout, script_path })
    }

    /// Describes the arguments of a block that have no effect, here as in OpenTofu.
    pub(crate) fn ignored_arguments(block: &Value) -> Vec<String> {
        let arguments = Arguments(block);
        let is_set = |name: &&&str| arguments.text(name).is_some_and(|text| text != "false");
        let unused = WINRM_ARGUMENTS.iter().filter(is_set);
        let mut notes = Vec::from_iter(unused.map(|name| format!("Only WinRM reads {name}.")));

        if arguments.timeout() == Some(None) {
            notes.push("The timeout is not a duration such as \"90s\", so it is 5 minutes.".into());
        }
        notes
    }

    /// Returns a new remote path for a script.
    pub(crate) fn script_path(&self) -> String {
        let number = u32::from_le_bytes(isopod_base::id::random_bytes()) >> 1;
        self.script_path.replace("%RAND%", &number.to_string())
    }

    /// Logs in, and tries again until the timeout while the machine may still be booting.
    pub(crate) fn open(&self, output: Output<'_>) -> Result<Session, BuiltinError> {
        if self.target.host.is_empty() {
            return Err(BuiltinError::InvalidArgument("The host of a connection cannot be empty."));
        }
        output(&format!("Connecting to remote host {} via SSH...", self.target.host));

        let started = Instant::now();
        let mut target = self.target.clone();
        let session = loop {
            // An attempt ends with the timeout, but always gets the time for a handshake.
            let left = self.timeout.saturating_sub(started.elapsed()).max(RETRY_AFTER_REFUSAL);
            target.timeout = target.timeout.min(left);
            target.bastion.iter_mut().for_each(|bastion| bastion.timeout = target.timeout);

            let error = match Session::connect_with(&target, &self.options) {
                Ok(session) => break session,
                Err(error) => error,
            };
            let pause = match error {
                // cloud-init installs the keys of the host and the user after the server has started.
                isopod_ssh::Error::HostKey(_) | isopod_ssh::Error::Authentication(_) => {
                    (started.elapsed() / 4).clamp(RETRY, RETRY_AFTER_REFUSAL)
                }
                _ if error.is_transient() => RETRY,
                _ => return Err(error.into()),
            };
            if started.elapsed() + pause > self.timeout {
                return Err(BuiltinError::SshTimeout(error));
            }
            std::thread::sleep(pause);
        };

        if let Some(socket) = std::env::var_os("SSH_AUTH_SOCK").filter(|_| target.uses_agent) {
            session.forward_agent(socket.into());
        }
        output("Connected!");
        Ok(session)
    }
}

impl<'a> Arguments<'a> {
    fn text(self, name: &str) -> Option<&'a str> {
        self.0.get(name).as_str().filter(|text| !text.is_empty())
    }

    fn require_one_of(
        self,
        name: &'static str,
        supported: &'static [&'static str],
    ) -> Result<(), BuiltinError> {
        match self.text(name) {
            Some(value) if !supported.contains(&value) => {
                Err(BuiltinError::ConnectionValue { name, value: value.into(), supported })
            }
            _ => Ok(()),
        }
    }

    /// Zero stands for the default.
    fn port(self, name: &str) -> Result<Option<u16>, BuiltinError> {
        let parse = |text: &str| text.parse().map_err(|_| BuiltinError::SshPort(name.into()));
        Ok(self.text(name).map(parse).transpose()?.filter(|port| *port != 0))
    }

    /// Returns `Some(None)` for a timeout that is not a duration.
    fn timeout(self) -> Option<Option<Duration>> {
        let parse = |text: &str| {
            let has_unit = text.ends_with(char::is_alphabetic);
            isopod_base::units::parse_duration(text).ok().filter(|_| has_unit)
        };
        self.text("timeout").map(parse)
    }

    /// Reads the arguments that begin with `prefix`. A bastion inherits the target's credentials.
    fn target(self, prefix: &str) -> Result<Target, BuiltinError> {
        let own = |name: &str| self.text(&format!("{prefix}{name}"));
        let inherited = |name: &str| own(name).or(self.text(name)).map(str::to_owned);
        let port = self.port(&format!("{prefix}port"))?.or(self.port("port")?).unwrap_or(SSH_PORT);
        let user = inherited("user").unwrap_or_else(|| "root".into());

        let private_key = inherited("private_key");
        let target = Target {
            certificate: inherited("certificate").filter(|_| private_key.is_some()),
            private_keys: private_key.into_iter().collect(),
            password: inherited("password"),
            uses_agent: self.text("agent") != Some("false"),
            host_key: own("host_key").map(str::to_owned),
            ..Target::new(own("host").unwrap_or_default(), port, &user)
        };
        target.check_keys()?;
        Ok(target)
    }

    fn proxy(self) -> Result<Option<Proxy>, BuiltinError> {
        let Some(host) = self.text("proxy_host") else { return Ok(None) };
        // OpenTofu speaks plain HTTP to the proxy under both names.
        self.require_one_of("proxy_scheme", &["http", "https"])?;

        let port = match self.port("proxy_port")? {
            Some(port) => port,
            None if !self.0.get("proxy_port").is_known() => return Ok(None),
            None => return Err(BuiltinError::InvalidArgument("proxy_host needs a proxy_port.")),
        };
        let password = self.text("proxy_user_password").unwrap_or_default();

        let mut proxy = Proxy::new(host, port);
        proxy.login = self.text("proxy_user_name").map(|user| (user.into(), password.into()));
        Ok(Some(proxy))
    }
}
