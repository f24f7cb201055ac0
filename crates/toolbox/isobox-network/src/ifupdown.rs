//! `ifup`, `ifdown`: interfaces as `/etc/network/interfaces` describes them.

mod interfaces;
mod methods;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use isobox_applet::glob::{self, Flags};
use isobox_applet::{Applet, Context, Error, Place, Result, Spec, Status, program};

use interfaces::{Interface, Interfaces, Mapping};
use methods::{Method, expand};

const USAGE: &str = "[-nmvf] [-i FILE] -a | IFACE...\n\n\
    \t-a\tConfigure all interfaces\n\
    \t-i FILE\tUse FILE instead of /etc/network/interfaces\n\
    \t-n\tDry run (mappings still run)\n\
    \t-m\tDon't run any mappings\n\
    \t-v\tVerbose\n\
    \t-f\tForce";

/// The `ifup` applet, which brings configured interfaces up.
pub(crate) const IFUP: Applet = Applet::new("ifup", |cx| run(cx, true), USAGE).at(Place::Sbin);
/// The `ifdown` applet, which takes configured interfaces down.
pub(crate) const IFDOWN: Applet = Applet::new("ifdown", |cx| run(cx, false), USAGE).at(Place::Sbin);

const SPEC: Spec =
    Spec::new("anvfmi:", "all:a no-act:n verbose:v force:f no-mappings:m interfaces=:i");

/// The file that lists the interfaces that are up: `eth0=home`.
const STATE: &str = "/var/run/ifstate";

struct Options {
    up: bool,
    dry: bool,
    verbose: bool,
    force: bool,
    mappings: bool,
}

fn run(cx: &mut Context<'_>, up: bool) -> Result<Status> {
    let mut options = Options { up, dry: false, verbose: false, force: false, mappings: true };
    let mut all = false;
    let mut file = "/etc/network/interfaces".to_owned();
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => all = true,
            'n' => options.dry = true,
            'v' => options.verbose = true,
            'f' => options.force = true,
            'm' => options.mappings = false,
            'i' => file = arguments.text()?,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let mut names: Vec<String> =
        arguments.operands().iter().map(|word| word.to_string_lossy().into_owned()).collect();
    if all != names.is_empty() {
        return Err(Error::usage(""));
    }
    let known = Interfaces::read(Path::new(&file))?;
    if all {
        names.clone_from(&known.automatic);
    }
    for name in names {
        let (name, logical) = name.split_once('=').unwrap_or((&name, &name));
        let outcome = options.change(cx, &known, name, logical);
        cx.attempt(outcome)?;
    }
    Ok(cx.status())
}

/// Names of interfaces that are up, with what they are up as.
fn state() -> Vec<(String, String)> {
    let text = fs::read_to_string(STATE).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once('='));
    lines.map(|(name, logical)| (name.to_owned(), logical.to_owned())).collect()
}

fn save(state: &[(String, String)]) -> Result<()> {
    let text: String = state.iter().map(|(name, logical)| format!("{name}={logical}\n")).collect();
    let new = format!("{STATE}.new");
    fs::write(&new, text)
        .and_then(|()| fs::rename(&new, STATE))
        .map_err(|error| Error::path(STATE, error))
}

impl Options {
    fn change(
        &self,
        cx: &mut Context<'_>,
        known: &Interfaces,
        name: &str,
        logical: &str,
    ) -> Result<()> {
        let is_up = state().iter().any(|(up, _)| up == name);
        if !self.force && is_up == self.up {
            let what = if is_up { "already" } else { "not" };
            // That is how it should be: no failure.
            cx.warn(&Error::message(format!("interface {name} {what} configured")));
            return Ok(());
        }
        let mut logical = logical.to_owned();
        if self.up && self.mappings {
            for mapping in &known.mappings {
                let fits = |pattern: &String| {
                    glob::matches(pattern.as_bytes(), logical.as_bytes(), Flags::default())
                };
                if mapping.patterns.iter().any(fits) {
                    logical = self.map(cx, mapping, name, &logical)?;
                }
            }
        }
        let mut found = false;
        let mut failed = false;
        for interface in known.interfaces.iter().filter(|known| known.name == logical) {
            found = true;
            let interface = Interface { name: name.to_owned(), ..interface.clone() };
            let outcome = self.configure(cx, &interface);
            failed |= !matches!(cx.attempt(outcome)?, Some(true));
        }
        if self.verbose {
            cx.stdout.put(b"\n")?;
        }
        if !found && !self.force {
            return Err(Error::message(format!("ignoring unknown interface {logical}")));
        }
        if !self.dry {
            let mut state = state();
            state.retain(|(known, _)| known != name);
            if self.up && !failed {
                state.push((name.to_owned(), logical));
            }
            save(&state)?;
        }
        cx.failed |= failed;
        Ok(())
    }

