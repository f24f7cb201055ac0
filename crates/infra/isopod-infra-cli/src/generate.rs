//! `plan -generate-config-out`: resource blocks for the `import` blocks that have none.

use std::io::Write;
use std::sync::Arc;

use isopod_infra_builtin::literal;
use isopod_infra_config::{Config, ImportBy, Module, ProviderRef};
use isopod_infra_install::InstalledModules;
use isopod_infra_language::{Diagnostic, Source, parse_file};
use isopod_infra_model::{
    Address, AttributeSchema, ImportKey, Nesting, PlanOptions, ProviderSource, Providers, Schema,
    State, Target,
};
use isopod_infra_values::{Name, Value, quote};

use crate::providers::Installed;
use crate::{Outcome, Session, fail};

const HEADER: &str = "# __generated__ by OpenTofu\n# Please review these resources and move them into your main configuration files.\n";

/// An `import` block whose target is not declared.
struct Undeclared {
    address: Address,
    key: ImportKey,
    /// The text of its `provider` argument.
    provider: Option<String>,
}

impl Undeclared {
    fn block(&self, arguments: &str) -> String {
        let resource = &self.address.resource;
        let provider =
            self.provider.as_ref().map(|name| format!("provider = {name}\n")).unwrap_or_default();
        format!(
            "resource \"{}\" \"{}\" {{\n{provider}{arguments}}}\n",
            resource.kind, resource.name
        )
    }
}

/// Lists the providers of the `import` blocks whose resource blocks are yet to be generated.
pub(crate) fn import_providers(root: &Module) -> Outcome<Vec<ProviderSource>> {
    let mut providers = Vec::new();
    for import in &root.imports {
        let Some(address) = import.block.address() else { continue };
        if !address.module.0.is_empty() || root.resources.contains_key(&address.resource) {
            continue;
        }

        // The decoded block does not keep its `provider` argument.
        let source = root.sources.iter().filter(|source| source.name == import.span.file());
        let mut name = Name::from(address.resource.kind.split('_').next().unwrap_or_default());
        for source in source {
            let blocks = parse_file(source)?.with_blocks(&[("import", 0)])?.take_blocks("import");
            let block = blocks.iter().find(|block| block.span.range() == import.span.range());
            if let Some(expr) = block.and_then(|block| block.body.get("provider")) {
                name = ProviderRef::decode(expr)?.name;
            }
        }
        providers.push(root.provider_source(&name)?);
    }
    Ok(providers)
}

/// The blocks that are to be generated.
pub(crate) struct Generator {
    path: String,
    sources: Vec<Arc<Source>>,
    imports: Vec<Undeclared>,
}

impl Generator {
    pub(crate) fn new(session: &Session, root: &Module, path: &str) -> Outcome<Self> {
        if std::fs::symlink_metadata(path).is_ok() {
            return fail(
                "Target generated file already exists",
                format!("Configuration is only generated into a new file. Move {path} away."),
            );
        }

        let mut imports = Vec::new();
        for source in &root.sources {
            for mut block in
                parse_file(source)?.with_blocks(&[("import", 0)])?.take_blocks("import")
            {
                // Only single resources of the root module can be generated; the plan reports others.
                let traversal = block.body.get("to").and_then(|to| to.as_traversal());
                let address = traversal
                    .and_then(|to| Target::from_traversal(&to).ok()?.address())
                    .filter(|address| {
                        address.module.0.is_empty()
                            && address.key.is_none()
                            && !root.resources.contains_key(&address.resource)
                    });
                let Some(address) = address else { continue };

                let by = ImportBy::take(&mut block.body)?;
                let key = session.statically(root, |scope| by.evaluate(scope))?;
                let provider =
                    block.body.get("provider").map(|name| name.as_native().span.text().to_owned());
                imports.push(Undeclared { address, key, provider });
            }
        }
        Ok(Self { path: path.into(), sources: root.sources.clone(), imports })
    }

    fn config_with(&self, session: &Session, text: String) -> Outcome<Config> {
        let sources = [self.sources.clone(), vec![Source::new(self.path.as_str(), text)]].concat();
        session
            .load(Module::parse(".", &sources)?, &InstalledModules::read(&session.data_directory))
    }

    /// Returns the configuration with an empty block for each import, which selects its provider.
    pub(crate) fn draft(&self, session: &Session) -> Outcome<Config> {
        self.config_with(session, self.imports.iter().map(|import| import.block("")).collect())
    }

