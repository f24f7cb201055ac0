//! podman's secrets: files that only root can read, and their way into a container.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::host::Host;
use crate::{Exit, say};

/// Has a directory for each secret: `data`, and a copy for each owner and mode that is mounted.
const SECRETS: &str = "/var/lib/isopod-host/secrets";
const MAX_SECRET_BYTES: u64 = 512_000;

/// The way in which a container gets a secret.
pub(super) enum Delivery {
    Variable { name: String, value: OsString },
    File { source: PathBuf, target: String },
}

pub(super) struct Secrets<'a> {
    host: &'a Host,
}

impl<'a> Secrets<'a> {
    pub(super) fn new(host: &'a Host) -> Self {
        Self { host }
    }

    /// Runs `podman secret WORDS`.
    pub(super) fn command(&self, words: &[&str]) -> Result<()> {
        let (flags, operands): (Vec<&str>, Vec<&str>) =
            words.iter().partition(|word| word.starts_with("--"));
        match (&operands[..], &flags[..]) {
            (["create", name, file], [] | ["--replace"]) => {
                self.create(name, file, !flags.is_empty())
            }
            (["exists", name], []) if self.exists(name)? => Ok(()),
            (["exists", _], []) => Err(Exit(1).into()),
            (["ls" | "list"], []) => self.list(),
            (["rm", names @ ..], [] | ["--ignore"]) if !names.is_empty() => {
                names.iter().try_for_each(|name| self.remove(name, !flags.is_empty()))
            }
            _ => bail!(
                "expected podman secret create [--replace] NAME FILE|-, exists NAME, ls, or rm [--ignore] NAME..."
            ),
        }
    }

    /// Returns the path of a secret's directory.
    fn directory(&self, name: &str) -> Result<String> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        let is_valid = !name.is_empty() && !name.starts_with('.') && name.chars().all(is_allowed);
        ensure!(
            is_valid,
            "a secret's name has letters, digits, dots, dashes and underscores: {name:?}"
        );
        Ok(format!("{SECRETS}/{name}"))
    }

    fn exists(&self, name: &str) -> Result<bool> {
        let path = self.host.path(&format!("{}/data", self.directory(name)?))?;
        path.try_exists().context("cannot read the secrets")
    }

    fn create(&self, name: &str, file: &str, replace: bool) -> Result<()> {
        ensure!(replace || !self.exists(name)?, "the secret {name} exists: use --replace");
        let input: Box<dyn Read> = match file {
            "-" => Box::new(std::io::stdin()),
            _ => Box::new(File::open(file).with_context(|| format!("cannot read {file}"))?),
        };
        let mut bytes = Vec::new();
        input.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes)?;
        let is_in_range = (1..=MAX_SECRET_BYTES).contains(&(bytes.len() as u64));
        ensure!(is_in_range, "a secret has 1 to {MAX_SECRET_BYTES} bytes");

        let directory = self.directory(name)?;
        fs::create_dir_all(self.host.path(SECRETS)?)?;
        DirBuilder::new().recursive(true).mode(0o700).create(self.host.path(&directory)?)?;
        self.host.root.write(&format!("{directory}/data"), &bytes, 0o600)?;
        say(name)
    }

    fn list(&self) -> Result<()> {
        say("NAME")?;
        let directories = crate::host::drop_ins(&self.host.root, &[SECRETS], "")?;
        directories.iter().try_for_each(|path| say(&path[SECRETS.len() + 1..]))
    }

    fn remove(&self, name: &str, may_be_missing: bool) -> Result<()> {
        if !self.exists(name)? {
            ensure!(may_be_missing, "there is no secret {name}");
            return Ok(());
        }
        fs::remove_dir_all(self.host.path(&self.directory(name)?)?)?;
        say(name)
    }

    /// Prepares the value of `--secret NAME[,type=env|mount][,target=][,uid=][,gid=][,mode=]`.
    pub(super) fn deliver(&self, options: &str) -> Result<Delivery> {
        let mut name = "";
        let mut target = None;
        let mut is_variable = false;
        let mut uid = 0;
        let mut gid = 0;
        let mut mode = 0o444;
        for option in options.split(',') {
            let invalid = || format!("--secret {options}: {option} is not valid");
            match option.split_once('=').unwrap_or(("source", option)) {
                ("source", value) => name = value,
                ("target", value) if !value.contains([':', '=']) => target = Some(value),
                ("type", value @ ("env" | "mount")) => is_variable = value == "env",
                ("uid", value) => uid = value.parse().with_context(invalid)?,
                ("gid", value) => gid = value.parse().with_context(invalid)?,
                ("mode", value) => {
                    mode = u32::from_str_radix(value, 8).with_context(invalid)? & 0o777
                }
                _ => bail!(invalid()),
            }
        }

        ensure!(
            self.exists(name)?,
            "there is no secret {name}: run podman secret create {name} FILE"
        );
        let directory = self.directory(name)?;
        let bytes = fs::read(self.host.path(&format!("{directory}/data"))?)?;
        let target = target.unwrap_or(name);
        if is_variable {
            return Ok(Delivery::Variable {
                name: target.into(),
                value: OsString::from_vec(bytes),
            });
        }

        // The copy is on the disk, because the engine may start the container again after a boot.
        let copy = format!("{directory}/mounted-{uid}-{gid}-{mode:o}");
        self.host.root.write(&copy, &bytes, mode)?;
        let source = self.host.path(&copy)?;
        chown(&source, Some(uid), Some(gid))?;
        let target = std::path::Path::new("/run/secrets").join(target).display().to_string();
        Ok(Delivery::File { source, target })
    }
}
