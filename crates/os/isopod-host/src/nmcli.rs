//! `nmcli`: the `connection` commands of nmcli(1), on NetworkManager's keyfiles.

mod keyfile;

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed};
use isopod_init_config::network::DEVICE_SOURCES;
use isopod_systemd::read_network;

use self::keyfile::Keyfile;
use crate::host::{Host, ROOT_FLAGS, drop_ins};
use crate::network::{self, KEYFILES};
use crate::{Action, Exit, say};

const FIELDS: [&str; 4] = ["NAME", "UUID", "TYPE", "DEVICE"];
/// nmcli's exit status for a connection that does not exist.
const NOT_FOUND: i32 = 10;

pub(crate) static NMCLI: Action = Action {
    names: &["nmcli"],
    usage: "[OPTIONS] -- [-t] [-f FIELDS | -g FIELDS] connection [VERB [ARGUMENT]...]",
    summary: "List and change network connections (the host's nmcli runs this)",
    details: "The verbs are show, add, modify, delete, up and reload. A change takes effect with up, or at\nthe next boot.",
    examples: &[("nmcli connection modify uplink ipv4.dns 192.0.2.53", "Set the name servers")],
    flags: &[ROOT_FLAGS],
    operands: Operands::AtLeast(0),
    operand_ends_flags: true,
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

/// A keyfile, or the connection that NetworkManager makes up for a device without one.
struct Connection {
    /// The keyfile's path, which a made-up connection gets when it is first changed.
    path: String,
    keyfile: Keyfile,
    /// The device that it is active on.
    device: Option<String>,
}

/// A network device that init has set up.
struct Device {
    name: String,
    /// The path of the file that configures the device, or empty if there is none.
    source: String,
}

/// The options before the object.
#[derive(Default)]
struct Format<'a> {
    is_terse: bool,
    fields: Option<&'a str>,
}

fn run(flags: &Parsed) -> Result<()> {
    let host = Host::new(flags);
    let words: Vec<&str> = flags.operands.iter().map(String::as_str).collect();
    let (format, words) = split_options(&words)?;
    let (verb, arguments) = match words {
        [object] if abbreviates(object, "connection") => ("show", &[][..]),
        [object, verb, rest @ ..] if abbreviates(object, "connection") => (*verb, rest),
        _ => bail!("only nmcli connection is supported: use ip to see devices and addresses"),
    };

    let is = |name| abbreviates(verb, name);
    match arguments {
        [] if is("show") => list(&connections(&host)?, &format),
        ["--active"] if is("show") => {
            let mut active = connections(&host)?;
            active.retain(|connection| connection.device.is_some());
            list(&active, &format)
        }
        // The files are read whenever they are needed.
        [] if is("reload") => Ok(()),
        settings if is("add") => add(&host, settings),
        ["id" | "uuid", name, settings @ ..] | [name, settings @ ..] if is("modify") => {
            let Connection { path, mut keyfile, .. } = find(&host, name)?;
            keyfile.modify(settings)?;
            save(&host, &path, &keyfile)
        }
        ["id" | "uuid", name] | [name] if is("up") => {
            find(&host, name)?;
            network::restart(&host)
        }
        ["id" | "uuid", name] | [name] if is("delete") => {
            let path = host.root.join(&find(&host, name)?.path)?;
            let has_file = path.try_exists().with_context(|| path.display().to_string())?;
            ensure!(has_file, "{name} has no file: a device without one always uses DHCP");
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
        }
        _ => bail!("connection {verb} is not supported, or has the wrong operands"),
    }
}

/// Tests whether a word is the start of a name: nmcli takes any such abbreviation.
fn abbreviates(word: &str, name: &str) -> bool {
    !word.is_empty() && name.starts_with(word)
}

fn split_options<'a>(mut words: &'a [&'a str]) -> Result<(Format<'a>, &'a [&'a str])> {
    let mut format = Format::default();
    while let [word, rest @ ..] = words
        && word.starts_with('-')
    {
        let is = |name| abbreviates(word.trim_start_matches('-'), name);
        words = match rest {
            _ if is("terse") => {
                format.is_terse = true;
                rest
            }
            [fields, rest @ ..] if is("fields") || is("get-values") => {
                format.is_terse |= is("get-values");
                format.fields = Some(fields);
                rest
            }
            _ => bail!("the option {word} is not supported, or lacks its value"),
        };
    }
    Ok((format, words))
}

/// Returns the keyfiles, and then a connection for each Ethernet device that no file configures.
fn connections(host: &Host) -> Result<Vec<Connection>> {
    let mut devices = active_devices(host)?;

    let mut connections = Vec::new();
    for path in drop_ins(&host.root, &[KEYFILES], ".nmconnection")? {
        let keyfile = Keyfile::parse(&host.root.read(&path)?).with_context(|| path.clone())?;
        // A made-up connection stays active when it gets its file.
        let index = devices.iter().position(|Device { name, source }| {
            *source == path || (source.is_empty() && keyfile.interface_name() == name)
        });
        let device = index.map(|index| devices.remove(index).name);
        connections.push(Connection { path, keyfile, device });
    }

    for Device { name, source } in &devices {
        if !source.is_empty() || !is_hardware(host, name) {
            continue;
        }
        let is_free = |id: &String| connections.iter().all(|other| other.name() != id);
        let mut ids =
            (1..=connections.len() + 1).map(|number| format!("Wired connection {number}"));
        let id = ids.find(is_free).expect("there are more numbers than connections");
        let keyfile = Keyfile::ethernet(&id, name);
        connections.push(Connection {
            path: path_for(host, &id)?,
            keyfile,
            device: Some(name.clone()),
        });
    }
    Ok(connections)
}

