//! The dependencies between resources, for Graphviz or as a picture of a plan.

use std::collections::{BTreeMap, HashMap};

use isopod_infra_model::{Action, Plan};
use isopod_infra_values::quote;

use crate::Counts;
use crate::diff_text::symbol;

/// Resource blocks with the blocks that they depend on.
type Dependencies = BTreeMap<String, Vec<String>>;

const ROW_HEIGHT: usize = 60;
const BOX_HEIGHT: usize = 44;
const GAP: usize = 48;
const CHARACTER_WIDTH: usize = 8;

/// Writes the graph in the DOT language.
pub fn dot(dependencies: &Dependencies) -> String {
    let nodes = dependencies.keys().map(|name| format!("  {0} [label={0}];\n", quote(name)));
    let edges = dependencies.iter().flat_map(|(from, targets)| {
        targets.iter().map(move |to| format!("  {} -> {};\n", quote(from), quote(to)))
    });
    format!(
        "digraph G {{\n  rankdir = \"RL\";\n  node [shape = rect, fontname = \
         \"sans-serif\"];\n{}}}\n",
        nodes.chain(edges).collect::<String>()
    )
}

/// Draws the resource blocks from left to right in dependency order, coloured by their changes.
pub fn svg(dependencies: &Dependencies, plan: &Plan) -> String {
    let mut actions: BTreeMap<String, Vec<Action>> =
        dependencies.keys().map(|name| (name.clone(), Vec::new())).collect();
    for change in plan.changes.iter().filter(|change| change.action != Action::NoOp) {
        actions
            .entry(change.id.address.without_keys().to_string())
            .or_default()
            .push(change.action);
    }
    let box_width = actions.keys().map(|name| name.chars().count()).max().unwrap_or(0).max(20)
        * CHARACTER_WIDTH
        + 24;
    let columns = columns(dependencies);
    let mut rows = HashMap::new();
    let place = |name: &String| {
        let column = columns.get(name.as_str()).copied().unwrap_or(0);
        let row = rows.entry(column).and_modify(|row| *row += 1).or_insert(0);
        (name.clone(), (16 + column * (box_width + GAP), GAP + *row * ROW_HEIGHT))
    };
    let places: HashMap<String, (usize, usize)> = actions.keys().map(place).collect();
    let mut body = format!(
        "<text x=\"16\" y=\"28\" font-weight=\"bold\">{}</text>\n",
        Counts::of(plan).plan_summary()
    );
    for (name, actions) in &actions {
        let (x, y) = places[name];
        for (from_x, from_y) in
            dependencies.get(name).into_iter().flatten().filter_map(|other| places.get(other))
        {
            let start = from_x + box_width;
            let from_y = from_y + BOX_HEIGHT / 2;
            let y = y + BOX_HEIGHT / 2;
            body += &format!(
                "<path d=\"M{start} {from_y}C{} {from_y} {} {y} {x} {y}\" fill=\"none\" \
                 stroke=\"#8c959f\"/>\n",
                start + GAP / 2,
                x.saturating_sub(GAP / 2)
            );
        }
        let kinds = [
            (Action::Delete, "#ffd7d5"),
            (Action::DeleteThenCreate, "#ffd8b5"),
            (Action::CreateThenDelete, "#ffd8b5"),
            (Action::ForgetThenCreate, "#ffd8b5"),
            (Action::Update, "#fff1b3"),
            (Action::Create, "#c9f2d0"),
            (Action::Read, "#cfe7ff"),
            (Action::Forget, "#e6dcff"),
        ];
        let present: Vec<_> = kinds
            .iter()
            .map(|(kind, colour)| {
                (
                    symbol(*kind).trim(),
                    actions.iter().filter(|action| *action == kind).count(),
                    *colour,
                )
            })
            .filter(|(_, count, _)| *count > 0)
            .collect();
        let summary = if present.is_empty() {
            "no change".into()
        } else {
            present
                .iter()
                .map(|(symbol, count, _)| format!("{symbol}{count} "))
                .collect::<String>()
                .replace('<', "&lt;")
        };
        let fill = present.first().map_or("#f0f2f4", |(.., colour)| colour);
        let left = x + 12;
        body += &format!(
            "<rect x=\"{x}\" y=\"{y}\" width=\"{box_width}\" height=\"{BOX_HEIGHT}\" rx=\"6\" \
             fill=\"{fill}\" stroke=\"#57606a\"/>\n<text x=\"{left}\" y=\"{}\">{}</text><text \
             x=\"{left}\" y=\"{}\" fill=\"#57606a\">{summary}</text>\n",
            y + 18,
            name.replace('&', "&amp;").replace('<', "&lt;"),
            y + 36
        );
    }
    let (width, height) = places.values().fold((560, GAP), |(width, height), (x, y)| {
        (width.max(x + box_width + 16), height.max(y + ROW_HEIGHT))
    });
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         font-family=\"monospace\" font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" \
         fill=\"white\"/>\n{body}</svg>\n"
    )
}

/// Gives each block the length of its longest chain of dependencies.
fn columns(dependencies: &Dependencies) -> HashMap<&str, usize> {
    let mut columns = HashMap::new();
    let mut stack = dependencies.keys().collect::<Vec<_>>();
    while let Some(name) = stack.last().copied() {
        let needed = dependencies.get(name).into_iter().flatten();
        let open = needed.clone().filter(|other| !columns.contains_key(other.as_str()));
        let depth = stack.len();
        stack.extend(open);
        if stack.len() == depth {
            columns.insert(
                name.as_str(),
                needed.map(|other| columns[other.as_str()] + 1).max().unwrap_or(0),
            );
            stack.pop();
        }
    }
    columns
}
