//! The meaning of an APKBUILD's variables, once a shell has computed them. No IO.

use std::collections::BTreeMap;

use isopod_apk_format::{Control, Dependency, PackageInfo, Script, version};

use crate::package;

/// The variables that the shell reports.
pub(super) const NAMES: &str = "pkgname pkgver pkgrel pkgdesc url arch license maintainer options \
    source sha512sums subpackages depends makedepends makedepends_build makedepends_host checkdepends \
    provides provider_priority replaces replaces_priority install_if install triggers somask";

#[derive(Debug, Default)]
pub(super) struct Variables(BTreeMap<String, String>);

/// An entry of `source`.
#[derive(Debug, PartialEq)]
pub(super) struct Source<'a> {
    /// The file's name in `$srcdir`.
    pub(super) name: &'a str,
    /// A URL, or a path from the APKBUILD's directory.
    pub(super) location: &'a str,
    pub(super) sha512: &'a str,
}

/// An entry of `subpackages`.
#[derive(Debug, PartialEq)]
pub(super) struct Subpackage<'a> {
    pub(super) name: &'a str,
    /// The shell function that moves its files out of the main package.
    pub(super) function: &'a str,
}

impl Variables {
    /// Reads `NAME=VALUE` entries that each end with a NUL.
    pub(super) fn parse(text: &str) -> Self {
        let pairs = text.split('\0').filter_map(|entry| entry.split_once('='));
        Self(pairs.map(|(name, value)| (name.into(), value.into())).collect())
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value.trim())
    }

    pub(super) fn words(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).split_whitespace()
    }

    pub(super) fn has_option(&self, option: &str) -> bool {
        self.words("options").any(|word| word == option)
    }

    pub(super) fn is_built_for(&self, arch: &str) -> bool {
        self.words("arch").any(|word| ["all", "noarch", arch].contains(&word))
            && !self.words("arch").any(|word| word.strip_prefix('!') == Some(arch))
    }

    /// Lists the packages that the build needs, without those that it makes itself.
    pub(super) fn build_dependencies(&self) -> Vec<String> {
        let mut lists = vec!["depends", "makedepends", "makedepends_build", "makedepends_host"];
        lists.extend((!self.has_option("!check")).then_some("checkdepends"));

        let subpackages = self.subpackages();
        let is_own = |entry: &&str| {
            let name = entry.split(['=', '<', '>', '~']).next();
            name == Some(self.text("pkgname")) || subpackages.iter().any(|it| name == Some(it.name))
        };
        let entries = lists.into_iter().flat_map(|list| self.words(list));
        entries.filter(|entry| !is_own(entry)).map(String::from).collect()
    }

    /// Lists the sources. Each must have a checksum, also a local one.
    pub(super) fn sources(&self) -> Result<Vec<Source<'_>>, String> {
        let sums = Vec::from_iter(self.words("sha512sums"));
        let mut sources = Vec::new();
        for entry in self.words("source") {
            let last = entry.rsplit('/').next().unwrap_or(entry);
            let (name, location) = entry.split_once("::").unwrap_or((last, entry));
            if name.contains('/') || name.trim_matches('.').is_empty() {
                return Err(format!("the source {entry} has no file name: write NAME::URL"));
            }

            let pair = sums.chunks_exact(2).find(|pair| pair[1] == name);
            let pair = pair.ok_or_else(|| format!("sha512sums has no line for {name}"))?;
            sources.push(Source { name, location, sha512: pair[0] });
        }
        Ok(sources)
    }

    /// Lists the entries `NAME[:FUNCTION[:ARCH]]`. The function is by default the name's last word.
    pub(super) fn subpackages(&self) -> Vec<Subpackage<'_>> {
        const COMPLETIONS: [(&str, &str); 3] = [
            ("-bash-completion", "bashcomp"),
            ("-zsh-completion", "zshcomp"),
            ("-fish-completion", "fishcomp"),
        ];

        let mut subpackages = Vec::new();
        for entry in self.words("subpackages") {
            let mut fields = entry.split(':');
            let name = fields.next().unwrap_or_default();
            let completion = COMPLETIONS.iter().find(|(suffix, _)| name.ends_with(suffix));
            let implied = completion.map(|(_, function)| *function).or(name.rsplit('-').next());
            let function = fields.next().filter(|function| !function.is_empty()).or(implied);
            subpackages.push(Subpackage { name, function: function.unwrap_or_default() });
        }
        subpackages
    }

    /// Returns the metadata of the package `name`, without its scripts' text.
    pub(super) fn control(&self, name: &str, arch: &str) -> Result<Control, String> {
        let full_version = format!("{}-r{}", self.text("pkgver"), self.text("pkgrel"));
        if !version::is_valid(&full_version) {
            return Err(format!("pkgver and pkgrel give {full_version:?}, which is not a version"));
        }
        let list = |variable| {
            // A subpackage inherits `depends`, which may name it.
            let entries = Vec::from_iter(self.words(variable).filter(|entry| *entry != name));
            match entries.iter().find(|entry| !Dependency::parse(entry).is_valid()) {
                Some(entry) => Err(format!("{entry:?} in {variable} is not a valid dependency")),
                None => Ok(package::list(entries)),
            }
        };
        let invalid = |variable| format!("{variable} is not a number");
        let number =
            |variable| Some(self.text(variable)).filter(|text| !text.is_empty()).unwrap_or("0");

        let info = PackageInfo {
            name: name.into(),
            version: full_version.as_str().into(),
            description: self.text("pkgdesc").into(),
            arch: arch.into(),
            license: Vec::from_iter(self.words("license")).join(" ").into(),
            origin: self.text("pkgname").into(),
            maintainer: self.text("maintainer").into(),
            url: self.text("url").into(),
            provider_priority: number("provider_priority")
                .parse()
                .map_err(|_| invalid("provider_priority"))?,
            depends: list("depends")?,
            provides: list("provides")?,
            replaces: list("replaces")?,
            install_if: list("install_if")?,
            ..PackageInfo::default()
        };
        info.check().map_err(|error| format!("{name}: {error}"))?;
        Ok(Control {
            info,
            triggers: self
                .trigger_paths(name)
                .into_iter()
                .flat_map(|paths| paths.split(':'))
                .map(String::from)
                .collect(),
            replaces_priority: number("replaces_priority")
                .parse()
                .map_err(|_| invalid("replaces_priority"))?,
            ..Control::default()
        })
    }

    /// Lists the scripts of the package `name`, each with its file beside the APKBUILD.
    pub(super) fn scripts(&self, name: &str) -> Vec<(Script, String)> {
        let files = Script::ALL.map(|script| (script, format!("{name}.{}", script.name())));
        let is_declared = |(script, file): &(Script, String)| match script {
            Script::Trigger => self.trigger_paths(name).is_some(),
            _ => self.words("install").any(|word| word == file),
        };
        files.into_iter().filter(is_declared).collect()
    }

    fn trigger_paths(&self, name: &str) -> Option<&str> {
        self.words("triggers").find_map(|entry| entry.strip_prefix(name)?.strip_prefix(".trigger="))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subpackage_names_its_function_or_implies_it() {
        let variables =
            Variables::parse("subpackages=a-doc\n\ta-bash-completion py3-a:_py a-data::noarch\0");
        let functions = Vec::from_iter(variables.subpackages().iter().map(|it| it.function));
        assert_eq!(functions, ["doc", "bashcomp", "_py", "data"]);
    }

    #[test]
    fn every_source_needs_a_name_and_a_checksum() {
        let sources = |source: &str| {
            let variables =
                Variables::parse(&format!("source={source}\0sha512sums=\n1  a.tgz\n2  b\0"));
            let describe = |it: &Source<'_>| format!("{} {} {}", it.name, it.location, it.sha512);
            variables.sources().map(|all| Vec::from_iter(all.iter().map(describe)).join(", "))
        };
        assert_eq!(
            sources("a.tgz::http://h/v1 files/b").unwrap(),
            "a.tgz http://h/v1 1, b files/b 2"
        );
        assert_eq!(sources("c").unwrap_err(), "sha512sums has no line for c");
        assert!(sources("../b::http://h/b").unwrap_err().contains("no file name"));
    }

    #[test]
    fn the_build_needs_neither_its_own_packages_nor_unused_ones() {
        let text = "pkgname=a\0subpackages=a-libs\0depends=a-libs=1-r0 b\0makedepends=c>2\0checkdepends=d\0";
        assert_eq!(Variables::parse(text).build_dependencies(), ["b", "c>2", "d"]);
        let unchecked = Variables::parse(&format!("{text}options=!check\0"));
        assert_eq!(unchecked.build_dependencies(), ["b", "c>2"]);
        assert!(!Variables::parse("arch=all !x86_64\0").is_built_for("x86_64"));
    }
}
