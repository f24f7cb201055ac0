//! Generates `src/generated` from the schema table and `selection.txt`.
//!
//! It reads the table's text and uses nothing of the crate, so `rustc --test` can run it even when
//! the generated code does not compile.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const TABLE: &str = include_str!("../../../isopod-kube-schema/src/types.txt");
const SELECTION: &str = include_str!("selection.txt");
const LEAN: &str = "lean";

/// A line of the table: name, protobuf number, type and options.
type FieldLine = Vec<&'static str>;

#[derive(Default)]
struct Message {
    api_version: &'static str,
    is_kind: bool,
    fields: Vec<FieldLine>,
}

struct Enum {
    name: &'static str,
    /// The fields that have this type, as `Message.field`.
    places: Vec<&'static str>,
    values: BTreeSet<&'static str>,
}

#[derive(Default)]
struct Module {
    imports: BTreeSet<String>,
    items: BTreeMap<String, String>,
}

#[derive(Default)]
struct Generator {
    /// By full name: `core.v1.Pod`.
    messages: BTreeMap<String, Message>,
    roots: Vec<&'static str>,
    untyped: BTreeMap<&'static str, Vec<&'static str>>,
    parsed: BTreeMap<&'static str, &'static str>,
    enums: Vec<Enum>,
    lean: BTreeMap<&'static str, Vec<&'static str>>,
    /// The module that holds each enum.
    enum_modules: BTreeMap<&'static str, String>,
    modules: BTreeMap<String, Module>,
}

#[test]
fn the_generated_code_is_current() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/generated");
    for (name, text) in Generator::new().files() {
        let path = folder.join(name);
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(&path, &text).expect("the folder is writable");
        }
        // A file that cannot be read fails the assertion too, which names it.
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        assert!(stored == text, "{} is out of date: run with UPDATE_EXPECT=1", path.display());
    }
}

impl Generator {
    fn new() -> Self {
        let mut generator = Self::default();
        generator.read_table();
        generator.read_selection();
        generator.place_enums();
        generator
    }

