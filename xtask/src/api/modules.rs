//! The module trees of crates, with enough name resolution to follow re-exports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};
use syn::{Attribute, ImplItem, Item, TraitItem, Type, UseTree, Visibility};

use super::signature;

/// The longest chain of imports that is followed. It ends cycles of glob imports.
const DEPTH_MAX: usize = 8;
/// Begins the unit tests of a source file.
const TEST_MODULE: &str = "\n#[cfg(test)]\nmod tests {";

/// The definition that a name stands for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Module(usize),
    /// A function with this signature.
    Function(String),
    /// A type, trait or constant, by its module and name.
    Item(usize, String),
    /// Something from outside the workspace, or generated.
    Unknown,
    /// A `#[doc(hidden)]` item, where those are left out.
    Hidden,
}

/// The public items to collect.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Scope {
    #[default]
    All,
    /// Those that a release promises to keep.
    Documented,
}

impl Scope {
    fn omits(self, attributes: &[Attribute]) -> bool {
        self == Self::Documented && signature::is_doc_hidden(attributes)
    }
}

enum Binding {
    Defined(Target),
    /// An import or a type alias.
    Path(Vec<String>),
}

#[derive(Default)]
struct Module {
    parent: Option<usize>,
    /// Name, whether it is public, and its meaning. The name of a glob import is `*`.
    names: Vec<(String, bool, Binding)>,
    /// The path of a type, and public members that this module gives it.
    members: Vec<(Vec<String>, Vec<String>)>,
}

#[derive(Default)]
pub(super) struct Modules {
    scope: Scope,
    modules: Vec<Module>,
    crates: BTreeMap<String, usize>,
}

impl Modules {
    pub(super) fn new(scope: Scope) -> Self {
        Self { scope, ..Self::default() }
    }

    pub(super) fn add_crate(&mut self, directory: &Path) -> Result<()> {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().replace('-', "_");
        let source = directory.join("src");
        let root = self.add_module(None, &source, &parse(&source.join("lib.rs"))?)?;
        self.crates.insert(name, root);
        Ok(())
    }

    pub(super) fn crates(&self) -> impl Iterator<Item = (String, usize)> {
        self.crates.clone().into_iter()
    }

    fn add_module(
        &mut self,
        parent: Option<usize>,
        folder: &Path,
        items: &[Item],
    ) -> Result<usize> {
        let id = self.modules.len();
        self.modules.push(Module { parent, ..Module::default() });
        for item in items {
            let Item::Mod(module) = item else {
                self.modules[id].add_item(id, item, self.scope);
                continue;
            };
            if module.ident == "tests" && !is_public(&module.vis) {
                continue;
            }
            let inner = folder.join(module.ident.to_string());
            let files = [inner.with_extension("rs"), inner.join("mod.rs")];
            let inner = match (&module.content, files.iter().find(|file| file.is_file())) {
                (Some((_, items)), _) => self.add_module(Some(id), &inner, items)?,
                (None, Some(file)) => self.add_module(Some(id), &inner, &parse(file)?)?,
                (None, None) => continue,
            };
            let binding = Binding::Defined(Target::Module(inner));
            self.modules[id].names.push((
                module.ident.to_string(),
                is_public(&module.vis) && !self.scope.omits(&module.attrs),
                binding,
            ));
        }
        Ok(id)
    }

    /// Returns the public methods, fields and variants of every type.
    pub(super) fn members(&self) -> BTreeMap<Target, BTreeSet<String>> {
        let mut all: BTreeMap<Target, BTreeSet<String>> = BTreeMap::new();
        for (id, module) in self.modules.iter().enumerate() {
            for (path, members) in &module.members {
                let types = self.resolve(id, path, 0).into_iter();
                for target in types.filter(|target| matches!(target, Target::Item(..))) {
                    all.entry(target).or_default().extend(members.iter().cloned());
                }
            }
        }
        all
    }

