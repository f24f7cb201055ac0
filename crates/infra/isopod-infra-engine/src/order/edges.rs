//! The edges between the tasks of an apply, of which some may be dropped to break a cycle.
//!
//! Dependencies recorded by different runs can contradict each other or the configuration. OpenTofu
//! then reports a cycle, and the user has to edit the state. Here each cycle loses its weakest edge.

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
    ///
    /// One depth-first search finds them all. After dropping an edge it backs up to that edge's start,
    /// and keeps what it has finished, so a cycle in each of n module instances does not cost n².
    pub(super) fn without_cycles(&self) -> Result<Acyclic, Vec<usize>> {
        let mut dependencies = self.all();
        let mut first_cycle = None;
        let mut is_finished = vec![false; dependencies.len()];
        let mut is_on_path = vec![false; dependencies.len()];
        // For each task, how many of its first edges are known to lead to finished tasks.
        let mut checked = vec![0; dependencies.len()];

        for root in 0..dependencies.len() {
            let mut path = vec![root];
            while let Some(&task) = path.last() {
                is_on_path[task] = true;
                match dependencies[task].get(checked[task]).copied() {
                    None => {
                        is_finished[task] = true;
                        is_on_path[task] = false;
                        path.pop();
                    }
                    Some(next) if is_finished[next] => checked[task] += 1,
                    Some(next) if !is_on_path[next] => path.push(next),
                    Some(next) => {
                        let cycle =
                            Vec::from_iter(path.iter().copied().skip_while(|task| *task != next));
                        let Some((strength, (later, earlier))) = self.weakest_edge(&cycle) else {
                            return Err(cycle);
                        };
                        dependencies[later].retain(|task| *task != earlier);
                        if strength != Strength::Inferred {
                            first_cycle.get_or_insert(cycle);
                        }
                        while let Some(left) = path.pop_if(|task| *task != later) {
                            is_on_path[left] = false;
                        }
                    }
                }
            }
        }
        Ok(Acyclic { dependencies, first_cycle })
    }

    /// Returns the edge that a cycle loses, unless all are required.
    fn weakest_edge(&self, cycle: &[usize]) -> Option<(Strength, (usize, usize))> {
        let edges = cycle.iter().copied().zip(cycle.iter().copied().cycle().skip(1));
        let weakest = edges.map(|edge| (self.strength(edge), edge)).min();
        weakest.filter(|(strength, _)| *strength != Strength::Required)
    }

    fn strength(&self, (later, earlier): (usize, usize)) -> Strength {
        if self.required[later].contains(&earlier) {
            return Strength::Required;
        }
        let listed = self.optional[later].iter().filter(|(task, _)| *task == earlier);
        listed.map(|(_, strength)| *strength).max().unwrap_or(Strength::Required)
    }
}
