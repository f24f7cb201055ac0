//! Reads type declarations from gofmt-formatted Go source: structs, named types and string
//! constants, with their `+marker` comments.

use std::collections::BTreeMap;

/// The `+name=value` lines of a declaration's comment.
#[derive(Debug, Clone, Default)]
pub(super) struct Markers(Vec<(String, String)>);

impl Markers {
    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) go_type: String,
    pub(super) markers: Markers,
    tags: String,
}

impl Field {
    /// Returns the comma-separated parts of a struct tag, such as `json`.
    pub(super) fn tag(&self, name: &str) -> Vec<&str> {
        let value =
            self.tags.split_once(&format!("{name}:\"")).and_then(|(_, v)| v.split_once('"'));
        value.map_or(Vec::new(), |(value, _)| value.split(',').collect())
    }
}

#[derive(Debug)]
pub(super) enum Body {
    Struct(Vec<Field>),
    Named(String),
}

#[derive(Debug, Default)]
pub(super) struct Package {
    pub(super) types: BTreeMap<String, (Markers, Body)>,
    /// The type and the value of each string constant, by name.
    pub(super) constants: BTreeMap<String, (String, String)>,
    /// Import paths by their local name.
    pub(super) imports: BTreeMap<String, String>,
}

impl Package {
    pub(super) fn read(&mut self, source: &str) {
        let mut markers = Markers::default();
        let mut open: Option<(String, Markers, Vec<Field>)> = None;
        for line in source.lines() {
            if let Some(comment) = line.trim().strip_prefix("//") {
                if let Some(marker) = comment.trim().strip_prefix('+') {
                    let (name, value) = marker.split_once('=').unwrap_or((marker, ""));
                    markers.0.push((name.to_owned(), value.trim().to_owned()));
                }
                continue;
            }
            let words: Vec<&str> = line.split_whitespace().collect();
            let markers = if words.is_empty() { continue } else { std::mem::take(&mut markers) };
            match (&mut open, words.as_slice()) {
                (Some(_), ["}"]) => {
                    let finished = open.take();
                    self.types.extend(finished.map(|(name, m, f)| (name, (m, Body::Struct(f)))));
                }
                (Some((.., fields)), _) => fields.extend(field(line, markers)),
                (None, ["type", name, "struct", "{"]) => {
                    open = Some(((*name).to_owned(), markers, Vec::new()));
                }
                (None, ["type", name, "struct{}"]) => {
                    self.types.insert((*name).to_owned(), (markers, Body::Struct(Vec::new())));
                }
                (None, ["type", name, named] | ["type", name, "=", named]) => {
                    self.types.insert((*name).to_owned(), (markers, Body::Named((*named).into())));
                }
                (
                    None,
                    [name, go_type, "=", value, ..] | ["const", name, go_type, "=", value, ..],
                ) => {
                    let constant = unquote(value).map(|value| ((*go_type).to_owned(), value));
                    self.constants.extend(constant.map(|constant| ((*name).to_owned(), constant)));
                }
                (None, [name, "=", value]) => {
                    // `Name = Type("value")`.
                    let cast = value.strip_suffix(')').and_then(|cast| cast.split_once('('));
                    let constant = cast.and_then(|(ty, value)| Some((ty.into(), unquote(value)?)));
                    self.constants.extend(constant.map(|constant| ((*name).to_owned(), constant)));
                }
                (None, [.., path]) if path.starts_with("\"k8s.io/") && words.len() <= 3 => {
                    let path = unquote(path).unwrap_or_default();
                    let alias = words[..words.len() - 1].iter().find(|word| **word != "import");
                    let name = alias.copied().or(path.rsplit('/').next()).unwrap_or_default();
                    self.imports.insert(name.to_owned(), path.clone());
                }
                _ => {}
            }
        }
    }
}

fn field(line: &str, markers: Markers) -> Option<Field> {
    let (declaration, tags) = line.split_once('`')?;
    let go_type = declaration.split_whitespace().last()?.to_owned();
    Some(Field { go_type, markers, tags: tags.to_owned() })
}

fn unquote(text: &str) -> Option<String> {
    Some(text.strip_prefix('"')?.strip_suffix('"')?.to_owned())
}