    /// Reads the objects, writes their blocks, and returns the configuration that includes them.
    pub(crate) fn run(
        &self,
        session: &mut Session,
        draft: &Config,
        providers: &Installed,
        state: &State,
    ) -> Outcome<Config> {
        let variables = session.inputs.resolve(&draft.module, &session.ui)?;
        let mut text = String::from(HEADER);
        for import in &self.imports {
            let options = PlanOptions { variables: variables.clone(), ..PlanOptions::default() };
            let (plan, diagnostics) = session.with_engine(draft, providers, |engine| {
                engine.import(state, options, &import.address, &import.key)
            })?;
            session.ui.check(diagnostics)?;

            let unreadable = || {
                Diagnostic::error(
                    "Cannot generate configuration",
                    format!("{} could not be read.", import.address),
                )
            };
            let object = plan
                .prior_state
                .objects
                .get(&import.address.clone().into())
                .ok_or_else(unreadable)?;
            let resource = &import.address.resource;
            let provider = providers.unconfigured(&object.provider.source)?;
            let schema =
                provider.resource_schema(resource.mode, &resource.kind).ok_or_else(unreadable)?;
            let block = import.block(&arguments(&schema, &object.value(&schema)?));
            text += &format!(
                "\n# __generated__ by OpenTofu from {}\n{block}",
                quote(&import.key.to_string())
            );
        }

        let text = isopod_infra_language::format(&Source::new(self.path.as_str(), text))?;
        if !self.imports.is_empty() {
            let written = std::fs::File::create_new(&self.path)
                .and_then(|mut file| file.write_all(text.as_bytes()));
            written.map_err(|error| {
                Diagnostic::error(
                    "Failed to write generated file",
                    format!("{}: {error}.", self.path),
                )
            })?;
            session.ui.line(&format!(
                "\nThe generated configuration is in {}. Review it before you apply.",
                self.path
            ));
        }
        self.config_with(session, text)
    }
}

/// Writes the arguments and nested blocks that a configuration may set.
fn arguments(schema: &Schema, object: &Value) -> String {
    let mut text = String::new();
    for (name, attribute) in &schema.attributes {
        // The old SDK declares `id` as optional, and refuses a configuration that sets it.
        let is_sdk_id = &**name == "id" && attribute.computed;
        if attribute.required || (attribute.optional && !attribute.deprecated && !is_sdk_id) {
            text += &format!("{name} = {}\n", expression(attribute, object.get(name)));
        }
    }

    for (name, nested) in &schema.blocks {
        for (label, member) in members(nested.nesting, object.get(name)) {
            let label = label.map(|key| literal(&key.into())).unwrap_or_default();
            text += &format!("{name} {label} {{\n{}}}\n", arguments(&nested.schema, member));
        }
    }
    text
}

/// Returns the objects of a nested block or attribute, with their keys if it is a map.
fn members(nesting: Nesting, value: &Value) -> Vec<(Option<&str>, &Value)> {
    match nesting {
        _ if value.is_null() => Vec::new(),
        Nesting::Single | Nesting::Group => vec![(None, value)],
        Nesting::List | Nesting::Set => value.children().map(|member| (None, member)).collect(),
        Nesting::Map => value
            .attributes()
            .into_iter()
            .flatten()
            .map(|(key, member)| (Some(&**key), member))
            .collect(),
    }
}

fn expression(attribute: &AttributeSchema, value: &Value) -> String {
    let Some(nested) =
        attribute.nested.as_ref().filter(|_| !value.is_null() && !attribute.sensitive)
    else {
        return match value.as_str() {
            _ if attribute.sensitive
                || value.deep_marks().has(isopod_infra_values::Marks::SENSITIVE) =>
            {
                "null # sensitive".into()
            }
            Some("") if attribute.optional => "null".into(),
            _ => literal(value),
        };
    };

    let objects = members(nested.nesting, value).into_iter().map(|(key, member)| {
        let key = key.map(|key| literal(&key.into()) + " = ").unwrap_or_default();
        format!("{key}{{\n{}}}", arguments(&nested.schema, member))
    });
    let objects: Vec<_> = objects.collect();
    match nested.nesting {
        Nesting::Single | Nesting::Group => objects.concat(),
        Nesting::List | Nesting::Set => format!("[\n{}\n]", objects.join(",\n")),
        Nesting::Map => format!("{{\n{}\n}}", objects.join("\n")),
    }
}
