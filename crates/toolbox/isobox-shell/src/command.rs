//! Simple commands: expansion, redirection, assignment and execution.

use std::rc::Rc;

use crate::ast::{Function, Simple};
use crate::builtins::{self, Args, Builtin};
use crate::expand::Fields;
use crate::files::Slot;
use crate::names::{self, Name};
use crate::program::DEFAULT_PATH;
use crate::shell::{Escape, Run, Shell};
use crate::vars::Variable;

/// The kind of command that a name resolves to.
pub(crate) enum Meaning {
    Builtin(&'static Builtin),
    Function(Name, Rc<Function>),
    /// A program or an applet.
    Other,
}

/// The saved values to restore after a function's or builtin's temporary assignments.
type Saved = Vec<(Name, Variable)>;

impl Shell {
    /// Executes a simple command. With `tail`, a program may replace the shell.
    pub(crate) fn simple(&mut self, command: &Simple, tail: bool) -> Run {
        if self.options.noexec() && !self.interactive {
            return Ok(0);
        }

        self.vars.line = command.line;
        self.substitution_status = None;
        if command.words.is_empty() {
            return self.without_name(command);
        }

        // Field buffers are reused, which spares most commands an allocation.
        let mut fields = self.spare_fields.pop().unwrap_or_default();
        let outcome = match self.expand_words(command, &mut fields) {
            Ok(()) if fields.is_empty() => self.without_name(command),
            Ok(()) => self.named_command(command, &fields, tail),
            Err(escape) => Err(escape),
        };

        self.finish_process_substitutions();
        fields.clear();
        if self.spare_fields.len() < SPARE_FIELDS {
            self.spare_fields.push(fields);
        }
        outcome
    }

    pub(crate) fn expand_words(&mut self, command: &Simple, fields: &mut Fields) -> Run<()> {
        for word in &command.words {
            if command.declares && word.constant.is_none() && crate::parse::is_assignment(word) {
                let text = self.expand_text(word)?;
                fields.push(&text);
            } else {
                self.expand(word, fields)?;
            }
        }
        Ok(())
    }

    /// Executes a command that has only assignments and redirections.
    fn without_name(&mut self, command: &Simple) -> Run {
        let mut traced = Vec::new();
        if !command.redirections.is_empty() {
            let mark = self.files.mark();
            let opened = self.redirect(&command.redirections);
            self.files.restore(mark);
            if !opened? {
                return self.check_exit(1);
            }
        }

        for assignment in &command.assignments {
            let value = self.expand_text(&assignment.value)?;
            if self.options.xtrace() {
                self.trace_assignment(assignment.name, &value, &mut traced);
            }
            if assignment.append {
                if let Err(error) = self.vars.append(assignment.name, &value) {
                    return self.read_only(&error);
                }
                self.assigned(assignment.name);
            } else {
                self.assign(assignment.name, &value)?;
            }
        }

        if !traced.is_empty() {
            self.trace(&traced)?;
        }

        // POSIX gives it the status of its last command substitution.
        let status = self.substitution_status.unwrap_or(0);
        self.check_exit(status)
    }

    /// Resolves a command's name. POSIX's order is special builtins, functions, and then the rest.
    pub(crate) fn meaning(&self, command: Option<&Simple>, text: &[u8]) -> Meaning {
        let (name, builtin) = match command {
            Some(Simple { name: Some(name), builtin, .. }) => (Some(*name), *builtin),
            _ => (self.names.find(text), builtins::find(text)),
        };

        if let Some(builtin) = builtin.filter(|builtin| builtin.special) {
            return Meaning::Builtin(builtin);
        }
        if let Some(name) = name
            && let Some(function) = self.function(name)
        {
            return Meaning::Function(name, function);
        }
        builtin.map_or(Meaning::Other, Meaning::Builtin)
    }

