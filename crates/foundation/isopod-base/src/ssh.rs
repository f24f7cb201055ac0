//! `ssh://` addresses, and the command lines for the user's own `ssh`. It starts no process.

/// The beginning of an address.
pub const SCHEME: &str = "ssh://";
/// The shell's exit code for a command that it does not find.
pub const NOT_FOUND_CODE: i32 = 127;
/// The exit code of `ssh` for a failure of its own.
pub const FAILURE_CODE: i32 = 255;
/// The variable that tells a server's isopod the address under which its client knows it.
pub const REMOTE_NAME: &str = "ISOPOD_REMOTE_NAME";

/// The kinds of SSH sessions.
#[derive(Clone, Copy)]
pub enum Session {
    /// It has no terminal.
    Pipes,
    /// It has one.
    Terminal,
    /// It forwards a port of the loopback address, and its command ends with it.
    Tunnel(u16),
}

/// The parts of `ssh://[USER@]HOST[:PORT][/SOCKET]`.
#[derive(Debug, PartialEq, Eq)]
pub struct Destination<'a> {
    user: Option<&'a str>,
    host: &'a str,
    port: Option<u16>,
    socket: Option<&'a str>,
}

impl<'a> Destination<'a> {
    /// Parses what follows the scheme. The error says what was expected.
    pub fn parse(text: &'a str) -> Result<Self, &'static str> {
        if text.contains(['?', '#']) {
            return Err("expected ssh://[USER@]HOST[:PORT][/SOCKET] without a query or fragment");
        }
        let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        // The path passes through the server's shell.
        if !path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+@:=,".contains(c)) {
            return Err("expected a socket path without blanks or shell characters");
        }

        let (user, address) = match authority.rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, authority),
        };
        if user.is_some_and(|user| user.contains(':')) {
            return Err("a password in the URL is not supported: use a key or an agent");
        }

        let (host, port) = match address.rsplit_once(':') {
            // The colons of an IPv6 address without a port.
            Some((_, rest)) if rest.ends_with(']') => (address, None),
            Some((host, port)) => (host, Some(port)),
            None => (address, None),
        };
        let port = port.map(str::parse).transpose();
        let port = port.map_err(|_| "expected a port from 0 to 65535 after the colon")?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() || host.starts_with('-') {
            return Err("expected a host name after ssh://");
        }

        // A ProxyCommand or `Match exec` in ssh's configuration puts both into a shell command, and
        // OpenSSH checks them itself only since 9.6 (CVE-2023-51385).
        let is_plain =
            |text: &str| text.chars().all(|c| c.is_alphanumeric() || "._-+@:%".contains(c));
        // The accounts of a Windows domain are written `DOMAIN\user`.
        let is_user = |user: &str| !user.ends_with('\\') && user.splitn(2, '\\').all(is_plain);
        if !is_plain(host) || !user.is_none_or(is_user) {
            return Err("expected a user and a host name without blanks or shell characters");
        }

        let user = user.filter(|user| !user.is_empty());
        Ok(Self { user, host, port, socket: Some(path).filter(|path| path.len() > 1) })
    }

    /// Returns the machine's name or address.
    pub fn host(&self) -> &'a str {
        self.host
    }

    /// Reports whether it names a machine. One with a socket's path names only an engine.
    pub fn is_machine(&self) -> bool {
        self.socket.is_none()
    }

    /// Returns the script that connects its standard streams to the server's engine.
    pub fn dial_script(&self) -> String {
        let host = self.socket.map(|path| format!("--host unix://{path} ")).unwrap_or_default();
        let dial = format!("{host}system dial-stdio");
        format!("command -v isopod >/dev/null && exec isopod {dial}; exec docker {dial}")
    }

    /// Returns the arguments of `ssh` for a script, which has no single quote.
    pub fn arguments(&self, options: &[&str], script: &str) -> Vec<String> {
        let mut words = Vec::new();
        if let Some(user) = self.user {
            words.extend(["-l".to_owned(), user.to_owned()]);
        }
        if let Some(port) = self.port {
            words.extend(["-p".to_owned(), port.to_string()]);
        }
        // Without this, a client whose link has died waits for the server for ever.
        words.extend(["-o", "ServerAliveInterval=30"].map(str::to_owned));
        words.extend(["-o", "ConnectTimeout=30"].map(str::to_owned));
        words.extend(options.iter().copied().chain(["--", self.host]).map(str::to_owned));

        // The login shell need not be a POSIX shell.
        words.push(format!("sh -c '{script}'"));
        words
    }
}

