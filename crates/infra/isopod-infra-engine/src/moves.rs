//! Applies `moved` blocks, and the moves implied by adding or removing `count`, to a state.

use std::collections::{HashMap, HashSet};

use isopod_infra_config::{Config, Repetition};
use isopod_infra_language::{Diagnostic, Span};
use isopod_infra_model::{Address, Diagnostics, Key, ModulePath, ObjectId, State, Target};

struct Statement<'a> {
    module: &'a ModulePath,
    from: &'a Target,
    to: &'a Target,
    span: &'a Span,
}

/// Returns the address that an instance has once `from` is renamed to `to`, if it lies within `from`.
pub fn relocate(address: &Address, from: &Target, to: &Target) -> Option<Address> {
    let rest = address.module.0.get(from.module.0.len()..)?;
    match (&from.resource, &to.resource) {
        (Some((old, old_key)), Some((new, new_key)))
            if address.module == from.module && address.resource == *old =>
        {
            let key = moved_key(&address.key, old_key, new_key)?;
            Some(Address { module: to.module.clone(), resource: new.clone(), key })
        }
        (None, None) => {
            let (((old, old_key), old_parents), ((new, new_key), new_parents)) =
                (from.module.0.split_last()?, to.module.0.split_last()?);
            let (name, key) = address.module.0.strip_prefix(old_parents)?.first()?;
            let call = (new.clone(), moved_key(key, old_key, new_key).filter(|_| name == old)?);
            Some(Address {
                module: ModulePath([new_parents, &[call], rest].concat()),
                ..address.clone()
            })
        }
        _ => None,
    }
}

/// Without keys on either side all instances move and keep theirs; otherwise one instance moves.
fn moved_key(key: &Key, from: &Key, to: &Key) -> Option<Key> {
    if from.is_none() && to.is_none() {
        Some(key.clone())
    } else {
        (key == from).then(|| to.clone())
    }
}

impl Statement<'_> {
    fn apply(&self, address: &Address) -> Option<Address> {
        let (outer, inner) = address.module.0.split_at_checked(self.module.0.len())?;
        if !outer.iter().zip(&self.module.0).all(|(a, b)| a.0 == b.0) {
            return None;
        }
        let moved = relocate(
            &Address { module: ModulePath(inner.to_vec()), ..address.clone() },
            self.from,
            self.to,
        )?;
        Some(Address { module: ModulePath([outer, &moved.module.0].concat()), ..moved })
    }
}

/// Moves the objects of `state` and returns their previous addresses by their new ones.
pub(crate) fn apply(
    config: &Config,
    state: &mut State,
    diagnostics: &mut Diagnostics,
) -> HashMap<Address, Address> {
    // Statements are found by the last name in `from`, so many moves do not cost their square.
    let mut statements = HashMap::<&str, Vec<Statement<'_>>>::new();
    for module in config.descendants() {
        for moved in &module.module.moved {
            diagnostics.extend(still_declared(module, &moved.from, &moved.to).then(|| {
                moved.span.error(
                    "Moved object still exists",
                    format!(
                        "This statement declares a move from {}, but that is still declared in \
                         the configuration.",
                        moved.from
                    ),
                )
            }));
            let name = moved.from.resource.as_ref().map(|(resource, _)| &resource.name).or(moved
                .from
                .module
                .0
                .last()
                .map(|(name, _)| name));
            statements.entry(name.map_or("", |name| name)).or_default().push(Statement {
                module: &module.path,
                from: &moved.from,
                to: &moved.to,
                span: &moved.span,
            });
        }
        for removed in &module.module.removed {
            diagnostics.extend(is_declared(module, &removed.from).then(|| {
                removed.span.error(
                    "Removed block still exists",
                    format!(
                        "This statement declares a removal of {}, but that is still declared in \
                         the configuration.",
                        removed.from
                    ),
                )
            }));
        }
    }
    let mut moves = Vec::new();
    for id in state.objects.keys() {
        let (mut address, mut seen) = (id.address.clone(), HashSet::new());
        loop {
            let names = [&address.resource.name]
                .into_iter()
                .chain(address.module.0.iter().rev().map(|(name, _)| name));
            let Some((next, span)) = names
                .filter_map(|name| statements.get(&**name))
                .flatten()
                .find_map(|s| Some((s.apply(&address).filter(|next| *next != address)?, s.span)))
            else {
                break;
            };
            if !seen.insert(std::mem::replace(&mut address, next)) || seen.len() > 1000 {
                diagnostics.push(span.error(
                    "Cyclic dependency in move statements",
                    format!("The moves of {} never reach a final address.", id.address),
                ));
                return HashMap::new();
            }
        }
        if seen.is_empty() {
            imply_keys(config, &mut address);
        }
        if address != id.address {
            moves.push((id.clone(), ObjectId { address, deposed: id.deposed.clone() }));
        }
    }
    let mut previous = HashMap::new();
    for (from, to) in moves {
        if state.objects.contains_key(&to) {
            diagnostics.push(Diagnostic::warning(
                "Unresolved resource instance address changes",
                format!("{from} could not move to {to}, where an object already exists."),
            ));
            continue;
        }
        previous.insert(to.address.clone(), from.address.clone());
        let object = state.objects.remove(&from);
        state.set(to, object);
    }
    previous
}

/// Adding `count` to a resource or module makes its object instance 0, and removing it does the reverse.
fn imply_keys(root: &Config, address: &mut Address) {
    let imply = |repetition: Option<&Repetition>, key: &mut Key| match (repetition, &*key) {
        (Some(Repetition::Count(_)), Key::None) => *key = Key::Index(0),
        (Some(Repetition::Single | Repetition::Enabled(_)), Key::Index(0)) => *key = Key::None,
        _ => {}
    };
    let mut config = root;
    for (name, key) in &mut address.module.0 {
        let Some(child) = config.children.get(name) else { return };
        imply(config.module.calls.get(name).map(|call| &call.repetition), key);
        config = child;
    }
    imply(
        config.module.resources.get(&address.resource).map(|block| &block.repetition),
        &mut address.key,
    );
}

fn is_declared(config: &Config, target: &Target) -> bool {
    config.descendant(&target.module).is_some_and(|config| {
        target
            .resource
            .as_ref()
            .is_none_or(|(resource, _)| config.module.resources.contains_key(resource))
    })
}

fn still_declared(config: &Config, from: &Target, to: &Target) -> bool {
    *from == from.without_keys() && *to == to.without_keys() && is_declared(config, from)
}
