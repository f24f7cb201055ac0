//! The top-level blocks of a module, decoded as far as is possible without schemas or values.
#![allow(missing_docs, reason = "fields carry the names of the language's arguments")]

use isopod_infra_language::{
    Block, Body, Constants, Expr, ExprKind, Result, Scope, Span, Traversal, evaluate, evaluate_as,
    type_constraint,
};
use isopod_infra_model::{ImportKey, Key, Mode, Resource, Target};
use isopod_infra_values::{Marks, Name, Path, Step, Type, Value, convert};

#[derive(Clone, Debug)]
pub struct Variable {
    pub name: Name,
    pub span: Span,
    /// The declared type, if there is one.
    pub ty: Option<Type>,
    pub default: Option<Value>,
    pub description: Option<String>,
    pub deprecated: Option<String>,
    pub sensitive: bool,
    pub ephemeral: bool,
    pub nullable: bool,
    /// `const`: the value must, or must not, be usable before a plan.
    pub is_const: Option<bool>,
    pub validations: Vec<Condition>,
}

#[derive(Clone, Debug)]
pub struct Output {
    pub name: Name,
    pub span: Span,
    pub value: Expr,
    pub description: Option<String>,
    pub deprecated: Option<String>,
    pub sensitive: bool,
    pub ephemeral: bool,
    pub depends_on: Vec<Traversal>,
    pub preconditions: Vec<Condition>,
}

/// A `validation`, `precondition`, `postcondition` or `assert` block.
#[derive(Clone, Debug)]
pub struct Condition {
    pub span: Span,
    pub condition: Expr,
    pub error_message: Expr,
}

/// The way a block makes instances.
#[derive(Clone, Debug)]
pub enum Repetition {
    Single,
    Count(Expr),
    ForEach(Expr),
    Enabled(Expr),
}

/// `NAME`, `NAME.ALIAS` or `NAME.ALIAS[KEY]`.
#[derive(Clone, Debug)]
pub struct ProviderRef {
    pub name: Name,
    pub alias: Option<Name>,
    pub key: Option<Expr>,
}

/// A `resource`, `data` or `ephemeral` block.
#[derive(Clone, Debug)]
pub struct ResourceBlock {
    pub resource: Resource,
    pub span: Span,
    /// The arguments for the provider.
    pub body: Body,
    pub repetition: Repetition,
    pub provider: ProviderRef,
    pub depends_on: Vec<Traversal>,
    pub create_before_destroy: bool,
    pub prevent_destroy: Option<Expr>,
    /// With `false`, objects are forgotten instead of destroyed.
    pub destroy: bool,
    /// `all` is the empty path.
    pub ignore_changes: Vec<Path>,
    pub replace_triggered_by: Vec<Expr>,
    pub preconditions: Vec<Condition>,
    pub postconditions: Vec<Condition>,
    pub provisioners: Vec<Provisioner>,
    /// The data source is nested in a `check` block.
    pub in_check: bool,
}

#[derive(Clone, Debug)]
pub struct Provisioner {
    pub kind: Name,
    pub span: Span,
    pub body: Body,
    pub on_destroy: bool,
    pub continue_on_failure: bool,
    /// The resource's `connection` block, overridden by the provisioner's own.
    pub connection: Option<Body>,
}

#[derive(Clone, Debug)]
pub struct ModuleCall {
    pub name: Name,
    pub span: Span,
    pub source: Expr,
    pub version: Option<Expr>,
    pub repetition: Repetition,
    pub depends_on: Vec<Traversal>,
    /// Names in the child with their configurations in the caller.
    pub providers: Vec<(ProviderRef, ProviderRef)>,
    pub arguments: Body,
}

#[derive(Clone, Debug)]
pub struct ProviderBlock {
    pub name: Name,
    pub alias: Option<Name>,
    pub span: Span,
    pub version: Option<Expr>,
    pub repetition: Repetition,
    pub body: Body,
}

#[derive(Clone, Debug)]
pub struct Moved {
    pub span: Span,
    pub from: Target,
    pub to: Target,
}

#[derive(Clone, Debug)]
pub struct Removed {
    pub span: Span,
    pub from: Target,
    pub destroy: bool,
    pub provisioners: Vec<Provisioner>,
}

