//! One module: the files of a directory, merged with their override files.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use isopod_base::text;
use isopod_infra_language::{
    Block, Body, Constants, Diagnostic, Expr, Result, Source, Span, evaluate, is_identifier,
    parse_file,
};
use isopod_infra_model::{Diagnostics, Mode, ProviderSource, Resource};
use isopod_infra_values::Name;

use crate::blocks::{conditions, constant_text};
use crate::{
    Check, Constraints, Import, ModuleCall, Moved, Output, ProviderBlock, ProviderRef, Removed,
    ResourceBlock, Variable, join_path, language,
};

const BLOCKS: [(&str, usize); 14] = [
    ("language", 0),
    ("terraform", 0),
    ("provider", 1),
    ("variable", 1),
    ("locals", 0),
    ("output", 1),
    ("module", 1),
    ("resource", 2),
    ("data", 2),
    ("ephemeral", 2),
    ("moved", 0),
    ("removed", 0),
    ("import", 0),
    ("check", 1),
];
const ENCRYPTION: [(&str, usize); 5] = [
    ("key_provider", 2),
    ("method", 2),
    ("state", 0),
    ("plan", 0),
    ("remote_state_data_sources", 0),
];
const SETTINGS: [(&str, usize); 5] = [
    ("required_providers", 0),
    ("backend", 1),
    ("cloud", 0),
    ("encryption", 0),
    ("provider_meta", 1),
];

/// The blocks of one directory.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "fields carry the names of the language's blocks")]
pub struct Module {
    /// The directory, relative to the root module.
    pub directory: String,
    /// The files.
    pub sources: Vec<Arc<Source>>,
    pub variables: BTreeMap<Name, Variable>,
    pub locals: BTreeMap<Name, Expr>,
    pub outputs: BTreeMap<Name, Output>,
    pub resources: BTreeMap<Resource, Box<ResourceBlock>>,
    pub calls: BTreeMap<Name, ModuleCall>,
    pub providers: Vec<ProviderBlock>,
    pub required_providers: BTreeMap<Name, Requirement>,
    pub moved: Vec<Moved>,
    pub removed: Vec<Removed>,
    pub imports: Vec<Import>,
    pub checks: Vec<Check>,
    pub backend: Option<Block>,
    pub encryption: Option<Body>,
}

/// An entry of `required_providers`.
#[derive(Clone, Debug)]
pub struct Requirement {
    /// The provider.
    pub source: ProviderSource,
    /// The acceptable versions.
    pub version: Constraints,
    /// The configurations that a caller must pass.
    pub aliases: Vec<Name>,
}

/// Reads the configuration files of a directory, sorted. `x.tofu` hides `x.tf`.
pub fn read_directory(directory: &str) -> Result<Vec<Arc<Source>>> {
    let unreadable = |path: &str, error: std::io::Error| {
        Diagnostic::error("Failed to read module", format!("Cannot read {path}: {error}."))
    };
    let entries = std::fs::read_dir(directory).map_err(|error| unreadable(directory, error))?;
    let mut names: Vec<String> = entries
        .flatten()
        .filter(|entry| !entry.path().is_dir())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    let wanted = |name: &&String| {
        let hidden = |suffix: &str| {
            name.strip_suffix(&format!(".tf{suffix}"))
                .map(|stem| names.binary_search(&format!("{stem}.tofu{suffix}")).is_ok())
        };
        !name.starts_with('.')
            && (name.ends_with(".tofu")
                || name.ends_with(".tofu.json")
                || hidden("").or(hidden(".json")) == Some(false))
    };
    names
        .iter()
        .filter(wanted)
        .map(|name| {
            let path = join_path(directory, name);
            read_file(&path).map_err(|error| unreadable(&path, error))
        })
        .collect()
}

/// Reads a file in HCL or JSON. As in OpenTofu, a comment may be in any encoding.
pub fn read_file(path: &str) -> std::io::Result<Arc<Source>> {
    let bytes = std::fs::read(path)?;
    let mut text = text::decode_with_comments(&bytes)?;
    // In a heredoc, a line that starts with `#` is a part of the value.
    if text.contains("<<") {
        text = text::decode(&bytes)?;
    }
    // If only carriage returns end its lines, a file's first comment would swallow all the rest.
    if !text.contains('\n') {
        text = text.replace('\r', "\n").into();
    }
    Ok(Source::new(path, text))
}

