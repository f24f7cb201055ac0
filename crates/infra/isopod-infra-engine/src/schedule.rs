//! Runs the nodes of a graph in dependency order on a pool of threads.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use crate::lock;

/// Expressions may nest 1000 levels deep. Only the pages that are touched cost memory.
const STACK_BYTES: usize = 64 << 20;

/// The work behind the nodes. A node that fails keeps all that depend on it from starting.
pub(crate) trait Work: Sync {
    type Job: Send + Sync;

    /// Starts a node and returns its jobs, which may run at once, or `None` if it failed.
    fn start(&self, node: usize) -> Option<Vec<Self::Job>>;

    fn run(&self, node: usize, job: &Self::Job);

    /// Ends a node after all its jobs, and tells whether it succeeded.
    fn finish(&self, node: usize, jobs: &[Self::Job]) -> bool;
}

struct Batch<J> {
    node: usize,
    jobs: Vec<J>,
    remaining: AtomicUsize,
}

enum Task<J> {
    Start(usize),
    Job(Arc<Batch<J>>, usize),
}

struct Queue<J> {
    tasks: VecDeque<Task<J>>,
    waiting_for: Vec<usize>,
    running: usize,
}

pub(crate) fn run<W: Work>(dependencies: &[Vec<usize>], threads: usize, work: &W) {
    let dependents = reversed(dependencies);
    let tasks = (0..dependencies.len())
        .filter(|node| dependencies[*node].is_empty())
        .map(Task::Start)
        .collect();
    let queue = Mutex::new(Queue {
        tasks,
        waiting_for: dependencies.iter().map(Vec::len).collect(),
        running: 0,
    });
    let wake = Condvar::new();
    let worker = || {
        let mut guard = lock(&queue);
        loop {
            let Some(task) = guard.tasks.pop_front() else {
                if guard.running == 0 {
                    return wake.notify_all();
                }
                guard = wake.wait(guard).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            guard.running += 1;
            // Each worker wakes one more if work is left, so a chain stays on a single thread.
            if !guard.tasks.is_empty() {
                wake.notify_one();
            }
            drop(guard);
            let outcome =
                std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| perform(task, work)));
            guard = lock(&queue);
            guard.running -= 1;
            let (more, finished) = outcome.unwrap_or_else(|panic| {
                wake.notify_all();
                std::panic::resume_unwind(panic)
            });
            guard.tasks.extend(more);
            for dependent in finished.iter().flat_map(|node| &dependents[*node]) {
                guard.waiting_for[*dependent] -= 1;
                if guard.waiting_for[*dependent] == 0 {
                    guard.tasks.push_back(Task::Start(*dependent));
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let spawn =
            || std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, worker);
        // If the system refuses some threads, the others do their work.
        let started = Vec::from_iter((0..threads).filter_map(|_| spawn().ok()));
        if started.is_empty() {
            worker();
        }

        // Dropping a handle would detach its thread. glibc's `pthread_detach` can read from the
        // stack of a thread that has just ended, and a stack of this size is unmapped at once.
        for thread in started {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
}

/// Returns the tasks that follow, and the node if this task completed it successfully.
fn perform<W: Work>(task: Task<W::Job>, work: &W) -> (Vec<Task<W::Job>>, Option<usize>) {
    let finish = |node, jobs: &[W::Job]| (Vec::new(), work.finish(node, jobs).then_some(node));
    match task {
        Task::Start(node) => match work.start(node) {
            None => (Vec::new(), None),
            Some(jobs) if jobs.is_empty() => finish(node, &jobs),
            Some(jobs) => {
                let batch = Arc::new(Batch { node, remaining: jobs.len().into(), jobs });
                ((0..batch.jobs.len()).map(|index| Task::Job(batch.clone(), index)).collect(), None)
            }
        },
        Task::Job(batch, index) => {
            work.run(batch.node, &batch.jobs[index]);
            if batch.remaining.fetch_sub(1, Ordering::AcqRel) == 1 {
                finish(batch.node, &batch.jobs)
            } else {
                (Vec::new(), None)
            }
        }
    }
}

pub(crate) fn reversed(edges: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let mut reversed = vec![Vec::new(); edges.len()];
    for (from, targets) in edges.iter().enumerate() {
        targets.iter().for_each(|to| reversed[*to].push(from));
    }
    reversed
}

/// Marks the nodes that can be reached from `start`, including those.
pub(crate) fn reachable(edges: &[Vec<usize>], start: impl IntoIterator<Item = usize>) -> Vec<bool> {
    let mut seen = vec![false; edges.len()];
    let mut stack = Vec::from_iter(start);
    while let Some(node) = stack.pop() {
        if !std::mem::replace(&mut seen[node], true) {
            stack.extend(&edges[node]);
        }
    }
    seen
}

/// Orders nodes so that each follows its dependencies. Also returns the first cycle met, whose
/// closing edge the order ignores.
pub(crate) fn sorted(dependencies: &[Vec<usize>]) -> (Vec<usize>, Option<Vec<usize>>) {
    let mut order = Vec::new();
    let mut cycle = None;
    let mut seen = vec![false; dependencies.len()];
    let mut done = vec![false; dependencies.len()];
    for root in 0..dependencies.len() {
        if std::mem::replace(&mut seen[root], true) {
            continue;
        }
        let mut stack = vec![(root, dependencies[root].iter())];
        while let Some((node, rest)) = stack.last_mut() {
            match rest.next().copied() {
                None => {
                    done[*node] = true;
                    order.push(*node);
                    stack.pop();
                }
                Some(next) if !std::mem::replace(&mut seen[next], true) => {
                    stack.push((next, dependencies[next].iter()))
                }
                Some(next) if !done[next] && cycle.is_none() => {
                    cycle = Some(
                        stack
                            .iter()
                            .map(|(node, _)| *node)
                            .skip_while(|node| *node != next)
                            .collect(),
                    )
                }
                Some(_) => {}
            }
        }
    }
    (order, cycle)
}