#[derive(Clone, Debug)]
pub struct Import {
    pub span: Span,
    pub by: ImportBy,
    pub repetition: Repetition,
    /// The names in the address, each with the expression of its key.
    pub to: Vec<(Name, Option<Expr>)>,
    /// The address without keys.
    pub block: Target,
}

/// The argument of an `import` block that names the object.
#[derive(Clone, Debug)]
pub enum ImportBy {
    Id(Expr),
    Identity(Expr),
}

#[derive(Clone, Debug)]
pub struct Check {
    pub name: Name,
    pub span: Span,
    pub assertions: Vec<Condition>,
}

pub(crate) fn required(body: &mut Body, name: &str) -> Result<Expr> {
    body.take(name).ok_or_else(|| {
        body.span.error(
            "Missing required argument",
            format!("The argument \"{name}\" is required, but no definition was found."),
        )
    })
}

pub(crate) fn constant_text(expr: &Expr) -> Result<String> {
    Ok(evaluate_as(expr, &Type::String, "Unsuitable value type", &Constants)?
        .as_str()
        .unwrap_or_default()
        .to_owned())
}

fn text(body: &mut Body, name: &str) -> Result<Option<String>> {
    body.take(name).as_ref().map(constant_text).transpose()
}

fn deprecation(body: &mut Body, summary: &str) -> Result<Option<String>> {
    let Some(expr) = body.take("deprecated") else { return Ok(None) };
    let message = constant_text(&expr)?;
    if message.trim().is_empty() {
        return Err(expr.span.error(summary, "The message must say what to use instead."));
    }
    Ok(Some(message))
}

fn flag(body: &mut Body, name: &str) -> Result<Option<bool>> {
    Ok(body
        .take(name)
        .map(|expr| evaluate_as(&expr, &Type::Bool, "Unsuitable value type", &Constants))
        .transpose()?
        .and_then(|value| value.as_bool()))
}

/// Reads a keyword or address that old configurations put in quotes.
fn unquoted(expr: &Expr) -> Expr {
    match &*expr.kind {
        ExprKind::Literal(Value::String(text)) => {
            Expr::new(expr.span.clone(), ExprKind::JsonString(text.clone(), Ok(expr.clone())))
                .as_native()
        }
        _ => expr.as_native(),
    }
}

fn traversal(expr: &Expr) -> Result<Traversal> {
    unquoted(expr).as_traversal().ok_or_else(|| {
        expr.span.error(
            "Invalid expression",
            "A single static variable reference is required: only attribute access and indexing \
             with constant keys. No calculations, function calls, template expressions, etc are \
             allowed here.",
        )
    })
}

fn list<T>(body: &mut Body, name: &str, item: impl Fn(&Expr) -> Result<T>) -> Result<Vec<T>> {
    body.take(name).map_or(Ok(Vec::new()), |expr| expr.as_list()?.iter().map(item).collect())
}

/// Takes the one block of a kind, or an empty body if there is none.
fn only_block(body: &mut Body, kind: &str) -> Result<Body> {
    let mut blocks = body.take_blocks(kind);
    if let [_, second, ..] = &blocks[..] {
        return Err(second.span.error(
            format!("Duplicate {kind} block"),
            format!("Only one {kind} block is allowed here."),
        ));
    }
    Ok(blocks.pop().map_or_else(|| Body::empty(&body.span), |block| block.body))
}

/// Takes the blocks of a kind and decodes them as conditions.
pub fn conditions(body: &mut Body, kind: &str) -> Result<Vec<Condition>> {
    body.take_blocks(kind)
        .into_iter()
        .map(|Block { span, mut body, .. }| {
            let condition = required(&mut body, "condition")?;
            let error_message = required(&mut body, "error_message")?;
            if condition.references().is_empty() {
                return Err(condition.span.error(
                    format!("Invalid {kind} expression"),
                    "The condition expression must refer to at least one object from elsewhere in \
                     the configuration, or else its result would not be checking anything.",
                ));
            }
            body.finish().map(|()| Condition { span, condition, error_message })
        })
        .collect()
}

/// Moves the contents of the `_` block, which may use reserved names, into the body.
fn unescaped(mut body: Body) -> Result<Body> {
    let escaped = only_block(&mut body, "_")?;
    body.attributes.extend(escaped.attributes);
    body.blocks.extend(escaped.blocks);
    Ok(body)
}

