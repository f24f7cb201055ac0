//! Applies Dockerfile instructions to a configuration: in a build, and as `--change` of import and
//! commit.

use isopod_dockerfile::{Command, Health, KeyValue, Kind, Lex};
use isopod_oci::image::{Empty, ExecutionConfig, Healthcheck};

/// A configuration that instructions change.
pub struct Configuration<'a> {
    /// The configuration.
    pub config: &'a mut ExecutionConfig,
    /// Whether its command was set by an instruction, and not by the image below.
    pub cmd_set: &'a mut bool,
    /// Takes away quotes and puts in variables.
    pub lex: Lex,
    /// A variable's value.
    pub lookup: &'a dyn Fn(&str) -> Option<String>,
}

impl Configuration<'_> {
    /// Applies an instruction and returns its arguments as the history shows them.
    ///
    /// # Errors
    /// Fails for an invalid instruction, and one that changes more than the configuration.
    pub fn apply(&mut self, kind: &Kind) -> Result<String, String> {
        match kind {
            Kind::Env(pairs) => self.env(pairs),
            Kind::Label(pairs) => self.label(pairs),
            Kind::Expose(words) => self.expose(words),
            Kind::Volume(paths) => self.volume(paths),
            Kind::User(user) => {
                self.config.user = self.word(user)?;
                Ok(self.config.user.clone())
            }
            Kind::Workdir(path) => self.workdir(path),
            Kind::Cmd(command) => {
                let words = in_shell(command, &shell(self.config));
                let shown = quoted(&words);
                self.config.cmd = Some(words);
                self.config.args_escaped = false;
                *self.cmd_set = true;
                Ok(shown)
            }
            Kind::Entrypoint(command) => {
                let words = in_shell(command, &shell(self.config));
                let shown = quoted(&words);
                self.config.entrypoint = Some(words).filter(|words| !words.is_empty());
                // A command of the image below was meant for another entry point.
                if !*self.cmd_set {
                    self.config.cmd = None;
                }
                Ok(shown)
            }
            Kind::Shell(words) => {
                self.config.shell.clone_from(words);
                Ok(format!("[{}]", words.join(" ")))
            }
            Kind::StopSignal(signal) => {
                let signal = self.word(signal)?;
                check_signal(&signal)?;
                self.config.stop_signal = Some(signal.clone());
                Ok(signal)
            }
            Kind::Healthcheck(health) => {
                let health = healthcheck(health);
                let shown = quoted(&health.test);
                self.config.healthcheck = Some(health);
                Ok(shown)
            }
            Kind::Onbuild(trigger) => {
                self.config.on_build.push(trigger.clone());
                Ok(trigger.clone())
            }
            other => Err(format!("{} is not a valid change command", other.keyword())),
        }
    }

    fn word(&self, text: &str) -> Result<String, String> {
        self.lex.word(text, self.lookup).map_err(|error| error.to_string())
    }

    /// Names and values. All of one instruction see the variables before it.
    fn pairs(&self, keyword: &str, pairs: &[KeyValue]) -> Result<Vec<(String, String)>, String> {
        let pair = |KeyValue { key, value, .. }: &KeyValue| match self.word(key)? {
            key if key.is_empty() => Err(format!("{keyword} names can not be blank")),
            key => Ok((key, self.word(value)?)),
        };
        pairs.iter().map(pair).collect()
    }

    fn env(&mut self, pairs: &[KeyValue]) -> Result<String, String> {
        let pairs = self.pairs("ENV", pairs)?;
        for (name, value) in &pairs {
            set_env(&mut self.config.env, name, value);
        }
        Ok(shown(&pairs))
    }

    fn label(&mut self, pairs: &[KeyValue]) -> Result<String, String> {
        let pairs = self.pairs("LABEL", pairs)?;
        let shown = shown(&pairs);
        self.config.labels.extend(pairs);
        Ok(shown)
    }

    fn expose(&mut self, words: &[String]) -> Result<String, String> {
        let mut all = Vec::new();
        for text in words {
            all.extend(self.lex.words(text, self.lookup).map_err(|error| error.to_string())?);
        }
        for word in &all {
            // What stands before a colon is the host's, of which an image says nothing.
            let port = word.rsplit(':').next().unwrap_or(word);
            let ports = exposed_ports(port)?;
            self.config.exposed_ports.extend(ports.into_iter().map(|port| (port, Empty {})));
        }

        // As in Docker, the order of the ports changes neither the history nor the cache's key.
        all.sort();
        Ok(all.join(" "))
    }

    fn volume(&mut self, paths: &[String]) -> Result<String, String> {
        let paths = paths.iter().map(|path| self.word(path)).collect::<Result<Vec<_>, _>>()?;
        if paths.iter().any(|path| path.trim().is_empty()) {
            return Err("VOLUME specified can not be an empty string".to_owned());
        }
        let shown = format!("[{}]", paths.join(" "));
        self.config.volumes.extend(paths.into_iter().map(|path| (path, Empty {})));
        Ok(shown)
    }

    fn workdir(&mut self, path: &str) -> Result<String, String> {
        let path = self.word(path)?;
        if path.is_empty() {
            return Err("WORKDIR is an empty path once its variables are expanded".to_owned());
        }
        self.config.working_dir = absolute(&self.config.working_dir, &path);
        Ok(self.config.working_dir.clone())
    }
}