/// Tells whether a file overrides the blocks of the others.
pub fn is_override(path: &str) -> bool {
    let stem = path.trim_end_matches(".json").trim_end_matches(".tf").trim_end_matches(".tofu");
    stem.ends_with("_override") || stem.rsplit('/').next() == Some("override")
}

impl Module {
    /// Parses and decodes the files of one directory.
    pub fn parse(directory: &str, sources: &[Arc<Source>]) -> Result<Self, Diagnostics> {
        let mut module =
            Self { directory: directory.into(), sources: sources.to_vec(), ..Self::default() };
        let mut merged = Merged::default();
        let mut errors = Vec::new();
        for overrides in [false, true] {
            for source in sources.iter().filter(|source| is_override(&source.name) == overrides) {
                match top_level_blocks(source) {
                    Ok(blocks) => errors.extend(blocks.into_iter().filter_map(|block| {
                        match &*block.kind {
                            "terraform" => module.add_settings(block, overrides),
                            "language" => language::check_block(block, overrides),
                            "locals" => module.add_locals(block.body, overrides),
                            _ => merged.add(block, overrides),
                        }
                        .err()
                    })),
                    Err(error) => errors.push(error),
                }
            }
        }
        errors.extend(merged.blocks.into_iter().filter_map(|block| module.add(block).err()));

        let is_incompatible = |error: &Diagnostic| error.summary == language::INCOMPATIBLE;
        if errors.iter().any(is_incompatible) {
            errors.retain(is_incompatible);
        }
        if errors.is_empty() { Ok(module) } else { Err(errors) }
    }

    /// Returns the provider that a local name stands for.
    pub fn provider_source(&self, name: &str) -> Result<ProviderSource> {
        let source = self
            .required_providers
            .get(name)
            .map(|requirement| requirement.source.clone())
            .or_else(|| ProviderSource::parse(name));
        source.ok_or_else(|| {
            Diagnostic::error(
                "Invalid provider local name",
                format!("\"{name}\" is not a valid name for a provider."),
            )
        })
    }

    /// Returns the `provider_meta` blocks, each with its provider. Few modules have one, so the
    /// files that mention it are parsed again.
    pub fn provider_meta(&self) -> Result<Vec<(ProviderSource, Block)>> {
        let mut found = Vec::new();
        for source in self.sources.iter().filter(|source| source.text.contains("provider_meta")) {
            for settings in
                top_level_blocks(source)?.into_iter().filter(|block| &*block.kind == "terraform")
            {
                for block in settings.body.with_blocks(&SETTINGS)?.take_blocks("provider_meta") {
                    found.push((self.provider_source(&block.labels[0])?, block));
                }
            }
        }
        Ok(found)
    }

    fn add(&mut self, block: Block) -> Result<()> {
        if let Some(label) = block.labels.iter().find(|label| !is_identifier(label)) {
            return Err(block.span.error(
                format!("Invalid {} name", block.kind),
                format!(
                    "\"{label}\" is not valid. A name must start with a letter or underscore and \
                     may contain only letters, digits, underscores, and dashes."
                ),
            ));
        }
        let name = block.labels.first().cloned().unwrap_or_default();
        match &*block.kind.clone() {
            "variable" => drop(self.variables.insert(name, Variable::decode(block)?)),
            "output" => drop(self.outputs.insert(name, Output::decode(block)?)),
            "module" => drop(self.calls.insert(name, ModuleCall::decode(block)?)),
            "provider" => self.providers.push(ProviderBlock::decode(block)?),
            "moved" => self.moved.push(Moved::decode(block)?),
            "removed" => self.removed.push(Removed::decode(block)?),
            "import" => self.imports.push(Import::decode(block)?),
            "resource" => self.add_resource(ResourceBlock::decode(Mode::Managed, block)?)?,
            "data" => self.add_resource(ResourceBlock::decode(Mode::Data, block)?)?,
            "ephemeral" => self.add_resource(ResourceBlock::decode(Mode::Ephemeral, block)?)?,
            "check" => {
                let mut body = block.body.with_blocks(&[("data", 2), ("assert", 0)])?;
                for data in body.take_blocks("data") {
                    self.add_resource(ResourceBlock {
                        in_check: true,
                        ..ResourceBlock::decode(Mode::Data, data)?
                    })?;
                }
                let assertions = conditions(&mut body, "assert")?;
                if assertions.is_empty() {
                    return Err(block.span.error(
                        "Zero assert blocks",
                        "Check blocks must have at least one assert block.",
                    ));
                }
                self.checks.push(Check { name, span: block.span, assertions });
                body.finish()?;
            }
            other => {
                return Err(block.span.error(
                    "Unsupported block type",
                    format!(
                        "Blocks of type \"{other}\" are not expected here.{}",
                        isopod_infra_language::suggest(other, BLOCKS.map(|(kind, _)| kind))
                    ),
                ));
            }
        }
        Ok(())
    }

