//! Traps: what a script does when a signal comes, or when it ends.

use std::rc::Rc;

use isopod_sys::caught::{self, Action};

use crate::shell::{Escape, Run, Shell};
use crate::signal;

/// The number under which the EXIT trap is kept among the signals.
const EXIT: i32 = 0;

/// The installed traps.
#[derive(Debug, Default)]
pub(crate) struct Traps {
    /// The commands of each trap, by signal number or `EXIT`. An empty text ignores the signal.
    actions: Vec<Option<Rc<[u8]>>>,
    /// The ERR trap, which runs after a command that `set -e` would end the shell for.
    error: Option<Rc<[u8]>>,
    /// Whether that trap is running. A failure within it does not run it again.
    is_in_error_trap: bool,
    /// In a subshell, the parent's traps. `trap` lists them until the subshell sets one.
    listed: Option<Vec<(i32, Rc<[u8]>)>>,
    /// Signals that were ignored when the shell started. Only the bits of `looked_up` are valid.
    ignored_at_start: u64,
    /// Signals whose initial disposition has been looked up.
    looked_up: u64,
    /// Signals with our handler.
    caught: u64,
    /// Signals that the shell, not the script, ignores.
    ignored: u64,
}

/// Returns a signal's bit in a mask. EXIT has none.
fn bit(signal: i32) -> u64 {
    if signal > EXIT { 1 << (signal - 1) } else { 0 }
}

impl Traps {
    /// Returns the traps of a shell that starts.
    pub(crate) fn new() -> Self {
        // While SIGCHLD is ignored, the kernel discards the children's exit statuses.
        if caught::is_ignored(signal::CHLD) {
            isopod_sys::signals::default_action(signal::CHLD);
        }
        Self::default()
    }

    /// Whether any signal, or EXIT, has commands to run.
    pub(crate) fn has_commands(&self) -> bool {
        self.actions.iter().flatten().any(|text| !text.is_empty())
    }

    /// Whether there is an ERR trap.
    pub(crate) fn watches_errors(&self) -> bool {
        self.error.is_some()
    }

    /// Returns the signals to reset to their default before a program starts.
    pub(crate) fn caught_mask(&self) -> u64 {
        self.caught | self.ignored
    }

    fn ignored_at_start(&mut self, signal: i32) -> bool {
        if self.looked_up & bit(signal) == 0 {
            self.looked_up |= bit(signal);
            if caught::is_ignored(signal) {
                self.ignored_at_start |= bit(signal);
            }
        }
        self.ignored_at_start & bit(signal) != 0
    }

    /// Sets (`Some`, empty to ignore) or removes a trap.
    pub(crate) fn set(&mut self, which: i32, text: Option<&[u8]>, interactive: bool) {
        self.listed = None;
        let index = usize::try_from(which).unwrap_or(0);
        if self.actions.len() <= index {
            self.actions.resize(index + 1, None);
        }
        if which > EXIT && !interactive && self.ignored_at_start(which) {
            // POSIX: a non-interactive shell cannot trap or reset a signal ignored on entry.
            return;
        }
        self.actions[index] = text.map(Rc::from);
        if which > EXIT {
            self.apply(which, interactive);
        }
    }

    /// Sets a signal's disposition from its trap.
    fn apply(&mut self, which: i32, interactive: bool) {
        let text = self.actions.get(which as usize).and_then(Option::as_ref);
        let shell_catches = match which {
            signal::INT => interactive,
            signal::CHLD => self.caught & bit(which) != 0,
            _ => false,
        };
        let shell_ignores = interactive && matches!(which, signal::TERM | signal::QUIT);
        let action = match text {
            // Ignoring SIGCHLD would make the kernel discard the children's exit statuses.
            Some(text) if text.is_empty() && which != signal::CHLD => Action::Ignore,
            Some(_) => Action::Catch,
            None if shell_catches => Action::Catch,
            None if shell_ignores => Action::Ignore,
            None => Action::Default,
        };
        self.caught &= !bit(which);
        self.ignored &= !bit(which);
        match action {
            Action::Catch => self.caught |= bit(which),
            Action::Ignore if text.is_none() => self.ignored |= bit(which),
            _ => {}
        }
        // SIGKILL and SIGSTOP cannot be caught; a trap on them never runs.
        caught::set_action(which, action).ok();
    }

    /// Sets the ERR trap.
    pub(crate) fn set_error(&mut self, text: Option<&[u8]>) {
        self.error = text.filter(|text| !text.is_empty()).map(Rc::from);
    }

    /// Keeps SIGINT, SIGTERM and SIGQUIT from ending an interactive shell.
    pub(crate) fn shield(&mut self) {
        for which in [signal::INT, signal::TERM, signal::QUIT] {
            self.apply(which, true);
        }
    }

    /// Ignores the terminal's stop signals while job control is `on`: they are meant for the jobs.
    /// A signal that has a trap is left alone.
    pub(crate) fn shield_job_control(&mut self, on: bool) {
        for which in [signal::TSTP, signal::TTIN, signal::TTOU] {
            if self.actions.get(which as usize).is_some_and(Option::is_some) {
                continue;
            }
            if on {
                self.ignored |= bit(which);
                // `set_action` fails only for signals that cannot be caught, which these are not.
                caught::set_action(which, Action::Ignore).ok();
            } else if self.ignored & bit(which) != 0 {
                self.ignored &= !bit(which);
                caught::set_action(which, Action::Default).ok();
            }
        }
    }

    /// Catches SIGCHLD from now on.
    pub(crate) fn watch_children(&mut self) {
        if self.caught & bit(signal::CHLD) == 0 {
            self.caught |= bit(signal::CHLD);
            // `SIGCHLD` can always be caught.
            caught::set_action(signal::CHLD, Action::Catch).ok();
        }
    }

