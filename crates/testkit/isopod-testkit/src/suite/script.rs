//! Cases as scripts, for suites whose subject is driven by commands.
//!
//! ```text
//! == group/name [needs...]
//! $ docker run --rm $IMG echo hi
//! | hi
//! ```
//!
//! `$` begins a shell command, `>` continues it on the next line. What is expected of it follows:
//! `|` lines are its whole standard output (`<*>` stands for anything within a line, a `| <**>`
//! line for any number of lines), `empty` says that there is none, `+` and `-` a piece that is in
//! the output and one that is not, `!` a piece of standard error, `?` the exit status (0 by
//! default, `? *` for any). Lines that begin with `#` are comments.
//!
//! Commands run in order, each in a shell of its own, with the suite's variables and tools. An
//! expectation may use a variable as `${NAME}`. The words after a case's name are its needs, such as
//! `long`, and each suite defines their meaning.
//!
//! The shell has `set -e`, so `A; B` ends with the status of a failed `A`. It still ignores a failure
//! of `A` in `A && B; C`, in `! A; B` and in `A | B`: give such a command a step of its own.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::Limited;

/// One case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    /// Area and subject, such as `containers/run-prints`.
    pub name: String,
    /// The prerequisites and tiers after its name, which each suite defines.
    pub needs: Vec<String>,
    pub(crate) steps: Vec<Step>,
}

/// A command and what is expected of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) line: usize,
    pub(crate) command: String,
    /// The whole standard output (`|`), or `None` for any.
    pub(crate) stdout: Option<Vec<String>>,
    /// Patterns that must be in the standard output (`+`).
    pub(crate) has: Vec<String>,
    /// Patterns that must not be in the standard output (`-`).
    pub(crate) lacks: Vec<String>,
    /// Patterns that must be in the standard error (`!`).
    pub(crate) complains: Vec<String>,
    /// The exit status (`?`), or `None` for any.
    pub(crate) status: Option<i32>,
}

/// Parses files, each given as its name and its text. A case is named `FILE/NAME`, and must be unique.
pub fn all(files: &[(&str, &str)]) -> Result<Vec<Case>> {
    let mut cases: Vec<Case> = Vec::new();
    for (file, text) in files {
        for case in parse(file, text)? {
            if cases.iter().any(|other| other.name == case.name) {
                bail!("{file}.txt: there are two cases {:?}", case.name);
            }
            cases.push(case);
        }
    }
    Ok(cases)
}

/// Reads the cases of every `TOPIC.txt` in a directory, in the order of the topics.
pub fn read_directory(directory: impl AsRef<Path>) -> Result<Vec<Case>> {
    let directory = directory.as_ref();
    let place = || format!("cannot read the cases in {}", directory.display());

    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(place)? {
        let entry = entry.with_context(place)?;
        if let Some(topic) = entry.file_name().to_string_lossy().strip_suffix(".txt") {
            let text = std::fs::read_to_string(entry.path()).with_context(place)?;
            files.push((topic.to_owned(), text));
        }
    }
    files.sort_unstable();

    all(&Vec::from_iter(files.iter().map(|(topic, text)| (topic.as_str(), text.as_str()))))
}

/// Reads a file of cases.
pub fn parse(file: &str, text: &str) -> Result<Vec<Case>> {
    let mut cases: Vec<Case> = Vec::new();
    for (number, line) in text.lines().enumerate() {
        let number = number + 1;
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (mark, rest) = line.split_once(' ').unwrap_or((line, ""));
        if mark == "==" {
            let mut words = rest.split_ascii_whitespace().map(str::to_owned);
            let Some(name) = words.next() else { bail!("{file}.txt:{number}: a case has a name") };
            let name = format!("{file}/{name}");
            cases.push(Case { name, needs: words.collect(), steps: Vec::new() });
            continue;
        }
        let Some(case) = cases.last_mut() else {
            bail!("{file}.txt:{number}: expected a case (== NAME) first");
        };
        if mark == "$" {
            case.steps.push(Step {
                line: number,
                command: rest.to_owned(),
                status: Some(0),
                ..Step::default()
            });
            continue;
        }
        let Some(step) = case.steps.last_mut() else {
            bail!("{file}.txt:{number}: expected a command ($) first");
        };
        match mark {
            ">" => {
                step.command.push('\n');
                step.command.push_str(rest);
            }
            "|" => step.stdout.get_or_insert_default().push(rest.to_owned()),
            "empty" => step.stdout = Some(Vec::new()),
            "+" => step.has.push(rest.to_owned()),
            "-" => step.lacks.push(rest.to_owned()),
            "!" => step.complains.push(rest.to_owned()),
            "?" if rest == "*" => step.status = None,
            "?" => match rest.parse() {
                Ok(status) => step.status = Some(status),
                Err(_) => bail!("{file}.txt:{number}: {rest:?} is no exit status"),
            },
            _ => bail!("{file}.txt:{number}: expected one of == $ > | empty + - ! ? #"),
        }
    }
    Ok(cases)
}