    fn add_resource(&mut self, block: ResourceBlock) -> Result<()> {
        let span = block.span.clone();
        self.resources
            .insert(block.resource.clone(), Box::new(block))
            .map_or(Ok(()), |first| Err(duplicate("data", &span, &first.span)))
    }

    fn add_locals(&mut self, mut body: Body, overrides: bool) -> Result<()> {
        for attribute in std::mem::take(&mut body.attributes) {
            match (self.locals.insert(attribute.name.clone(), attribute.expr), overrides) {
                (Some(first), false) => {
                    return Err(attribute.span.error(
                        "Duplicate local value definition",
                        format!(
                            "A local value named \"{}\" was already defined at {}. Local value \
                             names must be unique within a module.",
                            attribute.name, first.span
                        ),
                    ));
                }
                (None, true) => {
                    return Err(attribute.span.error(
                        "Missing base local value definition to override",
                        format!("There is no local value named \"{}\".", attribute.name),
                    ));
                }
                _ => {}
            }
        }
        body.finish()
    }

    fn add_settings(&mut self, block: Block, overrides: bool) -> Result<()> {
        let mut body = block.body.with_blocks(&SETTINGS)?;
        language::check_required_version(&mut body)?;
        body.take("language");
        // `provider_meta` reads these when they are needed.
        body.take_blocks("provider_meta").iter().try_for_each(check_provider_meta)?;
        for attribute in body
            .take_blocks("required_providers")
            .into_iter()
            .flat_map(|block| block.body.attributes)
        {
            if self
                .required_providers
                .insert(attribute.name.clone(), requirement(&attribute.name, &attribute.expr)?)
                .is_some()
                && !overrides
            {
                return Err(attribute.span.error(
                    "Duplicate required provider",
                    format!(
                        "The provider \"{}\" is already in required_providers.",
                        attribute.name
                    ),
                ));
            }
        }
        // A `cloud` block is a backend that cannot be opened. An override may replace it, and
        // `validate` does not need it.
        let clouds = body.take_blocks("cloud").into_iter();
        let clouds = clouds.map(|cloud| Block { labels: vec!["cloud".into()], ..cloud });
        for backend in clouds.chain(body.take_blocks("backend")) {
            let span = backend.span.clone();
            if let Some(first) = self.backend.replace(backend).filter(|_| !overrides) {
                return Err(duplicate("backend", &span, &first.span));
            }
        }
        for encryption in body.take_blocks("encryption") {
            let body = encryption.body.with_blocks(&ENCRYPTION)?;
            match &mut self.encryption {
                None => self.encryption = Some(body),
                // An override adds to the block. Replacing it could turn encryption off.
                Some(first) if overrides => {
                    first.attributes.extend(body.attributes);
                    first.blocks.extend(body.blocks);
                }
                Some(first) => return Err(duplicate("encryption", &encryption.span, &first.span)),
            }
        }
        body.finish()
    }
}

/// Checks that a `provider_meta` block names a provider, and holds only constants.
fn check_provider_meta(block: &Block) -> Result<()> {
    let name = &block.labels[0];
    let is_allowed = |c: char| c == '-' || (c.is_alphanumeric() && !c.is_uppercase());
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(block.span.error(
            "Invalid provider local name",
            format!("\"{name}\" may contain only lowercase letters, digits and dashes."),
        ));
    }
    block
        .body
        .attributes
        .iter()
        .try_for_each(|attribute| evaluate(&attribute.expr, &Constants).map(drop))
}

fn top_level_blocks(source: &Arc<Source>) -> Result<Vec<Block>> {
    let mut body = parse_file(source)?.with_blocks(&BLOCKS)?;
    let blocks = std::mem::take(&mut body.blocks);
    body.finish().map(|()| blocks)
}

