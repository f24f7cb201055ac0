//! One page for each top-level command, with the help of it and of its subcommands.

use std::collections::BTreeMap;

use super::super::released::{MAX_WORDS, subcommands};
use super::{BEGIN, check_page, check_part, help, is_updating, page_path, table};

/// Appends the help of a command and of all commands below it.
fn describe(words: &str, parent_help: &str, page: &mut String) {
    let text = help(words);
    // An operand that only looks like a command gets its parent's help.
    if text == parent_help {
        return;
    }

    let depth = words.split(' ').count();
    let level = if depth == 1 { "#" } else { "##" };
    *page += &format!("\n{level} isopod {words}\n\n```text\n{text}```\n");
    if depth < MAX_WORDS {
        for inner in subcommands(&text).iter().filter(|inner| *inner != "help") {
            describe(&format!("{words} {inner}"), &text, page);
        }
    }
}

/// Returns the top-level help's lists of commands as tables.
fn index(overview: &str) -> String {
    let mut text = String::new();
    for section in overview.split("\n\n").filter(|section| !subcommands(section).is_empty()) {
        let (title, list) = section.split_once(":\n").expect("a title");
        let rows = subcommands(section).into_iter().zip(list.lines()).map(|(name, line)| {
            let page = name.split(' ').next().unwrap_or_default();
            let summary = line.trim_start()[name.len()..].trim();
            [format!("[`{name}`]({page}.md)"), summary.to_owned()]
        });
        text += &format!("## {title}\n\n{}\n", table(["command", "purpose"], rows));
    }

    let options = overview.split("\n\n").find_map(|part| part.strip_prefix("Global options:\n"));
    text + &format!("## Global options\n\n```text\n{}\n```", options.expect("global options"))
}

#[test]
fn the_pages_have_the_help() {
    let overview = help("");
    let mut pages = BTreeMap::new();
    for words in subcommands(&overview) {
        let first = words.split(' ').next().unwrap_or_default();
        let page = pages.entry(format!("{first}.md")).or_insert_with(|| BEGIN.to_owned());
        if !page.contains(&format!("# isopod {words}\n")) {
            describe(&words, &overview, page);
        }
    }

    check_part("commands/README.md", &index(&overview));
    for (name, page) in &pages {
        check_page(&format!("commands/{name}"), page);
    }

    for entry in std::fs::read_dir(page_path("commands")).expect("the folder exists") {
        let entry = entry.expect("reads");
        let name = entry.file_name().into_string().expect("a name");
        if name != "README.md" && !pages.contains_key(&name) {
            assert!(is_updating(), "docs/reference/commands/{name} describes no command");
            std::fs::remove_file(entry.path()).expect("the page is removed");
        }
    }
}
