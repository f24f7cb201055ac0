//! The nodes, the pods that are placed on them, and the indexes over both.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use isopod_kube_types::{Key, Map, core};

use crate::WatchedPod;
use crate::class::{Class, HostPort, PodSelector};
use crate::constraints::{Fit, NodeRules, NodeTraits};
use crate::resources::Resources;
use crate::shares::Shares;

/// The most sets of node rules whose results are remembered.
const FIT_TABLES_MAX: usize = 256;

pub(crate) type NodeId = usize;
pub(crate) type ClassId = usize;

#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) allocatable: Resources,
    pub(crate) requested: Resources,
    pub(crate) ports: Vec<HostPort>,
    pub(crate) pods: BTreeSet<Rc<Key>>,
    pub(crate) traits: Box<NodeTraits>,
    /// False for a node that only its pods name.
    pub(crate) exists: bool,
    pub(crate) name: String,
    images: Vec<(String, i64)>,
}

#[derive(Debug)]
pub(crate) struct ClassEntry {
    pub(crate) class: Rc<Class>,
    /// The number of placed pods on each node that has any.
    pub(crate) placed: BTreeMap<NodeId, i32>,
    /// The number of pods of this class, placed or not.
    users: usize,
}

/// The partition of the nodes by the value of one label.
#[derive(Debug)]
pub(crate) struct Topology {
    /// Domain 0 holds the nodes without the label.
    pub(crate) domain_of: Vec<u32>,
    pub(crate) domains: usize,
}

/// The result of one set of node rules for each node, computed at first use.
#[derive(Debug)]
pub(crate) struct FitTable {
    pub(crate) rules: Rc<NodeRules>,
    fits: Vec<Cell<Option<Fit>>>,
}

