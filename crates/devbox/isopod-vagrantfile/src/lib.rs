//! Vagrantfiles: evaluation, merging and validation. This crate starts no machines.
//!
//! ```no_run
//! let file = isopod_vagrantfile::Vagrantfile::load(&["Vagrantfile".into()], &[], false)?;
//! for name in file.machine_names()? {
//!     assert!(file.machine(&name, &["virtualbox"], None)?.autostart);
//! }
//! # Ok::<(), isopod_vagrantfile::Error>(())
//! ```

mod model;
mod validate;
mod vocabulary;

use std::path::{Path, PathBuf};

pub use isopod_ruby::Error;
use isopod_ruby::Ruby;
pub use model::{Machine, Network, Options, Provisioner, Settings, text, texts};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
pub use validate::host_path;

const LIBRARY: &str = concat!(
    include_str!("../ruby/settings.rb"),
    include_str!("../ruby/version1.rb"),
    include_str!("../ruby/merge.rb")
);

/// The evaluated Vagrantfiles of a project.
#[derive(Debug)]
pub struct Vagrantfile {
    ruby: Ruby,
    files: Value,
}

impl Vagrantfile {
    /// Evaluates `files`, weakest first, with `ARGV`. With `reserves_stdout` they print to stderr.
    pub fn load(files: &[PathBuf], argv: &[String], reserves_stdout: bool) -> Result<Self, Error> {
        let ruby = Ruby::start()?;
        ruby.evaluate_library(&format!("{LIBRARY}\nSystem.reserves_stdout = {reserves_stdout}"))?;
        let file = Self { ruby, files: files.iter().map(|path| path.to_string_lossy()).collect() };
        file.call("ARGV.push", json!(argv))?;
        Ok(file)
    }

    /// Returns the machines' names in the order of their definition.
    pub fn machine_names(&self) -> Result<Vec<String>, Error> {
        decode(&self.call(
            "proc { |files, _| Vagrant.machines(files).keys.to_json }.call",
            json!([self.files, 0]),
        )?)
    }

    /// Returns a machine, with the blocks of the first of `providers` that it configures.
    pub fn machine(
        &self,
        name: &str,
        providers: &[&str],
        box_file: Option<&Path>,
    ) -> Result<Machine, Error> {
        let box_files: Vec<_> = box_file.iter().map(|path| path.to_string_lossy()).collect();
        decode(&self.call("Vagrant.describe", json!([self.files, box_files, name, providers]))?)
    }

    /// Returns `ENV`, with the changes that the files have made.
    pub fn environment(&self) -> Result<Vec<(String, String)>, Error> {
        decode(&self.ruby.evaluate_library("ENV.compact.transform_values(&:to_s).to_a.to_json")?)
    }

    /// Returns `ARGV`, without the options that the files have taken out.
    pub fn arguments(&self) -> Result<Vec<String>, Error> {
        decode(&self.ruby.evaluate_library("ARGV.map(&:to_s).to_json")?)
    }

    /// Runs a trigger's `ruby` block, given the number in its options.
    /// The machine has `name`, `id`, `state`, `provider_name` and `ssh_info`.
    pub fn call_back(&self, block: u64, machine: &Value) -> Result<(), Error> {
        self.call("Vagrant.call_back", json!([block, machine])).map(drop)
    }

    fn call(&self, function: &str, arguments: Value) -> Result<String, Error> {
        let literal = arguments.to_string().replace('\\', r"\\").replace('\'', r"\'");
        self.ruby.evaluate_library(&format!("{function}(*JSON.parse('{literal}'))"))
    }
}

fn decode<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|error| Error::Failed {
        location: "Vagrantfile".to_owned(),
        message: format!("a setting has the wrong type: {error}"),
    })
}