    /// Returns the names that a module exports.
    pub(super) fn exports(&self, id: usize) -> Vec<(String, Target)> {
        let mut exports = Vec::new();
        for (name, _, binding) in self.modules[id].names.iter().filter(|(_, public, _)| *public) {
            let targets = self.follow(id, binding, 0);
            if targets.is_empty() && name != "*" {
                exports.push((name.clone(), Target::Unknown));
            }
            for target in targets {
                match target {
                    Target::Module(inner) if name == "*" => exports.extend(self.exports(inner)),
                    _ if name == "*" => {}
                    Target::Hidden => {}
                    target => exports.push((name.clone(), target)),
                }
            }
        }
        exports
    }

    fn follow(&self, id: usize, binding: &Binding, depth: usize) -> Vec<Target> {
        match binding {
            Binding::Defined(target) => vec![target.clone()],
            Binding::Path(path) => self.resolve(id, path, depth + 1),
        }
    }

    /// Returns several targets where a module and a function share a name.
    fn resolve(&self, id: usize, path: &[String], depth: usize) -> Vec<Target> {
        let Some((first, rest)) = path.split_first().filter(|_| depth <= DEPTH_MAX) else {
            return Vec::new();
        };
        let start = match self.crates.get(first) {
            Some(root) => vec![Target::Module(*root)],
            None => self.lookup(id, first, depth),
        };
        rest.iter().fold(start, |targets, name| {
            let inside = |target| match target {
                Target::Module(module) => self.lookup(module, name, depth),
                _ => Vec::new(),
            };
            targets.into_iter().flat_map(inside).collect()
        })
    }

    fn lookup(&self, id: usize, name: &str, depth: usize) -> Vec<Target> {
        let ancestors = std::iter::successors(Some(id), |id| self.modules[*id].parent);
        let named = |wanted: &str| -> Vec<Target> {
            let bindings = self.modules[id].names.iter().filter(|(name, ..)| name == wanted);
            bindings.flat_map(|(.., binding)| self.follow(id, binding, depth)).collect()
        };
        match name {
            "self" => vec![Target::Module(id)],
            "super" => self.modules[id].parent.map(Target::Module).into_iter().collect(),
            "crate" => ancestors.last().map(Target::Module).into_iter().collect(),
            _ if self.modules[id].names.iter().any(|(own, ..)| own == name) => named(name),
            _ => (named("*").into_iter())
                .flat_map(|target| match target {
                    Target::Module(other) if depth < DEPTH_MAX => {
                        self.lookup(other, name, depth + 1)
                    }
                    _ => Vec::new(),
                })
                .collect(),
        }
    }
}

impl Module {
    fn add_item(&mut self, id: usize, item: &Item, scope: Scope) {
        if scope.omits(attributes(item)) {
            let first_new = self.names.len();
            if !matches!(item, Item::Impl(_)) {
                self.add_item(id, item, Scope::All);
            }
            // The names stay, so that their re-exports are left out as well.
            for (.., binding) in &mut self.names[first_new..] {
                *binding = Binding::Defined(Target::Hidden);
            }
            return;
        }

        let (ident, visibility, members): (_, _, Vec<String>) = match item {
            Item::Use(item) => return self.add_use(Vec::new(), &item.tree, is_public(&item.vis)),
            Item::Fn(item) => {
                let binding = Binding::Defined(Target::Function(signature::function(&item.sig)));
                return self.names.push((
                    item.sig.ident.to_string(),
                    is_public(&item.vis),
                    binding,
                ));
            }
            Item::Type(item) => {
                let binding = Binding::Path(type_path(&item.ty));
                return self.names.push((item.ident.to_string(), is_public(&item.vis), binding));
            }
            Item::Impl(item) => {
                let members = item.items.iter().filter_map(|member| match member {
                    ImplItem::Fn(member) if scope.omits(&member.attrs) => None,
                    ImplItem::Const(member) if scope.omits(&member.attrs) => None,
                    ImplItem::Fn(member) if is_public(&member.vis) => Some(method(&member.sig)),
                    ImplItem::Const(member) if is_public(&member.vis) => {
                        Some(member.ident.to_string())
                    }
                    _ => None,
                });
                return self.members.push((type_path(&item.self_ty), members.collect()));
            }
            Item::Struct(item) => (&item.ident, &item.vis, struct_members(item)),
            Item::Enum(item) => (&item.ident, &item.vis, enum_members(item)),
            Item::Trait(item) => (&item.ident, &item.vis, trait_members(item)),
            Item::Const(item) => (&item.ident, &item.vis, Vec::new()),
            Item::Static(item) => (&item.ident, &item.vis, Vec::new()),
            _ => return,
        };
        let name = ident.to_string();
        let binding = Binding::Defined(Target::Item(id, name.clone()));
        self.names.push((name.clone(), is_public(visibility), binding));
        self.members.push((vec![name], members));
    }

