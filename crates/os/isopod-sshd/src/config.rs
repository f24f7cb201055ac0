//! sshd_config(5): its files, its `Match` blocks, and the settings of the whole server.
//!
//! A keyword that only adds a feature is reported and ignored. Any other that is not understood
//! might be a restriction, so the server does not start, or refuses the logins that it applies to.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::error::{Refusal, SettingError};
use crate::pattern;
use crate::policy::{Login, Policy, single, yes};

const MAIN_FILE: &str = "/etc/ssh/sshd_config";
/// The contents of a missing main file.
const DEFAULT_CONFIG: &str = "Include sshd_config.d/*.conf";
const MAX_INCLUDE_DEPTH: usize = 16;

/// Features that this server lacks. `no` is honoured, and any other value is reported.
const ABSENT_FEATURES: &str = "allowagentforwarding allowstreamlocalforwarding \
    authorizedkeyscommand authorizedprincipalsfile challengeresponseauthentication compression \
    gatewayports gssapiauthentication hostbasedauthentication kbdinteractiveauthentication \
    kerberosauthentication permitemptypasswords permitlisten permittunnel \
    permituserenvironment permituserrc printlastlog printmotd trustedusercakeys usedns usepam \
    x11forwarding";

/// Keywords that restrict no login, or only concern an absent feature. They are reported.
const IGNORED: &str = "acceptenv authorizedkeyscommanduser casignaturealgorithms debianbanner \
    gssapicleanupcredentials hostcertificate ignorerhosts ignoreuserknownhosts ipqos loglevel \
    maxstartups pidfile protocol rekeylimit setenv streamlocalbindunlink syslogfacility \
    tcpkeepalive useprivilegeseparation versionaddendum x11displayoffset x11uselocalhost";

/// A configuration that the server cannot run with.
#[derive(Debug, thiserror::Error)]
#[error("{file}:{line}: {reason}")]
pub struct ConfigError {
    /// The file's path inside the root.
    pub file: String,
    line: usize,
    reason: Fault,
}

/// The fault of a file or of one of its lines.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error(transparent)]
    Unreadable(io::Error),
    #[error("{keyword}: {reason}")]
    Setting { keyword: String, reason: SettingError },
}

/// A line that applies to logins.
#[derive(Debug)]
struct Directive {
    /// The pairs of its `Match` line, such as `user` and `git,backup`.
    criteria: Vec<(String, String)>,
    keyword: String,
    arguments: Vec<String>,
}

/// The server's configuration.
#[derive(Debug, Default)]
pub struct Config {
    /// The paths of the files that were read.
    pub files: Vec<String>,
    /// Settings without effect, with the paths of their files.
    pub warnings: Vec<(String, String)>,
    pub(crate) host_keys: Vec<String>,
    pub(crate) banner: Option<String>,
    pub(crate) ciphers: Option<String>,
    pub(crate) macs: Option<String>,
    pub(crate) key_exchanges: Option<String>,
    pub(crate) host_key_algorithms: Option<String>,
    pub(crate) login_grace: Option<Duration>,
    pub(crate) alive_interval: Option<Duration>,
    pub(crate) alive_count: Option<usize>,
    pub(crate) auth_tries: Option<usize>,
    ports: Vec<u16>,
    addresses: Vec<(IpAddr, Option<u16>)>,
    family: Option<String>,
    directives: Vec<Directive>,
}

