//! The syntax of a Corefile: lines of words, each of which may open a block of further lines.

/// The deepest nesting that CoreDNS has: a server, a plugin and its options.
const DEPTH_MAX: usize = 4;

/// A line, with the lines in its braces.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Directive {
    pub(super) words: Vec<String>,
    pub(super) block: Vec<Directive>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SyntaxError {
    #[error("a quotation is not closed")]
    OpenQuote,
    #[error("the braces do not match")]
    Braces,
    #[error("the blocks are nested too deeply")]
    TooDeep,
}

enum Token {
    Word(String),
    Open,
    Close,
    LineEnd,
}

impl Directive {
    /// Returns the first word and the others.
    pub(super) fn split(&self) -> (&str, &[String]) {
        self.words.split_first().map_or(("", &[]), |(name, rest)| (name, rest))
    }
}

pub(super) fn parse(text: &str) -> Result<Vec<Directive>, SyntaxError> {
    // The directives whose blocks are open, below one that stands for the file.
    let mut open = vec![Directive::default()];
    let mut words = Vec::new();

    for token in tokens(text)? {
        match token {
            Token::Word(word) => words.push(word),
            Token::Open if open.len() > DEPTH_MAX => return Err(SyntaxError::TooDeep),
            Token::Open => {
                open.push(Directive { words: std::mem::take(&mut words), block: Vec::new() })
            }
            Token::LineEnd | Token::Close => {
                let parent = open.last_mut().ok_or(SyntaxError::Braces)?;
                if !words.is_empty() {
                    parent
                        .block
                        .push(Directive { words: std::mem::take(&mut words), block: Vec::new() });
                }
                if matches!(token, Token::Close) {
                    let closed = open.pop().ok_or(SyntaxError::Braces)?;
                    open.last_mut().ok_or(SyntaxError::Braces)?.block.push(closed);
                }
            }
        }
    }

    match <[Directive; 1]>::try_from(open) {
        Ok([file]) => Ok(file.block),
        Err(_) => Err(SyntaxError::Braces),
    }
}

/// Returns the words before `{` in the least indented lines that have one. It guesses the server
/// blocks of a text that cannot be parsed.
pub(super) fn outermost_openings(text: &str) -> Vec<Vec<String>> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines = text.lines().filter_map(|line| Some(line.split('#').next()?.split_once('{')?.0));
    let least = lines.clone().map(indent).min();
    let outermost = lines.filter(|line| Some(indent(line)) == least);
    outermost.map(|line| line.split_whitespace().map(String::from).collect()).collect()
}

/// Splits the text. A brace counts only as a word of its own, so that `{1}` stays a word.
fn tokens(text: &str) -> Result<Vec<Token>, SyntaxError> {
    let mut tokens = Vec::new();
    for mut line in text.lines() {
        loop {
            line = line.trim_start();
            if line.is_empty() || line.starts_with('#') {
                break;
            }
            if let Some(quoted) = line.strip_prefix('"') {
                let is_end = |(index, _): &(usize, &str)| !quoted[..*index].ends_with('\\');
                let (end, _) =
                    quoted.match_indices('"').find(is_end).ok_or(SyntaxError::OpenQuote)?;
                tokens.push(Token::Word(quoted[..end].replace("\\\"", "\"")));
                line = &quoted[end + 1..];
                continue;
            }

            let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            tokens.push(match word {
                "{" => Token::Open,
                "}" => Token::Close,
                _ => Token::Word(word.to_owned()),
            });
            line = rest;
        }
        tokens.push(Token::LineEnd);
    }
    Ok(tokens)
}