    /// Resets the traps on entering a subshell. Signals that the script ignores stay ignored.
    pub(crate) fn enter_copy(&mut self) {
        let mut listed = Vec::new();
        for (which, slot) in self.actions.iter_mut().enumerate() {
            if let Some(text) = slot {
                listed.push((which as i32, Rc::clone(text)));
                let is_ignored_signal = which as i32 != EXIT && text.is_empty();
                if !is_ignored_signal {
                    *slot = None;
                }
            }
        }
        if !listed.is_empty() {
            self.listed = Some(listed);
        }
        self.error = None;
        self.is_in_error_trap = false;
        self.default_for_program();
        caught::clear();
    }

    /// Undoes what the shell did to signals' actions, before a program runs in this process.
    pub(crate) fn default_for_program(&mut self) {
        for which in 1..=signal::LAST {
            if (self.caught | self.ignored) & bit(which) != 0 {
                // This fails only for a signal whose action cannot have been changed.
                caught::set_action(which, Action::Default).ok();
            }
        }
        self.caught = 0;
        self.ignored = 0;
    }

    /// Makes a background command ignore SIGINT and SIGQUIT.
    pub(crate) fn ignore_in_background(&mut self) {
        for which in [signal::INT, signal::QUIT] {
            if self.actions.get(which as usize).is_none_or(Option::is_none) {
                // These signals can always be ignored.
                caught::set_action(which, Action::Ignore).ok();
                // They count as ignored on entry, so the command cannot trap or reset them.
                self.ignored_at_start |= bit(which);
                self.looked_up |= bit(which);
            }
        }
    }

    /// Returns the traps that `trap` lists without arguments: in a subshell, the parent's.
    pub(crate) fn list(&self) -> Vec<(i32, Rc<[u8]>)> {
        if let Some(listed) = &self.listed {
            return listed.clone();
        }
        let mut list: Vec<(i32, Rc<[u8]>)> = Vec::new();
        for (which, slot) in self.actions.iter().enumerate() {
            if let Some(text) = slot {
                list.push((which as i32, Rc::clone(text)));
            }
        }
        list
    }

    pub(crate) fn error_text(&self) -> Option<Rc<[u8]>> {
        self.error.clone()
    }

    /// Whether a pending signal has commands to run.
    pub(crate) fn is_due(&self) -> bool {
        self.due().is_some()
    }

    /// Returns the lowest pending signal that has commands to run.
    pub(crate) fn due(&self) -> Option<i32> {
        let pending = caught::pending();
        if pending == 0 {
            return None;
        }
        (1..=signal::LAST).find(|&which| pending & bit(which) != 0 && self.has_commands_for(which))
    }

    fn has_commands_for(&self, which: i32) -> bool {
        let text = self.actions.get(which as usize).and_then(Option::as_ref);
        text.is_some_and(|text| !text.is_empty())
    }
}

impl Shell {
    /// Runs the commands of the signals that came.
    pub(crate) fn run_traps(&mut self) -> Run<()> {
        if self.contained > 0 {
            // A subshell runs none of its parent's traps, even without a fork. SIGINT ends it.
            let interrupted = caught::pending() & bit(signal::INT) != 0;
            return if interrupted { Err(Escape::Exit(128 + signal::INT)) } else { Ok(()) };
        }
        for which in 1..=signal::LAST {
            if caught::pending() & bit(which) == 0 {
                continue;
            }
            caught::take(which);
            let text = self.traps.actions.get(which as usize).and_then(Clone::clone);
            match text {
                Some(text) if !text.is_empty() => {
                    self.run_trap(&text)?;
                }
                None if which == signal::INT && self.interactive => {
                    self.status = 128 + signal::INT;
                    return Err(Escape::Abort(self.status));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn run_trap(&mut self, text: &Rc<[u8]>) -> Run<()> {
        let status = self.status;
        let outer = self.trap_status.replace((status, self.functions_running));
        let tested = std::mem::take(&mut self.tested);
        let loops = self.loops;
        let outcome = self.eval(text.to_vec());
        self.tested = tested;
        self.loops = loops;
        self.trap_status = outer;
        self.status = status;
        outcome.map(drop)
    }

    pub(crate) fn run_error_trap(&mut self) -> Run<()> {
        let Some(text) = self.traps.error_text() else { return Ok(()) };
        if self.functions_running > 0 && !self.options.errtrace() {
            return Ok(());
        }
        if self.traps.is_in_error_trap {
            return Ok(());
        }
        self.traps.is_in_error_trap = true;
        let outcome = self.run_trap(&text);
        self.traps.is_in_error_trap = false;
        outcome
    }

    /// Runs the pending traps and the EXIT trap of a shell that ends, and returns its exit status.
    pub(crate) fn end(&mut self, outcome: Run) -> i32 {
        let mut status = match outcome {
            Ok(status)
            | Err(Escape::Exit(status) | Escape::Return(status) | Escape::Abort(status)) => status,
            Err(Escape::Break(_) | Escape::Continue(_)) => self.status,
        };
        self.status = status;
        if caught::pending() != 0
            && let Err(Escape::Exit(other)) = self.run_traps()
        {
            status = other;
        }
        let action = self.traps.actions.get_mut(EXIT as usize).and_then(Option::take);
        if let Some(text) = action
            && !text.is_empty()
        {
            self.traps.listed = None;
            self.tested = 0;
            self.loops = 0;
            self.status = status;
            let outer = self.trap_status.replace((status, self.functions_running));
            if let Err(Escape::Exit(other)) = self.eval(text.to_vec()) {
                status = other;
            }
            self.trap_status = outer;
        }
        // Builtins have reported their own write errors already.
        self.flush().ok();
        status
    }
}
