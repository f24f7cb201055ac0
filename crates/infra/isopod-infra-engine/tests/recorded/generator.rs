//! Makes a scenario from a seed: a configuration, and then several rounds of edits to it.
//!
//! The root module calls one child module any number of times. A block refers only to earlier
//! blocks of its module, so each configuration is free of cycles, but its history is not.
//! A change to the histories of existing seeds means that `histories.golden` must be recorded again.

use std::ops::Range;

/// The command of a provisioner that fails.
pub(crate) const FAILING_COMMAND: &str = "\"false\"";

/// From this seed on, the instances of the child module differ in which instances their blocks have,
/// and refer to single ones with `try`. Lower seeds keep their histories, and so their recordings.
pub(crate) const FIRST_UNEVEN_SEED: u64 = 1 << 32;

/// From this seed on, a `count` or `for_each` may also wait for another block's result, and blocks
/// may have `prevent_destroy`.
pub(crate) const FIRST_DEFERRING_SEED: u64 = 1 << 34;

/// The start of the call that makes a number of instances unknown. With a bare parenthesis in its
/// place, the same number is known during the plan, and the dependency remains.
pub(crate) const HIDING_CALL: &str = "jsonencode(";

const ROUNDS: usize = 5;
const KEYS: [&str; 3] = ["a", "b", "c"];
const OTHER_STATE: &str =
    r#"{"version":4,"serial":1,"lineage":"x","outputs":{"id":{"value":1,"type":"number"}}}"#;