    /// A script says as what an interface comes up.
    fn map(
        &self,
        cx: &mut Context<'_>,
        mapping: &Mapping,
        name: &str,
        logical: &str,
    ) -> Result<String> {
        if self.verbose {
            writeln!(cx.stdout, "Running mapping script {} on {logical}", mapping.script)?;
        }
        let words = [mapping.script.clone().into(), OsString::from(name)];
        let mut command = program::command(cx, &words, None);
        let failed = |error| Error::doing("can't run", &mapping.script, error);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(failed)?;
        if let Some(mut input) = child.stdin.take() {
            // A script need not read its input.
            input
                .write_all(
                    mapping.maps.iter().map(|m| format!("{m}\n")).collect::<String>().as_bytes(),
                )
                .ok();
        }
        let output = child.wait_with_output().map_err(failed)?;
        let text = String::from_utf8_lossy(&output.stdout);
        let line = text.lines().next().map(str::trim_end).filter(|line| !line.is_empty());
        let line = line.filter(|_| output.status.success());
        Ok(line.unwrap_or(logical).to_owned())
    }

    /// Whether all went well.
    fn configure(&self, cx: &mut Context<'_>, interface: &Interface) -> Result<bool> {
        let method = Method::find(&interface.family, &interface.method)?;
        let templates = if self.up { method.up } else { method.down };
        let gone = !self.up
            && method.skips_gone
            && !Path::new("/sys/class/net").join(&interface.name).exists();
        let mut commands = Vec::new();
        for template in templates {
            // What concerns the interface alone needs no doing where there is none.
            if gone && template.starts_with("ip ") {
                continue;
            }
            let command = expand(template, interface).ok_or_else(|| {
                let name = &interface.name;
                let family = &interface.family;
                Error::message(format!("don't have all variables for {name}/{family}"))
            })?;
            commands.extend(Some(command).filter(|command| !command.is_empty()));
        }
        let (before, after) = if self.up {
            (["pre-up", "pre-up"], ["post-up", "up"])
        } else {
            (["pre-down", "down"], ["post-down", "post-down"])
        };
        Ok(self.hooks(cx, interface, before)?
            && self.all(cx, interface, before[0], &commands)?
            && self.hooks(cx, interface, after)?)
    }

    /// The interface's own commands of a phase, then the scripts that packages bring.
    fn hooks(&self, cx: &mut Context<'_>, interface: &Interface, phase: [&str; 2]) -> Result<bool> {
        let [phase, word] = phase;
        let own = interface.options.iter().filter(|(name, _)| name == word);
        let mut commands: Vec<String> = own.map(|(_, value)| value.clone()).collect();
        let directory = format!("/etc/network/if-{word}.d");
        if self.dry || std::path::Path::new(&directory).is_dir() {
            commands.push(format!("run-parts {directory}"));
        }
        self.all(cx, interface, phase, &commands)
    }

    fn all(
        &self,
        cx: &mut Context<'_>,
        interface: &Interface,
        phase: &str,
        commands: &[String],
    ) -> Result<bool> {
        for command in commands {
            if self.dry || self.verbose {
                writeln!(cx.stdout, "{command}")?;
            }
            if self.dry {
                continue;
            }
            let words = ["sh".into(), "-c".into(), OsString::from(command)];
            let variables = self.variables(cx, interface, phase);
            let status = program::command(cx, &words, Some(variables)).status();
            if !status.map_err(|error| program::failed(&words[0], &error))?.success() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn variables(
        &self,
        cx: &Context<'_>,
        interface: &Interface,
        phase: &str,
    ) -> Vec<(OsString, OsString)> {
        let mut variables = Vec::new();
        let mut set = |name: &str, value: &str| variables.push((name.into(), value.into()));
        for (name, value) in &interface.options {
            if !interfaces::PHASES.contains(&name.as_str()) {
                let upper = name.to_ascii_uppercase().replace('-', "_");
                let upper: String =
                    upper.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
                set(&format!("IF_{upper}"), value);
            }
        }
        set("IFACE", &interface.name);
        set("ADDRFAM", &interface.family);
        set("METHOD", &interface.method);
        set("MODE", if self.up { "start" } else { "stop" });
        set("PHASE", phase);
        if let Some(path) = cx.variables.get("PATH") {
            variables.push(("PATH".into(), path));
        }
        variables
    }
}
