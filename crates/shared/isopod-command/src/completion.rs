//! Completion scripts for bash, zsh and fish, generated from a program's tables.
//!
//! The scripts hold all words and flags, and run the program only to list names of objects.

use std::fmt::Write as _;

use crate::{Kind, Program, Spec};

impl Program {
    /// Returns the completion script for `shell`, or a message that names the supported shells.
    pub fn completion(&self, shell: &str) -> Result<String, String> {
        match shell {
            "bash" => Ok(bash(self)),
            // Zsh can run bash's completions.
            "zsh" => Ok(format!(
                "#compdef {}\nautoload -Uz bashcompinit && bashcompinit\n{}",
                self.name,
                bash(self)
            )),
            "fish" => Ok(fish(self)),
            other => Err(format!("unknown shell {other:?}: expected bash, zsh or fish")),
        }
    }
}

fn flag_words(command: &Spec) -> (Vec<String>, Vec<String>) {
    let mut all = vec![];
    let mut with_value = vec![];
    for flag in command.all_flags() {
        let names = [Some(format!("--{}", flag.long)), flag.short.map(|short| format!("-{short}"))];
        for name in names.into_iter().flatten() {
            if !matches!(flag.kind, Kind::Bool) {
                with_value.push(name.clone());
            }
            all.push(name);
        }
    }
    all.push("--help".to_owned());
    (all, with_value)
}

fn bash(table: &Program) -> String {
    let program = &table.name;
    let words = |group: &str| {
        let members = table.members(group).into_iter().map(|(word, _)| word);
        members.collect::<Vec<_>>().join(" ")
    };
    let mut cases = String::new();
    for command in &table.commands {
        let (flags, with_value) = flag_words(command);
        let patterns: Vec<String> = command.names.iter().map(|name| format!("'{name}'")).collect();
        let names = command.lister.map_or(String::new(), |lister| {
            format!(" names=\"$({program} {lister} 2>/dev/null)\"")
        });
        // Writing to a `String` cannot fail, here or below.
        let _ = writeln!(
            cases,
            "    {}) flags='{}' valued=' {} '{names};;",
            patterns.join("|"),
            flags.join(" "),
            with_value.join(" "),
        );
    }
    let mut groups = String::new();
    for group in table.groups {
        let _ = writeln!(
            groups,
            "    {}) COMPREPLY=($(compgen -W '{}' -- \"$cur\")); return;;",
            group.name,
            words(group.name)
        );
    }
    let group_pattern: Vec<&str> =
        table.groups.iter().map(|group| group.name).chain(["''"]).collect();
    format!(
        r#"_{program}_complete() {{
  local cur="${{COMP_WORDS[COMP_CWORD]}}" prev="${{COMP_WORDS[COMP_CWORD-1]}}"
  local command flags valued names group
  COMPREPLY=()
  if [ "$COMP_CWORD" -eq 1 ] || [ "$COMP_CWORD $prev" = '2 help' ]; then
    COMPREPLY=($(compgen -W '{top}' -- "$cur"))
    return
  fi
  command="${{COMP_WORDS[1]}}"
  case "$command" in
    {groups_pattern})
      if [ "$COMP_CWORD" -eq 2 ]; then
        case "$command" in
{groups}        esac
      fi
      command="$command ${{COMP_WORDS[2]}}";;
  esac
  case "$command" in
{cases}    *) ;;
  esac
  case "$cur" in
    -*) COMPREPLY=($(compgen -W "$flags" -- "$cur")); return;;
  esac
  case "$valued" in
    *" $prev "*) COMPREPLY=($(compgen -f -- "$cur")); return;;
  esac
  if [ -n "$names" ]; then
    COMPREPLY=($(compgen -W "$names" -- "$cur"))
    type __ltrim_colon_completions >/dev/null 2>&1 && __ltrim_colon_completions "$cur"
  else
    COMPREPLY=($(compgen -f -- "$cur"))
  fi
}}
complete -o filenames -F _{program}_complete {program}
"#,
        top = words(""),
        groups_pattern = group_pattern.join("|"),
    )
}

fn fish(table: &Program) -> String {
    let program = &table.name;
    let mut out = format!("complete -c {program} -f\n");
    let quote = |text: &str| text.replace('\\', "\\\\").replace('\'', "\\'");
    let mut complete = |condition: &str, rest: String| {
        let _ = writeln!(out, "complete -c {program} -n '{condition}' {rest}");
    };
    let groups: Vec<&str> = table.groups.iter().map(|group| group.name).collect();
    let seen = |name: &str| match name.split_once(' ') {
        Some((group, word)) => format!("{FISH_SEEN} {group}; and {FISH_SEEN} {word}"),
        None => format!("{FISH_SEEN} {name}; and not {FISH_SEEN} {}", groups.join(" ")),
    };
    for (word, summary) in table.members("") {
        complete("__fish_use_subcommand", format!("-a {word} -d '{}'", quote(summary)));
    }
    for group in &groups {
        for (word, summary) in table.members(group) {
            complete(&format!("{FISH_SEEN} {group}"), format!("-a {word} -d '{}'", quote(summary)));
        }
    }
    for part in table.public_parts() {
        complete(&seen(part.name), "-F".to_owned());
    }
    for command in &table.commands {
        for condition in command.names.iter().map(|name| seen(name)) {
            for flag in command.all_flags() {
                let short = flag.short.map_or(String::new(), |short| format!(" -s {short}"));
                let value = if matches!(flag.kind, Kind::Bool) { "" } else { " -r" };
                let help = quote(flag.help.lines().next().unwrap_or_default());
                complete(&condition, format!("-l {}{short}{value} -d '{help}'", flag.long));
            }
            let operands = command.lister.map_or("-F".to_owned(), |lister| {
                format!("-a '({program} {} 2>/dev/null)'", quote(lister))
            });
            complete(&condition, operands);
        }
    }
    out
}

const FISH_SEEN: &str = "__fish_seen_subcommand_from";
