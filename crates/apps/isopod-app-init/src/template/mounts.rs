//! Declares a template's volumes, and turns the files that it mounts into configs.
//!
//! A config's `content` may have stored variables, reaches any server, and lets no template write to
//! a path of its choice here.

use isopod_yaml::{Node, Value};

use super::Template;
use super::tree::{self, children, entry};

/// An entry of a service's `volumes`.
struct Mount {
    source: String,
    target: String,
    is_read_only: bool,
}

impl Mount {
    fn parse(node: &Node) -> Self {
        if let Some(text) = node.as_str() {
            let mut parts = text.split(':').map(str::to_owned);
            let source = parts.next().unwrap_or_default();
            let target = parts.next().unwrap_or_default();
            let is_read_only = parts.any(|options| options.split(',').any(|it| it == "ro"));
            return Self { source, target, is_read_only };
        }
        let field = |name| node.get(name).map(tree::text).unwrap_or_default();
        let is_read_only = field("read_only") == "true";
        Self { source: field("source"), target: field("target"), is_read_only }
    }

    fn is_volume(&self, node: &Node) -> bool {
        let is_bind = node.get("type").is_some_and(|kind| kind.as_str() != Some("volume"));
        let is_name = !self.source.is_empty() && !self.source.contains('$');
        !is_bind && is_name && !self.target.is_empty() && !self.source.starts_with(['.', '~', '/'])
    }
}

impl Template {
    pub(super) fn place_mounts(&mut self) {
        let mut volumes = Vec::new();
        let mut used = Vec::new();
        for (name, service) in children(&mut self.compose, "services") {
            for mut node in tree::take_items(service, "volumes") {
                let mount = Mount::parse(&node);
                if mount.is_volume(&node) {
                    // Coolify makes a volume's name of any word, such as `data/logs`.
                    let volume = mount.source.trim_end_matches('/').replace('/', "-");
                    match &mut node.value {
                        Value::String(text) => *text = text.replacen(&mount.source, &volume, 1),
                        _ => *entry(&mut node, "source") = volume.as_str().into(),
                    }
                    volumes.push(volume);
                    tree::push(service, "volumes", node);
                    continue;
                }

                let source = isopod_base::path::clean(&mount.source);
                let mut has_files = false;
                for (path, content) in &self.files {
                    let below = path.strip_prefix(&source);
                    let Some(below) = below.filter(|it| it.is_empty() || it.starts_with('/'))
                    else {
                        continue;
                    };
                    let target = format!("{}{below}", mount.target.trim_end_matches('/'));
                    tree::push(service, "configs", reference(path, content, &target));
                    used.push(path);
                    has_files = true;
                    if !mount.is_read_only {
                        self.notes.push(format!(
                            "{name}: a release resets {target}: change it under `configs`"
                        ));
                    }
                }

                // A writable directory may hold data beside those files.
                let is_replaced =
                    has_files && (mount.is_read_only || self.files.contains_key(&source));
                if !is_replaced {
                    tree::push(service, "volumes", node);
                }
            }
        }

        for name in volumes {
            entry(entry(&mut self.compose, "volumes"), &name);
        }
        for (path, content) in self.files.iter().filter(|(path, _)| used.contains(path)) {
            let config = entry(entry(&mut self.compose, "configs"), &config_name(path));
            // Compose takes an empty content for none.
            *entry(config, "content") = if content.is_empty() { "\n" } else { content }.into();
        }
    }
}

fn reference(path: &str, content: &str, target: &str) -> Node {
    let mut node = Node::default();
    *entry(&mut node, "source") = config_name(path).as_str().into();
    *entry(&mut node, "target") = target.into();
    let is_script = content.starts_with("#!") || path.ends_with(".sh");
    *entry(&mut node, "mode") = Value::Int(if is_script { 0o755 } else { 0o644 }).into();
    node
}

fn config_name(path: &str) -> String {
    let path = path.strip_prefix("files/").unwrap_or(path).trim_start_matches(['.', '/']);
    path.replace(|c: char| !c.is_ascii_alphanumeric() && !"._".contains(c), "-")
}
