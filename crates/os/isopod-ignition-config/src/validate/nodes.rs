//! Rules for files, directories and links.

use std::collections::HashSet;
use std::path::Path;

use super::{Validator, clean, each, is_set, join};
use crate::types::{Node, Storage};

impl Validator<'_> {
    pub(super) fn nodes(&mut self, storage: &Storage) {
        let links: HashSet<&str> = storage.links.iter().map(|link| link.path.as_str()).collect();
        for (path, node) in storage.nodes() {
            self.node(node, &path);
            let mut parents = node.path.match_indices('/').map(|(end, _)| &node.path[..end]);
            if let Some(link) = parents.find(|parent| links.contains(parent)) {
                let message = format!("the path leads through the link {link:?}: use its target");
                self.report.error(path, message);
            }
        }
        for (path, file) in each("$.storage.files", &storage.files) {
            let is_pointless = file.overwrite && file.contents.source.is_none();
            self.refuse(is_pointless, &path, "overwrite", "overwrite needs contents");
            self.resource(&file.contents, &join(&path, "contents"));
            for (path, resource) in each(&join(&path, "append"), &file.append) {
                self.resource(resource, &path);
            }
        }
        for (path, link) in each("$.storage.links", &storage.links) {
            let is_missing = self.minor >= 3 && !is_set(&link.target);
            self.refuse(is_missing, &path, "target", "a link needs a target");
            if link.hard && !is_missing {
                self.hard_link(link, storage, &path);
            }
        }
    }

    fn node(&mut self, node: &Node, path: &str) {
        self.absolute_path(&node.path, path, "path");
        for (key, owner) in [("user", &node.user), ("group", &node.group)] {
            let has_both = owner.id.is_some() && is_set(&owner.name);
            self.refuse(has_both, path, key, "give an id or a name, not both");
        }
        let mode = node.mode.unwrap_or_default();
        self.refuse(
            !(0..=0o7777).contains(&mode),
            path,
            "mode",
            "a mode is between 0 and 07777 (4095)",
        );
        if mode & 0o7000 != 0 && self.minor < 6 {
            let message = "setuid, setgid and sticky bits are ignored before specification 3.6";
            self.report.warning(join(path, "mode"), message);
        }
    }

    fn hard_link(&mut self, link: &Node, storage: &Storage, path: &str) {
        let target = Path::new(&link.path).join(link.target.as_deref().unwrap_or_default());
        let target = clean(&target.to_string_lossy());
        let is_directory = storage.directories.iter().any(|directory| directory.path == target);
        self.refuse(is_directory, path, "", "a hard link cannot lead to a directory");
        for (key, is_given) in [
            ("user.id", link.user.id.is_some()),
            ("user.name", link.user.name.is_some()),
            ("group.id", link.group.id.is_some()),
            ("group.name", link.group.name.is_some()),
        ] {
            if is_given {
                self.report.warning(join(path, key), "a hard link keeps the owner of its target");
            }
        }
    }
}