impl Repetition {
    fn take(body: &mut Body, enabled: Option<Expr>) -> Result<Self> {
        match (body.take("count"), body.take("for_each"), enabled) {
            (None, None, None) => Ok(Self::Single),
            (Some(expr), None, None) => Ok(Self::Count(expr)),
            (None, Some(expr), None) => Ok(Self::ForEach(expr)),
            (None, None, Some(expr)) => Ok(Self::Enabled(expr)),
            (_, Some(expr), None) => Err(expr.span.error(
                "Invalid combination of \"count\" and \"for_each\"",
                "The \"count\" and \"for_each\" meta-arguments are mutually-exclusive, only one \
                 should be used to be explicit about the number of resources to be created.",
            )),
            (.., Some(expr)) => Err(expr.span.error(
                "Invalid combination of \"enabled\" with \"count\" or \"for_each\"",
                "Only one of these meta-arguments can be used in a block.",
            )),
        }
    }

    pub fn expr(&self) -> Option<&Expr> {
        match self {
            Self::Single => None,
            Self::Count(expr) | Self::ForEach(expr) | Self::Enabled(expr) => Some(expr),
        }
    }
}

impl Variable {
    pub(crate) fn decode(block: Block) -> Result<Self> {
        let name = block.labels[0].clone();
        let span = block.span;
        if [
            "source",
            "version",
            "providers",
            "count",
            "for_each",
            "lifecycle",
            "depends_on",
            "locals",
        ]
        .contains(&&*name)
        {
            return Err(span.error(
                "Invalid variable name",
                format!(
                    "The variable name \"{name}\" is reserved due to its special meaning inside \
                     module blocks."
                ),
            ));
        }
        let body = &mut block.body.with_blocks(&[("validation", 0)])?;
        let ty = body
            .take("type")
            .map(|expr| match expr.as_keyword().as_deref() {
                Some("list") => Ok(Type::list(Type::Dynamic)),
                Some("map") => Ok(Type::map(Type::Dynamic)),
                _ => type_constraint(&expr),
            })
            .transpose()?;
        let nullable = flag(body, "nullable")?.unwrap_or(true);
        let default = body
            .take("default")
            .map(|expr| {
                let invalid =
                    |detail: String| expr.span.error("Invalid default value for variable", detail);
                let value =
                    convert(&evaluate(&expr, &Constants)?, ty.as_ref().unwrap_or(&Type::Dynamic))
                        .map_err(|error| {
                        invalid(format!(
                            "This default value is not compatible with the variable's type \
                             constraint: {error}."
                        ))
                    })?;
                if value.is_null() && !nullable {
                    Err(invalid("A null default value is not valid when nullable=false.".into()))
                } else {
                    Ok(value)
                }
            })
            .transpose()?;
        let variable = Self {
            name,
            span,
            ty,
            default,
            nullable,
            description: text(body, "description")?,
            deprecated: deprecation(body, "Invalid `deprecated` value")?,
            sensitive: flag(body, "sensitive")?.unwrap_or(false),
            ephemeral: flag(body, "ephemeral")?.unwrap_or(false),
            is_const: flag(body, "const")?,
            validations: conditions(body, "validation")?,
        };
        body.finish().map(|()| variable)
    }
}

impl Output {
    pub(crate) fn decode(block: Block) -> Result<Self> {
        let body = &mut block.body.with_blocks(&[("precondition", 0)])?;
        let output = Self {
            name: block.labels[0].clone(),
            span: block.span,
            value: required(body, "value")?,
            description: text(body, "description")?,
            deprecated: deprecation(body, "Invalid `deprecated` attribute")?,
            sensitive: flag(body, "sensitive")?.unwrap_or(false),
            ephemeral: flag(body, "ephemeral")?.unwrap_or(false),
            depends_on: list(body, "depends_on", traversal)?,
            preconditions: conditions(body, "precondition")?,
        };
        body.finish().map(|()| output)
    }
}

impl ProviderRef {
    pub fn decode(expr: &Expr) -> Result<Self> {
        match &dotted(&unquoted(expr)).unwrap_or_default()[..] {
            [(name, None)] => Ok(Self { name: name.clone(), alias: None, key: None }),
            [(name, None), (alias, key)] => {
                Ok(Self { name: name.clone(), alias: Some(alias.clone()), key: key.clone() })
            }
            _ => Err(expr.span.error(
                "Invalid provider configuration reference",
                "A provider name is required, optionally followed by a period and a configuration \
                 alias.",
            )),
        }
    }
}

