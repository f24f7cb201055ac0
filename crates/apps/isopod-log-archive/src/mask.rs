//! The replacement of an application's stored values in its logs.

use std::borrow::Cow;
use std::collections::BTreeSet;

use isopod_app::Variable;
use memchr::memmem::Finder;

/// A shorter value, such as `true` or `8080`, is in many lines by chance.
const VALUE_BYTES_MIN: usize = 6;
const PASSWORD_BYTES_MIN: usize = 3;

/// Replaces each stored value by `<stored NAME>`.
#[derive(Clone, Default)]
pub struct Mask(Vec<(Finder<'static>, String)>);

impl Mask {
    /// Returns the mask of some variables. Each line of a value is masked by itself.
    pub fn new<'a>(variables: impl IntoIterator<Item = (&'a String, &'a Variable)>) -> Self {
        let mut values = Vec::new();
        let mut seen = BTreeSet::new();
        for (name, Variable { value, is_password, .. }) in variables {
            let bytes_min = if *is_password { PASSWORD_BYTES_MIN } else { VALUE_BYTES_MIN };
            for line in value.lines().map(str::trim).filter(|line| line.len() >= bytes_min) {
                if seen.insert(line) {
                    values.push((Finder::new(line).into_owned(), format!("<stored {name}>")));
                }
            }
        }
        // A URL that holds a password is masked as a whole.
        values.sort_by_key(|(finder, _)| std::cmp::Reverse(finder.needle().len()));
        Self(values)
    }

    /// Returns the mask for the paths of requests. A path may have only a part of a value: of a URL, or
    /// of a key with slashes, whose other segments the proxy has replaced by `*`.
    pub fn for_paths<'a>(variables: impl IntoIterator<Item = (&'a String, &'a Variable)>) -> Self {
        let with_segments = |(name, variable): (&'a String, &Variable)| {
            let path = match variable.value.split_once("://") {
                Some(("http" | "https", rest)) => rest.split_once('/').map_or("", |(_, path)| path),
                // The name of a database or a directory is often a page's too.
                None if !variable.value.starts_with('/') => &variable.value,
                _ => "",
            };
            let segments = path.split(['?', '#']).next().unwrap_or_default().replace('/', "\n");
            let parts = Variable { value: segments, is_password: false, ..variable.clone() };
            [(name, variable.clone()), (name, parts)]
        };
        let all = Vec::from_iter(variables.into_iter().flat_map(with_segments));
        Self::new(all.iter().map(|(name, variable)| (*name, variable)))
    }

    /// Masks a text.
    #[must_use]
    pub fn conceal(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.apply(text.as_bytes())).into_owned()
    }

    /// Reports whether masking can give a text these bytes, in either case of ASCII letters.
    pub(crate) fn may_produce(&self, literal: &[u8]) -> bool {
        let literal = String::from_utf8_lossy(literal).to_ascii_lowercase();
        self.0.iter().any(|(_, replacement)| {
            literal.contains(['<', '>']) || replacement.to_ascii_lowercase().contains(&literal)
        })
    }

    /// Masks any number of lines.
    #[must_use]
    pub fn apply<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        let mut text = Cow::Borrowed(text);
        for (finder, replacement) in &self.0 {
            let mut masked = Vec::new();
            let mut copied = 0;
            for start in finder.find_iter(&text) {
                masked.extend_from_slice(&text[copied..start]);
                masked.extend_from_slice(replacement.as_bytes());
                copied = start + finder.needle().len();
            }
            if copied > 0 {
                masked.extend_from_slice(&text[copied..]);
                text = Cow::Owned(masked);
            }
        }
        text
    }
}
