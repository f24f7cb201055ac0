//! Finds the Ingress's ports that ufw closes on this machine.
//!
//! ufw's files say what it enforces with either backend of iptables. The check errs towards silence:
//! a port counts as open if any rule allows it, from whichever source.

use std::path::Path;

/// The ports of the Ingress.
const PORTS: [u16; 2] = [80, 443];

/// Returns the closed ports, or none if ufw is off or its files, below `etc`, cannot be read.
pub(super) fn closed_ports(etc: &Path) -> Vec<u16> {
    let read = |name: &str| std::fs::read_to_string(etc.join(name)).ok();
    let (Some(state), Some(rules)) = (read("ufw/ufw.conf"), read("ufw/user.rules")) else {
        return Vec::new();
    };
    if !setting(&state, "ENABLED").is_some_and(|value| value.eq_ignore_ascii_case("yes")) {
        return Vec::new();
    }

    let defaults = read("default/ufw").unwrap_or_default();
    let accepts_by_default = setting(&defaults, "DEFAULT_INPUT_POLICY") == Some("ACCEPT");
    let rules = [read("ufw/before.rules").unwrap_or_default(), rules].join("\n");
    let rules = Vec::from_iter(rules.lines().filter_map(InputRule::parse));

    let is_open = |port: u16| {
        // A denial of some clients leaves the port to the later rules.
        let deciding =
            rules.iter().find(|rule| rule.covers(port) && (rule.accepts || !rule.is_narrow));
        deciding.map_or(accepts_by_default, |rule| rule.accepts)
    };
    PORTS.into_iter().filter(|port| !is_open(*port)).collect()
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
            "ufw-user-input" => true,
            "ufw-before-input" => ports.is_some(),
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
    fn a_port_is_closed_unless_a_rule_or_the_policy_opens_it() -> std::io::Result<()> {
        let etc = tempfile::tempdir()?;
        std::fs::create_dir(etc.path().join("ufw"))?;
        std::fs::create_dir(etc.path().join("default"))?;
        assert_eq!(closed_ports(etc.path()), [0; 0]);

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
            assert_eq!(closed_ports(etc.path()), expected, "{enabled} {policy} {rules:?}");
        }
        Ok(())
    }
}
