//! The edges between the tasks of an apply, of which some may be dropped to break a cycle.
//!
//! Dependencies recorded by different runs can contradict each other or the configuration. OpenTofu
//! then reports a cycle, and the user has to edit the state. Here each cycle loses its weakest edge.

use crate::schedule::sorted;

/// The harm of dropping an edge, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Strength {
    /// OpenTofu does not have it.
    Inferred,
    /// Orders a deletion and the change to another object.
    Preferred,
    /// Orders two deletions as the configuration says, which may be newer than the objects.
    Configured,
    /// Orders two deletions as only the state says, which is how the objects were created.
    Recorded,
    /// A value, a provider or a replacement needs it. It is never dropped.
    Required,
}

/// For each task, the tasks that it waits for.
pub(super) struct Edges {
    pub required: Vec<Vec<usize>>,
    /// A task can be listed with several strengths, and be required as well.
    optional: Vec<Vec<(usize, Strength)>>,
}

/// The edges that remain once no cycle does.
pub(super) struct Acyclic {
    pub dependencies: Vec<Vec<usize>>,
    /// The first of the broken cycles that OpenTofu would have met too.
    pub first_cycle: Option<Vec<usize>>,
}

impl Edges {
    pub(super) fn new(tasks: usize) -> Self {
        Self { required: vec![Vec::new(); tasks], optional: vec![Vec::new(); tasks] }
    }

    pub(super) fn add_task(&mut self) {
        self.required.push(Vec::new());
        self.optional.push(Vec::new());
    }

    pub(super) fn require(&mut self, later: usize, earlier: usize) {
        self.required[later].push(earlier);
    }

    pub(super) fn add(&mut self, later: usize, earlier: usize, strength: Strength) {
        match strength {
            Strength::Required => self.require(later, earlier),
            _ => self.optional[later].push((earlier, strength)),
        }
    }

    /// Lets a task wait for nothing.
    pub(super) fn detach(&mut self, task: usize) {
        self.required[task].clear();
        self.optional[task].clear();
    }

    /// Returns the edges of every strength.
    pub(super) fn all(&self) -> Vec<Vec<usize>> {
        let merge = |(required, optional): (&Vec<usize>, &Vec<(usize, Strength)>)| {
            required.iter().copied().chain(optional.iter().map(|(task, _)| *task)).collect()
        };
        self.required.iter().zip(&self.optional).map(merge).collect()
    }

    /// Drops the weakest edge of each cycle. Fails with a cycle whose edges are all required.
    pub(super) fn without_cycles(&self) -> Result<Acyclic, Vec<usize>> {
        let mut dependencies = self.all();
        let mut first_cycle = None;
        while let (_, Some(cycle)) = sorted(&dependencies) {
            let edges = cycle.iter().copied().zip(cycle.iter().copied().cycle().skip(1));
            let weakest = edges.map(|edge| (self.strength(edge), edge)).min();
            match weakest {
                Some((strength, (later, earlier))) if strength != Strength::Required => {
                    dependencies[later].retain(|task| *task != earlier);
                    if strength != Strength::Inferred {
                        first_cycle.get_or_insert(cycle);
                    }
                }
                _ => return Err(cycle),
            }
        }
        Ok(Acyclic { dependencies, first_cycle })
    }

    fn strength(&self, (later, earlier): (usize, usize)) -> Strength {
        if self.required[later].contains(&earlier) {
            return Strength::Required;
        }
        let listed = self.optional[later].iter().filter(|(task, _)| *task == earlier);
        listed.map(|(_, strength)| *strength).max().unwrap_or(Strength::Required)
    }
}