/// The configuration after one round of edits, and the flags of its plan.
pub(crate) struct Round {
    /// The name and the contents of each file.
    pub files: [(&'static str, String); 3],
    pub flags: String,
}

/// Returns the histories of some seeds as a scenario file.
pub(crate) fn histories(seeds: Range<u64>) -> String {
    let mut text = String::new();
    for seed in seeds {
        text += &format!("\n=== seed {seed}\n");
        for Round { files, flags } in history(seed) {
            text.extend(files.map(|(name, contents)| format!("--- {name}\n{contents}")));
            text += &format!("$ step{flags}\n");
        }
    }
    text
}

pub(crate) fn history(seed: u64) -> Vec<Round> {
    let mut generator = Generator { random: Random(seed), names: 0, is_settled: true };
    let is_uneven = seed >= FIRST_UNEVEN_SEED;
    let mut root = Body { is_root: true, is_uneven, ..Body::default() };
    let mut child = Body { is_uneven, ..Body::default() };
    (0..4).for_each(|_| generator.add_block(&mut root));
    (0..2).for_each(|_| generator.add_block(&mut child));
    if is_uneven {
        generator.add_block(&mut child);
        root.blocks[1].kind = Kind::Module;
        root.blocks[1].repetition = match generator.random.one_in(2) {
            true => Repetition::Count(2),
            false => Repetition::ForEach(KEYS[..2].into()),
        };
    }

    let round = |index| {
        let mut flags = String::new();
        if index > 0 {
            flags = generator.round(&mut root, &mut child);
        }
        if seed >= FIRST_DEFERRING_SEED && flags != " -refresh-only" {
            generator.gate_and_guard(&mut root, &mut child);
        }
        let files = [
            ("other.tfstate", format!("{OTHER_STATE}\n")),
            ("main.tf", root.render()),
            ("m/main.tf", child.render()),
        ];
        Round { files, flags }
    };
    (0..ROUNDS).map(round).collect()
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Resource,
    Data,
    Module,
}

#[derive(Clone, PartialEq)]
enum Repetition {
    Single,
    Count(usize),
    ForEach(Vec<&'static str>),
    /// A `count` of the module instance's `size`.
    SizedCount,
    /// A `for_each` over as many keys as the module instance's `size`.
    SizedForEach,
}

/// The way in which a block depends on another.
#[derive(Clone, Copy, PartialEq)]
enum Link {
    Input,
    /// An input that names one instance by its key.
    Instance,
    Trigger,
    DependsOn,
    ReplaceTriggeredBy,
}

#[derive(Clone)]
struct Block {
    /// Stays the same when the block is renamed.
    id: usize,
    name: String,
    kind: Kind,
    repetition: Repetition,
    links: Vec<(usize, Link)>,
    version: usize,
    generation: usize,
    create_before_destroy: bool,
    ignores_input: bool,
    /// `create` or `destroy`, if a provisioner of the first instance fails then.
    fails: Option<&'static str>,
    /// An earlier block and its attribute, which must be known before the instances are.
    gate: Option<(usize, &'static str)>,
    prevent_destroy: bool,
}

#[derive(Default)]
struct Body {
    is_root: bool,
    /// Calls pass a `size`, from 0 to 2, that differs between their instances.
    is_uneven: bool,
    blocks: Vec<Block>,
    moved: Vec<(String, String)>,
    removed: Vec<(String, bool)>,
}

struct Generator {
    random: Random,
    names: usize,
    /// The last round left an object for every instance.
    is_settled: bool,
}

impl Generator {
    /// Edits both modules and returns the flags of the plan.
    fn round(&mut self, root: &mut Body, child: &mut Body) -> String {
        for body in [&mut *root, &mut *child] {
            body.blocks.iter_mut().for_each(|block| block.fails = None);
            body.removed.clear();
            if self.random.one_in(2) {
                body.moved.clear();
            }
        }
        // With instances missing, OpenTofu's refresh writes nulls into outputs, and isopod's does not.
        if self.is_settled && self.random.one_in(16) {
            let index = self.random.below(root.blocks.len());
            root.blocks[index].links = self.links(&root.blocks[..index], false);
            return " -refresh-only".into();
        }
        for _ in 0..=self.random.below(4) {
            let body = if self.random.one_in(4) { &mut *child } else { &mut *root };
            self.edit(body);
        }

        let index = self.random.below(root.blocks.len());
        let mut block = &mut root.blocks[index];
        let mut address = self.address_in(block);
        let is_resource = block.kind == Kind::Resource;
        if block.kind == Kind::Module && self.random.one_in(3) {
            let index = self.random.below(child.blocks.len());
            block = &mut child.blocks[index];
            address = format!("{address}.{}", self.address_in(block));
        }

        let may_destroy = root.removed.is_empty() && child.removed.is_empty();
        let flags = match self.random.below(16) {
            0 | 1 => format!(" -target={address}"),
            2 => format!(" -exclude={address}"),
            3 if is_resource => format!(" -replace={address}"),
            4 if may_destroy => format!(" -destroy -target={address}"),
            5 if may_destroy => " -destroy".into(),
            6 => " -refresh=false".into(),
            7..=10 if block.kind == Kind::Resource => {
                block.generation += 1;
                block.fails = Some(["create", "destroy"][self.random.below(2)]);
                String::new()
            }
            _ => String::new(),
        };
        self.is_settled = flags.is_empty() && block.fails.is_none();
        flags
    }

    /// Lets the instances of one block wait for another block, and guards one for this round.
    fn gate_and_guard(&mut self, root: &mut Body, child: &mut Body) {
        for block in root.blocks.iter_mut().chain(&mut child.blocks) {
            block.prevent_destroy = false;
        }
        let body = if self.random.one_in(4) { child } else { root };

        // A new block is unknown without any change to what exists, so its dependents can wait.
        let mut source = self.random.below(body.blocks.len());
        if self.random.one_in(2) {
            self.add_block(body);
            let added = body.blocks.pop().unwrap();
            let (kind, repetition) = (Kind::Resource, Repetition::Single);
            body.blocks.insert(0, Block { kind, repetition, links: Vec::new(), ..added });
            source = 0;
        }

        let gate = (body.blocks[source].id, ["id", "output"][self.random.below(2)]);
        let later = body.blocks[source + 1..].iter_mut();
        let mut repeated: Vec<_> = later.filter(|it| it.repetition != Repetition::Single).collect();
        if !repeated.is_empty() {
            let index = self.random.below(repeated.len());
            repeated[index].gate = Some(gate);
        }

        let index = self.random.below(body.blocks.len());
        body.blocks[index].prevent_destroy = self.random.one_in(3);
    }

    /// Returns the address of a block, or of one of its instances.
    fn address_in(&mut self, block: &Block) -> String {
        match self.random.one_in(2) {
            true => block.address(),
            false => block.address() + &self.key(&block.repetition),
        }
    }

    fn edit(&mut self, body: &mut Body) {
        let index = self.random.below(body.blocks.len());
        let has_size = body.has_size();
        let links = self.links(&body.blocks[..index], has_size);
        let can_shrink = body.blocks.len() > 1;
        let block = &mut body.blocks[index];
        match self.random.below(14) {
            0 | 1 => self.add_block(body),
            2 => block.version += 1,
            3 | 4 => block.generation += 1,
            5 => block.links = links,
            6 => block.repetition = self.repetition(has_size),
            7 => block.create_before_destroy ^= true,
            8 => block.ignores_input ^= true,
            9 if block.kind != Kind::Data => {
                let from = block.address();
                block.name = self.name();
                body.moved.push((from, block.address()));
            }
            10 if block.kind != Kind::Data => {
                let from = block.address() + &self.key(&block.repetition);
                block.repetition = self.repetition(has_size);
                body.moved.push((from, block.address() + &self.key(&block.repetition)));
            }
            // The first block becomes the last, which can turn a dependency around.
            11 => {
                let mut first = body.blocks.remove(0);
                first.links = self.links(&body.blocks, has_size);
                body.blocks.push(first);
            }
            _ if can_shrink => {
                let block = body.blocks.remove(index);
                if block.kind != Kind::Data && self.random.one_in(3) {
                    body.removed.push((block.address(), self.random.one_in(2)));
                }
            }
            _ => {}
        }
    }

    fn add_block(&mut self, body: &mut Body) {
        let kind = match self.random.below(8) {
            0 if body.is_root || !body.blocks.is_empty() => Kind::Data,
            1 | 2 if body.is_root => Kind::Module,
            _ => Kind::Resource,
        };
        body.blocks.push(Block {
            name: self.name(),
            id: self.names,
            kind,
            repetition: self.repetition(body.has_size()),
            links: self.links(&body.blocks, body.has_size()),
            version: 0,
            generation: 0,
            create_before_destroy: self.random.one_in(5),
            ignores_input: false,
            fails: None,
            gate: None,
            prevent_destroy: false,
        });
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("b{}", self.names)
    }

    fn repetition(&mut self, has_size: bool) -> Repetition {
        match self.random.below(5) {
            2 | 3 if has_size => Repetition::SizedCount,
            1 if has_size => Repetition::SizedForEach,
            0 => Repetition::Count(self.random.below(3)),
            1 => Repetition::ForEach(KEYS.into_iter().filter(|_| self.random.one_in(2)).collect()),
            _ => Repetition::Single,
        }
    }

    /// Returns the key of some instance, as it follows an address.
    fn key(&mut self, repetition: &Repetition) -> String {
        match repetition {
            Repetition::Single => String::new(),
            Repetition::Count(count) => format!("[{}]", self.random.below(*count.max(&1))),
            Repetition::ForEach(keys) => format!("[{:?}]", keys.last().unwrap_or(&KEYS[0])),
            Repetition::SizedCount => "[0]".into(),
            Repetition::SizedForEach => format!("[{:?}]", KEYS[0]),
        }
    }

    fn links(&mut self, earlier: &[Block], has_size: bool) -> Vec<(usize, Link)> {
        let kinds =
            [Link::Input, Link::Instance, Link::Trigger, Link::DependsOn, Link::ReplaceTriggeredBy];
        let link = |block: &Block| match has_size && self.random.one_in(3) {
            true => Some((block.id, Link::Instance)),
            false => Some((block.id, *kinds.get(self.random.below(2 * kinds.len()))?)),
        };
        earlier.iter().filter_map(link).collect()
    }
}

impl Block {
    fn address(&self) -> String {
        match self.kind {
            Kind::Resource => format!("terraform_data.{}", self.name),
            Kind::Data => format!("data.terraform_remote_state.{}", self.name),
            Kind::Module => format!("module.{}", self.name),
        }
    }

    /// Returns an expression for an attribute of all instances.
    fn attribute(&self, name: &str) -> String {
        let name = if self.kind == Kind::Data { "outputs.id" } else { name };
        match self.repetition {
            Repetition::Single => format!("{}.{name}", self.address()),
            _ => format!("[for instance in {} : instance.{name}]", self.address()),
        }
    }

    /// Returns the key of the first instance as a literal, if there is one.
    fn first_key(&self) -> Option<String> {
        match &self.repetition {
            Repetition::Single | Repetition::Count(0) => None,
            Repetition::Count(_) | Repetition::SizedCount => Some("0".into()),
            Repetition::SizedForEach => Some(format!("{:?}", KEYS[0])),
            Repetition::ForEach(keys) => Some(format!("{:?}", keys.first()?)),
        }
    }

    /// Returns an expression for the `id` of the first instance.
    fn first_id(&self) -> String {
        let name = if self.kind == Kind::Data { "outputs.id" } else { "id" };
        let is_sized = matches!(self.repetition, Repetition::SizedCount | Repetition::SizedForEach);
        match self.first_key() {
            Some(key) if is_sized => format!("try({}[{key}].{name}, \"none\")", self.address()),
            Some(key) => format!("{}[{key}].{name}", self.address()),
            None => self.attribute("id"),
        }
    }

    /// Returns the `size` that a call passes. A new generation gives each instance another.
    fn size(&self) -> String {
        let position = match self.repetition {
            Repetition::Count(_) => "count.index".into(),
            Repetition::ForEach(_) => format!("index({KEYS:?}, each.key)"),
            _ => "1".into(),
        };
        format!("({position} + {}) % 3", self.generation)
    }

    fn failing_command(&self) -> String {
        let Some(first) = self.first_key() else { return FAILING_COMMAND.into() };
        let is_counted = matches!(self.repetition, Repetition::Count(_) | Repetition::SizedCount);
        let key = if is_counted { "count.index" } else { "each.key" };
        format!("{key} == {first} ? {FAILING_COMMAND} : \"true\"")
    }
}

impl Body {
    fn has_size(&self) -> bool {
        self.is_uneven && !self.is_root
    }

    fn render(&self) -> String {
        let mut text: String =
            (0..self.blocks.len()).map(|index| self.render_block(index)).collect();
        for (from, to) in self.moved.iter().filter(|(from, to)| from != to) {
            text += &format!("moved {{\n  from = {from}\n  to = {to}\n}}\n");
        }
        for (from, destroy) in &self.removed {
            text += &format!(
                "removed {{\n  from = {from}\n  lifecycle {{ destroy = {destroy} }}\n}}\n"
            );
        }

        if self.is_root {
            let resources = self.blocks.iter().filter(|block| block.kind == Kind::Resource);
            let versions: Vec<String> =
                resources.take(2).map(|block| block.attribute("output[0]")).collect();
            text + &format!("output \"versions\" {{ value = [{}] }}\n", versions.join(", "))
        } else {
            let last = &self.blocks[self.blocks.len() - 1];
            let id = if self.is_uneven { last.first_id() } else { last.attribute("id") };
            if self.is_uneven {
                text += "variable \"size\" {}\n";
            }
            text + &format!("variable \"input\" {{}}\noutput \"id\" {{ value = {id} }}\n")
        }
    }

    fn render_repetition(&self, index: usize) -> Option<String> {
        let block = &self.blocks[index];
        let (argument, value) = match &block.repetition {
            Repetition::Single => return None,
            Repetition::Count(count) => ("count", count.to_string()),
            Repetition::ForEach(keys) => ("for_each", format!("toset({keys:?})")),
            Repetition::SizedCount => ("count", "var.size".into()),
            Repetition::SizedForEach => {
                ("for_each", format!("toset(slice({KEYS:?}, 0, var.size))"))
            }
        };

        let gate = block.gate.and_then(|(id, attribute)| {
            let is_source = |other: &&Block| other.id == id && other.kind == Kind::Resource;
            Some(self.blocks[..index].iter().find(is_source)?.attribute(attribute))
        });
        Some(match gate {
            Some(gate) => {
                format!("{argument} = [null, {value}][signum(length({HIDING_CALL}[{gate}])))]")
            }
            None => format!("{argument} = {value}"),
        })
    }

    fn render_block(&self, index: usize) -> String {
        let block = &self.blocks[index];
        let linked = |link| {
            self.blocks[..index].iter().filter(move |other| block.links.contains(&(other.id, link)))
        };
        let list = |items: Vec<String>| items.join(", ");
        let ids = |link| list(linked(link).map(|other| other.attribute("id")).collect());

        let outer = if !self.is_root && index == 0 { "var.input" } else { "" };
        let firsts = list(linked(Link::Instance).map(Block::first_id).collect());
        let input = format!("[{}, [{}], [{firsts}], [{outer}]]", block.version, ids(Link::Input));
        let mut lines = match block.kind {
            Kind::Module => vec![
                format!("module \"{}\" {{", block.name),
                "source = \"./m\"".into(),
                format!("input = {input}"),
            ],
            Kind::Data => vec![
                format!("data \"terraform_remote_state\" \"{}\" {{", block.name),
                "backend = \"local\"".into(),
                "config = { path = \"other.tfstate\" }".into(),
                format!("defaults = {{ input = {input} }}"),
            ],
            Kind::Resource => {
                // OpenTofu refuses a trigger without instances.
                let triggers = linked(Link::ReplaceTriggeredBy).filter(|other| {
                    other.kind == Kind::Resource && other.repetition == Repetition::Single
                });
                vec![
                    format!("resource \"terraform_data\" \"{}\" {{", block.name),
                    format!("input = {input}"),
                    format!("triggers_replace = [{}, [{}]]", block.generation, ids(Link::Trigger)),
                    "lifecycle {".into(),
                    format!("  create_before_destroy = {}", block.create_before_destroy),
                    format!("  prevent_destroy = {}", block.prevent_destroy),
                    format!(
                        "  ignore_changes = [{}]",
                        if block.ignores_input { "input" } else { "" }
                    ),
                    format!(
                        "  replace_triggered_by = [{}]",
                        list(triggers.map(Block::address).collect())
                    ),
                    "}".into(),
                ]
            }
        };

        lines.push(format!(
            "depends_on = [{}]",
            list(linked(Link::DependsOn).map(Block::address).collect())
        ));
        lines.retain(|line| !line.ends_with("= []") && !line.ends_with("= false"));
        lines.extend(self.render_repetition(index));
        if self.is_uneven && block.kind == Kind::Module {
            lines.push(format!("size = {}", block.size()));
        }
        if let Some(when) = block.fails {
            let command = block.failing_command();
            lines.push(format!(
                "provisioner \"local-exec\" {{\n    when = {when}\n    command = {command}\n  }}"
            ));
        }
        lines.join("\n  ") + "\n}\n"
    }
}