/// Splits `a.b[x].c` into names, each with the expression of its key.
fn dotted(expr: &Expr) -> Option<Vec<(Name, Option<Expr>)>> {
    let with_key = |mut parts: Vec<(Name, Option<Expr>)>, key: Expr| {
        parts.last_mut()?.1.replace(key).is_none().then_some(parts)
    };
    match &*expr.kind {
        ExprKind::Traversal(traversal) => {
            traversal.steps.iter().try_fold(vec![(traversal.root.clone(), None)], |parts, step| {
                match &step.key {
                    Value::String(name) if step.is_attribute => {
                        Some([parts, vec![(name.clone(), None)]].concat())
                    }
                    key => with_key(
                        parts,
                        Expr::new(step.span.clone(), ExprKind::Literal(key.clone())),
                    ),
                }
            })
        }
        // The null provider shares its name with a keyword.
        ExprKind::Literal(Value::Null(_)) => Some(vec![("null".into(), None)]),
        ExprKind::Attribute(source, name, _) => {
            Some([dotted(source)?, vec![(name.clone(), None)]].concat())
        }
        ExprKind::Index(source, key, _) => with_key(dotted(source)?, key.clone()),
        _ => None,
    }
}

impl ResourceBlock {
    pub(crate) fn decode(mode: Mode, block: Block) -> Result<Self> {
        let resource =
            Resource { mode, kind: block.labels[0].clone(), name: block.labels[1].clone() };
        let mut body = block.body.with_blocks(&[
            ("lifecycle", 0),
            ("connection", 0),
            ("provisioner", 1),
            ("_", 0),
        ])?;
        let lifecycle = &mut only_block(&mut body, "lifecycle")?
            .with_blocks(&[("precondition", 0), ("postcondition", 0)])?;
        let implied = ProviderRef {
            name: resource.kind.split('_').next().unwrap_or_default().into(),
            alias: None,
            key: None,
        };
        let repetition = Repetition::take(&mut body, lifecycle.take("enabled"))?;
        let preconditions = conditions(lifecycle, "precondition")?;
        let postconditions = conditions(lifecycle, "postcondition")?;
        if mode != Mode::Managed {
            lifecycle.finish()?;
        }
        let decoded = Self {
            resource,
            span: block.span,
            repetition,
            preconditions,
            postconditions,
            in_check: false,
            provider: body
                .take("provider")
                .map_or(Ok(implied), |expr| ProviderRef::decode(&expr))?,
            depends_on: list(&mut body, "depends_on", traversal)?,
            create_before_destroy: flag(lifecycle, "create_before_destroy")?.unwrap_or(false),
            prevent_destroy: lifecycle.take("prevent_destroy"),
            destroy: destroys(lifecycle)?,
            ignore_changes: lifecycle
                .take("ignore_changes")
                .map_or(Ok(Vec::new()), |expr| ignored_paths(&expr))?,
            replace_triggered_by: list(lifecycle, "replace_triggered_by", |expr| {
                Ok(expr.as_native())
            })?,
            provisioners: if mode == Mode::Managed { provisioners(&mut body)? } else { Vec::new() },
            body: unescaped(body)?,
        };
        lifecycle.finish().map(|()| decoded)
    }
}

/// Reads `destroy`. Unlike other flags it may not be null, which would pass for "destroy".
fn destroys(lifecycle: &mut Body) -> Result<bool> {
    let Some(expr) = lifecycle.take("destroy") else { return Ok(true) };
    match evaluate(&expr, &Constants) {
        Ok(Value::Bool(destroy)) => Ok(destroy),
        _ => Err(expr.span.error(
            "Invalid lifecycle destroy expression",
            "The destroy argument must be the constant true or false.",
        )),
    }
}

fn ignored_paths(expr: &Expr) -> Result<Vec<Path>> {
    if expr.as_keyword().as_deref() == Some("all") {
        return Ok(vec![Vec::new()]);
    }
    expr.as_list()?
        .iter()
        .map(|item| {
            let traversal = traversal(item)?;
            let steps = traversal.steps.iter().map(|step| match &step.key {
                Value::String(name) if step.is_attribute => Step::Attribute(name.clone()),
                Value::String(key) => Step::Key(key.clone()),
                index => Step::Index(index.as_i64().unwrap_or(0) as usize),
            });
            Ok([Step::Attribute(traversal.root.clone())].into_iter().chain(steps).collect())
        })
        .collect()
}

