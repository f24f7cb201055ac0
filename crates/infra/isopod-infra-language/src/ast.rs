//! The syntax tree, common to native and JSON syntax.
#![allow(missing_docs, reason = "fields and variants carry the names of the HCL specification")]

use std::sync::Arc;

use isopod_infra_values::{Name, Value, quote};

use crate::{Result, Span, parser};

/// The contents of a file or block.
#[derive(Clone, Debug)]
pub struct Body {
    pub attributes: Vec<Attribute>,
    pub blocks: Vec<Block>,
    /// In JSON syntax everything is an attribute until [`Body::with_blocks`] says otherwise.
    pub is_json: bool,
    /// The place to report something missing.
    pub span: Span,
}

/// `name = expression`. The span covers the name.
#[derive(Clone, Debug)]
pub struct Attribute {
    pub name: Name,
    pub span: Span,
    pub expr: Expr,
}

/// `kind "label" { body }`. The span covers the header.
#[derive(Clone, Debug)]
pub struct Block {
    pub kind: Name,
    pub labels: Vec<Name>,
    pub span: Span,
    pub body: Body,
}

/// An expression. Clones share the tree.
#[derive(Clone, Debug)]
pub struct Expr {
    pub span: Span,
    pub kind: Arc<ExprKind>,
}

#[derive(Debug)]
pub enum ExprKind {
    Literal(Value),
    Traversal(Traversal),
    Attribute(Expr, Name, Span),
    Index(Expr, Expr, Span),
    /// A source, and the expression that each element goes through as [`ExprKind::SplatItem`].
    Splat(Expr, Expr),
    SplatItem,
    Tuple(Vec<Expr>),
    Object(Vec<(Expr, Expr)>),
    Call {
        name: Name,
        arguments: Vec<Expr>,
        expand_last: bool,
    },
    Not(Expr),
    Negate(Expr),
    Binary(&'static str, Expr, Expr),
    Conditional(Expr, Expr, Expr),
    For(Box<For>),
    /// Parts to be joined into a string.
    Template(Vec<Expr>),
    /// The tuple that a `%{ for }` directive makes, to be joined into a string.
    Join(Expr),
    /// Parentheses, or a template of a single interpolation.
    Wrapped(Expr),
    /// A JSON string: its text, and its reading as a template.
    JsonString(Name, Result<Expr>),
}

#[derive(Debug)]
pub struct For {
    pub key_name: Option<Name>,
    pub value_name: Name,
    pub collection: Expr,
    pub key: Option<Expr>,
    pub value: Expr,
    pub condition: Option<Expr>,
    pub group: bool,
}

/// A name followed by attributes and constant indexes, such as `aws_vpc.main[0].id`.
#[derive(Clone, Debug)]
pub struct Traversal {
    pub root: Name,
    pub steps: Vec<TraversalStep>,
    pub span: Span,
}

/// `.key` or `[key]`.
#[derive(Clone, Debug)]
pub struct TraversalStep {
    pub key: Value,
    pub is_attribute: bool,
    pub span: Span,
}

impl Traversal {
    /// Returns the name in step `index` if that is an attribute or a string key.
    pub fn name(&self, index: usize) -> Option<&str> {
        self.steps.get(index)?.key.as_str()
    }

    /// Formats the root and the first `steps` steps.
    pub fn prefix(&self, steps: usize) -> String {
        let step = |step: &TraversalStep| match &step.key {
            Value::String(name) if step.is_attribute => format!(".{name}"),
            Value::String(key) => format!("[{}]", quote(key)),
            other => format!("[{}]", isopod_infra_values::json::encode(other)),
        };
        self.root.to_string() + &self.steps.iter().take(steps).map(step).collect::<String>()
    }
}

impl Expr {
    pub fn new(span: Span, kind: ExprKind) -> Self {
        Self { span, kind: Arc::new(kind) }
    }

    /// Reads a JSON string as native syntax, as addresses and types are written there.
    pub fn as_native(&self) -> Expr {
        match &*self.kind {
            ExprKind::JsonString(text, _) => {
                parser::parse_embedded(text, &self.span, false).unwrap_or_else(|_| self.clone())
            }
            _ => self.clone(),
        }
    }

    /// Returns the traversal if the expression is nothing else.
    pub fn as_traversal(&self) -> Option<Traversal> {
        match &*self.as_native().kind {
            ExprKind::Traversal(traversal) => Some(traversal.clone()),
            _ => None,
        }
    }

    /// Returns the name if the expression is a single identifier.
    pub fn as_keyword(&self) -> Option<Name> {
        self.as_traversal().filter(|t| t.steps.is_empty()).map(|t| t.root)
    }

    /// Returns the elements of a list written in brackets.
    pub fn as_list(&self) -> Result<&[Expr]> {
        match &*self.kind {
            ExprKind::Tuple(items) => Ok(items),
            _ => {
                Err(self.span.error("Invalid expression", "A static list expression is required."))
            }
        }
    }