impl Config {
    /// Reads the configuration of a root.
    pub fn load(root: &Path) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        config.read_file(root, MAIN_FILE, &[], 0)?;
        Ok(config)
    }

    /// Returns the addresses to listen on.
    #[must_use]
    pub fn listen_addresses(&self) -> Vec<SocketAddr> {
        let ports = if self.ports.is_empty() { &[22][..] } else { &self.ports };
        let any =
            if self.allows(IpAddr::from([0u16; 8])) { [0u16; 8].into() } else { [0u8; 4].into() };
        let addresses =
            if self.addresses.is_empty() { &[(any, None)][..] } else { &self.addresses };

        let mut sockets = Vec::new();
        for (address, port) in addresses {
            let ports = if port.is_some() { port.as_slice() } else { ports };
            sockets.extend(ports.iter().map(|port| SocketAddr::new(*address, *port)));
        }
        // A socket on `::` takes IPv4 too, and would collide with one on `0.0.0.0`.
        let all = sockets.clone();
        let is_covered = |socket: &SocketAddr| {
            socket.is_ipv4() && all.contains(&SocketAddr::new([0u16; 8].into(), socket.port()))
        };
        sockets.retain(|socket| !is_covered(socket));
        sockets.dedup();
        sockets
    }

    /// Tests whether any login may use a password.
    pub(crate) fn offers_passwords(&self) -> bool {
        self.directives.iter().any(|line| {
            line.keyword == "passwordauthentication" && matches!(yes(&line.arguments), Ok(true))
        })
    }

    /// Tests an address against `AddressFamily`.
    pub(crate) fn allows(&self, address: IpAddr) -> bool {
        self.family.as_deref() != Some(if address.is_ipv4() { "inet6" } else { "inet" })
    }

    /// Tests whether `ListenAddress` covers an IPv4 address, which a socket on `::` takes too.
    pub(crate) fn listens_on(&self, local: Ipv4Addr) -> bool {
        let covers = |address: IpAddr| address == local || address == Ipv4Addr::UNSPECIFIED;
        self.addresses.is_empty() || self.addresses.iter().any(|(address, _)| covers(*address))
    }

    /// Returns the rules for a login. An error is the reason to refuse it.
    pub(crate) fn policy(&self, login: &Login<'_>) -> Result<Policy, Refusal> {
        let applies =
            |line: &&Directive| line.criteria.iter().all(|(kind, list)| login.meets(kind, list));
        let (global, matched): (Vec<_>, Vec<_>) =
            self.directives.iter().filter(applies).partition(|line| line.criteria.is_empty());
        let is_overridden =
            |line: &Directive| matched.iter().any(|other| other.keyword == line.keyword);

        // The first value of a keyword counts, so it is applied last.
        let mut policy = Policy::default();
        let global = global.iter().filter(|line| !is_overridden(line));
        for Directive { keyword, arguments, .. } in matched.iter().chain(global).rev() {
            policy
                .assign(keyword, arguments)
                .map_err(|source| Refusal::Setting { keyword: keyword.clone(), source })?;
        }
        Ok(policy)
    }

    fn read_file(
        &mut self,
        root: &Path,
        file: &str,
        outer: &[(String, String)],
        depth: usize,
    ) -> Result<(), ConfigError> {
        let error = |line, reason| ConfigError { file: file.into(), line, reason };
        let text = match fs::read_to_string(inside(root, file)) {
            Err(why) if why.kind() == ErrorKind::NotFound && depth == 0 => DEFAULT_CONFIG.into(),
            text => text.map_err(|why| error(0, Fault::Unreadable(why)))?,
        };
        self.files.push(file.into());

        let mut criteria = outer.to_vec();
        for (line, number) in text.lines().map(str::trim).zip(1..) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let (name, rest) = line.split_once([' ', '\t', '=']).unwrap_or((line, ""));
            let rest = rest.trim_start().trim_start_matches('=').trim_start();
            let keyword = name.to_ascii_lowercase();
            let failed = |reason| error(number, Fault::Setting { keyword: name.into(), reason });
            let arguments = match keyword.as_str() {
                "forcecommand" => vec![rest.to_owned()],
                _ => split(rest).map_err(failed)?,
            };

            match keyword.as_str() {
                "match" => criteria = [outer, &parse_match(&arguments).map_err(failed)?].concat(),
                "include" if depth == MAX_INCLUDE_DEPTH => {
                    return Err(failed(SettingError::IncludeDepth));
                }
                "include" => {
                    for included in arguments.iter().flat_map(|pattern| expand(root, pattern)) {
                        self.read_file(root, &included, &criteria, depth + 1)?;
                    }
                }
                _ => {
                    let directive = Directive { criteria: criteria.clone(), keyword, arguments };
                    if let Some(warning) = self.add(directive).map_err(failed)? {
                        self.warnings.push((file.into(), format!("{name} {rest}: {warning}")));
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds a line, and returns a warning about it.
    fn add(&mut self, directive: Directive) -> Result<Option<String>, SettingError> {
        let Directive { criteria, keyword, arguments } = &directive;
        let is_in = |list: &str| list.split(' ').any(|known| known == keyword);
        if is_in(ABSENT_FEATURES) && (arguments[0] == "none" || matches!(yes(arguments), Ok(false)))
        {
            return Ok(None);
        }
        if is_in(ABSENT_FEATURES) || is_in(IGNORED) {
            return Ok(Some("this is not supported and is ignored".into()));
        }
        if criteria.is_empty() && self.assign(keyword, arguments)? {
            return Ok(None);
        }

        let warning = match Policy::default().assign(keyword, arguments) {
            Ok(()) => None,
            Err(why) if criteria.is_empty() => return Err(why),
            Err(why) => Some(format!("{why}, so the logins that match are refused")),
        };
        self.directives.push(directive);
        Ok(warning)
    }

    /// Applies a keyword of the whole server, and returns whether it is one.
    fn assign(&mut self, keyword: &str, arguments: &[String]) -> Result<bool, SettingError> {
        let value = || single(arguments).map(str::to_owned);
        let not_a_number = |_| SettingError::OutOfRange;
        match keyword {
            "port" => self.ports.push(value()?.parse().map_err(not_a_number)?),
            "listenaddress" => self.addresses.push(listen_address(&value()?)?),
            "addressfamily" if matches!(&*value()?, "any" | "inet" | "inet6") => {
                self.family.get_or_insert(value()?);
            }
            "hostkey" => self.host_keys.push(value()?),
            "banner" => _ = self.banner.get_or_insert(value()?),
            "ciphers" => _ = self.ciphers.get_or_insert(value()?),
            "macs" => _ = self.macs.get_or_insert(value()?),
            "kexalgorithms" => _ = self.key_exchanges.get_or_insert(value()?),
            "hostkeyalgorithms" => _ = self.host_key_algorithms.get_or_insert(value()?),
            "logingracetime" => _ = self.login_grace.get_or_insert(duration(&value()?)?),
            "clientaliveinterval" => _ = self.alive_interval.get_or_insert(duration(&value()?)?),
            "clientalivecountmax" => {
                self.alive_count.get_or_insert(value()?.parse().map_err(not_a_number)?);
            }
            "maxauthtries" => {
                self.auth_tries.get_or_insert(value()?.parse().map_err(not_a_number)?);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// Returns the place of an absolute path in a root.
pub(crate) fn inside(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// Returns the files that an `Include` names, in order. Only the last component may be a pattern.
fn expand(root: &Path, pattern: &str) -> Vec<String> {
    let pattern = Path::new("/etc/ssh").join(pattern).display().to_string();
    let (directory, pattern) = pattern.rsplit_once('/').unwrap_or_default();
    if directory.contains(['*', '?', '[']) || pattern.contains('[') {
        // Reading this path fails, which is better than missing a restriction.
        return vec![format!("{directory}/{pattern}")];
    }
    let entries = fs::read_dir(inside(root, directory)).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| !name.starts_with('.') && pattern::matches(pattern, name));
    names.sort();
    names.iter().map(|name| format!("{directory}/{name}")).collect()
}

/// Splits arguments at white space outside quotes, up to a comment. There is at least one.
fn split(text: &str) -> Result<Vec<String>, SettingError> {
    let mut words = Vec::new();
    let mut rest = text;
    while !rest.is_empty() && !rest.starts_with('#') {
        let (word, tail) = match rest.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                rest[1..].split_once(quote).ok_or(SettingError::UnclosedQuote)?
            }
            _ => rest.split_once([' ', '\t']).unwrap_or((rest, "")),
        };
        words.push(word.to_owned());
        rest = tail.trim_start();
    }
    if words.is_empty() { Err(SettingError::MissingValue) } else { Ok(words) }
}

fn parse_match(arguments: &[String]) -> Result<Vec<(String, String)>, SettingError> {
    let mut words = arguments.iter().flat_map(|word| word.splitn(2, '='));
    let mut criteria = Vec::new();
    while let Some(kind) = words.next().map(str::to_ascii_lowercase) {
        if kind == "all" {
            continue;
        }
        let list = words
            .next()
            .ok_or_else(|| SettingError::MissingPatterns { criterion: kind.clone() })?;
        match kind.as_str() {
            "user" | "group" | "localport" => {}
            "address" | "host" | "localaddress" => pattern::check_addresses(list)?,
            _ => return Err(SettingError::Criterion(kind)),
        }
        criteria.push((kind, list.to_owned()));
    }
    Ok(criteria)
}

fn listen_address(text: &str) -> Result<(IpAddr, Option<u16>), SettingError> {
    let with_port = text.parse().map(|socket: SocketAddr| (socket.ip(), Some(socket.port())));
    let alone = || text.trim_matches(['[', ']']).parse().map(|address| (address, None));
    with_port.or_else(|_| alone()).map_err(|_| SettingError::Address(text.into()))
}

/// Parses a time such as `90` or `1m30s`.
fn duration(text: &str) -> Result<Duration, SettingError> {
    let unit = if text.ends_with(|letter: char| letter.is_ascii_digit()) { "s" } else { "" };
    isopod_base::units::parse_duration(&format!("{}{unit}", text.to_ascii_lowercase()))
        .map_err(|_| SettingError::Duration(text.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::Credential;

    fn load(files: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("etc/ssh/sshd_config.d");
        fs::create_dir_all(&directory).unwrap();
        files.iter().for_each(|(name, text)| fs::write(directory.join(name), text).unwrap());
        Config::load(root.path())
    }

    /// Tests whether a user, whose only group is `staff`, may log in from 10.0.0.1.
    fn admits(config: &Config, user: &str) -> bool {
        admits_with(config, user, Credential::Key)
    }

    fn admits_with(config: &Config, user: &str, credential: Credential) -> bool {
        let login = Login {
            user,
            is_root: user == "root",
            groups: &["staff".into()],
            client: [10, 0, 0, 1].into(),
            server: ([10, 0, 0, 2], 22).into(),
        };
        config.policy(&login).is_ok_and(|policy| policy.admits(&login, credential).is_ok())
    }

    #[test]
    fn restrictions_decide_who_logs_in() {
        for (text, root, core) in [
            ("", true, true),
            ("permitrootlogin=No # why\nPermitRootLogin yes", false, true),
            ("PermitRootLogin forced-commands-only", false, true),
            ("AllowUsers a\nAllowUsers c?r*", false, true),
            ("AllowUsers root@10.0.0.0/8 core@192.168.*", true, false),
            ("AllowUsers core root\nDenyUsers core", true, false),
            ("AllowGroups wheel", false, false),
            ("DenyGroups st*", false, false),
            ("PubkeyAuthentication no", false, false),
            ("AuthenticationMethods publickey,password", false, false),
            ("AuthenticationMethods password publickey", true, true),
            ("PermitRootLogin no\nMatch Address 10.0.0.0/8\nPermitRootLogin yes", true, true),
            ("PermitRootLogin no\nMatch Address *,!10.0.0.1\nPermitRootLogin yes", false, true),
            ("Match Group staff User core\nChrootDirectory /srv", true, false),
            ("Match User core\nPermitTTY no\nMatch all\nDenyUsers root", false, true),
        ] {
            let config = load(&[("a.conf", text)]).unwrap();
            assert_eq!((admits(&config, "root"), admits(&config, "core")), (root, core), "{text}");
        }
    }

    #[test]
    fn a_password_counts_only_where_the_configuration_asks_for_it() {
        const ON: &str = "PasswordAuthentication yes";
        for (lines, root, core) in [
            (["", ""], false, false),
            ([ON, ""], false, true),
            ([ON, "PermitRootLogin yes"], true, true),
            ([ON, "PermitRootLogin forced-commands-only"], false, true),
            ([ON, "DenyUsers core"], false, false),
            ([ON, "AuthenticationMethods publickey"], false, false),
            ([ON, "AuthenticationMethods publickey,password"], false, false),
            ([ON, "Match User core\nPasswordAuthentication no"], false, false),
            (["PasswordAuthentication no", ON], false, false),
            (["Match Address 10.0.0.0/8", ON], false, true),
            (["Match Address 192.0.2.0/24", ON], false, false),
        ] {
            let config = load(&[("a.conf", &lines.join("\n"))]).unwrap();
            let admits = |user| admits_with(&config, user, Credential::Password);
            assert_eq!((admits("root"), admits("core")), (root, core), "{lines:?}");
        }
    }

    #[test]
    fn files_are_read_in_order_and_a_match_ends_with_its_file() {
        let second = "PermitRootLogin no\nPort 2222\nPasswordAuthentication no\nX11Forwarding yes";
        let files = [
            ("1.conf", "Match User a"),
            ("2.conf", second),
            ("3.conf", "PermitRootLogin yes"),
            ("0.txt", "?"),
        ];
        let config = load(&files).unwrap();

        assert!(!admits(&config, "root"));
        assert_eq!(config.listen_addresses(), ["[::]:2222".parse().unwrap()]);
        assert_eq!(config.warnings.len(), 1, "{:?}", config.warnings);
    }

    #[test]
    fn what_is_not_understood_stops_the_server() {
        for text in [
            "PermitRootLogn no",
            "PermitRootLogin maybe",
            "ChrootDirectory /srv",
            "Match RDomain a",
            "DenyUsers a@10.0.0.0/33",
            "Include sshd_config.d/a.conf",
            "Port",
        ] {
            let error = load(&[("a.conf", text)]).unwrap_err().to_string();
            assert!(error.starts_with("/etc/ssh/sshd_config.d/a.conf:1: "), "{text}: {error}");
        }
    }
}
