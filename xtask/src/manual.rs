//! Rules for the manual: links lead somewhere, every page can be reached, and the text stays short.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};

/// A guide has fewer words than this, with its code and tables.
const GUIDE_WORDS: usize = 800;

/// The whole manual has at most this many words, apart from the commands' help.
const MANUAL_WORDS: usize = 60_000;

/// The text of each Markdown file, by its path from the root.
type Pages = BTreeMap<PathBuf, String>;

/// Returns what is wrong with the repository's Markdown files.
pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let mut pages = Pages::new();
    collect(root, root, &mut pages)?;
    // A target that cannot be examined is reported as missing, so no error goes unnoticed.
    Ok(findings(&pages, |path| root.join(path).exists()))
}

fn findings(pages: &Pages, exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut findings = Vec::new();
    let mut linked = BTreeSet::new();

    for (path, text) in pages {
        let name = path.display();
        for link in links(text) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { resolve(path, file) };
            let page = pages.get(&target);

            if page.is_none() && !exists(&target) {
                findings.push(format!("{name}: the link {link} leads to no file"));
            } else if page.is_some_and(|page| !anchor.is_empty() && !has_anchor(page, anchor)) {
                findings.push(format!("{name}: the link {link} leads to no heading"));
            }
            if target != *path {
                linked.insert(target);
            }
        }

        let words = text.split_whitespace().count();
        if path.starts_with("docs/guides") && words >= GUIDE_WORDS {
            findings.push(format!("{name}: {words} words; a guide has under {GUIDE_WORDS}"));
        }
    }

    for path in pages.keys() {
        if path.starts_with("docs") && !linked.contains(path) {
            findings.push(format!("{}: no page links to it", path.display()));
        }
    }

    let words = manual_words(pages);
    if words > MANUAL_WORDS {
        findings.push(format!("docs: {words} words; the manual has at most {MANUAL_WORDS}"));
    }
    findings
}

/// Counts the words below `docs`, without the pages that repeat `--help`.
fn manual_words(pages: &Pages) -> usize {
    pages
        .iter()
        .filter(|(path, _)| path.starts_with("docs"))
        .filter(|(path, _)| !path.starts_with("docs/reference/commands"))
        .map(|(_, text)| text.split_whitespace().count())
        .sum()
}

fn collect(root: &Path, directory: &Path, pages: &mut Pages) -> Result<()> {
    let context = || format!("read {}", directory.display());
    for entry in std::fs::read_dir(directory).with_context(context)? {
        let entry = entry.with_context(context)?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();

        if entry.file_type().with_context(context)?.is_dir() {
            if !name.starts_with('.') && name != "target" && name != "node_modules" {
                collect(root, &path, pages)?;
            }
        } else if path.extension().is_some_and(|extension| extension == "md") {
            let text = std::fs::read_to_string(&path).with_context(context)?;
            pages.insert(path.strip_prefix(root)?.to_path_buf(), text);
        }
    }
    Ok(())
}

/// Returns the lines outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns the targets of the relative links. A target with a `:` is taken for a URL.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let starts = prose(text).flat_map(|line| line.split("](").skip(1));
    starts.filter_map(|rest| Some(rest.split_once(')')?.0)).filter(|link| !link.contains(':'))
}

/// Returns the path of a link's target from the root. A `..` that leaves the root is kept.
fn resolve(page: &Path, link: &str) -> PathBuf {
    let mut path = page.parent().map(Path::to_path_buf).unwrap_or_default();
    for part in Path::new(link).components() {
        match part {
            Component::ParentDir if path.file_name().is_some() => _ = path.pop(),
            Component::CurDir => {}
            other => path.push(other),
        }
    }
    path
}

/// Whether a heading has this anchor on GitHub, which keeps letters, digits, `_` and `-`.
fn has_anchor(text: &str, anchor: &str) -> bool {
    prose(text).filter(|line| line.starts_with('#')).any(|line| {
        let mut title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        title == anchor
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the findings for a guide with this text.
    fn check(guide: &str) -> Vec<String> {
        let pages = [
            ("README.md", "[a](docs/guides/a.md) [b](docs/b.md)"),
            ("docs/b.md", "## The `x-y` key\n```\n# Comment\n```\n"),
            ("docs/guides/a.md", guide),
        ];
        let pages = pages.into_iter().map(|(path, text)| (path.into(), text.into())).collect();
        findings(&pages, |path| path == Path::new("examples"))
    }

    #[test]
    fn links_need_a_file_and_a_heading() {
        for (guide, finding) in [
            ("[x](../b.md#the-x-y-key) [x](../../examples) [x](https://example.com/)", None),
            ("```\n[x](none.md)\n```", None),
            ("[x](b.md)", Some("no file")),
            ("[x](../../../examples)", Some("no file")),
            ("[x](../b.md#comment)", Some("no heading")),
            ("[x](#own)", Some("no heading")),
        ] {
            let found = check(guide);
            assert_eq!(found.len(), finding.iter().len(), "{guide}: {found:?}");
            assert!(finding.is_none_or(|finding| found[0].ends_with(finding)), "{found:?}");
        }
    }

    #[test]
    fn guides_are_short_and_pages_are_linked() {
        assert!(check(&"word ".repeat(GUIDE_WORDS - 1)).is_empty());
        assert_eq!(check(&"word ".repeat(GUIDE_WORDS)).len(), 1);

        let alone = Pages::from([("docs/a.md".into(), "# A\n[a](#a)".into())]);
        assert_eq!(findings(&alone, |_| false), ["docs/a.md: no page links to it"]);
    }

    #[test]
    fn the_manual_has_a_budget_that_spares_the_commands() {
        let with_words = |count: usize| {
            let pages = [
                ("README.md", "[a](docs/a.md) [b](docs/b.md) [c](docs/reference/commands/c.md)"),
                ("docs/a.md", &"word ".repeat(count - 1)),
                ("docs/b.md", "word"),
                ("docs/reference/commands/c.md", "word"),
            ];
            let pages = pages.into_iter().map(|(path, text)| (path.into(), text.into())).collect();
            findings(&pages, |_| false)
        };

        assert!(with_words(MANUAL_WORDS).is_empty());
        let over = MANUAL_WORDS + 1;
        let finding = format!("docs: {over} words; the manual has at most {MANUAL_WORDS}");
        assert_eq!(with_words(over), [finding]);
    }
}