    fn named_command(&mut self, command: &Simple, fields: &Fields, tail: bool) -> Run {
        let meaning = self.meaning(Some(command), fields.get(0));
        let special = matches!(&meaning, Meaning::Builtin(builtin) if builtin.special);
        // The redirections of `exec` stay in effect.
        let keeps = matches!(&meaning, Meaning::Builtin(builtin) if builtin.name == "exec")
            || fields.len() == 2 && fields.get(0) == b"command" && fields.get(1) == b"exec";

        let mark = self.files.mark();
        if !command.redirections.is_empty() {
            match self.redirect(&command.redirections) {
                Ok(true) => {}
                outcome => {
                    self.files.restore(mark);
                    outcome?;
                    // A failed redirection of a special builtin ends a script.
                    if special {
                        self.status = 1;
                        return Err(Escape::Abort(1));
                    }
                    return self.check_exit(1);
                }
            }
            if keeps {
                self.files.keep(mark);
            }
        }

        // The trace of `set -x` goes to standard error as it was before the redirections.
        let stderr = self.options.xtrace().then(|| self.files.saved_since(mark, 2)).flatten();
        let mut traced = Vec::new();
        let mut saved = Saved::new();
        let outcome = match self.assign_before(command, special, &mut saved, &mut traced) {
            Ok(()) => {
                if keeps {
                    // A program that takes the shell's place gets them.
                    for assignment in &command.assignments {
                        self.vars.mark(assignment.name, Some(true), false);
                    }
                }
                self.traced_command(fields, meaning, tail, &traced, stderr)
            }
            Err(escape) => Err(escape),
        };

        while let Some((name, state)) = saved.pop() {
            self.vars.restore(name, state);
            self.assigned(name);
        }
        self.files.restore(mark);

        let status = outcome?;
        self.check_exit(status)
    }

    /// Makes the assignments before a command: permanently for a special builtin, and otherwise for
    /// this command only.
    fn assign_before(
        &mut self,
        command: &Simple,
        special: bool,
        saved: &mut Saved,
        traced: &mut Vec<u8>,
    ) -> Run<()> {
        for assignment in &command.assignments {
            let mut value = self.expand_text(&assignment.value)?;
            if assignment.append {
                value = [self.vars.value(assignment.name).unwrap_or_default(), &value].concat();
            }
            if self.options.xtrace() {
                self.trace_assignment(assignment.name, &value, traced);
            }
            if !special {
                let state = self.vars.state(assignment.name);
                self.assign(assignment.name, &value)?;
                self.vars.mark(assignment.name, Some(true), false);
                saved.push((assignment.name, state));
            } else {
                self.assign(assignment.name, &value)?;
            }
        }
        Ok(())
    }

    fn traced_command(
        &mut self,
        fields: &Fields,
        meaning: Meaning,
        tail: bool,
        traced: &[u8],
        stderr: Option<Slot>,
    ) -> Run {
        if self.options.xtrace() {
            let mut text = traced.to_vec();
            for (index, field) in fields.from(0).enumerate() {
                if index > 0 || !text.is_empty() {
                    text.push(b' ');
                }
                if index == 0 && crate::parse::is_reserved(field) {
                    crate::quote::single(field, &mut text);
                } else {
                    crate::quote::for_trace(field, &mut text);
                }
            }

            let redirected = stderr.map(|stderr| self.files.put(2, stderr));
            let outcome = self.trace(&text);
            if let Some(redirected) = redirected {
                self.files.put(2, redirected);
            }
            outcome?;
        }
        self.invoke(meaning, Args::new(fields, 0), tail)
    }

    fn invoke(&mut self, meaning: Meaning, args: Args<'_>, tail: bool) -> Run {
        match meaning {
            Meaning::Builtin(builtin) => self.builtin(builtin, args, tail),
            Meaning::Function(name, function) => self.call(name, &function, args),
            Meaning::Other if args.get(0) == b"time" => self.time(args, tail),
            Meaning::Other => self.program(args, tail, None),
        }
    }

    /// `time` is a program, as in BusyBox. The shell steps in for what a program cannot run.
    fn time(&mut self, args: Args<'_>, tail: bool) -> Run {
        let posix = args.at(1) == Some(b"-p");
        let timed = args.skip(1 + usize::from(posix));
        match timed.at(0).map(|name| self.meaning(None, name)) {
            None | Some(Meaning::Other) => self.program(args, tail, None),
            Some(meaning) => self.timed(posix, |shell| shell.invoke(meaning, timed, false)),
        }
    }

    fn trace_assignment(&mut self, name: Name, value: &[u8], text: &mut Vec<u8>) {
        if !text.is_empty() {
            text.push(b' ');
        }
        text.extend_from_slice(self.names.text(name));
        text.push(b'=');
        crate::quote::for_trace(value, text);
    }