impl FitTable {
    pub(crate) fn get(&self, cluster: &Cluster, node: NodeId) -> Fit {
        self.fits[node].get().unwrap_or_else(|| {
            let fit = Fit::new(&self.rules, &cluster.nodes[node].traits);
            self.fits[node].set(Some(fit));
            fit
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    /// The nodes that exist.
    pub(crate) live: Vec<NodeId>,
    pub(crate) node_ids: HashMap<String, NodeId>,
    free_nodes: Vec<NodeId>,
    classes: Vec<Option<ClassEntry>>,
    class_ids: HashMap<Rc<Class>, ClassId>,
    free_classes: Vec<ClassId>,
    classes_by_label: HashMap<(String, String), BTreeSet<ClassId>>,
    /// The classes that have pod affinity terms.
    pub(crate) classes_with_terms: BTreeSet<ClassId>,
    /// The number of placed pods of each priority.
    pub(crate) priorities: BTreeMap<i64, usize>,
    /// The labels of each namespace.
    pub(crate) namespaces: BTreeMap<String, Map>,
    /// The size of each image on each node that has it.
    pub(crate) images: HashMap<String, BTreeMap<NodeId, i64>>,
    pub(crate) shares: Shares,
    topologies: RefCell<HashMap<String, Rc<Topology>>>,
    fit_tables: RefCell<HashMap<Rc<NodeRules>, Rc<FitTable>>>,
}

impl Cluster {
    /// Returns a node's ID, and allocates a slot if the name is new.
    pub(crate) fn node_id(&mut self, name: &str) -> NodeId {
        if let Some(id) = self.node_ids.get(name) {
            return *id;
        }
        let id = self.free_nodes.pop().unwrap_or_else(|| {
            self.nodes.push(Node::default());
            self.nodes.len() - 1
        });
        self.nodes[id].name = name.into();
        self.node_ids.insert(name.into(), id);
        self.forget_node_tables();
        id
    }

    /// Stores or removes a node. Returns whether more pods may fit now.
    pub(crate) fn set_node(&mut self, name: &str, node: Option<&core::Node>) -> bool {
        let id = self.node_id(name);
        let traits = node.map(NodeTraits::of).unwrap_or_default();
        let allocatable = node.map(Resources::of_node).unwrap_or_default();

        let own = &mut self.nodes[id];
        match (own.exists, node) {
            (false, Some(_)) => self.live.push(id),
            (true, None) => self.live.retain(|other| *other != id),
            _ => {}
        }
        let has_new_traits = own.exists != node.is_some() || *own.traits != traits;
        let has_new_size = own.allocatable != allocatable;
        self.shares.resize(&own.allocatable, &allocatable);
        own.exists = node.is_some();
        *own.traits = traits;
        own.allocatable = allocatable;

        if has_new_traits {
            self.forget_node_tables();
        }
        self.set_images(id, node.map_or(&[], |node| &node.status.images));
        self.release_node(id);
        has_new_traits || has_new_size
    }

    /// Frees the slot of a node that neither exists nor has pods.
    pub(crate) fn release_node(&mut self, id: NodeId) {
        let node = &self.nodes[id];
        if !node.exists && node.pods.is_empty() && self.node_ids.remove(&node.name).is_some() {
            self.nodes[id] = Node::default();
            self.free_nodes.push(id);
        }
    }

    fn set_images(&mut self, id: NodeId, listed: &[core::ContainerImage]) {
        let mut images = Vec::new();
        for image in listed {
            images.extend(image.names.iter().map(|name| (name.clone(), image.size_bytes)));
        }
        if images == self.nodes[id].images {
            return;
        }

        for (name, _) in std::mem::take(&mut self.nodes[id].images) {
            let Some(holders) = self.images.get_mut(&name) else { continue };
            holders.remove(&id);
            if holders.is_empty() {
                self.images.remove(&name);
            }
        }
        for (name, size) in &images {
            self.images.entry(name.clone()).or_default().insert(id, *size);
        }
        self.nodes[id].images = images;
    }

    fn forget_node_tables(&mut self) {
        self.topologies.get_mut().clear();
        self.fit_tables.get_mut().clear();
    }

    pub(crate) fn topology(&self, key: &str) -> Rc<Topology> {
        if let Some(topology) = self.topologies.borrow().get(key) {
            return topology.clone();
        }
        let mut domains: HashMap<&str, u32> = HashMap::new();
        let mut domain_of = vec![0; self.nodes.len()];
        for (id, node) in self.nodes.iter().enumerate() {
            if let Some(value) = node.traits.metadata.labels.get_str(key) {
                let next = domains.len() as u32 + 1;
                domain_of[id] = *domains.entry(value).or_insert(next);
            }
        }
        let topology = Rc::new(Topology { domain_of, domains: domains.len() + 1 });
        self.topologies.borrow_mut().insert(key.into(), topology.clone());
        topology
    }

    pub(crate) fn fit_table(&self, class: &Class) -> Rc<FitTable> {
        let mut tables = self.fit_tables.borrow_mut();
        if let Some(table) = tables.get(&class.node_rules) {
            return table.clone();
        }
        if tables.len() >= FIT_TABLES_MAX {
            tables.clear();
        }
        let rules = class.node_rules.clone();
        let table = Rc::new(FitTable { rules, fits: vec![Cell::new(None); self.nodes.len()] });
        tables.insert(class.node_rules.clone(), table.clone());
        table
    }

    pub(crate) fn entry(&self, id: ClassId) -> &ClassEntry {
        self.classes[id].as_ref().expect("a class lives as long as its pods")
    }

    fn entry_mut(&mut self, id: ClassId) -> &mut ClassEntry {
        self.classes[id].as_mut().expect("a class lives as long as its pods")
    }

    pub(crate) fn class(&self, id: ClassId) -> &Rc<Class> {
        &self.entry(id).class
    }

    /// Returns the classes that a selector matches.
    pub(crate) fn selected(&self, selector: &PodSelector) -> Vec<&ClassEntry> {
        let mut entries: Vec<&ClassEntry> = match &selector.anchor {
            Some(label) => self
                .classes_by_label
                .get(label)
                .into_iter()
                .flatten()
                .map(|id| self.entry(*id))
                .collect(),
            None => self.classes.iter().flatten().collect(),
        };
        entries.retain(|entry| selector.selects(&entry.class, &self.namespaces));
        entries
    }

    /// Returns the class of a pod, and counts the pod as one of its users.
    pub(crate) fn acquire_class(&mut self, pod: &WatchedPod) -> ClassId {
        let class = Class::new(pod);
        if let Some(&id) = self.class_ids.get(&class) {
            self.entry_mut(id).users += 1;
            return id;
        }

        let id = self.free_classes.pop().unwrap_or_else(|| {
            self.classes.push(None);
            self.classes.len() - 1
        });
        let class = Rc::new(class);
        for label in class.labels.clone() {
            self.classes_by_label.entry(label).or_default().insert(id);
        }
        if !class.terms.is_empty() {
            self.classes_with_terms.insert(id);
        }
        self.class_ids.insert(class.clone(), id);
        self.classes[id] = Some(ClassEntry { class, placed: BTreeMap::new(), users: 1 });
        id
    }

    /// Undoes [`Self::acquire_class`], and frees the class after its last user.
    pub(crate) fn release_class(&mut self, id: ClassId) {
        self.entry_mut(id).users -= 1;
        let Some(entry) = self.classes[id].take_if(|entry| entry.users == 0) else {
            return;
        };
        for label in entry.class.labels.clone() {
            let Some(ids) = self.classes_by_label.get_mut(&label) else { continue };
            ids.remove(&id);
            if ids.is_empty() {
                self.classes_by_label.remove(&label);
            }
        }
        self.classes_with_terms.remove(&id);
        self.class_ids.remove(&entry.class);
        self.free_classes.push(id);
    }

    /// Counts a pod on a node.
    pub(crate) fn place(&mut self, key: &Rc<Key>, class_id: ClassId, id: NodeId) {
        let class = self.class(class_id).clone();
        *self.entry_mut(class_id).placed.entry(id).or_default() += 1;
        *self.priorities.entry(class.priority).or_default() += 1;

        let node = &mut self.nodes[id];
        node.requested.add(&class.requests, 1);
        self.shares.charge(&key.namespace, &class.requests, 1);
        node.ports.extend(class.ports.iter().cloned());
        node.pods.insert(key.clone());
    }

    /// Undoes [`Self::place`].
    pub(crate) fn unplace(&mut self, key: &Key, class_id: ClassId, id: NodeId) {
        let class = self.class(class_id).clone();
        let placed = &mut self.entry_mut(class_id).placed;
        let on_node = placed.entry(id).and_modify(|count| *count -= 1).or_default();
        if *on_node == 0 {
            placed.remove(&id);
        }
        let of_priority =
            self.priorities.entry(class.priority).and_modify(|count| *count -= 1).or_default();
        if *of_priority == 0 {
            self.priorities.remove(&class.priority);
        }

        let node = &mut self.nodes[id];
        node.requested.add(&class.requests, -1);
        self.shares.charge(&key.namespace, &class.requests, -1);
        for port in &class.ports {
            if let Some(index) = node.ports.iter().position(|own| own == port) {
                node.ports.swap_remove(index);
            }
        }
        node.pods.remove(key);
    }
}
