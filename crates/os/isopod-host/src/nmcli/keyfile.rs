//! A keyfile, nm-settings-keyfile(5), and the changes that nmcli's properties make to it.

use std::fmt;

use anyhow::{Context, Result, bail, ensure};
use isopod_systemd::Assignment;

/// nmcli's short names of properties.
const ALIASES: [(&str, &str); 5] = [
    ("autoconnect", "connection.autoconnect"),
    ("con-name", "connection.id"),
    ("ifname", "connection.interface-name"),
    ("mtu", "ethernet.mtu"),
    ("type", "connection.type"),
];

/// The assignments of a keyfile. As under NetworkManager, a change loses the comments.
#[derive(Default)]
pub(super) struct Keyfile(Vec<Assignment>);

/// The effect of a property's prefix on a list.
#[derive(Clone, Copy, PartialEq)]
enum Change {
    Replace,
    Append,
    Remove,
}

impl Keyfile {
    pub(super) fn parse(text: &str) -> Result<Self> {
        Ok(Self(isopod_systemd::parse(text)?))
    }

    /// Returns a connection that configures a device by DHCP and router advertisements.
    pub(super) fn ethernet(id: &str, device: &str) -> Self {
        let mut keyfile = Self::default();
        keyfile.identify(id);
        keyfile.set("connection", "type", "ethernet");
        keyfile.set("connection", "interface-name", device);
        keyfile.set("ipv4", "method", "auto");
        keyfile.set("ipv6", "method", "auto");
        keyfile
    }

    /// Sets the id, and a UUID that follows from it, so that each listing shows the same.
    pub(super) fn identify(&mut self, id: &str) {
        let digest = isopod_base::Digest::sha256(id.as_bytes()).to_string();
        let hex = digest.trim_start_matches("sha256:");
        let uuid = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32]].join("-");
        self.set("connection", "id", id);
        self.set("connection", "uuid", &uuid);
    }

    pub(super) fn get(&self, section: &str, key: &str) -> Option<&str> {
        let line = self.0.iter().rfind(|line| line.section == section && line.key == key)?;
        Some(&line.value)
    }

    pub(super) fn interface_name(&self) -> &str {
        self.get("connection", "interface-name").unwrap_or_default()
    }

    /// Applies pairs of `[+|-]SETTING.PROPERTY` and a value. An empty value resets the property.
    pub(super) fn modify(&mut self, words: &[&str]) -> Result<()> {
        let (pairs, odd) = words.as_chunks::<2>();
        ensure!(odd.is_empty() && !pairs.is_empty(), "each property needs a value");
        pairs.iter().try_for_each(|[property, value]| self.change(property, value))
    }

    fn change(&mut self, property: &str, value: &str) -> Result<()> {
        let (change, name) = match property.split_at_checked(1) {
            Some(("+", name)) => (Change::Append, name),
            Some(("-", name)) => (Change::Remove, name),
            _ => (Change::Replace, property),
        };
        let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, long)| long);
        let (section, key) =
            name.split_once('.').with_context(|| format!("{name} is not supported"))?;
        let section = if section == "802-3-ethernet" { "ethernet" } else { section };

        // These would end the line or the key, or join the next line to this one.
        let is_name =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        ensure!(is_name, "{name:?} is not a property");
        ensure!(
            !value.contains(['\n', '\r', '\\']),
            "{name} cannot hold a line break or a backslash"
        );

        let words = || value.split([',', ' ']).filter(|word| !word.is_empty()).map(String::from);
        match (section, key) {
            ("ipv4" | "ipv6", "dns" | "dns-search") => {
                let old = self.get(section, key).unwrap_or_default().split_terminator(';');
                let items = change.apply(old.map(String::from).collect(), words().collect());
                self.set(
                    section,
                    key,
                    &items.iter().flat_map(|item| [item, ";"]).collect::<String>(),
                );
            }
            ("ipv4" | "ipv6", "addresses" | "address") => {
                self.separate_gateway(section);
                self.change_numbered(section, "address", change, words().collect());
            }
            ("ipv4" | "ipv6", "routes") => {
                // nmcli has `DESTINATION NEXT-HOP METRIC`, where the file has commas.
                let routes = value.split(',').filter(|route| !route.trim().is_empty());
                let routes = routes.map(|route| Vec::from_iter(route.split_whitespace()).join(","));
                self.change_numbered(section, "route", change, routes.collect());
            }
            _ if change != Change::Replace => bail!("{name} is not a list"),
            ("ipv4" | "ipv6", "gateway") => {
                self.separate_gateway(section);
                self.set(section, key, value);
            }
            _ => self.set(section, key, value),
        }
        Ok(())
    }

    /// Moves the gateway of `address1=ADDRESS,GATEWAY` to a key of its own, as nmcli sees it.
    fn separate_gateway(&mut self, section: &str) {
        let mut gateway = None;
        for line in self.0.iter_mut().filter(|line| is_numbered(line, section, "address")) {
            if let Some((address, rest)) = line.value.clone().split_once(',') {
                gateway.get_or_insert_with(|| rest.trim_end_matches(';').to_owned());
                line.value = address.into();
            }
        }
        if let Some(gateway) = gateway {
            self.set(section, "gateway", &gateway);
        }
    }

    /// Changes a list that has a key for each item: `address1`, `address2`.
    fn change_numbered(&mut self, section: &str, stem: &str, change: Change, items: Vec<String>) {
        let old = self.0.extract_if(.., |line| is_numbered(line, section, stem));
        let old = old.map(|line| line.value).collect();
        for (item, number) in change.apply(old, items).iter().zip(1..) {
            self.set(section, &format!("{stem}{number}"), item);
        }
    }

    /// Replaces a key, at the end of its section. An empty value removes it.
    fn set(&mut self, section: &str, key: &str, value: &str) {
        self.0.retain(|line| line.section != section || line.key != key);
        if value.is_empty() {
            return;
        }
        let last = self.0.iter().rposition(|line| line.section == section);
        let line = Assignment { section: section.into(), key: key.into(), value: value.into() };
        self.0.insert(last.map_or(self.0.len(), |index| index + 1), line);
    }
}

impl Change {
    fn apply(self, mut list: Vec<String>, items: Vec<String>) -> Vec<String> {
        list.retain(|old| self != Self::Replace && !items.contains(old));
        if self != Self::Remove {
            list.extend(items);
        }
        list
    }
}

/// Tests whether a line is an item of a numbered list. Older files have `addresses1`.
fn is_numbered(line: &Assignment, section: &str, stem: &str) -> bool {
    let key = line.key.trim_end_matches(|letter: char| letter.is_ascii_digit());
    line.section == section && (key == stem || key.strip_suffix("es") == Some(stem))
}

impl fmt::Display for Keyfile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for lines in self.0.chunk_by(|one, next| one.section == next.section) {
            writeln!(formatter, "[{}]", lines[0].section)?;
            lines.iter().try_for_each(|line| writeln!(formatter, "{}={}", line.key, line.value))?;
            writeln!(formatter)?;
        }
        Ok(())
    }
}
