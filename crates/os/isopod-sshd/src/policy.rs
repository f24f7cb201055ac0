//! The keywords of sshd_config(5) that decide about one login.

use std::net::{IpAddr, SocketAddr};

use crate::error::{Refusal, SettingError};
use crate::pattern::{address_matches, check_addresses, list_matches, matches};

/// The command that stands for the built-in SFTP server.
pub(crate) const INTERNAL_SFTP: &str = "internal-sftp";

/// An attempt to log in.
pub(crate) struct Login<'a> {
    pub(crate) user: &'a str,
    pub(crate) is_root: bool,
    pub(crate) groups: &'a [String],
    pub(crate) client: IpAddr,
    pub(crate) server: SocketAddr,
}

/// The proof of identity that a client offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Credential {
    Key,
    /// A key whose line in `authorized_keys` has `command=`.
    KeyWithCommand,
    Password,
}

/// The values of `PermitRootLogin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RootLogin {
    Yes,
    ProhibitPassword,
    ForcedCommandsOnly,
    No,
}

/// The rules for one login.
#[derive(Debug, Clone)]
pub(crate) struct Policy {
    root_login: RootLogin,
    public_keys: bool,
    passwords: bool,
    /// The alternatives of `AuthenticationMethods`. One that demands several methods is never met.
    methods: Vec<String>,
    allow_users: Vec<String>,
    deny_users: Vec<String>,
    allow_groups: Vec<String>,
    deny_groups: Vec<String>,
    pub(crate) key_algorithms: Option<String>,
    /// The value of `AuthorizedKeysFile`, if it is set.
    pub(crate) key_files: Option<Vec<String>>,
    pub(crate) revoked_keys: Option<String>,
    pub(crate) strict_modes: bool,
    pub(crate) force_command: Option<String>,
    pub(crate) permit_tty: bool,
    pub(crate) max_sessions: usize,
    /// Whether SFTP also serves users whose shell refuses commands.
    pub(crate) internal_sftp: bool,
    tcp_forwarding: bool,
    disable_forwarding: bool,
    permit_open: Vec<String>,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            root_login: RootLogin::ProhibitPassword,
            public_keys: true,
            passwords: false,
            methods: vec!["any".into()],
            allow_users: Vec::new(),
            deny_users: Vec::new(),
            allow_groups: Vec::new(),
            deny_groups: Vec::new(),
            key_algorithms: None,
            key_files: None,
            revoked_keys: None,
            strict_modes: true,
            force_command: None,
            permit_tty: true,
            max_sessions: 10,
            internal_sftp: false,
            tcp_forwarding: true,
            disable_forwarding: false,
            permit_open: vec!["any".into()],
        }
    }
}

impl Login<'_> {
    /// Tests one criterion of a `Match` line.
    pub(crate) fn meets(&self, kind: &str, list: &str) -> bool {
        match kind {
            "user" => list_matches(list, |pattern| matches(pattern, self.user)),
            "group" => list_matches(list, |pattern| self.is_in_group(pattern)),
            "localport" => list_matches(list, |port| port == self.server.port().to_string()),
            "localaddress" => address_matches(list, self.server.ip()),
            _ => address_matches(list, self.client),
        }
    }

    fn is_in_group(&self, pattern: &str) -> bool {
        self.groups.iter().any(|group| matches(pattern, group))
    }

    /// Matches `USER` or `USER@HOSTS`.
    fn is_user(&self, pattern: &str) -> bool {
        let (user, hosts) = pattern.rsplit_once('@').unwrap_or((pattern, "*"));
        matches(user, self.user) && address_matches(hosts, self.client)
    }
}

impl Policy {
    /// Applies a line. Lists of users and groups accumulate, and other values are replaced.
    pub(crate) fn assign(
        &mut self,
        keyword: &str,
        arguments: &[String],
    ) -> Result<(), SettingError> {
        let unless_none =
            || single(arguments).map(|value| (value != "none").then(|| value.to_owned()));
        let lowercase = || single(arguments).map(str::to_ascii_lowercase);
        let unsupported = || Err(SettingError::Unsupported);
        if matches!(keyword, "allowusers" | "denyusers") {
            let mut hosts = arguments.iter().filter_map(|pattern| pattern.rsplit_once('@'));
            hosts.try_for_each(|(_, hosts)| check_addresses(hosts))?;
        }

        match keyword {
            "permitrootlogin" => {
                self.root_login = match lowercase()?.as_str() {
                    "yes" => RootLogin::Yes,
                    "prohibit-password" | "without-password" => RootLogin::ProhibitPassword,
                    "forced-commands-only" => RootLogin::ForcedCommandsOnly,
                    "no" => RootLogin::No,
                    _ => return unsupported(),
                }
            }
            "pubkeyauthentication" => self.public_keys = yes(arguments)?,
            "passwordauthentication" => self.passwords = yes(arguments)?,
            "authenticationmethods" => self.methods = arguments.to_vec(),
            "allowusers" => self.allow_users.extend_from_slice(arguments),
            "denyusers" => self.deny_users.extend_from_slice(arguments),
            "allowgroups" => self.allow_groups.extend_from_slice(arguments),
            "denygroups" => self.deny_groups.extend_from_slice(arguments),
            "pubkeyacceptedalgorithms" | "pubkeyacceptedkeytypes" => {
                self.key_algorithms = unless_none()?;
            }
            "authorizedkeysfile" => {
                self.key_files =
                    Some(arguments.iter().filter(|file| *file != "none").cloned().collect());
            }
            "revokedkeys" => self.revoked_keys = unless_none()?,
            "strictmodes" => self.strict_modes = yes(arguments)?,
            "forcecommand" => {
                check_sftp_options(single(arguments)?)?;
                self.force_command = unless_none()?;
            }
            "permittty" => self.permit_tty = yes(arguments)?,
            "maxsessions" => {
                self.max_sessions = single(arguments)?.parse().map_err(|_| SettingError::Number)?;
            }
            "subsystem" if arguments.len() > 1 && arguments[0] == "sftp" => {
                check_sftp_options(&format!("{INTERNAL_SFTP} {}", arguments[2..].join(" ")))?;
                self.internal_sftp = arguments[1] == INTERNAL_SFTP;
                if !self.internal_sftp && !arguments[1].ends_with("/sftp-server") {
                    return unsupported();
                }
            }
            "allowtcpforwarding" => {
                self.tcp_forwarding = match lowercase()?.as_str() {
                    "yes" | "all" | "local" => true,
                    "no" | "remote" => false,
                    _ => return unsupported(),
                }
            }
            "disableforwarding" => self.disable_forwarding = yes(arguments)?,
            "permitopen" => self.permit_open = arguments.to_vec(),
            "chrootdirectory" if arguments == ["none"] => {}
            _ => return unsupported(),
        }
        Ok(())
    }