fn provisioners(resource: &mut Body) -> Result<Vec<Provisioner>> {
    let shared = only_block(resource, "connection")?;
    resource
        .take_blocks("provisioner")
        .into_iter()
        .map(|block| {
            let mut body = block.body.with_blocks(&[("connection", 0), ("_", 0)])?;
            let mut choice = |name: &str, no: &str, yes: &str| {
                body.take(name).map_or(Ok(false), |expr| match unquoted(&expr).as_keyword() {
                    Some(word) if *word == *no || *word == *yes => Ok(*word == *yes),
                    _ => Err(expr.span.error(
                        format!("Invalid \"{name}\" keyword"),
                        format!(
                            "The \"{name}\" argument requires one of the following keywords: {no} \
                             or {yes}."
                        ),
                    )),
                })
            };
            let on_destroy = choice("when", "create", "destroy")?;
            let continue_on_failure = choice("on_failure", "fail", "continue")?;
            let mut connection = only_block(&mut body, "connection")?;
            let inherited: Vec<_> = shared
                .attributes
                .iter()
                .filter(|attribute| connection.get(&attribute.name).is_none())
                .cloned()
                .collect();
            connection.attributes.extend(inherited);
            let mut references = body
                .attributes
                .iter()
                .chain(&connection.attributes)
                .flat_map(|attribute| attribute.expr.references());
            if let Some(reference) = references.find(|r| {
                on_destroy
                    && !["self", "count", "path", "terraform", "tofu"].contains(&&*r.root)
                    && r.prefix(1) != "each.key"
            }) {
                return Err(reference.span.error(
                    "Invalid reference from destroy provisioner",
                    "Destroy-time provisioners and their connection configurations may only \
                     reference attributes of the related resource, via 'self', 'count.index', or \
                     'each.key'.",
                ));
            }
            let connection =
                Some(connection).filter(|connection| !connection.attributes.is_empty());
            Ok(Provisioner {
                kind: block.labels[0].clone(),
                span: block.span,
                body: unescaped(body)?,
                on_destroy,
                continue_on_failure,
                connection,
            })
        })
        .collect()
}

impl ModuleCall {
    pub(crate) fn decode(block: Block) -> Result<Self> {
        let mut body = block.body.with_blocks(&[("lifecycle", 0), ("_", 0)])?;
        let mut lifecycle = only_block(&mut body, "lifecycle")?;
        let pair = |(key, value): &(Expr, Expr)| {
            Ok((ProviderRef::decode(key)?, ProviderRef::decode(value)?))
        };
        let call = Self {
            name: block.labels[0].clone(),
            span: block.span,
            source: required(&mut body, "source")?,
            version: body.take("version"),
            repetition: Repetition::take(&mut body, lifecycle.take("enabled"))?,
            depends_on: list(&mut body, "depends_on", traversal)?,
            providers: body.take("providers").map_or(Ok(Vec::new()), |expr| {
                expr.as_map()?.iter().map(pair).collect::<Result<_>>()
            })?,
            arguments: unescaped(body)?,
        };
        lifecycle.finish().map(|()| call)
    }
}

impl ProviderBlock {
    /// Decodes a `provider` block that has one label.
    pub fn decode(block: Block) -> Result<Self> {
        let mut body = block.body.with_blocks(&[("_", 0)])?;
        let alias = text(&mut body, "alias")?.map(Name::from);
        let repetition = body.take("for_each").map_or(Repetition::Single, Repetition::ForEach);
        if let Some(expr) = repetition.expr().filter(|_| alias.is_none()) {
            return Err(expr.span.error(
                "Alias required when using \"for_each\"",
                "The for_each argument is allowed only for provider configurations with an alias.",
            ));
        }
        Ok(Self {
            name: block.labels[0].clone(),
            alias,
            span: block.span,
            version: body.take("version"),
            repetition,
            body: unescaped(body)?,
        })
    }
}

fn target(body: &mut Body, name: &str) -> Result<Target> {
    Target::from_traversal(&traversal(&required(body, name)?)?)
}

impl Moved {
    pub(crate) fn decode(Block { span, mut body, .. }: Block) -> Result<Self> {
        let from = target(&mut body, "from")?;
        let to = target(&mut body, "to")?;
        if from.resource.is_some() != to.resource.is_some() {
            return Err(span.error(
                "Invalid \"moved\" addresses",
                "The \"from\" and \"to\" addresses must either both refer to resources or both \
                 refer to modules.",
            ));
        }
        body.finish().map(|()| Self { span, from, to })
    }
}

