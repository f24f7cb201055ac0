//! Turns a command line for a shell into the arguments of a container, so that signals reach the program.

use super::pattern;

/// Returns a line's own words if it needs no shell, and otherwise a shell that ends in `exec`.
pub(super) fn arguments(line: &str) -> Vec<String> {
    let line = line.trim();
    let word = r"[\w./:@%+,=-]+";
    let is_plain = pattern(&format!(r"^[\w./-]+(?: +(?:{word}|'[\w.:()]+'))*$")).is_match(line);
    if is_plain {
        return line.split_whitespace().map(|word| word.trim_matches('\'').to_owned()).collect();
    }
    vec!["sh".to_owned(), "-c".to_owned(), with_exec(line)]
}

/// Puts `exec` before the last command of a list. A line with any other structure stays as it is.
fn with_exec(line: &str) -> String {
    let word = r#"(?:[^\s;&|'"`()<>\\#]|'[^']*'|"[^"\\]*")+"#;
    let command = format!("{word}(?: +{word})*");
    let list = pattern(&format!(r"^((?:{command} *(?:&&|;) *)*(?:\w+={word} +)*)({command})$"));
    let is_keyword = |last: &str| {
        let first = last.split(' ').next().unwrap_or_default();
        ["exec", "fi", "done", "esac", "}", "wait", "exit"].contains(&first) || first.contains('=')
    };
    match list.captures(line).filter(|parts| !is_keyword(&parts[2])) {
        Some(parts) => format!("{}exec {}", &parts[1], &parts[2]),
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_program_replaces_the_shell() {
        for (line, expected) in [
            ("rq  worker --url=a:1", "rq|worker|--url=a:1"),
            ("gunicorn 'a:make()'", "gunicorn|a:make()"),
            ("puma -p $PORT", "sh|-c|exec puma -p $PORT"),
            ("A=1 B='x y' node a.js", "sh|-c|A=1 B='x y' exec node a.js"),
            ("a; b && c 'x; y' ${P:-1}", "sh|-c|a; b && exec c 'x; y' ${P:-1}"),
            ("a | b", "sh|-c|a | b"),
            ("a & b", "sh|-c|a & b"),
            ("a && exec b", "sh|-c|a && exec b"),
            ("while a; do b; done", "sh|-c|while a; do b; done"),
        ] {
            assert_eq!(super::arguments(line).join("|"), expected);
        }
    }
}