    /// Returns the reason to refuse a login, if there is one.
    pub(crate) fn admits(&self, login: &Login<'_>, credential: Credential) -> Result<(), Refusal> {
        let has_user = |list: &[String]| list.iter().any(|pattern| login.is_user(pattern));
        let has_group = |list: &[String]| list.iter().any(|pattern| login.is_in_group(pattern));
        let permits_root = match self.root_login {
            RootLogin::Yes => true,
            RootLogin::ProhibitPassword => credential != Credential::Password,
            RootLogin::ForcedCommandsOnly => credential == Credential::KeyWithCommand,
            RootLogin::No => false,
        };
        let (method, is_enabled, keyword) = match credential {
            Credential::Password => ("password", self.passwords, "PasswordAuthentication"),
            _ => ("publickey", self.public_keys, "PubkeyAuthentication"),
        };
        let suffices = self.methods.iter().any(|listed| listed == method || listed == "any");

        let rules = [
            (is_enabled, keyword),
            (suffices, "AuthenticationMethods"),
            (!login.is_root || permits_root, "PermitRootLogin"),
            (!has_user(&self.deny_users), "DenyUsers"),
            (self.allow_users.is_empty() || has_user(&self.allow_users), "AllowUsers"),
            (!has_group(&self.deny_groups), "DenyGroups"),
            (self.allow_groups.is_empty() || has_group(&self.allow_groups), "AllowGroups"),
        ];
        rules
            .iter()
            .find(|(holds, _)| !holds)
            .map_or(Ok(()), |&(_, keyword)| Err(Refusal::Forbidden { keyword }))
    }

    /// Tests whether the client may have a connection forwarded to a destination.
    pub(crate) fn may_open(&self, host: &str, port: u16) -> bool {
        self.tcp_forwarding
            && !self.disable_forwarding
            && (self.permit_open == ["any"] || lists_destination(&self.permit_open, host, port))
    }
}

/// Tests a list of `HOST:PORT`, in which either part may be `*`.
pub(crate) fn lists_destination(list: &[String], host: &str, port: u16) -> bool {
    list.iter().filter_map(|entry| entry.rsplit_once(':')).any(|(own_host, own_port)| {
        ["*", host].contains(&own_host.trim_matches(['[', ']']))
            && ["*", &port.to_string()].contains(&own_port)
    })
}

/// Tests a name against a list of algorithms, which may start with `+`, `-` or `^`.
pub(crate) fn lists_algorithm(list: Option<&str>, name: &str) -> bool {
    let has = |list| list_matches(list, |pattern| matches(pattern, name));
    match list {
        None => true,
        Some(list) if list.starts_with(['+', '^']) => true,
        Some(list) => list.strip_prefix('-').map_or_else(|| has(list), |removed| !has(removed)),
    }
}

/// Refuses options of the SFTP server other than those for logging, since they restrict it.
pub(crate) fn check_sftp_options(command: &str) -> Result<(), SettingError> {
    let mut words = command.split_whitespace();
    if words.next() != Some(INTERNAL_SFTP) {
        return Ok(());
    }
    match words.find(|word| word.starts_with('-') && !matches!(*word, "-e" | "-f" | "-l")) {
        Some(option) => Err(SettingError::SftpOption(option.into())),
        None => Ok(()),
    }
}

/// Returns the only argument of a keyword.
pub(crate) fn single(arguments: &[String]) -> Result<&str, SettingError> {
    match arguments {
        [value] => Ok(value),
        _ => Err(SettingError::SeveralValues),
    }
}

/// Parses the only argument of a keyword as `yes` or `no`.
pub(crate) fn yes(arguments: &[String]) -> Result<bool, SettingError> {
    match single(arguments)?.to_ascii_lowercase().as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err(SettingError::Boolean),
    }
}