    /// Returns the entries of a map written in braces.
    pub fn as_map(&self) -> Result<&[(Expr, Expr)]> {
        match &*self.kind {
            ExprKind::Object(items) => Ok(items),
            _ => Err(self.span.error("Invalid expression", "A static map expression is required.")),
        }
    }

    /// Calls `visit` with each free traversal and each function call, in source order.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        let mut all = |exprs: &[&'a Expr]| exprs.iter().for_each(|expr| expr.walk(visit));
        match &*self.kind {
            ExprKind::Literal(_) | ExprKind::SplatItem | ExprKind::JsonString(_, Err(_)) => {}
            ExprKind::Traversal(_) => visit(self),
            ExprKind::Attribute(a, ..)
            | ExprKind::Not(a)
            | ExprKind::Negate(a)
            | ExprKind::Join(a)
            | ExprKind::Wrapped(a)
            | ExprKind::JsonString(_, Ok(a)) => all(&[a]),
            ExprKind::Index(a, b, _) | ExprKind::Splat(a, b) | ExprKind::Binary(_, a, b) => {
                all(&[a, b])
            }
            ExprKind::Conditional(a, b, c) => all(&[a, b, c]),
            ExprKind::Tuple(items) | ExprKind::Template(items) => {
                items.iter().for_each(|item| all(&[item]))
            }
            ExprKind::Object(items) => items.iter().for_each(|(key, value)| all(&[key, value])),
            ExprKind::Call { name, arguments, .. } => {
                // The second argument of `convert` is a type, whose keywords refer to nothing.
                let values =
                    if matches!(&**name, "convert" | "core::convert") { 1 } else { usize::MAX };
                arguments.iter().take(values).for_each(|item| all(&[item]));
                visit(self);
            }
            ExprKind::For(each) => {
                each.collection.walk(visit);
                for part in each.key.iter().chain([&each.value]).chain(&each.condition) {
                    part.walk(&mut |expr| {
                        let bound = matches!(&*expr.kind, ExprKind::Traversal(t) if t.root == each.value_name || Some(&t.root) == each.key_name.as_ref());
                        if !bound { visit(expr); }
                    });
                }
            }
        }
    }

    /// Lists the free traversals.
    pub fn references(&self) -> Vec<&Traversal> {
        let mut found = Vec::new();
        self.walk(&mut |expr| {
            if let ExprKind::Traversal(traversal) = &*expr.kind {
                found.push(traversal);
            }
        });
        found
    }
}

impl Body {
    /// Returns a body without contents.
    pub fn empty(span: &Span) -> Self {
        Self { attributes: Vec::new(), blocks: Vec::new(), is_json: false, span: span.clone() }
    }

    /// Finds the expression of an attribute.
    pub fn get(&self, name: &str) -> Option<&Expr> {
        self.attributes.iter().find(|a| &*a.name == name).map(|a| &a.expr)
    }

    /// Removes an attribute and returns its expression.
    pub fn take(&mut self, name: &str) -> Option<Expr> {
        let index = self.attributes.iter().position(|a| &*a.name == name)?;
        Some(self.attributes.remove(index).expr)
    }

    /// Removes the blocks of one kind and returns them.
    pub fn take_blocks(&mut self, kind: &str) -> Vec<Block> {
        self.blocks.extract_if(.., |block| &*block.kind == kind).collect()
    }

    /// Fails if anything is left in the body.
    pub fn finish(&self) -> Result<()> {
        if let Some(attribute) = self.attributes.first() {
            return Err(attribute.span.error(
                "Unsupported argument",
                format!("An argument named \"{}\" is not expected here.", attribute.name),
            ));
        }
        self.blocks.first().map_or(Ok(()), |block| {
            Err(block.span.error(
                "Unsupported block type",
                format!("Blocks of type \"{}\" are not expected here.", block.kind),
            ))
        })
    }

    /// Like [`Expr::walk`] for all expressions at any depth, without iterators of `dynamic` blocks.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        self.attributes.iter().for_each(|attribute| attribute.expr.walk(visit));
        for block in &self.blocks {
            let Some(iterator) = block.iterator() else {
                block.body.walk(visit);
                continue;
            };
            block.body.get("for_each").iter().for_each(|expr| expr.walk(visit));
            let mut free = |expr: &'a Expr| {
                if !matches!(&*expr.kind, ExprKind::Traversal(t) if t.root == iterator) {
                    visit(expr);
                }
            };
            block.body.get("labels").iter().for_each(|expr| expr.walk(&mut free));
            block.body.blocks.iter().for_each(|content| content.body.walk(&mut free));
        }
    }
}

impl Block {
    /// Returns the name of the iterator if this is a `dynamic` block.
    pub fn iterator(&self) -> Option<Name> {
        let label = self.labels.first().filter(|_| &*self.kind == "dynamic")?;
        Some(self.body.get("iterator").and_then(Expr::as_keyword).unwrap_or_else(|| label.clone()))
    }
}
