//! The lines of `/etc/apk/repositories`.

use std::collections::HashMap;

/// A repository as one line declares it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// The base URL, or the URL of the index if `index_file` is `None`.
    pub url: String,
    /// The name of the index below `URL/ARCH/`.
    pub index_file: Option<&'static str>,
    /// The tag without `@`, or empty.
    pub tag: String,
}

/// Parses lines and keeps the variables that they set.
#[derive(Debug)]
pub struct Parser {
    variables: HashMap<String, String>,
}

impl Parser {
    /// Returns a parser in which `${APK_ARCH}` is `arch`.
    #[must_use]
    pub fn new(arch: &str) -> Self {
        Self { variables: HashMap::from([("APK_ARCH".to_owned(), arch.to_owned())]) }
    }

    /// Parses one line. Without `keywords`, as for `--repository`, a relative path is a URL too.
    pub fn line(&mut self, line: &str, keywords: bool) -> Result<Vec<Declaration>, String> {
        let line = isopod_base::text::without_bom(line).trim();
        let mut words =
            line.split_whitespace().take_while(|word| !word.starts_with('#')).peekable();
        let Some(&first) = words.peek() else {
            return Ok(Vec::new());
        };
        let mut kind = None;
        if keywords && !first.starts_with(['@', '$']) && !is_url(first) {
            match first {
                "set" => return self.set(line[3..].trim_start()).map(|()| Vec::new()),
                "v2" | "v3" | "ndx" => kind = words.next(),
                _ => return Err(format!("unrecognized keyword: {first}")),
            }
        }
        let tag = words.next_if(|word| word.starts_with('@')).map_or("", |word| &word[1..]);
        let url = self.expand(words.next().unwrap_or_default())?;
        if url.is_empty() || (keywords && !is_url(&url)) {
            return Err(format!("invalid url: {url}"));
        }
        let components = self.expand(&words.collect::<Vec<_>>().join(" "))?;
        let index_file = match kind {
            Some("ndx") => None,
            Some("v3") => Some("Packages.adb"),
            None if url.ends_with(".adb") || url.ends_with(".tar.gz") => None,
            _ => Some("APKINDEX.tar.gz"),
        };
        let url = if url == "/" { &url } else { url.trim_end_matches('/') };
        let declare = |url| Declaration { url, index_file, tag: tag.to_owned() };
        match (components.trim(), index_file) {
            ("", _) => Ok(vec![declare(url.to_owned())]),
            (_, None) => Err(format!("an index URL takes no components: {components}")),
            _ => Ok(components
                .split_whitespace()
                .map(|part| declare(format!("{url}/{part}")))
                .collect()),
        }
    }

    fn set(&mut self, mut definition: &str) -> Result<(), String> {
        let mut is_default = false;
        while definition.starts_with('-') {
            let (option, rest) = definition.split_once([' ', '\t']).unwrap_or((definition, ""));
            if option != "-default" {
                return Err(format!("invalid option: {option}"));
            }
            (is_default, definition) = (true, rest.trim_start());
        }
        let is_name = |key: &str| {
            key.starts_with(|c: char| c.is_ascii_alphabetic())
                && !key.starts_with("APK_")
                && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        let Some((key, value)) = definition.split_once('=').filter(|(key, _)| is_name(key)) else {
            return Err(format!("invalid variable definition: {definition}"));
        };
        let value = self.expand(value)?;
        if !is_default || !self.variables.contains_key(key) {
            self.variables.insert(key.to_owned(), value);
        }
        Ok(())
    }

    fn expand(&self, text: &str) -> Result<String, String> {
        substitute(text, &|name| self.variables.get(name).cloned())
    }
}

/// Replaces each `${NAME}` by what `lookup` returns for it, up to a length of 64 KiB.
pub(crate) fn substitute(
    mut text: &str,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Result<String, String> {
    let mut out = String::new();
    while let Some((before, rest)) = text.split_once("${") {
        let (name, after) = rest.split_once('}').ok_or("unterminated variable")?;
        out += before;
        out += &lookup(name).ok_or_else(|| format!("undefined variable: {name}"))?;
        if out.len() > 64 << 10 {
            return Err("variable expansion is too long".to_owned());
        }
        text = after;
    }
    Ok(out + text)
}

fn is_url(word: &str) -> bool {
    word.starts_with('/') || word.split_once(":/").is_some_and(|(scheme, _)| !scheme.contains('/'))
}
