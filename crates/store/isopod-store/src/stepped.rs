//! A member without threads, whose owner decides when time passes and when it works. Simulations of
//! whole clusters use it to run the same code as the threads.

use std::fmt;

use crate::error::StoreError;
use crate::open::Parts;
use crate::watches::Watches;

/// Does the work of a member's threads, step by step.
pub struct Stepped {
    parts: Parts,
    begun: bool,
    /// Whether watches have to catch up.
    behind: bool,
}

impl Stepped {
    pub(crate) fn new(parts: Parts) -> Self {
        Self { parts, begun: false, behind: false }
    }

    /// A heartbeat's time has passed. An error is the member's end.
    pub fn tick(&mut self) -> Result<(), StoreError> {
        self.step()?;
        let outcome = self.parts.member.tick();
        self.ended(outcome)?;
        self.step()
    }

    /// Does all there is to do now. An error is the member's end.
    pub fn step(&mut self) -> Result<(), StoreError> {
        if !std::mem::replace(&mut self.begun, true) {
            let outcome = self.parts.member.begin();
            self.ended(outcome)?;
        }
        while self.turn()? {}
        Ok(())
    }

    /// Each thread's work once. False if there was none.
    fn turn(&mut self) -> Result<bool, StoreError> {
        let Parts { shared, member, applier, disk_worker, inputs, tasks, jobs, news } =
            &mut self.parts;
        if let Ok(input) = inputs.try_recv() {
            let outcome = member.round(input, inputs).map(drop);
            self.ended(outcome)?;
            return Ok(true);
        }

        let mut worked = false;
        while let Ok(task) = tasks.try_recv() {
            worked = true;
            applier.carry_out(task);
        }
        worked |= applier.do_due_work().is_zero();

        while let Ok(job) = jobs.try_recv() {
            worked = true;
            disk_worker.carry_out(job);
        }
        worked |= disk_worker.is_hashing();
        disk_worker.hash();

        while let Ok(next) = news.try_recv() {
            worked = true;
            self.behind |= Watches::take(shared, &next);
        }
        if self.behind {
            self.behind = Watches::catch_up(shared);
            worked |= self.behind;
        }

        if let Some(error) = shared.failure() {
            self.ended(Err(error))?;
        }
        Ok(worked)
    }

    fn ended(&mut self, outcome: Result<(), StoreError>) -> Result<(), StoreError> {
        if let Err(error) = &outcome {
            self.parts.member.end(Err(error.clone()), &self.parts.inputs);
        }
        outcome
    }
}

impl fmt::Debug for Stepped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stepped").finish_non_exhaustive()
    }
}