/// The script of the tool `await`, which repeats a command until it succeeds.
///
/// It gives up before [`COMMAND_SECONDS`] pass, so that it can say what it waited for. The pauses
/// grow, because each attempt takes processor time from the program under test.
///
/// The shell drops the status of a wait in a pipeline or in the background. So a wait that gives up
/// also notes that in the file [`FAILED_WAITS`], which fails the case.
const AWAIT: &str = r#"#!/bin/sh
seconds=${AWAIT_SECONDS:-240}
deadline=$(($(date +%s) + seconds))
pause=0.05
until sh -c "$*" >/dev/null 2>&1; do
    if [ "$(date +%s)" -ge "$deadline" ]; then
        echo "not within $seconds s: $*" >&2
        sh -c "$*" >&2 && exit
        status=$?
        printf 'not within %s s: %s\n' "$seconds" "$*" >>"${ISOPOD_FAILED_WAITS:-/dev/null}"
        exit $status
    fi
    sleep $pause
    case $pause in 0.05) pause=0.1 ;; 0.1) pause=0.2 ;; *) pause=0.5 ;; esac
done
"#;

/// The variable that names the file in which `await` notes each wait that it gives up.
const FAILED_WAITS: &str = "ISOPOD_FAILED_WAITS";

/// Makes the tool `await COMMAND`, which waits until the command succeeds.
pub fn install_await(directory: &Path) -> Result<()> {
    install(&directory.join("await"), AWAIT)
}

/// Makes a shell script.
pub fn install(path: &Path, text: &str) -> Result<()> {
    std::fs::write(path, text)
        .and_then(|()| std::fs::set_permissions(path, Permissions::from_mode(0o755)))
        .with_context(|| format!("cannot make {}", path.display()))
}

/// The time after which a command counts as hung. Other tests may take most of the processors.
const COMMAND_SECONDS: u64 = 480;
/// The same in a case that needs `patience`, as one with emulated machines does.
const PATIENT_COMMAND_SECONDS: u64 = 7000;

impl Case {
    /// Returns whether the case's first line has this word.
    pub fn has_need(&self, word: &str) -> bool {
        self.needs.iter().any(|need| need == word)
    }

    /// Returns the name of the case's file, without `.txt`.
    pub fn topic(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// Returns `TOPIC::NAME`, in the module `long` or `peers` if the case needs that tier.
    pub fn test_name(&self) -> String {
        let name = self.name.replace('/', "::");
        match ["long", "peers"].into_iter().find(|tier| self.has_need(tier)) {
            Some(tier) => format!("{tier}::{name}"),
            None => name,
        }
    }

    /// The commands, without what is expected of them.
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().map(|step| step.command.as_str())
    }

    /// Runs the commands in `directory`, until one misses its expectations. `run_builtin` sees each
    /// command first, and returns `Some` for a built-in of the suite, which then gets no shell.
    pub fn carry_out(
        &self,
        directory: &Path,
        environment: &[(&str, String)],
        mut run_builtin: impl FnMut(&str) -> Option<Result<()>>,
    ) -> Result<()> {
        let expand = |text: &str| {
            environment.iter().fold(text.to_owned(), |text, (key, value)| {
                text.replace(&format!("${{{key}}}"), value)
            })
        };
        // The file is outside `directory`, which cases list, archive and use as a build context.
        let failed_waits =
            tempfile::NamedTempFile::new().context("cannot make a file for await")?;

        for step in &self.steps {
            if let Some(done) = run_builtin(&step.command) {
                done.with_context(|| format!("line {}: {}", step.line, step.command))?;
                continue;
            }
            let mut command = Command::new("sh");
            command.arg("-ec").arg(&step.command).current_dir(directory);
            command.envs(environment.iter().map(|(key, value)| (*key, value)));
            command.env(FAILED_WAITS, failed_waits.path());
            let limit_s =
                if self.has_need("patience") { PATIENT_COMMAND_SECONDS } else { COMMAND_SECONDS };
            let output = match Limited::seconds(limit_s).output(&mut command) {
                Ok(output) => output,
                Err(error) => bail!("line {}: {}: {error:#}", step.line, step.command),
            };
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
            step.judge(output.status.code(), &stdout, &stderr, expand)?;

            // A case may have hidden or emptied the temporary directory.
            let given_up = std::fs::read_to_string(failed_waits.path()).unwrap_or_default();
            if !given_up.is_empty() {
                bail!("line {}: {}\n  {given_up}  stderr {stderr:?}", step.line, step.command);
            }
        }
        Ok(())
    }
}

