//! Draws random JSON from a template. `subjects.yaml` explains the notation.

use isopod_yaml::lenient::items;
use serde_json::{Map, Value};

/// SplitMix64, so that a seed means the same sequence on every machine.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub(super) fn percent(&mut self, chance: usize) -> bool {
        self.below(100) < chance
    }

    pub(super) fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len())]
    }
}

/// The chances, in percent, with which a member of a template appears.
#[derive(Clone, Copy)]
pub(super) struct Density {
    required: usize,
    optional: usize,
    /// The chance that a member which appears is null.
    null: usize,
    /// The chance that a strategic merge directive is added to a keyed list.
    directive: usize,
}

impl Density {
    pub(super) const OBJECT: Self = Self { required: 100, optional: 45, null: 1, directive: 0 };
    pub(super) const FRAGMENT: Self = Self { required: 60, optional: 30, null: 1, directive: 0 };
    pub(super) const PATCH: Self = Self { required: 70, optional: 25, null: 10, directive: 0 };
    pub(super) const STRATEGIC: Self = Self { directive: 20, ..Self::PATCH };
}

pub(super) fn draw(template: &Value, density: Density, random: &mut Random) -> Value {
    if let Some(choices) = template.get("any") {
        let choice = random.pick(items(choices));
        return draw(choice, density, random);
    }
    if let Some(candidates) = template.get("some") {
        return draw_subset(items(candidates), density, random);
    }

    match template {
        Value::Array(elements) => {
            elements.iter().map(|element| draw_element(element, density, random)).collect()
        }
        Value::Object(members) => draw_members(members, density, random),
        scalar => scalar.clone(),
    }
}

fn draw_members(members: &Map<String, Value>, density: Density, random: &mut Random) -> Value {
    let mut object = Map::new();
    for (key, template) in members {
        let name = key.trim_end_matches('?');
        let chance = match key.len() - name.len() {
            0 => density.required,
            1 => density.optional,
            _ => density.optional / 4,
        };
        if !random.percent(chance) {
            continue;
        }

        let is_null = name != key && random.percent(density.null);
        let value = if is_null { Value::Null } else { draw(template, density, random) };
        object.insert(name.to_owned(), value);
    }
    object.into()
}

/// An element keeps its required members, since they hold its key.
fn draw_element(template: &Value, density: Density, random: &mut Random) -> Value {
    draw(template, Density { required: 100, ..density }, random)
}

fn draw_subset(candidates: &[Value], density: Density, random: &mut Random) -> Value {
    let mut rest: Vec<&Value> = candidates.iter().collect();
    let count = if random.percent(4) { 0 } else { 1 + random.below(rest.len()) };

    let mut list = Vec::new();
    for _ in 0..count {
        let template = rest.swap_remove(random.below(rest.len()));
        list.push(draw_element(template, density, random));
    }
    if let Some(Value::Object(element)) = list.first_mut()
        && random.percent(density.directive)
    {
        element.insert("$patch".into(), (*random.pick(&["delete", "delete", "replace"])).into());
    }
    list.into()
}

/// Returns the JSON pointer and the value of everything inside `value`.
pub(super) fn pointers(value: &Value) -> Vec<(String, &Value)> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(members) => {
            members.iter().map(|(name, member)| (name.replace('/', "~1"), member)).collect()
        }
        Value::Array(elements) => {
            elements.iter().enumerate().map(|(at, element)| (at.to_string(), element)).collect()
        }
        _ => Vec::new(),
    };

    let mut all = Vec::new();
    for (step, child) in children {
        all.push((format!("/{step}"), child));
        all.extend(
            pointers(child).into_iter().map(|(rest, inner)| (format!("/{step}{rest}"), inner)),
        );
    }
    all
}