    fn read_table(&mut self) {
        let mut package = "";
        let mut api_version = "";
        let mut current = String::new();
        for line in TABLE.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words[..] {
                _ if line.starts_with(' ') => {
                    self.messages.entry(current.clone()).or_default().fields.push(words);
                }
                ["package", name, version, _] => {
                    package = name;
                    api_version = version;
                }
                ["message", name, ref options @ ..] => {
                    current = format!("{package}.{name}");
                    let is_kind = options.contains(&"kind");
                    let message = Message { api_version, is_kind, fields: Vec::new() };
                    self.messages.insert(current.clone(), message);
                }
                _ => {}
            }
        }
    }

    fn read_selection(&mut self) {
        for line in SELECTION.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (line, values) = line.split_once(" = ").unwrap_or((line, ""));
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["type", ref names @ ..] => self.roots.extend(names),
                ["untyped", name, ref fields @ ..] => {
                    self.untyped.entry(name).or_default().extend(fields);
                }
                ["lean", name, ref fields @ ..] => {
                    self.lean.entry(name).or_default().extend(fields)
                }
                ["parsed", name, ref places @ ..] => {
                    self.parsed.extend(places.iter().map(|place| (*place, name)));
                }
                ["enum", name, ref places @ ..] => {
                    let values = values.split_whitespace().collect();
                    self.enums.push(Enum { name, places: places.to_vec(), values });
                }
                _ => panic!("selection.txt: cannot read {line:?}"),
            }
        }
    }

    /// Puts each enum into the module of its first field, whose values it takes if it lists none.
    fn place_enums(&mut self) {
        for Enum { name, places, values } in &self.enums {
            let (owner, field) = places[0].split_once('.').expect("MESSAGE.FIELD");
            let owner = self.messages.keys().find(|full| short_name(full) == owner).expect(owner);
            let line = self.fields(owner).into_iter().find(|line| line[0] == field).expect(field);
            let mut values = values.clone();
            if values.is_empty() {
                let listed = line.iter().find_map(|option| option.strip_prefix("enum="));
                values.extend(listed.expect(name).split('|'));
            }

            let mut text = format!("string_enum! {{\n    /// The values of `{}`.\n", places[0]);
            text += &format!("    pub enum {name} {{\n");
            for value in values {
                text += &format!("        {} = {value:?},\n", variant_name(value));
            }
            text += "    }\n}\n";

            let module = self.modules.entry(module_of(owner).to_owned()).or_default();
            module.imports.insert("string_enum".to_owned());
            module.items.insert((*name).to_owned(), text);
            self.enum_modules.insert(name, module_of(owner).to_owned());
        }
    }

    fn files(mut self) -> Vec<(String, String)> {
        for root in self.roots.clone() {
            self.add_struct(module_of(root), root);
        }
        for name in Vec::from_iter(self.lean.keys().copied()) {
            self.add_struct(LEAN, name);
        }

        let mut index = "//! The types that `tests/types/generate.rs` writes.\n\n".to_owned();
        let mut files = Vec::new();
        for (name, Module { imports, items }) in self.modules {
            let mut text = match name.as_str() {
                LEAN => "//! Views that drop the fields which no controller reads.\n".to_owned(),
                _ => format!("//! The types of the API group `{name}`.\n"),
            };
            text += "// Long: generated by tests/types/generate.rs. Edit selection.txt there.\n\n";
            text += "#[rustfmt::skip]\n";
            text += &format!("use crate::{{{}}};\n", Vec::from_iter(imports).join(", "));
            for item in items.values() {
                text += &format!("\n{item}");
            }
            index += &format!("pub mod {name};\n");
            files.push((format!("{name}.rs"), text));
        }
        files.push(("mod.rs".to_owned(), index));
        files
    }

    /// Returns a message's fields, with those of inlined structs.
    fn fields(&self, name: &str) -> Vec<FieldLine> {
        let expand = |line: &FieldLine| match line[0] {
            "(inline)" => self.fields(line[2]),
            _ => vec![line.clone()],
        };
        self.messages.get(name).expect(name).fields.iter().flat_map(expand).collect()
    }

    /// Returns the fields that `selection.txt` keeps of a message: for a lean view those that it
    /// lists, and otherwise all but the untyped ones.
    fn selected_fields(&self, full_name: &str, is_lean: bool) -> Vec<FieldLine> {
        let mut fields = self.fields(full_name);
        let listed = if is_lean { &self.lean } else { &self.untyped };
        let listed = listed.get(full_name).cloned().unwrap_or_default();
        for name in &listed {
            assert!(fields.iter().any(|line| line[0] == *name), "{full_name} has no {name}");
        }

        if is_lean {
            fields.retain(|line| listed.contains(&line[0]));
        } else {
            fields.retain(|line| !listed.contains(&line[0]));
        }
        fields
    }

    /// Generates a message's struct, and the structs that it refers to, unless that has been done.
    fn add_struct(&mut self, module: &str, full_name: &str) {
        let name = short_name(full_name);
        let items = &mut self.modules.entry(module.to_owned()).or_default().items;
        if items.contains_key(name) {
            return;
        }
        // The placeholder ends the recursion if a message refers to itself.
        items.insert(name.to_owned(), String::new());

        let is_lean = module == LEAN;
        let fields = self.selected_fields(full_name, is_lean);

        let article = if is_lean { "A part of" } else { "The message" };
        let mut text = format!("message! {{\n    /// {article} `{full_name}`.\n");
        text += &format!("    pub struct {name} ");
        let has = |field| fields.iter().any(|line| line[0] == field);
        let Message { api_version, is_kind, .. } = self.messages[full_name];
        if is_kind && has("metadata") {
            text += &format!("is {api_version:?} {name:?} ");
        }
        text += "{\n";

        let mut status = None;
        for line in &fields {
            let rust_type = self.field_type(module, name, line);
            let presence = if is_always_written(line) { "always" } else { "omit_empty" };
            let field = field_name(line[0]);
            text += &format!("        {field}: {rust_type} = {presence}({:?}),\n", line[0]);
            if is_kind && field == "status" {
                status = Some(rust_type);
            }
        }
        if !is_lean {
            text += "        ..other\n";
        }
        text += "    }\n";
        if let Some(status) = status {
            text += &format!("    status: {status}\n");
        }
        text += "}\n";

        self.import(module, "message");
        self.modules.entry(module.to_owned()).or_default().items.insert(name.to_owned(), text);
    }

    /// Returns a field's Rust type. In the table, `*` marks a pointer, `[]` a list and `{}` a map.
    fn field_type(&mut self, module: &str, owner: &str, line: &FieldLine) -> String {
        let element = line[2].trim_start_matches(['*', '[', ']', '{', '}']);
        let shape = &line[2][..line[2].len() - element.len()];
        if shape == "[]" && element.ends_with("Condition") {
            return self.import(module, "Conditions");
        }

        let place = format!("{owner}.{}", line[0]);
        let closed_set = self.enums.iter().find(|own| own.places.contains(&place.as_str()));
        let closed_set = closed_set.map(|own| own.name);
        let parsed = self.parsed.get(place.as_str()).copied();
        let rust_type = match (closed_set, parsed, element) {
            (Some(name), _, _) => self.path(module, &self.enum_modules[name].clone(), name),
            (_, Some(name), _) => self.import(module, name),
            (_, _, "string") => "String".to_owned(),
            (_, _, "strings") => "Vec<String>".to_owned(),
            (_, _, "bool") => "bool".to_owned(),
            (_, _, "int32" | "int64") => "i64".to_owned(),
            (_, _, "bytes") => self.import(module, "Bytes"),
            (_, _, "quantity") => self.import(module, "Quantity"),
            (_, _, "int-or-string") => self.import(module, "IntOrString"),
            (_, _, "time") => self.import(module, "Time"),
            (_, _, "micro-time") => self.import(module, "MicroTime"),
            (_, _, "raw" | "apiextensions.v1.JSONSchemaProps") => "serde_json::Value".to_owned(),
            (_, _, message) => {
                let is_lean = module == LEAN && self.lean.contains_key(message);
                let home = if is_lean { LEAN } else { module_of(message) };
                self.add_struct(home, message);
                self.path(module, home, short_name(message))
            }
        };

        // Times and enums have no zero value, so a missing one is `None`.
        let is_enum = closed_set.is_some() || rust_type.starts_with("Condition");
        let lacks_zero = is_enum || element.ends_with("time");
        match shape {
            "[]" => format!("Vec<{rust_type}>"),
            "{}" => format!("{}<{rust_type}>", self.import(module, "Map")),
            "*" if element.contains('.') => format!("Option<Box<{rust_type}>>"),
            _ if shape == "*" || lacks_zero => format!("Option<{rust_type}>"),
            _ => rust_type,
        }
    }

    fn import(&mut self, module: &str, name: &str) -> String {
        self.modules.entry(module.to_owned()).or_default().imports.insert(name.to_owned());
        name.to_owned()
    }

    /// Returns the path by which `module` names a type of `home`.
    fn path(&mut self, module: &str, home: &str, name: &str) -> String {
        match home == module {
            true => name.to_owned(),
            false => format!("{}::{name}", self.import(module, home)),
        }
    }
}