    fn add_use(&mut self, mut path: Vec<String>, tree: &UseTree, public: bool) {
        let name = match tree {
            UseTree::Path(tree) => {
                path.push(tree.ident.to_string());
                return self.add_use(path, &tree.tree, public);
            }
            UseTree::Group(group) => {
                return group
                    .items
                    .iter()
                    .for_each(|tree| self.add_use(path.clone(), tree, public));
            }
            UseTree::Name(tree) if tree.ident == "self" => path.last().cloned().unwrap_or_default(),
            UseTree::Name(tree) => {
                path.push(tree.ident.to_string());
                tree.ident.to_string()
            }
            UseTree::Rename(tree) => {
                path.push(tree.ident.to_string());
                tree.rename.to_string()
            }
            UseTree::Glob(_) => "*".to_owned(),
        };
        self.names.push((name, public, Binding::Path(path)));
    }
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}

fn method(method: &syn::Signature) -> String {
    format!("{}{}", method.ident, signature::function(method))
}

/// Users can write a literal of a struct whose fields are all public, so their number is recorded.
fn struct_members(item: &syn::ItemStruct) -> Vec<String> {
    let public = item.fields.iter().filter(|field| is_public(&field.vis));
    let mut members: Vec<String> = public.map(signature::field).collect();
    if members.len() == item.fields.len() && !signature::is_non_exhaustive(&item.attrs) {
        members.push(format!("[exactly {} fields]", item.fields.len()));
    }
    members
}

/// Users can match an exhaustive enum without a wildcard, so its number of variants is recorded.
fn enum_members(item: &syn::ItemEnum) -> Vec<String> {
    let describe = |v: &syn::Variant| format!("{}{}", v.ident, signature::variant_fields(v));
    let mut members: Vec<String> = item.variants.iter().map(describe).collect();
    if !signature::is_non_exhaustive(&item.attrs) {
        members.push(format!("[exactly {} variants]", item.variants.len()));
    }
    members
}

/// Users can implement a trait, so its number of methods without a default is recorded.
fn trait_members(item: &syn::ItemTrait) -> Vec<String> {
    let methods = item.items.iter().filter_map(|member| match member {
        TraitItem::Fn(method) => Some(method),
        _ => None,
    });
    let required = methods.clone().filter(|method| method.default.is_none()).count();
    let count = format!("[exactly {required} required methods]");
    methods.map(|member| method(&member.sig)).chain([count]).collect()
}

fn parse(path: &Path) -> Result<Vec<Item>> {
    let context = || format!("read {}", path.display());
    let text = std::fs::read_to_string(path).with_context(context)?;
    // Parsing is most of tidy's time, and unit tests export nothing. Clippy keeps them at the end.
    let code = text.split(TEST_MODULE).next().unwrap_or_default();
    // A file that only quotes such a module does not parse when it is cut there.
    let file = syn::parse_file(code).or_else(|_| syn::parse_file(&text));
    Ok(file.with_context(context)?.items)
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn type_path(ty: &Type) -> Vec<String> {
    match ty {
        Type::Path(ty) => ty.path.segments.iter().map(|part| part.ident.to_string()).collect(),
        _ => Vec::new(),
    }
}