impl Session {
    /// Returns the options of `ssh`, and the script that runs the shell code `start` with `words` as
    /// its arguments on a machine that has isopod.
    pub fn invocation(self, start: &str, words: &[String]) -> (Vec<String>, String) {
        let mut script = format!("command -v isopod >/dev/null || exit {NOT_FOUND_CODE}; ");
        let options = match self {
            Self::Pipes => "-T".to_owned(),
            Self::Terminal => {
                // A restore must go on when the connection breaks.
                script += r#"trap "" HUP; "#;
                "-t -o LogLevel=ERROR".to_owned()
            }
            Self::Tunnel(port) => {
                format!("-tt -o ExitOnForwardFailure=yes -L 127.0.0.1:{port}:127.0.0.1:{port}")
            }
        };
        (options.split(' ').map(str::to_owned).collect(), script + &with_arguments(start, words))
    }
}

/// Returns the shell code that starts isopod as the login account, for a client of `address`.
///
/// `SSH_TTY` is unset, so that the server's isopod treats the command as a remote client's, and
/// uses sudo where it needs to.
pub fn as_account(address: &str) -> String {
    let name = assignment(REMOTE_NAME, address);
    format!("{name}; export {REMOTE_NAME}; unset SSH_TTY; exec isopod")
}

/// Returns the shell code that starts a program as root, through `sudo -n` if necessary.
pub fn as_root(program: &str) -> String {
    // sudo has a PATH of its own, and only root can look into the directory of an upgrade.
    format!(
        r#"sudo=; [ "$(id -u)" = 0 ] || sudo="sudo -n"; exec $sudo "$(command -v {program} || echo {program})""#
    )
}

/// Returns a script that runs `start` with these arguments.
fn with_arguments(start: &str, words: &[String]) -> String {
    let append = |word: &String| format!(r#"{}; set -- "$@" "$word"; "#, assignment("word", word));
    format!(r#"{}{start} "$@""#, String::from_iter(words.iter().map(append)))
}

/// Returns shell code that sets a variable. The code passes a login shell of any dialect inside
/// single quotes, so all special characters are written in octal.
fn assignment(name: &str, value: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@=,".contains(&byte);
    if value.bytes().all(is_plain) {
        return format!("{name}={value}");
    }

    // The dot keeps the substitution from dropping newlines at the end.
    let octal = String::from_iter(value.bytes().map(|byte| format!("\\{byte:03o}")));
    format!(r#"{name}=$(printf "{octal}."); {name}=${{{name}%.}}"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command_line(text: &str) -> Result<String, &'static str> {
        let destination = Destination::parse(text)?;
        Ok(destination.arguments(&["-T"], &destination.dial_script()).join(" "))
    }

    #[test]
    fn urls_become_arguments() {
        for (text, expected) in [
            ("box", "-o ConnectTimeout=30 -T -- box sh -c"),
            ("box/", "exec isopod system dial-stdio; exec docker system dial-stdio"),
            ("me@box:2222", "-l me -p 2222 -o"),
            (
                "me@corp@[::1]",
                "-l me@corp -o ServerAliveInterval=30 -o ConnectTimeout=30 -T -- ::1 ",
            ),
            (r"corp\me@box", r"-l corp\me -o"),
            ("[::1]:22", "-p 22 -o ServerAliveInterval=30 -o ConnectTimeout=30 -T -- ::1 "),
            ("box/run/a.sock", "exec isopod --host unix:///run/a.sock system dial-stdio"),
        ] {
            let line = command_line(text).expect(text);
            assert!(line.contains(expected), "{text}: {line}");
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        for text in [
            "",
            "me@",
            "me:secret@box",
            "box:ssh",
            "-v",
            "box?a=b",
            "box/a b",
            "box/a'b",
            "a`b`",
            "$(a)@box",
            r"me\@box",
        ] {
            assert!(command_line(text).is_err(), "{text}");
        }
    }

    #[test]
    fn arguments_stay_text_through_two_shells() {
        let words =
            ["-a=b", "", "it's \"$HOME\" `echo` * ~ ! %s \\ é;", "line\n\n"].map(str::to_owned);
        let script = with_arguments(r#"printf "%s|""#, &words);

        let output = std::process::Command::new("sh")
            .arg("-c")
            .arg(format!("sh -c '{script}'"))
            .output()
            .unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("|") + "|");
    }
}
