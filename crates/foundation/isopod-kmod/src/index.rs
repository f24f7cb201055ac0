//! Looks up modules by name and alias in depmod's text files.

use std::path::Path;

use crate::name;

use isopod_base::wildcard::{Flags, fnmatch};

/// The contents of the index files in `/lib/modules/RELEASE`.
#[derive(Debug, Default, Clone)]
pub struct Index {
    /// `modules.dep`.
    pub dependencies: String,
    /// `modules.alias`.
    pub aliases: String,
    /// `modules.symbols`.
    pub symbols: String,
    /// `modules.softdep`.
    pub soft_dependencies: String,
    /// `modules.devname`.
    pub device_names: String,
    /// `modules.builtin`, which comes with the kernel.
    pub built_in: String,
}

impl Index {
    /// Reads the index of a module directory. Missing files count as empty.
    #[must_use]
    pub fn read(directory: &Path) -> Self {
        Self::from_files(&|file| std::fs::read_to_string(directory.join(file)).unwrap_or_default())
    }

    /// Builds the index from a function that returns the text of a named file.
    pub fn from_files(text: &dyn Fn(&str) -> String) -> Self {
        Self {
            dependencies: text("modules.dep"),
            aliases: text("modules.alias") + &text("modules.builtin.alias"),
            symbols: text("modules.symbols"),
            soft_dependencies: text("modules.softdep"),
            device_names: text("modules.devname"),
            built_in: text("modules.builtin"),
        }
    }

    /// Returns the names and contents of the files that depmod writes.
    #[must_use]
    pub fn files(&self) -> [(&'static str, &str); 5] {
        [
            ("modules.dep", &self.dependencies),
            ("modules.alias", &self.aliases),
            ("modules.symbols", &self.symbols),
            ("modules.softdep", &self.soft_dependencies),
            ("modules.devname", &self.device_names),
        ]
    }

    /// Returns the relative paths of all modules.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.dependencies.lines().filter_map(|line| line.split_once(':')).map(|(path, _)| path)
    }

    /// Returns a module's path and the paths of its dependencies, of which the last loads first.
    #[must_use]
    pub fn find(&self, module: &str) -> Option<(&str, Vec<&str>)> {
        let mut lines = self.dependencies.lines().filter_map(|line| line.split_once(':'));
        let (path, needs) = lines.find(|(path, _)| name(path) == module)?;
        Some((path, needs.split_ascii_whitespace().collect()))
    }

    /// Tests whether the module is built into the kernel.
    #[must_use]
    pub fn is_built_in(&self, module: &str) -> bool {
        self.built_in.lines().any(|path| name(path) == module)
    }

    /// Returns the modules that have an alias or symbol which matches.
    #[must_use]
    pub fn by_alias(&self, alias: &str) -> Vec<String> {
        matching_aliases(self.aliases.lines().chain(self.symbols.lines()), alias)
    }

    /// Returns the paths to load for a module name or alias, dependencies and soft `pre:`
    /// dependencies first. The list is empty if nothing matches.
    #[must_use]
    pub fn load_order(&self, request: &str) -> Vec<&str> {
        let mut paths = Vec::new();
        self.add_request(request, &mut Vec::new(), &mut paths);
        paths
    }

    fn add_request<'a>(&'a self, request: &str, seen: &mut Vec<String>, paths: &mut Vec<&'a str>) {
        let module = request.replace('-', "_");
        let is_module = !request.contains(':') && self.find(&module).is_some();
        for module in if is_module { vec![module] } else { self.by_alias(request) } {
            let Some((path, needs)) = self.find(&module).filter(|_| !seen.contains(&module)) else {
                continue;
            };
            seen.push(module.clone());
            for need in needs.iter().rev() {
                self.add_request(&name(need), seen, paths);
            }
            let prefix = format!("softdep {module} ");
            for line in self.soft_dependencies.lines().filter_map(|line| line.strip_prefix(&prefix))
            {
                let words =
                    line.split_ascii_whitespace().skip_while(|word| *word != "pre:").skip(1);
                for soft in words.take_while(|word| *word != "post:") {
                    self.add_request(soft, seen, paths);
                }
            }
            paths.push(path);
        }
    }
}

/// Returns the targets of the `alias PATTERN TARGET` lines whose pattern matches.
pub fn matching_aliases<'a>(lines: impl Iterator<Item = &'a str>, alias: &str) -> Vec<String> {
    let mut targets: Vec<String> = Vec::new();
    for line in lines {
        let mut words = line.split_ascii_whitespace();
        if let (Some("alias"), Some(pattern)) = (words.next(), words.next())
            && pattern_matches(pattern, alias)
            && let Some(target) = words.next().map(|target| target.replace('-', "_"))
            && !targets.contains(&target)
        {
            targets.push(target);
        }
    }
    targets
}

/// Matches `*`, `?` and `[a-z]` as fnmatch(3) does. Outside brackets, `-` equals `_`.
#[must_use]
pub fn pattern_matches(pattern: &str, text: &str) -> bool {
    // A host has some 30,000 aliases, and nearly all differ from the text before any wildcard.
    let is_special = |byte: u8| b"*?[\\-_".contains(&byte);
    let mut literal = pattern.bytes().take_while(|&byte| !is_special(byte)).zip(text.bytes());
    if literal.any(|(expected, byte)| expected != byte) {
        return false;
    }
    fnmatch(&normalize_alias(pattern), &normalize_alias(text), Flags::default())
}

/// Turns dashes into underscores, as kmod does, except in brackets, where they are ranges.
fn normalize_alias(alias: &str) -> Vec<u8> {
    let mut normalized = alias.as_bytes().to_vec();
    let mut is_in_brackets = false;
    for byte in &mut normalized {
        match byte {
            b'[' => is_in_brackets = true,
            b']' => is_in_brackets = false,
            b'-' if !is_in_brackets => *byte = b'_',
            _ => {}
        }
    }
    normalized
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_are_patterns() {
        let lines = "# x\nalias pci:v0000808[5-7]d*sv* e1000-e\nalias net-pf-10 ipv6\nalias pci:*2 e1000_e\n";
        assert_eq!(matching_aliases(lines.lines(), "pci:v00008086d1sv3"), ["e1000_e"]);
        assert_eq!(matching_aliases(lines.lines(), "net_pf_10"), ["ipv6"]);
        assert!(matching_aliases(lines.lines(), "pci:v00008088d1sv3").is_empty());
        assert!(matching_aliases(lines.lines(), "x").is_empty());
    }

    #[test]
    fn dependencies_and_soft_dependencies_load_first() {
        let index = Index {
            dependencies: "a-fs.ko: b.ko\nb.ko:\ncrc.ko:\nlate.ko:\n".into(),
            aliases: "alias fs-a a_fs\nalias crypto-crc crc\n".into(),
            soft_dependencies: "softdep b pre: crypto-crc a_fs post: late\n".into(),
            ..Index::default()
        };
        assert_eq!(index.load_order("fs-a"), ["crc.ko", "b.ko", "a-fs.ko"]);
        assert!(index.load_order("missing").is_empty());
    }
}