impl Removed {
    pub(crate) fn decode(block: Block) -> Result<Self> {
        let body = &mut block.body.with_blocks(&[
            ("lifecycle", 0),
            ("connection", 0),
            ("provisioner", 1),
        ])?;
        let from = target(body, "from")?;
        let mut lifecycle = only_block(body, "lifecycle")?;
        if from != from.without_keys() {
            return Err(block.span.error(
                "Instance keys not allowed",
                "A removed block applies to all instances of a resource or module, so its address \
                 must not have instance keys.",
            ));
        }
        let removed = Self {
            span: block.span,
            from,
            destroy: flag(&mut lifecycle, "destroy")?.unwrap_or(false),
            provisioners: provisioners(body)?,
        };
        if let Some(provisioner) =
            removed.provisioners.iter().find(|provisioner| !provisioner.on_destroy)
        {
            return Err(provisioner.span.error(
                "Invalid \"removed.provisioner\" block",
                "A removed block creates nothing, so its provisioners need when = destroy.",
            ));
        }
        if !removed.provisioners.is_empty() && removed.from.resource.is_none() {
            return Err(removed.span.error(
                "Invalid \"removed\" block",
                "Only a removed block that names a resource can have provisioners.",
            ));
        }
        lifecycle.finish().and(body.finish()).map(|()| removed)
    }
}

impl Import {
    pub(crate) fn decode(Block { span, mut body, .. }: Block) -> Result<Self> {
        let address = required(&mut body, "to")?;
        let to = dotted(&address.as_native()).unwrap_or_default();
        let block = Target::from_parts(
            &to.iter().map(|(name, _)| (name.clone(), Key::None)).collect::<Vec<_>>(),
        );
        let block = block
            .filter(|block| {
                block.resource.as_ref().is_some_and(|(resource, _)| resource.mode == Mode::Managed)
            })
            .ok_or_else(|| {
                address.span.error(
                    "Invalid import address",
                    "Only instances of managed resources can be imported.",
                )
            })?;
        // The resource block decides the provider; this argument matters only for generated configuration.
        body.take("provider");
        let import = Self {
            span,
            by: ImportBy::take(&mut body)?,
            repetition: body.take("for_each").map_or(Repetition::Single, Repetition::ForEach),
            to,
            block,
        };
        body.finish().map(|()| import)
    }
}

impl ImportBy {
    /// Takes `id` or `identity` from the body of an `import` block.
    pub fn take(body: &mut Body) -> Result<Self> {
        match (body.take("id"), body.take("identity")) {
            (Some(id), None) => Ok(Self::Id(id)),
            (None, Some(identity)) => Ok(Self::Identity(identity)),
            (None, None) => Err(body.span.error(
                "Missing required argument",
                "An import block needs the argument \"id\" or \"identity\".",
            )),
            (Some(_), Some(identity)) => Err(identity.span.error(
                "Conflicting import arguments",
                "An import block names its object by \"id\" or by \"identity\", not by both.",
            )),
        }
    }

    pub fn expr(&self) -> &Expr {
        let (Self::Id(expr) | Self::Identity(expr)) = self;
        expr
    }

    /// Evaluates the argument. The plan shows the result, so it must not be sensitive.
    pub fn evaluate(&self, scope: &dyn Scope) -> Result<ImportKey> {
        const INVALID_ID: &str = "Invalid import id argument";
        match self {
            Self::Id(expr) => match evaluate_as(expr, &Type::String, INVALID_ID, scope)? {
                Value::String(id) => Ok(ImportKey::Id(id.to_string())),
                _ => Err(expr.span.error(
                    INVALID_ID,
                    "The import ID must be known during the plan, and neither null nor sensitive.",
                )),
            },
            Self::Identity(expr) => {
                let value = evaluate(expr, scope)?;
                let is_plain = value.is_wholly_known() && value.deep_marks() == Marks::NONE;
                if is_plain && value.attributes().is_some() {
                    return Ok(ImportKey::Identity(value));
                }
                Err(expr.span.error(
                    "Invalid import identity argument",
                    "The identity must be an object that is known during the plan, and not sensitive.",
                ))
            }
        }
    }
}
