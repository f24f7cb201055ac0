//! Dependency solver for Alpine packages: provided names, priorities, `install_if`, conflicts and
//! tags. It does no IO, and its result is a list of changes or an explanation.
//!
//! ```
//! use isopod_apk_format::{Checksum, PackageInfo};
//! use isopod_apk_solver::{Request, Source, Universe, solve};
//!
//! let mut universe = Universe::default();
//! universe.sources.push(Source { tag: String::new(), reachable: true });
//! for (name, depends) in [("curl", "zlib>1"), ("zlib", "")] {
//!     let id = universe.add(PackageInfo {
//!         id: Checksum::new(name.as_bytes()),
//!         name: name.into(),
//!         version: "1.3".into(),
//!         depends: depends.into(),
//!         ..PackageInfo::default()
//!     });
//!     universe[id].repositories = 1;
//! }
//! let changes = solve(&universe, &Request { world: vec!["curl".into()], ..Request::default() })?;
//! assert_eq!(changes[0].new, universe.named("zlib").next());
//! # Ok::<(), isopod_apk_solver::Unsatisfiable>(())
//! ```

mod explain;
mod graph;
mod hash;
mod order;
mod propagate;
mod request;
mod search;
mod select;
mod state;
mod universe;

pub use request::{Change, Flags, NameFlags, Request, Unsatisfiable};
pub use universe::{Package, PackageId, Provider, REPOSITORY_LIMIT, Source, Universe};

use graph::{Edge, Graph, NodeIndex};
use order::Step;
use state::State;

/// The solver recurses along chains of dependencies, which can be as long as the universe is large.
const STACK_BYTES_PER_PACKAGE: usize = 4 << 10;

/// Returns the changes that satisfy a request, in the order in which to apply them.
pub fn solve(universe: &Universe, request: &Request) -> Result<Vec<Change>, Unsatisfiable> {
    let stack_bytes = (1 << 20) + universe.packages().len() * STACK_BYTES_PER_PACKAGE;
    let work = || solve_graph(&Graph::new(universe, request), request);
    std::thread::scope(|scope| {
        match std::thread::Builder::new().stack_size(stack_bytes).spawn_scoped(scope, work) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(),
        }
    })
}

fn solve_graph<'a>(graph: &Graph<'a>, request: &'a Request) -> Result<Vec<Change>, Unsatisfiable> {
    let mut world = graph.world.clone();
    loop {
        let (state, steps) = run(graph, request, &world, &[]);
        if let Some(changes) = changes(&state, &steps) {
            return Ok(changes);
        }
        if let Some(changes) = backtrack(graph, request, &world) {
            return Ok(changes);
        }
        if !request.drop_broken || world.is_empty() {
            return Err(Unsatisfiable {
                lines: explain::explain(&state, &world, &steps),
                count: state.errors,
            });
        }
        // The first constraint that cannot join those before it is the one to drop.
        let is_broken = |&end: &usize| run(graph, request, &world[..=end], &[]).0.errors > 0;
        world.remove((0..world.len()).find(is_broken).unwrap_or(0));
    }
}

fn backtrack<'a>(
    graph: &Graph<'a>,
    request: &'a Request,
    world: &[Edge<'a>],
) -> Option<Vec<Change>> {
    // With `--latest` the user asks for an error rather than an older version.
    let mut flags = request.names.iter().map(|name| name.own).chain([request.flags]);
    if flags.any(|flags| flags.has(Flags::LATEST)) || request.ignore_conflicts {
        return None;
    }
    search::search(State::new(graph, request), world, |excluded| {
        let (state, steps) = run(graph, request, world, excluded);
        changes(&state, &steps)
    })
}

fn run<'g, 'a>(
    graph: &'g Graph<'a>,
    request: &'a Request,
    world: &[Edge<'a>],
    excluded: &[NodeIndex],
) -> (State<'g, 'a>, Vec<Step>) {
    let mut state = State::new(graph, request);
    excluded.iter().for_each(|&node| state.candidates[node].viable = false);
    state.run(world);
    let steps = order::steps(&mut state, world);
    (state, steps)
}

fn changes(state: &State<'_, '_>, steps: &[Step]) -> Option<Vec<Change>> {
    (state.errors == 0).then(|| steps.iter().map(|&step| order::change(state, step)).collect())
}