fn duplicate(kind: &str, span: &Span, first: &Span) -> Diagnostic {
    span.error(
        format!("Duplicate {kind} configuration"),
        format!(
            "The same {kind} was already declared at {first}. Names must be unique within a \
             module."
        ),
    )
}

pub(crate) fn constraints(expr: &Expr) -> Result<Constraints> {
    Constraints::parse(&constant_text(expr)?).ok_or_else(|| {
        expr.span.error(
            "Invalid version constraint",
            "This string does not use correct version constraint syntax.",
        )
    })
}

fn requirement(name: &str, expr: &Expr) -> Result<Requirement> {
    let source = |text: &str| {
        ProviderSource::parse(text).ok_or_else(|| {
            expr.span.error(
                "Invalid provider source string",
                "The \"source\" attribute must be in the format \"[hostname/][namespace/]name\".",
            )
        })
    };
    let Ok(entries) = expr.as_map() else {
        return Ok(Requirement {
            source: source(name)?,
            version: constraints(expr)?,
            aliases: Vec::new(),
        });
    };
    let mut address = name.to_owned();
    let mut version = Constraints::default();
    let mut aliases = Vec::new();
    for (key, value) in entries {
        match evaluate(key, &Constants)?.as_str() {
            Some("source") => address = constant_text(value)?,
            Some("version") => version = constraints(value)?,
            Some("configuration_aliases") => {
                for item in value.as_list()? {
                    aliases.extend(ProviderRef::decode(item)?.alias);
                }
            }
            _ => {
                return Err(key.span.error(
                    "Invalid required_providers object",
                    "required_providers objects can only contain \"version\", \"source\" and \
                     \"configuration_aliases\" attributes.",
                ));
            }
        }
    }
    Ok(Requirement { source: source(&address)?, version, aliases })
}

/// Blocks in the order of their declaration, with overrides applied.
#[derive(Default)]
struct Merged {
    blocks: Vec<Block>,
    positions: HashMap<(Name, Vec<Name>, String), usize>,
}

impl Merged {
    fn add(&mut self, block: Block, overrides: bool) -> Result<()> {
        let alias = block
            .body
            .get("alias")
            .filter(|_| &*block.kind == "provider")
            .map(constant_text)
            .transpose()?
            .unwrap_or_default();
        let is_default_provider = &*block.kind == "provider" && alias.is_empty();
        let key = (block.kind.clone(), block.labels.clone(), alias);
        match (self.positions.get(&key).filter(|_| !block.labels.is_empty()), overrides) {
            (Some(first), false) => {
                return Err(duplicate(&block.kind, &block.span, &self.blocks[*first].span));
            }
            (Some(base), true) => merge(&mut self.blocks[*base].body, block.body)?,
            (None, true) if !is_default_provider => {
                return Err(block.span.error(
                    format!("Missing {} to override", block.kind),
                    "An override file can only override a block that is defined in a primary \
                     configuration file.",
                ));
            }
            (None, _) => {
                self.positions.insert(key, self.blocks.len());
                self.blocks.push(block);
            }
        }
        Ok(())
    }
}

/// Replaces attributes by name and nested blocks by type; `lifecycle` is merged in turn.
fn merge(base: &mut Body, overrides: Body) -> Result<()> {
    const KNOWN: [(&str, usize); 2] = [("lifecycle", 0), ("dynamic", 1)];
    *base = base.clone().with_blocks(&KNOWN)?;
    let mut overrides = overrides.with_blocks(&KNOWN)?;
    if let Some(lifecycle) = base.blocks.iter_mut().find(|block| &*block.kind == "lifecycle") {
        overrides
            .take_blocks("lifecycle")
            .into_iter()
            .try_for_each(|block| merge(&mut lifecycle.body, block.body))?;
    }
    let kind = |block: &Block| {
        if &*block.kind == "dynamic" { block.labels[0].clone() } else { block.kind.clone() }
    };
    let replaced: Vec<Name> = overrides
        .attributes
        .iter()
        .map(|attribute| attribute.name.clone())
        .chain(overrides.blocks.iter().map(kind))
        .collect();
    base.attributes.retain(|attribute| !replaced.contains(&attribute.name));
    base.blocks.retain(|block| !replaced.contains(&kind(block)));
    base.attributes.extend(overrides.attributes);
    base.blocks.extend(overrides.blocks);
    base.is_json |= overrides.is_json;
    Ok(())
}
