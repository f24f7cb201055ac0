//! Finds the proxy's ports that ufw closes on this machine. Unlike a container's published port, they
//! are ordinary sockets, which its input rules apply to.
//!
//! The check errs towards silence: a port counts as open if any rule allows it, from whichever source.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

const USER_CHAIN: &str = "ufw-user-input";
/// ufw runs it from here, and a daemon's `PATH` may lack the directory.
const IPTABLES: [&str; 2] = ["/usr/sbin/iptables", "/sbin/iptables"];

/// Returns those of some TCP ports that are closed, or none if ufw is off or its rules cannot be read.
pub(crate) fn closed_ports(ports: &[u16]) -> Vec<u16> {
    closed_by(Path::new("/etc"), loaded_rules, ports)
}

/// `loaded` returns the kernel's rules, which count if ufw's chain is among them. Otherwise its files
/// below `etc` say what it will enforce.
fn closed_by(etc: &Path, loaded: impl FnOnce() -> Option<String>, ports: &[u16]) -> Vec<u16> {
    let state = std::fs::read_to_string(etc.join("ufw/ufw.conf")).unwrap_or_default();
    if !setting(&state, "ENABLED").is_some_and(|value| value.eq_ignore_ascii_case("yes")) {
        return Vec::new();
    }

    let loaded = loaded().filter(|rules| rules.contains(USER_CHAIN));
    let Some(text) = loaded.or_else(|| stored_rules(etc).ok()) else { return Vec::new() };
    let accepts_by_default = text.lines().any(|line| line == "-P INPUT ACCEPT");
    let rules = Vec::from_iter(text.lines().filter_map(InputRule::parse));

    let is_open = |port: u16| {
        // A denial of some clients leaves the port to the later rules.
        let deciding =
            rules.iter().find(|rule| rule.covers(port) && (rule.accepts || !rule.is_narrow));
        deciding.map_or(accepts_by_default, |rule| rule.accepts)
    };
    ports.iter().copied().filter(|port| !is_open(*port)).collect()
}

/// Returns the rules as `iptables -S` prints them, which needs root.
fn loaded_rules() -> Option<String> {
    let program = IPTABLES.into_iter().find(|path| Path::new(path).exists())?;
    let output =
        Command::new(program).args(["-w", "2", "-S"]).stdin(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the rules in ufw's files, in the same form.
fn stored_rules(etc: &Path) -> io::Result<String> {
    let read = |name: &str| std::fs::read_to_string(etc.join(name));
    let own = read("ufw/user.rules")?;
    let before = read("ufw/before.rules").unwrap_or_default();

    let defaults = read("default/ufw").unwrap_or_default();
    let policy = setting(&defaults, "DEFAULT_INPUT_POLICY").unwrap_or("DROP");
    Ok(format!("-P INPUT {policy}\n{before}\n{own}"))
}

/// Returns the value of `NAME=VALUE` in a shell-style file.
fn setting<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut values =
        text.lines().filter_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
    values.next_back().map(|value| value.trim_matches(['"', '\'']))
}

/// A rule, in the syntax of iptables-restore, that may decide on new TCP connections.
struct InputRule<'a> {
    /// The list of ports and `FIRST:LAST` ranges; `None` for all.
    ports: Option<&'a str>,
    /// Whether it holds only for some addresses or interfaces.
    is_narrow: bool,
    accepts: bool,
}

impl<'a> InputRule<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let words = Vec::from_iter(line.split_whitespace());
        let after =
            |option: &str| words.windows(2).find(|pair| pair[0] == option).map(|pair| pair[1]);
        let ports = after("--dport").or(after("--dports"));

        // ufw's own rules in before.rules are for loopback and for known connections.
        let is_input = match after("-A")? {
            USER_CHAIN => true,
            "INPUT" | "ufw-before-input" => ports.is_some(),
            _ => false,
        };
        if !is_input || !matches!(after("-p"), None | Some("tcp" | "all")) {
            return None;
        }
        let accepts = match after("-j")? {
            "ACCEPT" | "ufw-user-limit-accept" => true,
            "DROP" | "REJECT" => false,
            _ => return None,
        };
        let is_narrow =
            ["-s", "-d", "-i", "--sport", "--sports"].iter().any(|it| after(it).is_some());
        Some(Self { ports, is_narrow, accepts })
    }

    fn covers(&self, port: u16) -> bool {
        let Some(list) = self.ports else {
            // A trusted machine or VPN does not make the port public.
            return !self.is_narrow;
        };
        list.split(',').any(|range| {
            let (first, last) = range.split_once(':').unwrap_or((range, range));
            matches!((first.parse(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&port))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_closed_unless_a_rule_or_the_policy_opens_it() -> io::Result<()> {
        let etc = isopod_testkit::temp_dir("ufw")?;
        let closed = |loaded: Option<String>| closed_by(etc.path(), || loaded, &[80, 443]);
        std::fs::create_dir(etc.path().join("ufw"))?;
        std::fs::create_dir(etc.path().join("default"))?;
        assert_eq!(closed(None), [0; 0]);

        let cases: [(&str, &str, &[&str], &[u16]); 10] = [
            ("no", "DROP", &[], &[]),
            ("yes", "DROP", &["-p tcp --dport 22 -j ACCEPT"], &[80, 443]),
            ("yes", "ACCEPT", &[], &[]),
            ("yes", "ACCEPT", &["-p tcp --dport 80 -j DROP"], &[80]),
            ("yes", "DROP", &["-p tcp -m multiport --dports 80,443 -j ACCEPT"], &[]),
            ("yes", "REJECT", &["-p tcp -m multiport --dports 400:500 -j ACCEPT"], &[80]),
            (
                "yes",
                "DROP",
                &["-p udp --dport 443 -j ACCEPT", "-p tcp --dport 8080 -j ACCEPT"],
                &[80, 443],
            ),
            (
                "yes",
                "DROP",
                &["-s 192.0.2.9 -j DROP", "-p tcp --dport 80 -j ufw-user-limit-accept"],
                &[443],
            ),
            ("yes", "DROP", &["-s 10.42.0.0/16 -j ACCEPT"], &[80, 443]),
            ("yes", "DROP", &["-p tcp --dport 80 -s 192.0.2.0/24 -j ACCEPT"], &[443]),
        ];
        for (enabled, policy, rules, expected) in cases {
            let lines =
                String::from_iter(rules.iter().map(|it| format!("-A ufw-user-input {it}\n")));
            std::fs::write(etc.path().join("ufw/ufw.conf"), format!("ENABLED={enabled}\n"))?;
            std::fs::write(etc.path().join("ufw/user.rules"), format!("*filter\n{lines}COMMIT\n"))?;
            let defaults = format!("DEFAULT_INPUT_POLICY=\"{policy}\"\n");
            std::fs::write(etc.path().join("default/ufw"), defaults)?;
            assert_eq!(closed(None), expected, "{enabled} {policy} {rules:?}");

            std::fs::remove_file(etc.path().join("ufw/user.rules"))?;
            let loaded =
                format!("-P INPUT {policy}\n-N ufw-user-input\n-A INPUT -i lo -j ACCEPT\n{lines}");
            assert_eq!(closed(Some(loaded)), expected, "loaded: {enabled} {policy} {rules:?}");
        }

        let by_hand =
            "-P INPUT DROP\n-N ufw-user-input\n-A INPUT -p tcp -m tcp --dport 443 -j ACCEPT";
        assert_eq!(closed(Some(by_hand.to_owned())), [80]);
        Ok(())
    }
}