fn active_devices(host: &Host) -> Result<Vec<Device>> {
    let mut devices = Vec::new();
    for record in drop_ins(&host.root, &[DEVICE_SOURCES], "")? {
        let name = record.rsplit('/').next().unwrap_or_default().to_owned();
        devices.push(Device { name, source: host.root.read(&record)? });
    }
    Ok(devices)
}

/// Tests for the link `device`, which virtual interfaces lack. Every user can read it in sysfs.
fn is_hardware(host: &Host, name: &str) -> bool {
    host.path(&format!("/sys/class/net/{name}/device")).is_ok_and(|path| path.exists())
}

impl Connection {
    /// Returns the id, which defaults to the file's name.
    fn name(&self) -> &str {
        let file = self.path.rsplit('/').next().unwrap_or_default();
        self.keyfile.get("connection", "id").unwrap_or(file.trim_end_matches(".nmconnection"))
    }

    fn field(&self, field: &str, format: &Format<'_>) -> &str {
        match (field, self.keyfile.get("connection", "type").unwrap_or("ethernet")) {
            ("NAME", _) => self.name(),
            ("UUID", _) => self.keyfile.get("connection", "uuid").unwrap_or_default(),
            ("TYPE", "ethernet") if format.is_terse => "802-3-ethernet",
            ("TYPE", kind) => kind,
            _ => self.device.as_deref().unwrap_or_default(),
        }
    }
}

fn list(connections: &[Connection], format: &Format<'_>) -> Result<()> {
    let fields = format.fields.map_or_else(|| FIELDS.join(","), str::to_uppercase);
    let fields: Vec<&str> = fields.split(',').collect();
    if let Some(unknown) = fields.iter().find(|field| !FIELDS.contains(field)) {
        bail!("the field {unknown} is not supported: use {}", FIELDS.join(", "));
    }

    let row = |connection: &Connection| {
        let values = fields.iter().map(|field| connection.field(field, format));
        if format.is_terse {
            let escaped = values.map(|value| value.replace('\\', "\\\\").replace(':', "\\:"));
            escaped.collect::<Vec<_>>().join(":")
        } else {
            let filled = values.map(|value| if value.is_empty() { "--" } else { value });
            filled.collect::<Vec<_>>().join("\t")
        }
    };
    if format.is_terse {
        return connections.iter().map(row).try_for_each(say);
    }
    let lines = [fields.join("\t")].into_iter().chain(connections.iter().map(row));
    let table: String = lines.map(|line| line + "\n").collect();
    say(isopod_command::output::align(&table).trim_end())
}

/// Returns the connection with this id or UUID.
fn find(host: &Host, name: &str) -> Result<Connection> {
    let is_named = |connection: &Connection| {
        connection.name() == name || connection.keyfile.get("connection", "uuid") == Some(name)
    };
    connections(host)?.into_iter().find(is_named).ok_or_else(|| {
        crate::warn(format_args!("there is no connection named {name}"));
        Exit(NOT_FOUND).into()
    })
}

fn add(host: &Host, settings: &[&str]) -> Result<()> {
    let mut keyfile = Keyfile::default();
    keyfile.modify(settings)?;
    let is_ethernet =
        matches!(keyfile.get("connection", "type"), Some("ethernet" | "802-3-ethernet"));
    ensure!(is_ethernet, "only type ethernet can be added: write a keyfile for other types");

    let default_id = format!("ethernet-{}", keyfile.interface_name());
    let id = keyfile.get("connection", "id").unwrap_or(default_id.trim_end_matches('-')).to_owned();
    keyfile.identify(&id);
    save(host, &path_for(host, &id)?, &keyfile)?;
    say(format_args!("Added the connection {id}."))
}

/// Returns a path for a connection's keyfile that no other has.
///
/// A user who may not search the directory gets a path too, because listing connections needs one.
/// That user cannot write there, so no keyfile is replaced.
fn path_for(host: &Host, id: &str) -> Result<String> {
    let mut stem = format!("{KEYFILES}/{}", id.replace('/', "_"));
    while host.path(&format!("{stem}.nmconnection"))?.exists() {
        stem.push('_');
    }
    Ok(stem + ".nmconnection")
}

/// Writes a keyfile, unless that adds something which the host would not honour.
fn save(host: &Host, path: &str, keyfile: &Keyfile) -> Result<()> {
    let mut files = network::files(&host.root)?;
    let old_notes = read_network(&files).1;

    let text = keyfile.to_string();
    files.retain(|(other, _)| other != path);
    files.push((path.into(), text.clone()));
    let notes = read_network(&files).1;
    if let Some((_, message)) = notes.iter().find(|note| !old_notes.contains(note)) {
        bail!("nothing was changed, because the host would report: {message}");
    }
    Ok(host.root.write(path, text.as_bytes(), 0o600)?)
}
