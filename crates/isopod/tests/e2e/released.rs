//! The commands and flags of the last release still exist.
//!
//! `released-commands.txt` lists what that release's help pages show. After a release, run this
//! test on its binary with `UPDATE_EXPECT=1`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// The flags of each command, by the command's full name.
type Commands = BTreeMap<String, BTreeSet<String>>;

/// The names of the links under which the binary acts as another program.
const LINKS: &str = "apk dockerd etcd etcdctl etcdutl ignition isopod-runtime kube-apiserver kubectl \
    linuxkit terraform tofu vagrant";

/// The greatest number of words in a command, as in `cluster snapshot save`.
pub(super) const MAX_WORDS: usize = 3;

/// The greatest number of words in an entry of a list of commands, as in `image build`.
const MAX_LISTED_WORDS: usize = 2;

/// The deepest indentation of a command or a flag. A deeper line continues a description.
const MAX_INDENT: usize = 6;

fn help(program: &str, words: &str) -> String {
    use std::os::unix::process::CommandExt;

    let mut command = Command::new(super::isopod());
    command.arg0(program).args(words.split_whitespace()).arg("--help");
    let is_overview = program == "isopod" && words.is_empty();
    if is_overview {
        command.arg("--all");
    }
    let output = command.output().expect("isopod runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Returns the names in the first column of a help page's indented lines.
fn first_column(page: &str) -> impl Iterator<Item = &str> {
    let indented = |line: &&str| (1..=MAX_INDENT).contains(&(line.len() - line.trim_start().len()));
    let lines = page.lines().filter(indented).map(str::trim_start);
    lines.filter_map(|line| line.split('\t').next()?.split("  ").next())
}

fn flags(page: &str) -> BTreeSet<String> {
    let columns = first_column(page).filter(|column| column.starts_with('-'));
    let words = columns.flat_map(|column| column.split([' ', ',', '=', '[']));
    words.filter(|word| word.starts_with('-') && word.len() > 1).map(str::to_owned).collect()
}

/// Returns the commands that a page lists in its sections.
pub(super) fn subcommands(page: &str) -> Vec<String> {
    let sections = page.split("\n\n").filter(|section| lists_commands(section));
    sections.flat_map(first_column).filter_map(command_name).collect()
}

/// Tells whether a section has a title, and that title names nothing other than commands.
fn lists_commands(section: &str) -> bool {
    let title = section.trim_start_matches('\n').lines().next().unwrap_or_default().to_lowercase();
    let others = ["usage", "name", "version", "option", "flag", "example", "alias", "descr"];
    title.ends_with(':') && !others.iter().any(|other| title.contains(other))
}

/// Returns the command with which an entry of a list starts.
///
/// In docker's layout only one space may separate a long name from its description. Descriptions
/// are capitalised, so the name ends before the first word that is not in lower case.
fn command_name(entry: &str) -> Option<String> {
    let is_lower_case = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_lowercase())
            && word.chars().all(|c| c.is_ascii_lowercase() || c == '-')
    };
    let words: Vec<&str> = entry.split(' ').take_while(|word| is_lower_case(word)).collect();
    (1..=MAX_LISTED_WORDS).contains(&words.len()).then(|| words.join(" "))
}

fn aliases(page: &str) -> Vec<String> {
    let line = page.split_once("\nAliases:\n").and_then(|(_, rest)| rest.lines().next());
    let names = line.into_iter().flat_map(|line| line.trim().split(", "));
    names.filter_map(|name| name.strip_prefix("isopod ")).map(str::to_owned).collect()
}

/// Walks the help pages of the commands that `follow` accepts.
fn crawl(follow: impl Fn(&str) -> bool) -> Commands {
    let mut commands: Commands =
        LINKS.split(' ').map(|name| (name.into(), flags(&help(name, "")))).collect();
    let mut pending = vec![String::new()];
    while let Some(path) = pending.pop() {
        let name = format!("isopod {path}").trim_end().to_owned();
        if commands.contains_key(&name) || path.ends_with("help") || !follow(&name) {
            continue;
        }
        let page = help("isopod", &path);
        commands.insert(name, flags(&page));
        pending.extend(aliases(&page));
        if path.split(' ').count() < MAX_WORDS {
            let inner = subcommands(&page).into_iter();
            pending.extend(inner.map(|inner| format!("{path} {inner}").trim_start().to_owned()));
        }
    }
    commands
}

/// Rewrites the list from the help pages, as lines of `COMMAND: FLAG...`.
fn write_list(path: &str) {
    let line = |(name, flags): (String, BTreeSet<String>)| {
        flags.into_iter().fold(name + ":", |line, flag| line + " " + &flag) + "\n"
    };
    let text: String = crawl(|_| true).into_iter().map(line).collect();
    std::fs::write(path, text).expect("the list is written");
}

#[test]
fn released_commands_and_flags_still_exist() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/released-commands.txt");
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        write_list(path);
    }

    let released = std::fs::read_to_string(path).expect("the list is read");
    let released: BTreeMap<&str, &str> =
        released.lines().filter_map(|line| line.split_once(':')).collect();
    assert!(released.len() > 100, "the list is incomplete");

    let current = crawl(|name| released.contains_key(name));
    let mut gone = Vec::new();
    for (name, flags) in released {
        let Some(current) = current.get(name) else {
            gone.push(name.to_owned());
            continue;
        };
        let missing = flags.split_whitespace().filter(|flag| !current.contains(*flag));
        gone.extend(missing.map(|flag| format!("{name} {flag}")));
    }
    assert!(gone.is_empty(), "released, but no longer in the help:\n{}", gone.join("\n"));
}
