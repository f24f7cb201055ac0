//! The JSON syntax of HCL, in which only a schema tells blocks from attributes.

use std::sync::Arc;

use isopod_infra_values::json::{self, Node, NodeKind};
use isopod_infra_values::{Name, Value};

use crate::{Attribute, Block, Body, Expr, ExprKind, Result, Source, Span, parser};

pub(crate) fn parse(source: &Arc<Source>) -> Result<Body> {
    let node = json::parse(&source.text).map_err(|e| {
        Span::new(source, e.offset..e.offset + 1)
            .error("Invalid JSON", format!("The file is not valid JSON: {}.", e.message))
    })?;
    body(&expression(source, &node))
}

fn expression(source: &Arc<Source>, node: &Node) -> Expr {
    let span = Span::new(source, node.range.clone());
    let kind = match &node.kind {
        NodeKind::Scalar(Value::String(text)) => {
            ExprKind::JsonString(text.clone(), parser::parse_embedded(text, &span, true))
        }
        NodeKind::Scalar(value) => ExprKind::Literal(value.clone()),
        NodeKind::Array(items) => {
            ExprKind::Tuple(items.iter().map(|item| expression(source, item)).collect())
        }
        NodeKind::Object(items) => ExprKind::Object(
            items
                .iter()
                .map(|(key, value)| (expression(source, key), expression(source, value)))
                .collect(),
        ),
    };
    Expr::new(span, kind)
}

/// Lists the properties of an object, or of an array of objects.
fn properties(expr: &Expr) -> Result<Vec<Attribute>> {
    let property = |(key, value): &(Expr, Expr)| match &*key.kind {
        ExprKind::JsonString(name, _) if &**name != "//" => {
            Some(Attribute { name: name.clone(), span: key.span.clone(), expr: value.clone() })
        }
        _ => None,
    };
    match &*expr.kind {
        ExprKind::Object(items) => Ok(items.iter().filter_map(property).collect()),
        ExprKind::Tuple(items) => {
            Ok(items.iter().map(properties).collect::<Result<Vec<_>>>()?.concat())
        }
        _ => Err(expr.span.error(
            "Incorrect JSON value type",
            "A JSON object is required here, to define the labels or the contents of a block.",
        )),
    }
}

fn body(expr: &Expr) -> Result<Body> {
    let start = expr.span.range().start;
    Ok(Body {
        attributes: properties(expr)?,
        blocks: Vec::new(),
        is_json: true,
        span: Span::new(&expr.span.source, start..start + 1),
    })
}

fn unpack(
    kind: &Name,
    labels: Vec<Name>,
    remaining: usize,
    expr: &Expr,
    out: &mut Vec<Block>,
) -> Result<()> {
    match &*expr.kind {
        ExprKind::Literal(Value::Null(_)) => {}
        _ if remaining > 0 => {
            for label in properties(expr)? {
                unpack(
                    kind,
                    [labels.clone(), vec![label.name]].concat(),
                    remaining - 1,
                    &label.expr,
                    out,
                )?;
            }
        }
        ExprKind::Tuple(items) => {
            for item in items {
                unpack(kind, labels.clone(), 0, item, out)?;
            }
        }
        _ => {
            let body = body(expr)?;
            out.push(Block { kind: kind.clone(), labels, span: body.span.clone(), body });
        }
    }
    Ok(())
}

impl Body {
    /// Declares the kinds of nested blocks with their numbers of labels. JSON properties of those
    /// names become blocks; native blocks have their labels counted.
    pub fn with_blocks(mut self, kinds: &[(&str, usize)]) -> Result<Self> {
        let labels =
            |name: &str| kinds.iter().find(|(kind, _)| *kind == name).map(|(_, labels)| *labels);
        if self.is_json {
            for attribute in std::mem::take(&mut self.attributes) {
                match labels(&attribute.name) {
                    Some(count) => unpack(
                        &attribute.name,
                        Vec::new(),
                        count,
                        &attribute.expr,
                        &mut self.blocks,
                    )?,
                    None => self.attributes.push(attribute),
                }
            }
        }
        for block in &self.blocks {
            if let Some(count) = labels(&block.kind).filter(|count| *count != block.labels.len()) {
                let problem =
                    if block.labels.len() < count { "Missing name" } else { "Extraneous label" };
                return Err(block.span.error(
                    format!("{problem} for {}", block.kind),
                    format!("All {} blocks must have {count} labels.", block.kind),
                ));
            }
        }
        Ok(self)
    }
}
