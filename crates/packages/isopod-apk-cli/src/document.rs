//! Structured output in the exact layout of apk-tools' JSON and YAML.

use std::fmt::Write;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Default,
    Json,
    Yaml,
}

#[derive(Debug, Clone)]
pub(crate) enum Node {
    Text(String),
    Number(u64),
    /// A file mode, which YAML shows in octal.
    Mode(u64),
    /// A list whose length YAML states in a comment.
    Counted(Vec<Node>),
    List(Vec<Node>),
    Map(Vec<(&'static str, Node)>),
}

impl Format {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "default" => Some(Self::Default),
            "json" => Some(Self::Json),
            "yaml" => Some(Self::Yaml),
            _ => None,
        }
    }
}

impl Node {
    pub(crate) fn text(text: impl ToString) -> Self {
        Self::Text(text.to_string())
    }

    pub(crate) fn texts(items: impl IntoIterator<Item = impl ToString>) -> Vec<Self> {
        items.into_iter().map(Self::text).collect()
    }

    /// Returns the scalars in the node as text.
    pub(crate) fn strings(&self) -> Vec<String> {
        match self {
            Self::Text(text) => vec![text.clone()],
            Self::Number(number) | Self::Mode(number) => vec![number.to_string()],
            Self::Counted(items) | Self::List(items) => {
                items.iter().flat_map(Self::strings).collect()
            }
            Self::Map(fields) => fields.iter().flat_map(|(_, value)| value.strings()).collect(),
        }
    }

    /// Returns the document as JSON, or else as YAML.
    pub(crate) fn render(&self, format: Format) -> String {
        let mut out = String::new();
        if format == Format::Json {
            self.json(&mut out, 0);
            return out + "\n";
        }
        if let Self::Counted(items) = self {
            // Writing to a `String` cannot fail, here or below.
            let _ = writeln!(out, "# {} items", items.len());
        }
        self.yaml_block(&mut out, 0, false);
        out
    }

    fn json(&self, out: &mut String, indent: usize) {
        let (brackets, members): (_, Vec<_>) = match self {
            Self::Text(text) => {
                return out.push_str(&serde_json::Value::from(text.as_str()).to_string());
            }
            Self::Number(number) | Self::Mode(number) => return out.push_str(&number.to_string()),
            Self::Counted(items) | Self::List(items) => {
                (['[', ']'], items.iter().map(|item| (None, item)).collect())
            }
            Self::Map(fields) => {
                (['{', '}'], fields.iter().map(|(key, value)| (Some(key), value)).collect())
            }
        };
        out.push(brackets[0]);
        for (index, (key, value)) in members.into_iter().enumerate() {
            let _ = match (index, key, value) {
                (1.., None, Self::Map(_)) => write!(out, ", "),
                _ => write!(out, "{}\n{:2$}", if index > 0 { "," } else { "" }, "", indent + 2),
            };
            if let Some(key) = key {
                let _ = write!(out, "\"{key}\": ");
            }
            value.json(out, indent + 2);
        }
        let _ = write!(out, "\n{:indent$}{}", "", brackets[1]);
    }

    /// Writes the members of a list or map. With `continues`, the first line is already indented.
    fn yaml_block(&self, out: &mut String, indent: usize, continues: bool) {
        match self {
            Self::Map(fields) => {
                for (index, (key, value)) in fields.iter().enumerate() {
                    let _ = write!(
                        out,
                        "{:1$}{key}:",
                        "",
                        if continues && index == 0 { 0 } else { indent }
                    );
                    value.yaml_value(out, indent + 2);
                }
            }
            Self::Counted(items) | Self::List(items) => {
                for item in items {
                    let _ = write!(out, "{:indent$}-", "");
                    if matches!(item, Self::Map(fields) if !fields.is_empty()) {
                        out.push(' ');
                        item.yaml_block(out, indent + 2, true);
                    } else {
                        item.yaml_value(out, indent + 2);
                    }
                }
            }
            _ => {}
        }
    }

    /// Writes what follows a key or a dash.
    fn yaml_value(&self, out: &mut String, indent: usize) {
        let _ = match self {
            Self::Text(text) if text.contains('\n') => {
                out.push_str(" |\n");
                text.lines().try_for_each(|line| writeln!(out, "{:indent$}{line}", ""))
            }
            Self::Text(text) if needs_quotes(text) => {
                writeln!(out, " '{}'", text.replace('\'', "''"))
            }
            Self::Text(text) => writeln!(out, " {text}"),
            Self::Number(number) => writeln!(out, " {number}"),
            Self::Mode(mode) => writeln!(out, " 0{mode:o}"),
            Self::Counted(items) => writeln!(out, " # {} items", items.len()),
            Self::List(_) | Self::Map(_) => writeln!(out),
        };
        self.yaml_block(out, indent, false);
    }
}

fn needs_quotes(text: &str) -> bool {
    text.is_empty()
        || text.starts_with(|c| "-?:,[]{}#&*!|>'\"%@` ".contains(c))
        || text.ends_with([':', ' '])
        || text.contains(": ")
        || text.contains(" #")
}
