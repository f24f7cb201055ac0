//! The dependency graph of a configuration: one node for each block, whatever its instances.
//!
//! An edge leads from a block to each thing that it refers to, to its `depends_on` and to its
//! provider. Every module has two more nodes. The first expands its `count` or `for_each`, and all
//! of its blocks depend on that, so the call's `depends_on` reaches them. The last depends on all of
//! them, and stands for the module as a whole. A reference to one output depends only on that
//! output, which lets two modules use each other's results.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::OnceLock;

use isopod_infra_config::{
    Check, Condition, Config, Import, ModuleCall, Output, ProviderBlock, ProviderRef,
    ResourceBlock, Variable,
};
use isopod_infra_language::{Block, Diagnostic, Expr, ExprKind, Result, Traversal, suggest};
use isopod_infra_model::{
    Address, Diagnostics, Key, Mode, ModulePath, ProviderAddress, ProviderSource, State,
};
use isopod_infra_values::Name;

use crate::ancestry::Ancestry;
use crate::schedule::{reachable, sorted};
use crate::{declarations, deprecation};

pub(crate) struct Graph<'a> {
    pub modules: Vec<ModuleNode<'a>>,
    pub nodes: Vec<Node<'a>>,
    pub dependencies: Vec<Vec<usize>>,
    /// Every node after its dependencies.
    pub order: Vec<usize>,
    pub providers: HashMap<ProviderAddress, usize>,
    /// Resource nodes by their address without keys.
    pub resources: HashMap<Address, usize>,
    /// The `provider_meta` blocks by their module and provider.
    pub provider_meta: HashMap<(ModulePath, ProviderSource), Block>,
    /// The warnings about provider declarations, and about references to deprecated outputs.
    pub warnings: Diagnostics,
    pub has_deprecated_outputs: bool,
    pub ancestry: OnceLock<Ancestry>,
}

pub(crate) struct ModuleNode<'a> {
    pub config: &'a Config,
    pub parent: Option<(usize, &'a ModuleCall)>,
    pub children: BTreeMap<&'a str, usize>,
    /// The module's nodes. The first expands it and the last closes it.
    pub nodes: Range<usize>,
    /// Nodes by the names that refer to them, such as `["var", "", "a"]` or `["data", "t", "n"]`.
    pub names: HashMap<[&'a str; 3], usize>,
}

pub(crate) struct Node<'a> {
    pub module: usize,
    pub item: Item<'a>,
    /// The node's `depends_on`, and the managed resources that it refers to itself. The node that
    /// expands a module also has those of the enclosing modules.
    pub waits_for: Vec<usize>,
    pub provider: Option<ProviderUse<'a>>,
    /// The keys by which the node refers to a resource, unless it also refers to it as a whole.
    instance_keys: BTreeMap<usize, Vec<Key>>,
}

/// The provider configuration of a resource. Its key is evaluated `levels` modules further up.
#[derive(Clone)]
pub(crate) struct ProviderUse<'a> {
    pub address: ProviderAddress,
    pub key: Option<(usize, &'a Expr)>,
}

