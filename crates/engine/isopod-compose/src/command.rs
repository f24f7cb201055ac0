//! Splits a command string into arguments, with docker compose's rules. No shell is involved.

/// A split command.
#[derive(Debug, PartialEq, Eq)]
pub struct SplitCommand {
    /// The arguments.
    pub words: Vec<String>,
    /// An unquoted `;`, `&`, `|`, `<` or `>`. It ends the command, and the rest is dropped.
    pub operator: Option<char>,
}

/// Splits at unquoted whitespace. `$(...)` and backquoted text stay one argument, unevaluated.
pub fn split_command(text: &str) -> Result<SplitCommand, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let (mut quote, mut substitution_end) = (None, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let grouped = quote.is_some() || substitution_end.is_some();
        match c {
            '\\' if quote != Some('\'') => match chars.next() {
                Some('\n') => {}
                Some('n') => word.get_or_insert_default().push('\n'),
                Some('t') => word.get_or_insert_default().push('\t'),
                Some(next) => word.get_or_insert_default().push(next),
                None => return Err("the command ends with a backslash".to_owned()),
            },
            _ if quote == Some(c) => quote = None,
            '\'' | '"' if quote.is_none() && substitution_end != Some(')') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            ' ' | '\t' | '\r' | '\n' if !grouped => words.extend(word.take()),
            ';' | '&' | '|' | '<' | '>' if !grouped => {
                // The number in `2>file` belongs to the redirection.
                words.extend(word.filter(|word| c != '>' || word.parse::<u32>().is_err()));
                return Ok(SplitCommand { words, operator: Some(c) });
            }
            _ => {
                let word = word.get_or_insert_default();
                match c {
                    _ if quote.is_none() && substitution_end == Some(c) => substitution_end = None,
                    '`' if !grouped => substitution_end = Some('`'),
                    '(' if !grouped && word.ends_with('$') => substitution_end = Some(')'),
                    _ => {}
                }
                word.push(c);
            }
        }
    }
    if let Some(open) = quote.or(substitution_end) {
        return Err(format!("missing closing {open} in the command"));
    }
    words.extend(word);
    Ok(SplitCommand { words, operator: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_and_operators() {
        for (text, words, operator) in [
            ("a  'b \\n' \"c d\"e ''", &["a", "b \\n", "c de", ""][..], None),
            (r#""x\ny\q" a\ b"#, &["x\nyq", "a b"], None),
            ("a \\\n b", &["a", "b"], None),
            ("a $(b c; d) `e f`", &["a", "$(b c; d)", "`e f`"], None),
            ("sh -c 'a && b'", &["sh", "-c", "a && b"], None),
            ("a && b", &["a"], Some('&')),
            ("a off; b", &["a", "off"], Some(';')),
            ("a 2>&1", &["a"], Some('>')),
        ] {
            let words = words.iter().map(|word| (*word).to_owned()).collect();
            assert_eq!(split_command(text), Ok(SplitCommand { words, operator }), "{text}");
        }
    }
}