impl Step {
    /// Compares what a command gave with what is expected; `expand` fills in variables.
    pub(crate) fn judge(
        &self,
        status: Option<i32>,
        stdout: &str,
        stderr: &str,
        expand: impl Fn(&str) -> String,
    ) -> Result<()> {
        let fail = |what: String| -> Result<()> {
            bail!(
                "line {}: {}\n  {what}\n  status {status:?}\n  stdout {stdout:?}\n  stderr {stderr:?}",
                self.line,
                self.command
            )
        };
        if let Some(expected) = self.status
            && status != Some(expected)
        {
            return fail(format!("the status is not {expected}"));
        }
        if let Some(expected) = &self.stdout {
            let expected: Vec<String> = expected.iter().map(|line| expand(line)).collect();
            let lines: Vec<&str> = stdout.lines().map(|line| line.trim_end_matches('\r')).collect();
            if !lines_match(&expected, &lines) {
                return fail(format!("expected the output {expected:?}"));
            }
        }
        for text in self.has.iter().map(|text| expand(text)) {
            if !has(stdout, &text) {
                return fail(format!("{text:?} is not in the output"));
            }
        }
        for text in self.lacks.iter().map(|text| expand(text)) {
            if has(stdout, &text) {
                return fail(format!("{text:?} is in the output"));
            }
        }
        for text in self.complains.iter().map(|text| expand(text)) {
            if !has(stderr, &text) {
                return fail(format!("{text:?} is not in standard error"));
            }
        }
        Ok(())
    }
}

const ANY: &str = "<*>";
const ANY_LINES: &str = "<**>";

/// Returns whether a part of some line matches the pattern.
fn has(text: &str, pattern: &str) -> bool {
    text.lines().any(|line| matches(&format!("{ANY}{pattern}{ANY}"), line))
}

fn lines_match(expected: &[String], lines: &[&str]) -> bool {
    match expected.split_first() {
        None => lines.is_empty(),
        Some((first, rest)) if first == ANY_LINES => {
            (0..=lines.len()).any(|skipped| lines_match(rest, &lines[skipped..]))
        }
        Some((first, rest)) => lines
            .split_first()
            .is_some_and(|(line, more)| matches(first, line) && lines_match(rest, more)),
    }
}

/// Returns whether a whole line matches a pattern, in which `<*>` stands for any text.
fn matches(pattern: &str, line: &str) -> bool {
    let Some((first, others)) = pattern.split_once(ANY) else { return pattern == line };
    let (middle, last) = others.rsplit_once(ANY).unwrap_or(("", others));
    let Some(mut rest) = line.strip_prefix(first) else { return false };
    for piece in middle.split(ANY) {
        match rest.find(piece) {
            Some(at) => rest = &rest[at + piece.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_there_once() {
        assert_eq!(all(&[("a", "== n\n$ x"), ("b", "== n\n$ x")]).expect("two names").len(), 2);
        assert!(all(&[("a", "== n\n$ x\n== n\n$ y")]).is_err());
    }

    #[test]
    fn a_failing_command_fails_its_step() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let run = |step: &str| {
            let cases = parse("f", &format!("== n\n$ {step}"))?;
            cases[0].carry_out(directory.path(), &[], |_| None)
        };

        run("false || echo $?\n| 1")?;
        for step in ["false; true", "false\n> true", "x=$(false); true", "(false; true)"] {
            let error = run(step).expect_err(step).to_string();
            assert!(error.contains("the status is not 0"), "{error}");
        }
        Ok(())
    }

    #[test]
    fn a_wait_that_gives_up_fails_its_case() -> Result<()> {
        let directory = tempfile::tempdir()?;
        install_await(directory.path())?;
        let run = |step: &str| {
            let cases = parse("f", &format!("== n\n$ {step}"))?;
            cases[0].carry_out(directory.path(), &[("AWAIT_SECONDS", "0".into())], |_| None)
        };

        run("./await true; true")?;
        // Only the last attempt succeeds.
        run("./await 'test -e tried || { touch tried; false; }'")?;
        for step in [
            "./await false; true",
            "./await false 2>/dev/null | cat",
            "sh -c './await false' & wait",
            "./await false\n? *",
        ] {
            let error = run(step).expect_err(step).to_string();
            assert!(error.contains("not within 0 s: false"), "{error}");
        }
        Ok(())
    }

    #[test]
    fn patterns() {
        for (pattern, line, expected) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("<*>", "", true),
            ("a<*>c", "abc", true),
            ("a<*>c", "ac", true),
            ("a<*>b<*>c", "a1b2c", true),
            ("a<*>b<*>c", "a1c", false),
        ] {
            assert_eq!(matches(pattern, line), expected, "{pattern} {line}");
        }
        let expected = ["a".to_owned(), "<**>".to_owned(), "z".to_owned()];
        assert!(lines_match(&expected, &["a", "b", "c", "z"]));
        assert!(lines_match(&expected, &["a", "z"]));
        assert!(!lines_match(&expected, &["a", "b"]));
    }

    #[test]
    fn a_script_is_read() {
        let text = "== n py\n$ a\n> b\n| x\n|\n+ y\n! z\n? 3\n";
        let cases = parse("f", text).expect("well-formed");
        let step = &cases[0].steps[0];
        assert_eq!((cases[0].name.as_str(), &cases[0].needs[..]), ("f/n", &["py".to_owned()][..]));
        assert_eq!(step.command, "a\nb");
        assert_eq!(step.stdout.as_deref(), Some(&["x".to_owned(), String::new()][..]));
        assert!(step.judge(Some(3), "x\n\n", "az\n", str::to_owned).is_err(), "no y");
        assert!(parse("f", "$ a").is_err());
        assert!(parse("f", "== a\n| b").is_err());
        assert!(parse("f", "== a\n$ b\n? c").is_err());
    }
}
