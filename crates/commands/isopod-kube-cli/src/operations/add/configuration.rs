//! The settings of a machine's server, read with the server's own parser.
//!
//! The machine only prints its files, because its isopod may be older than this one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_diagnosis::quote;

use super::addresses;
use super::shell::Shell;
use crate::config_file;

/// Prints the path and the text of each file, and ends both with a NUL.
const PRINT_FILES: &str = r#"for file in /etc/isopod/server.yaml /etc/isopod/server.yaml.d/*; do
    case $file in *.yaml | *.yml) ;; *) continue ;; esac
    [ -e "$file" ] || continue
    printf '%s\000' "$file"; cat "$file"; printf '\000'
done"#;

const DEFAULT_DATA_DIRECTORY: &str = "/var/lib/isopod/cluster";

/// The merged `server.yaml` and drop-ins of a machine.
#[derive(Default)]
pub(in crate::operations) struct Configuration {
    settings: BTreeMap<String, Vec<String>>,
}

impl Configuration {
    pub(in crate::operations) async fn read(shell: &Shell) -> Result<Self> {
        let files = shell.run(PRINT_FILES).await?;
        Self::parse(&files).with_context(|| format!("cannot read the settings of {shell}"))
    }

    /// Merges the output of [`PRINT_FILES`].
    pub(super) fn parse(answer: &str) -> Result<Self> {
        let fields = Vec::from_iter(answer.split_terminator('\0'));
        // The shell sorts by its locale. The server reads `server.yaml` first, and sorts by bytes.
        let mut files = BTreeMap::from_iter(fields.chunks_exact(2).map(|it| (it[0], it[1])));
        // The address that an earlier run has chosen must not pass for the user's choice.
        files.remove(addresses::SETTINGS);

        let mut settings = BTreeMap::new();
        for (path, text) in files {
            config_file::merge(&mut settings, text).with_context(|| path.to_owned())?;
        }
        Ok(Self { settings })
    }

    /// Returns all values of a setting that takes a list.
    pub(super) fn values(&self, key: &str) -> &[String] {
        self.settings.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the value of a setting, unless it is missing or empty.
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.values(key).last().map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the settings of ACME that have a value.
    pub(super) fn acme_settings(&self) -> BTreeMap<&str, &str> {
        let keys = self.settings.keys().filter(|key| key.starts_with("acme-"));
        keys.filter_map(|key| Some((key.as_str(), self.value(key)?))).collect()
    }

    /// Returns a setting that names a file. The server runs in `/`, so a relative path starts there.
    pub(super) fn path(&self, key: &str) -> Option<PathBuf> {
        self.value(key).map(|path| Path::new("/").join(path))
    }

    /// Returns a script in which `$data` and `$kubeconfig` are the server's paths.
    pub(super) fn with_paths(&self, script: &str) -> String {
        let data = self.path("data-dir").unwrap_or_else(|| DEFAULT_DATA_DIRECTORY.into());
        let kubeconfig = self.path("write-kubeconfig").unwrap_or_else(|| data.join("kubeconfig"));

        let [data, kubeconfig] = [data, kubeconfig].map(|path| quote(&path.to_string_lossy()));
        format!("data={data} kubeconfig={kubeconfig}\n{script}")
    }

    /// Returns a script that runs `isopod cluster` against the machine's own server. It ends with
    /// that command, so more arguments can be appended.
    pub(in crate::operations) fn cluster_command(&self, arguments: &str) -> String {
        self.with_paths(&format!("isopod cluster {arguments} --kubeconfig \"$kubeconfig\""))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;

    fn run(script: &str) -> String {
        let output = Command::new("sh").args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn read(files: &[(&str, &str)]) -> Result<Configuration> {
        let directory = isopod_testkit::temp_dir("configuration")?;
        fs::create_dir(directory.path().join("server.yaml.d"))?;
        for (name, text) in files {
            fs::write(directory.path().join(name), text)?;
        }

        let root = directory.path().to_string_lossy();
        let answer = run(&PRINT_FILES.replace("/etc/isopod", &root));
        Configuration::parse(&answer.replace(&*root, "/etc/isopod"))
    }

    #[test]
    fn drop_ins_apply_in_the_order_of_the_server() -> Result<()> {
        let configuration = read(&[
            ("server.yaml", "acme-email: one\nacme-server: one"),
            ("server.yaml.d/0.yaml", ""),
            ("server.yaml.d/B.yaml", "acme-email: two\nacme-challenge:\n"),
            ("server.yaml.d/a.yml", "acme-email: >-\n  three\n"),
            ("server.yaml.d/b.yaml.new", "acme-email: four"),
            ("server.yaml.d/40-cluster-add-address.yaml", "node-ip: 10.0.0.1"),
        ])?;

        let expected = [("acme-email", "three"), ("acme-server", "one")];
        assert_eq!(configuration.acme_settings(), expected.into());
        assert_eq!(configuration.value("node-ip"), None);
        Ok(())
    }

    #[test]
    fn commands_use_the_configured_data_directory() -> Result<()> {
        for (yaml, expected) in [
            ("debug: true", "/var/lib/isopod/cluster/kubeconfig"),
            ("data-dir: null", "/var/lib/isopod/cluster/kubeconfig"),
            ("data-dir: /srv/a b # ours", "/srv/a b/kubeconfig"),
            ("data-dir: '/srv/it''s #1'", "/srv/it's #1/kubeconfig"),
            ("data-dir: \"srv\"", "/srv/kubeconfig"),
            ("\u{feff}data-dir:\r\n  /srv\r\n", "/srv/kubeconfig"),
            ("{\"data-dir\": \"/srv/$(id)\"}", "/srv/$(id)/kubeconfig"),
            ("data-dir: /srv\nwrite-kubeconfig: /admin.yaml", "/admin.yaml"),
        ] {
            let command = read(&[("server.yaml", yaml)])?.cluster_command("status");
            let kubeconfig = run(&format!("isopod() {{ printf %s \"$4\"; }}\n{command}"));
            assert_eq!(kubeconfig, expected, "{yaml}");
        }
        Ok(())
    }

    #[test]
    fn a_file_that_the_server_refuses_is_named() {
        let error = read(&[("server.yaml.d/a.yaml", "data-dir: [")]).err().unwrap();
        assert_eq!(error.to_string(), "/etc/isopod/server.yaml.d/a.yaml");
    }
}