/// Go's `omitempty` has no effect on a time, which is a struct there.
fn is_always_written(line: &FieldLine) -> bool {
    let option = if matches!(line[2], "time" | "micro-time") { "omitzero" } else { "omitempty" };
    !line[3..].contains(&option)
}

fn module_of(full_name: &str) -> &str {
    full_name.split('.').next().unwrap_or_default()
}

fn short_name(full_name: &str) -> &str {
    full_name.rsplit('.').next().unwrap_or_default()
}

fn field_name(json: &str) -> String {
    match json {
        "type" => "r#type".to_owned(),
        "openAPIV3Schema" => "open_api_v3_schema".to_owned(),
        _ => words(json.trim_end_matches("DuringSchedulingIgnoredDuringExecution")).join("_"),
    }
}

fn variant_name(value: &str) -> String {
    let capitalize = |word: &String| word[..1].to_uppercase() + &word[1..];
    if value.is_empty() {
        "Unset".to_owned()
    } else {
        words(value).iter().map(capitalize).collect()
    }
}

/// Splits camel case into lower-case words: `podCIDRs` into `pod` and `cidrs`.
fn words(name: &str) -> Vec<String> {
    let letters: Vec<char> = name.chars().collect();
    let mut words: Vec<String> = Vec::new();
    for (index, letter) in letters.iter().enumerate() {
        let rest = &name[index + 1..];
        // The `s` of a plural and the `v4` of `IPv4` belong to the acronym.
        let follows_acronym =
            rest.starts_with(char::is_lowercase) && !matches!(rest, "s" | "v4" | "v6");
        if index == 0
            || letter.is_uppercase() && (!letters[index - 1].is_uppercase() || follows_acronym)
        {
            words.push(String::new());
        }
        words.last_mut().expect("the first letter starts a word").push(letter.to_ascii_lowercase());
    }
    words
}