/// The shell that commands in shell form run in.
pub fn shell(config: &ExecutionConfig) -> Vec<String> {
    match config.shell.as_slice() {
        [] => vec!["/bin/sh".to_owned(), "-c".to_owned()],
        own => own.to_vec(),
    }
}

/// A command's words: the exec form as it stands, the shell form run by `shell`.
pub fn in_shell(command: &Command, shell: &[String]) -> Vec<String> {
    match command {
        Command::Exec(words) => words.clone(),
        Command::Shell(text) if text.is_empty() => Vec::new(),
        Command::Shell(text) => shell.iter().cloned().chain([text.clone()]).collect(),
    }
}

/// A path, relative to a directory if it is not absolute, without `.` and `..`.
pub fn absolute(directory: &str, path: &str) -> String {
    isopod_base::path::resolve(directory, path)
}

/// A variable of an environment of `NAME=value`.
pub fn get_env(env: &[String], name: &str) -> Option<String> {
    env.iter().find_map(|entry| Some(entry.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
}

/// Sets a variable of an environment of `NAME=value`.
pub fn set_env(env: &mut Vec<String>, name: &str, value: &str) {
    let prefix = format!("{name}=");
    let entry = format!("{prefix}{value}");
    match env.iter_mut().find(|known| known.starts_with(&prefix)) {
        Some(known) => *known = entry,
        None => env.push(entry),
    }
}

fn shown(pairs: &[(String, String)]) -> String {
    let pairs: Vec<String> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
    pairs.join(" ")
}

/// A Go slice of strings, each quoted: `["a" "b"]`.
fn quoted(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| format!("{word:?}")).collect();
    format!("[{}]", words.join(" "))
}

fn healthcheck(health: &Health) -> Healthcheck {
    let test = match &health.command {
        None => vec!["NONE".to_owned()],
        Some(Command::Exec(words)) => {
            std::iter::once("CMD".to_owned()).chain(words.iter().cloned()).collect()
        }
        Some(Command::Shell(text)) => vec!["CMD-SHELL".to_owned(), text.clone()],
    };
    Healthcheck {
        test,
        interval: health.interval_ns,
        timeout: health.timeout_ns,
        start_period: health.start_period_ns,
        start_interval: health.start_interval_ns,
        retries: health.retries,
    }
}

/// `80`, `80/udp`, `8000-8010/tcp` of an `EXPOSE` as single ports with their protocol.
fn exposed_ports(text: &str) -> Result<Vec<String>, String> {
    let invalid = || {
        format!("invalid containerPort: {text}: expected a port or range, with /tcp, /udp or /sctp")
    };
    let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol =
        if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_ascii_lowercase() };
    if !matches!(protocol.as_str(), "tcp" | "udp" | "sctp") {
        return Err(invalid());
    }
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let first: u16 = first.parse().map_err(|_| invalid())?;
    let last: u16 = last.parse().map_err(|_| invalid())?;
    if first > last {
        return Err(invalid());
    }
    Ok((first..=last).map(|port| format!("{port}/{protocol}")).collect())
}

fn check_signal(text: &str) -> Result<(), String> {
    const NAMES: [&str; 34] = [
        "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
        "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
        "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS", "IOT", "CLD", "POLL",
    ];
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let number = text.parse::<u32>().is_ok_and(|number| (1..=64).contains(&number));
    let real_time = name.starts_with("RTMIN") || name.starts_with("RTMAX");
    if number || real_time || NAMES.contains(&name) {
        Ok(())
    } else {
        Err(format!("Invalid signal: {text}"))
    }
}
