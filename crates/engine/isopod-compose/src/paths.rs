//! Makes the paths in a file absolute, by their text alone: symbolic links are kept.

use std::path::{Path, PathBuf};

use isopod_base::path::clean_path;

use crate::node::{Kind, Node};

/// Joins a path to a directory, and removes `.`, `..` and repeated slashes.
#[must_use]
pub fn join_path(directory: &Path, path: impl AsRef<Path>) -> PathBuf {
    let cleaned = clean_path(&directory.join(path));
    // Callers join further names to the result, so "here" is the empty path.
    if cleaned == Path::new(".") { PathBuf::new() } else { cleaned }
}

/// Reports whether a build context is a URL and not a directory.
#[must_use]
pub fn is_remote_context(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@") || context.starts_with("github.com/")
}

/// Rewrites every host path of a document in long form.
pub(crate) fn resolve(document: &mut Node, resolve: &dyn Fn(&str) -> PathBuf) {
    let fix = &mut |node: &mut Node| {
        if let Kind::Text(text) = &mut node.kind {
            *text = resolve(text).display().to_string();
        }
    };
    for field in [
        "services.*.env_file.*.path",
        "services.*.label_file.*",
        "services.*.build.ssh.*",
        "services.*.develop.watch.*.path",
        "secrets.*.file",
        "configs.*.file",
    ] {
        document.visit(field, fix);
    }
    for field in ["services.*.build.context", "services.*.build.additional_contexts.*"] {
        document.visit(field, &mut |node| {
            if node
                .as_str()
                .is_some_and(|text| !is_remote_context(text) && !text.starts_with("service:"))
            {
                fix(node);
            }
        });
    }
    document.visit("services.*.volumes.*", &mut |mount| {
        if mount.get("type").and_then(Node::as_str) == Some("bind") {
            mount.visit("source", fix);
        }
    });
    document.visit("volumes.*.driver_opts", &mut |options| {
        if options.get("o").and_then(Node::as_str) == Some("bind") {
            options.visit("device", fix);
        }
    });
}