#[derive(Clone)]
pub(crate) enum Item<'a> {
    Expand,
    Close,
    Variable(&'a Variable),
    Local(&'a Name, &'a Expr),
    Output(&'a Output),
    Resource(&'a ResourceBlock),
    Provider(ProviderAddress, Option<&'a ProviderBlock>),
    Import(&'a Import),
    Check(&'a Check),
}

/// The object that a reference names.
pub(crate) enum Referent {
    /// A node of the same module, and the number of steps that name it.
    Node(usize, usize),
    /// A child module.
    Module(usize),
    /// `count`, `each`, `self`, `path` or `terraform`.
    Contextual,
}

impl<'a> Graph<'a> {
    pub(crate) fn new(config: &'a Config, state: &State) -> Result<Self, Diagnostics> {
        let mut graph = Self {
            modules: Vec::new(),
            nodes: Vec::new(),
            dependencies: Vec::new(),
            order: Vec::new(),
            providers: HashMap::new(),
            resources: HashMap::new(),
            provider_meta: HashMap::new(),
            warnings: declarations::warnings(config, None),
            has_deprecated_outputs: false,
            ancestry: OnceLock::new(),
        };
        graph.add_module(config, None)?;
        let mut errors = Vec::new();
        for node in 0..graph.nodes.len() {
            errors.extend(graph.connect(node).err());
        }
        for object in state.objects.values().filter(|object| object.provider.alias.is_none()) {
            graph.default_provider(ProviderAddress::root(object.provider.source.clone()));
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        for (node, edges) in graph.nodes.iter_mut().zip(&mut graph.dependencies) {
            edges.sort_unstable();
            // So far each reference has its own edge, so a surplus is one without a key.
            node.instance_keys.retain(|other, keys| {
                let first = edges.partition_point(|edge| edge < other);
                edges.get(first + keys.len()) != Some(other)
            });
            edges.dedup();
        }
        let (order, cycle) = sorted(&graph.dependencies);
        if let Some(cycle) = cycle {
            let names: Vec<_> = cycle.iter().map(|node| graph.name(*node)).collect();
            return Err(Diagnostic::error(format!("Cycle: {}", names.join(", ")), "").into());
        }
        graph.order = order;
        Ok(graph)
    }

    fn add_node(&mut self, module: usize, item: Item<'a>) -> usize {
        self.nodes.push(Node {
            module,
            item,
            waits_for: Vec::new(),
            provider: None,
            instance_keys: BTreeMap::new(),
        });
        self.dependencies.push(Vec::new());
        self.nodes.len() - 1
    }

    fn add_module(
        &mut self,
        config: &'a Config,
        parent: Option<(usize, &'a ModuleCall)>,
    ) -> Result<usize> {
        let index = self.modules.len();
        let module = &config.module;
        let mut names = HashMap::new();
        let first = self.add_node(index, Item::Expand);
        for (name, variable) in &module.variables {
            names.insert(["var", "", name], self.add_node(index, Item::Variable(variable)));
        }
        for (name, expr) in &module.locals {
            names.insert(["local", "", name], self.add_node(index, Item::Local(name, expr)));
        }
        for (name, output) in &module.outputs {
            self.has_deprecated_outputs |= output.deprecated.is_some();
            names.insert(["output", "", name], self.add_node(index, Item::Output(output)));
        }
        for (resource, block) in &module.resources {
            let node = self.add_node(index, Item::Resource(block));
            let keyword = match resource.mode {
                Mode::Managed => "resource",
                Mode::Data => "data",
                Mode::Ephemeral => "ephemeral",
            };
            names.insert([keyword, &resource.kind, &resource.name], node);
            self.resources.insert(
                Address { module: config.path.clone(), resource: resource.clone(), key: Key::None },
                node,
            );
        }
        for (source, block) in module.provider_meta()? {
            self.provider_meta.insert((config.path.clone(), source), block);
        }
        // An empty provider block in a child module only declares that the caller passes one.
        for block in
            module.providers.iter().filter(|block| parent.is_none() || block.body.finish().is_err())
        {
            let address = ProviderAddress {
                module: config.path.clone(),
                source: module.provider_source(&block.name)?,
                alias: block.alias.clone(),
                key: Key::None,
            };
            let node = self.add_node(index, Item::Provider(address.clone(), Some(block)));
            self.providers.insert(address, node);
        }
        for item in
            module.imports.iter().map(Item::Import).chain(module.checks.iter().map(Item::Check))
        {
            self.add_node(index, item);
        }
        let nodes = first..self.add_node(index, Item::Close) + 1;
        self.modules.push(ModuleNode { config, parent, children: BTreeMap::new(), nodes, names });
        for (name, child) in &config.children {
            let child = self.add_module(child, Some((index, &module.calls[name])))?;
            self.modules[index].children.insert(name, child);
        }
        Ok(index)
    }

    fn default_provider(&mut self, address: ProviderAddress) -> usize {
        if let Some(node) = self.providers.get(&address) {
            return *node;
        }
        let node = self.add_node(0, Item::Provider(address.clone(), None));
        self.dependencies[node].push(0);
        self.providers.insert(address, node);
        node
    }

    /// Adds the edges from one node to all that it refers to.
    fn connect(&mut self, node: usize) -> Result<()> {
        let own = self.nodes[node].module;
        let item = self.nodes[node].item.clone();
        let parent = self.modules[own].parent;
        let range = self.modules[own].nodes.clone();
        if node != range.start {
            self.dependencies[node].push(range.start);
        }
        let conditions =
            |list: &'a [Condition]| list.iter().flat_map(|c| [&c.condition, &c.error_message]);
        match item {
            Item::Expand => {
                if let Some((parent, call)) = parent {
                    self.dependencies[node].push(self.modules[parent].nodes.start);
                    self.refer(
                        node,
                        parent,
                        call.repetition.expr().into_iter().chain(
                            call.providers.iter().filter_map(|(_, given)| given.key.as_ref()),
                        ),
                        false,
                    )?;
                    self.nodes[node].waits_for =
                        self.nodes[self.modules[parent].nodes.start].waits_for.clone();
                    self.depend_on(node, parent, &call.depends_on)?;
                }
            }
            Item::Close => {
                let children = self.modules[own]
                    .children
                    .values()
                    .map(|child| self.modules[*child].nodes.end - 1);
                self.dependencies[node].extend((range.start..node).chain(children));
            }
            Item::Variable(variable) => {
                self.refer(node, own, conditions(&variable.validations), false)?;
                self.dependencies[node].retain(|other| *other != node);
                if let Some((parent, call)) = parent {
                    self.refer(node, parent, call.arguments.get(&variable.name), false)?;
                }
            }
            Item::Local(_, expr) => self.refer(node, own, [expr], false)?,
            Item::Output(output) => {
                self.refer(
                    node,
                    own,
                    conditions(&output.preconditions).chain([&output.value]),
                    false,
                )?;
                self.depend_on(node, own, &output.depends_on)?;
            }
            Item::Check(check) => self.refer(node, own, conditions(&check.assertions), false)?,
            Item::Import(import) => {
                self.refer(
                    node,
                    own,
                    import
                        .to
                        .iter()
                        .filter_map(|(_, key)| key.as_ref())
                        .chain([import.by.expr()])
                        .chain(import.repetition.expr()),
                    false,
                )?;
                let target =
                    import.block.address().and_then(|address| self.resources.get(&address));
                // The plan reports a missing target, as `-generate-config-out` may yet write it.
                if let Some(target) = target {
                    self.dependencies[*target].push(node);
                }
            }
            Item::Provider(_, block) => {
                if let Some(block) = block {
                    let mut exprs = Vec::from_iter(block.repetition.expr());
                    block.body.walk(&mut |expr| exprs.push(expr));
                    self.refer(node, own, exprs, true)?;
                }
            }
            Item::Resource(block) => self.connect_resource(node, block)?,
        }
        Ok(())
    }

    fn connect_resource(&mut self, node: usize, block: &'a ResourceBlock) -> Result<()> {
        let own = self.nodes[node].module;
        let mut exprs = Vec::new();
        let provisioners = block
            .provisioners
            .iter()
            .flat_map(|provisioner| provisioner.connection.iter().chain([&provisioner.body]));
        provisioners.for_each(|body| body.walk(&mut |expr| exprs.push(expr)));
        self.refer(node, own, std::mem::take(&mut exprs), true)?;
        self.dependencies[node].retain(|other| *other != node);
        block.body.walk(&mut |expr| exprs.push(expr));
        if block.body.is_json {
            exprs.retain(|expr| !matches!(&*expr.kind, ExprKind::Traversal(t) if self.resolve(own, t).is_err()));
        }
        self.refer(node, own, exprs, true)?;
        let conditions = block
            .preconditions
            .iter()
            .chain(&block.postconditions)
            .flat_map(|c| [&c.condition, &c.error_message]);
        self.refer(
            node,
            own,
            conditions
                .chain(block.repetition.expr())
                .chain(&block.replace_triggered_by)
                .chain(&block.provider.key)
                .chain(&block.prevent_destroy),
            false,
        )?;
        if self.dependencies[node].contains(&node) {
            return Err(block.span.error(
                "Self-referential block",
                format!("Configuration for {} may not refer to itself.", block.resource),
            ));
        }
        let direct =
            self.dependencies[node].iter().copied().filter(|other| self.is_managed(*other));
        self.nodes[node].waits_for = direct.collect();
        self.depend_on(node, own, &block.depends_on)?;
        let provider =
            self.provider_of(own, &block.provider).map_err(|error| error.at(&block.span))?;
        let provider_node = self.default_provider(provider.address.clone());
        self.dependencies[node].push(provider_node);
        self.nodes[node].provider = Some(provider);
        Ok(())
    }

    /// Adds edges for the references in expressions. `walked` says that they are references already.
    fn refer(
        &mut self,
        node: usize,
        module: usize,
        exprs: impl IntoIterator<Item = &'a Expr>,
        walked: bool,
    ) -> Result<()> {
        for expr in exprs {
            let references = match &*expr.kind {
                ExprKind::Call { .. } if walked => Vec::new(),
                _ => expr.references(),
            };
            for traversal in references {
                let target = self.add_reference(node, module, traversal)?;
                self.warnings.extend(target.and_then(|target| self.deprecation(target, traversal)));
            }
        }
        Ok(())
    }

    fn deprecation(&self, target: usize, reference: &Traversal) -> Option<Diagnostic> {
        let Item::Output(Output { deprecated: Some(message), .. }) = self.nodes[target].item else {
            return None;
        };
        Some(deprecation::warning(&self.name(target), message).at(&reference.span))
    }

    fn depend_on(&mut self, node: usize, module: usize, references: &[Traversal]) -> Result<()> {
        for traversal in references {
            let target = self.add_reference(node, module, traversal)?;
            self.nodes[node].waits_for.extend(target);
        }
        Ok(())
    }

    /// Adds the edge for a reference, and returns its end. One output of a module does not wait for
    /// the rest.
    fn add_reference(
        &mut self,
        node: usize,
        module: usize,
        traversal: &Traversal,
    ) -> Result<Option<usize>> {
        let target = match self.resolve(module, traversal)? {
            Referent::Contextual => return Ok(None),
            Referent::Node(target, steps) => {
                if let Some(key) = self.mode(target).and_then(|_| instance_key(traversal, steps)) {
                    self.nodes[node].instance_keys.entry(target).or_default().push(key);
                }
                target
            }
            Referent::Module(child) => {
                let child = &self.modules[child];
                let named = |name| child.names.get(&["output", "", name]).copied();
                output_name(traversal).and_then(named).unwrap_or(child.close())
            }
        };
        self.dependencies[node].push(target);
        Ok(Some(target))
    }

    pub(crate) fn resolve(&self, module: usize, traversal: &Traversal) -> Result<Referent> {
        let module = &self.modules[module];
        let root = &*traversal.root;
        let name = |index| {
            traversal.name(index).ok_or_else(|| {
                traversal.span.error(
                    "Invalid reference",
                    match root {
                        "var" | "local" | "module" | "data" | "ephemeral" => format!(
                            "The \"{root}\" object cannot be accessed directly. Instead, access \
                             one of its attributes."
                        ),
                        _ => "A reference to a resource type must be followed by at least one \
                              attribute access, specifying the resource name."
                            .into(),
                    },
                )
            })
        };
        let (key, steps) = match root {
            "count" | "each" | "self" | "path" | "terraform" | "tofu" => {
                return Ok(Referent::Contextual);
            }
            "module" => {
                let name = name(0)?;
                let undeclared = || {
                    traversal.span.error(
                        "Reference to undeclared module",
                        format!(
                            "No module call named \"{name}\" is declared in this module.{}",
                            suggest(name, module.children.keys())
                        ),
                    )
                };
                return module
                    .children
                    .get(name)
                    .map(|child| Referent::Module(*child))
                    .ok_or_else(undeclared);
            }
            "var" | "local" => ([root, "", name(0)?], 1),
            "data" | "ephemeral" | "resource" => ([root, name(0)?, name(1)?], 2),
            _ => (["resource", root, name(0)?], 1),
        };
        module.names.get(&key).map(|node| Referent::Node(*node, steps)).ok_or_else(|| {
            let [keyword, kind, name] = key;
            let hint = suggest(
                name,
                module
                    .names
                    .keys()
                    .filter(|other| other[..2] == key[..2])
                    .map(|other| other[2])
                    .collect::<BTreeSet<_>>(),
            );
            let (noun, subject) = match keyword {
                "var" => ("input variable", format!("An input variable with the name \"{name}\"")),
                "local" => ("local value", format!("A local value with the name \"{name}\"")),
                _ => (
                    "resource",
                    format!(
                        "A {} resource \"{kind}\" \"{name}\"",
                        keyword.replace("resource", "managed")
                    ),
                ),
            };
            traversal.span.error(
                format!("Reference to undeclared {noun}"),
                format!("{subject} has not been declared.{hint}"),
            )
        })
    }

    /// Follows a provider reference through `providers` arguments and inheritance to its block.
    fn provider_of(
        &self,
        mut module: usize,
        reference: &'a ProviderRef,
    ) -> Result<ProviderUse<'a>> {
        let source = self.modules[module].config.module.provider_source(&reference.name)?;
        let mut alias = reference.alias.clone();
        let mut key = reference.key.as_ref().map(|key| (0, key));
        for levels in 1.. {
            let config = self.modules[module].config;
            let address = ProviderAddress {
                module: config.path.clone(),
                source: source.clone(),
                alias: alias.clone(),
                key: Key::None,
            };
            if self.providers.contains_key(&address) || (module == 0 && alias.is_none()) {
                return Ok(ProviderUse { address, key });
            }
            let Some((parent, call)) = self.modules[module].parent else { break };
            match call.providers.iter().find(|(inner, _)| {
                inner.alias == alias
                    && config.module.provider_source(&inner.name).is_ok_and(|other| other == source)
            }) {
                Some((_, outer)) => {
                    alias = outer.alias.clone();
                    key = outer.key.as_ref().map(|key| (levels, key)).or(key);
                }
                None if alias.is_some() => break,
                None => {}
            }
            module = parent;
        }
        Err(Diagnostic::error(
            "Provider configuration not present",
            format!(
                "There is no configuration of the provider {} with the alias \"{}\". Add a \
                 provider block, or pass one in the module's providers argument.",
                source.short(),
                alias.unwrap_or_default()
            ),
        ))
    }

    /// Spreads `create_before_destroy` to all that such a block depends on.
    ///
    /// Its old object outlives the creation of the new one, and uses its dependencies until then.
    /// If one of them were destroyed first, as usual, no order would satisfy both.
    /// As in OpenTofu, only the `selected` blocks count.
    pub(crate) fn spread_create_before_destroy(&self, selected: &[bool]) -> Vec<bool> {
        let declares = |node: &usize| matches!(self.nodes[*node].item, Item::Resource(block) if block.create_before_destroy);
        reachable(
            &self.dependencies,
            (0..self.nodes.len()).filter(|node| selected[*node]).filter(declares),
        )
    }

    /// Returns the module at a path, if the configuration still calls it.
    pub(crate) fn module_at(&self, path: &ModulePath) -> Option<&ModuleNode<'a>> {
        path.0.iter().try_fold(&self.modules[0], |module, (name, _)| {
            Some(&self.modules[*module.children.get(&**name)?])
        })
    }

    /// Returns the node of an instance's block, if the configuration still declares it.
    pub(crate) fn node_of(&self, address: &Address) -> Option<usize> {
        self.resources.get(&address.without_keys()).copied()
    }

    /// Returns the node that configures an instance of a provider.
    pub(crate) fn provider_node(&self, address: &ProviderAddress) -> Option<usize> {
        self.providers.get(&ProviderAddress { key: Key::None, ..address.clone() }).copied()
    }

    pub(crate) fn outputs(&self, module: usize) -> impl Iterator<Item = usize> {
        let nodes = self.modules[module].nodes.clone();
        nodes.filter(|node| matches!(self.nodes[*node].item, Item::Output(_)))
    }

    /// Returns the keys of the instances of `other` that a node names, or none if it needs all.
    pub(crate) fn referenced_keys(&self, node: usize, other: usize) -> &[Key] {
        self.nodes[node].instance_keys.get(&other).map_or(&[], Vec::as_slice)
    }

    /// Tells whether a node is a resource with a precondition or a postcondition.
    pub(crate) fn has_conditions(&self, node: usize) -> bool {
        let Item::Resource(block) = self.nodes[node].item else { return false };
        !block.preconditions.is_empty() || !block.postconditions.is_empty()
    }

    /// Returns the kind of a resource node, or `None` for any other node.
    pub(crate) fn mode(&self, node: usize) -> Option<Mode> {
        match self.nodes[node].item {
            Item::Resource(block) => Some(block.resource.mode),
            _ => None,
        }
    }

    pub(crate) fn is_managed(&self, node: usize) -> bool {
        self.mode(node) == Some(Mode::Managed)
    }

    /// Returns the address of a node's block.
    pub(crate) fn name(&self, node: usize) -> String {
        let path = &self.modules[self.nodes[node].module].config.path;
        match &self.nodes[node].item {
            Item::Expand => format!("{path} (expand)"),
            Item::Close => format!("{path} (close)"),
            Item::Provider(address, _) => address.to_string(),
            item => path.prefix() + &item.local_name(),
        }
    }
}

impl ModuleNode<'_> {
    /// Returns the node that evaluates the module's `count` or `for_each`.
    pub(crate) fn expansion(&self) -> usize {
        self.nodes.start
    }

    /// Returns the node that stands for the module as a whole.
    pub(crate) fn close(&self) -> usize {
        self.nodes.end - 1
    }
}

/// Returns the constant key that follows the name of a resource, which has `steps` steps.
pub(crate) fn instance_key(reference: &Traversal, steps: usize) -> Option<Key> {
    Key::from_value(&reference.steps.get(steps).filter(|step| !step.is_attribute)?.key)
}

/// Returns the output in `module.NAME.OUTPUT` or `module.NAME[KEY].OUTPUT`.
pub(crate) fn output_name(reference: &Traversal) -> Option<&str> {
    reference.steps.iter().skip(1).take(2).find(|step| step.is_attribute)?.key.as_str()
}

impl Item<'_> {
    pub(crate) fn local_name(&self) -> String {
        match self {
            Self::Variable(variable) => format!("var.{}", variable.name),
            Self::Local(name, _) => format!("local.{name}"),
            Self::Output(output) => format!("output.{}", output.name),
            Self::Resource(block) => block.resource.to_string(),
            Self::Import(import) => format!("{} (import)", import.block),
            Self::Check(check) => format!("check.{}", check.name),
            Self::Expand | Self::Close | Self::Provider(..) => String::new(),
        }
    }
}