    /// Shows a command before it runs (`set -x`).
    fn trace(&mut self, text: &[u8]) -> Run<()> {
        let prompt = self.variable(names::PS4).unwrap_or_else(|| b"+ ".to_vec());

        // Tracing is off while `PS4` is expanded, or a substitution in it would trace itself.
        let trace = self.options;
        self.options.set_letter(b'x', false);
        let status = self.substitution_status;
        let prompt = self.expand_prompt(&prompt);
        self.substitution_status = status;
        self.options = trace;
        self.write_error(&[&prompt[..], text, b"\n"].concat());
        Ok(())
    }

    /// Runs a builtin, and flushes its output.
    pub(crate) fn builtin(&mut self, builtin: &'static Builtin, args: Args<'_>, tail: bool) -> Run {
        if builtin.name == "command" {
            return self.command_builtin(builtin, args, tail);
        }

        match self.run_and_flush(builtin, args) {
            // Only an error in a special builtin aborts the script.
            Err(Escape::Abort(status)) if !builtin.special => Ok(status),
            other => other,
        }
    }

    /// Calls a builtin's function. If its output cannot be written, its status becomes 1.
    #[inline]
    fn run_and_flush(&mut self, builtin: &'static Builtin, args: Args<'_>) -> Run {
        let outer = self.builtin_name.replace(builtin.name);
        let outcome = (builtin.run)(self, args);

        let flushed = if self.out.is_empty() { Ok(()) } else { self.flush() };
        let flushed = self.output_error.take().map_or(flushed, Err);
        let status = match flushed {
            Ok(()) => outcome,
            Err(error) => {
                let message = format!("write error: {}", crate::shell::errno_text(error));
                self.warn_plain(message.as_bytes());
                outcome.map(|_| 1)
            }
        };
        self.builtin_name = outer;

        status
    }

    /// Runs `command NAME ARGS…`, which bypasses functions.
    fn command_builtin(&mut self, builtin: &'static Builtin, args: Args<'_>, tail: bool) -> Run {
        self.check_stack()?;

        let mut first = 1;
        let mut default_path = false;
        while first < args.len() {
            match args.get(first) {
                b"-p" => default_path = true,
                b"--" => {
                    first += 1;
                    break;
                }
                [b'-', _, ..] => return self.run_and_flush(builtin, args),
                _ => break,
            }
            first += 1;
        }

        if first >= args.len() {
            return Ok(0);
        }
        let args = args.skip(first);
        match builtins::find(args.get(0)) {
            Some(inner) => match self.builtin(inner, args, tail) {
                Err(Escape::Abort(status)) => Ok(status),
                other => other,
            },
            None => self.program(args, tail, default_path.then_some(DEFAULT_PATH)),
        }
    }

    /// Calls a function.
    fn call(&mut self, name: Name, function: &Rc<Function>, args: Args<'_>) -> Run {
        let arguments = Rc::new(args.from(1).map(<[u8]>::to_vec).collect());
        let positional = std::mem::replace(&mut self.positional, arguments);
        let outer_options = self.local_options.take();
        let loops = std::mem::take(&mut self.loops);
        let offset = self.getopts_offset;
        let outer = self.vars.function.replace(name);
        let traced_name = self.variable(names::FUNCNAME);
        let text = self.names.text(name).to_vec();
        // A read-only `FUNCNAME` keeps its value, here and below.
        self.vars.set(names::FUNCNAME, &text).ok();
        self.functions_running += 1;
        self.vars.enter();

        let outcome = self.exec(&function.body, false);

        // Restore the caller's state, whatever the outcome.
        if let Some(options) = std::mem::replace(&mut self.local_options, outer_options) {
            self.options = options;
            self.options_changed();
        }
        let local_path = self.vars.is_local(names::PATH);
        self.vars.leave();
        if local_path {
            self.hash.clear();
        }
        self.functions_running -= 1;
        self.vars.set(names::FUNCNAME, traced_name.as_deref().unwrap_or_default()).ok();
        self.vars.function = outer;
        self.getopts_offset = offset;
        self.loops = loops;
        self.positional = positional;

        match outcome {
            Err(Escape::Return(status)) => Ok(status),
            Err(Escape::Break(_) | Escape::Continue(_)) => Ok(0),
            other => other,
        }
    }
}

const SPARE_FIELDS: usize = 8;
