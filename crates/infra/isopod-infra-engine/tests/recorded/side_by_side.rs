//! Runs a generated history on OpenTofu and isopod together, and compares them after each step.
//!
//! These must be equal: each change's action, reason and previous address, the order of operations in
//! both directions, the summary of the first error, and every field of the stored objects and outputs.
//! Not compared are the values in a plan, its changes to outputs, and `check_results`.
//!
//! [`Tally`] counts the exceptions:
//!
//! - OpenTofu refuses a plan with a cycle. isopod must apply it, and nothing else is checked.
//! - A number of instances is unknown. [`deferral`] checks isopod's promises instead.
//! - OpenTofu loses a dependency of a destroyed object. The waits that follow from that one are
//!   accepted. If a provisioner fails too, the states may differ, but isopod must keep every object
//!   that OpenTofu keeps, and create none that OpenTofu does not.
//! - OpenTofu stores no dependency for a reference by key, if only another instance of the module
//!   writes that key. isopod stores it, and both go on from isopod's state.
//! - The errors in [`WRONG_KEY`] count as a failed provisioner, on either side. isopod's order is read
//!   from its calls of the provider, which such a deletion never makes, so waits may be missing then.
//! - A refresh finds instances missing, because a guard or a refusal stopped the step before. OpenTofu
//!   then fails on a reference to one, or stores nulls in outputs. isopod must keep every object.
//! - A block in `replace_triggered_by` is created. That is a trigger only since OpenTofu 1.12, so both go
//!   on from isopod's state if they differ.
//! - The deletions of an address with both a current and a deposed object are left out of the order.
//!
//! With an even seed each engine keeps its own state. With an odd one they start from isopod's and
//! trade states after every step, so both states are written by the two in turn.
//!
//! Half of the failing provisioners kill their engine instead. What survives that depends on timing,
//! so only one engine is killed, and both go on from the state that it left.
#![allow(clippy::print_stdout, reason = "a long series reports each difference at once")]

use std::collections::HashSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use isopod_testkit::{Limited, isopod};
use serde_json::Value as Json;

use crate::generator::{self, FAILING_COMMAND, Round};
use crate::library::Library;
use crate::recording::{Recording, Run};
use crate::scenario::{Directory, elements};
use crate::traced::{STATE, TracedTofu};
use crate::{deferral, overlooked, snapshot, step};

const FAILURE: &str = "exit 1 local-exec provisioner error";
/// The wordings of the error for a provisioner that asks an old instance for a key of another kind.
const WRONG_KEY: [&str; 3] = [
    "exit 1 Unknown variable",
    "exit 1 Reference to \"count\" in non-counted context",
    "exit 1 Reference to \"each\" in context without for_each",
];

/// The counts of a series of histories.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    histories: usize,
    /// The histories in which isopod applied a round with deferred blocks.
    deferring_histories: usize,
    compared_steps: usize,
    failed_applies: usize,
    kills_of_isopod: usize,
    kills_of_opentofu: usize,
    /// The steps that OpenTofu refused with a cycle. isopod must apply them.
    cycles: usize,
    /// The steps in which isopod waited for more, because of a dependency that OpenTofu loses.
    longer_waits: usize,
    /// Those of them in which a failure then held back more, so that the states differ.
    held_back: usize,
    /// The steps after which isopod stored a dependency by key that OpenTofu overlooks.
    further_dependencies: usize,
    /// The steps in which either engine gave an error in [`WRONG_KEY`].
    reworded: usize,
    /// The steps that delete two objects of one address, whose order is not compared.
    double_deletions: usize,
    /// The steps that differ because a trigger is created.
    created_triggers: usize,
    /// The refreshes that differ because instances are missing.
    incomplete_refreshes: usize,
    /// The steps in which a number of instances was unknown.
    unknown: deferral::Tally,
    pub differing_seeds: Vec<u64>,
}

struct Pair<'a> {
    tofu: TracedTofu<'a>,
    library: Library,
    /// The instances of the module differ in the keys of their blocks.
    is_uneven: bool,
}

pub(crate) fn run(program: &Path, seed: u64, recording: Recording, tally: &mut Tally) {
    let pair = Pair {
        tofu: TracedTofu::new(program, recording),
        library: Library::new(),
        is_uneven: seed >= generator::FIRST_UNEVEN_SEED,
    };
    let trades_states = seed % 2 == 1;
    let deferred_steps = tally.unknown.deferred;
    tally.histories += 1;

    for (index, round) in (0..).zip(generator::history(seed)) {
        let is_killed = round.files.iter().any(|(_, text)| text.contains(FAILING_COMMAND))
            && (seed / 2 + index).is_multiple_of(2);
        if is_killed {
            pair.configure(&round, "\"kill -KILL $PPID\"");
            match seed / 4 % 2 {
                0 => tally.kills_of_isopod += usize::from(pair.go_on_from(&pair.kill_isopod())),
                _ => {
                    tally.kills_of_opentofu +=
                        usize::from(pair.go_on_from(&pair.tofu.apply("").run))
                }
            }
        }
        pair.configure(&round, if is_killed { "\"true\"" } else { FAILING_COMMAND });

        // Creating from nothing is the same task in all histories, so half of them save that run.
        if trades_states && index == 0 && seed < generator::FIRST_DEFERRING_SEED {
            pair.library.plan("").unwrap();
            assert_eq!(pair.library.run("apply plan").code, 0);
            pair.set_both_states(&pair.library.read(STATE));
            continue;
        }

        if let Some(report) = pair.compare_step(&round.flags, tally) {
            println!("=== seed {seed}, step {index}{}, after a kill: {is_killed}", round.flags);
            println!("{report}");
            round.files[1..].iter().for_each(|(name, text)| print!("--- {name}\n{text}"));
            tally.differing_seeds.push(seed);
            break;
        }
        if trades_states {
            pair.set_states(&pair.library.read(STATE), &pair.tofu.read(STATE));
        }
    }
    tally.deferring_histories += usize::from(tally.unknown.deferred > deferred_steps);
}

impl Pair<'_> {
    /// Tells whether a step creates a block that some `replace_triggered_by` names.
    fn creates_a_trigger(&self, transcript: &str) -> bool {
        let files =
            step::shorten(&(self.library.read("main.tf") + &self.library.read("m/main.tf")));
        let lists = files.lines().filter_map(|line| line.split_once("replace_triggered_by = "));
        let triggers = Vec::from_iter(lists.flat_map(|(_, list)| list.split(['[', ']', ',', ' '])));

        transcript.lines().any(|line| match Vec::from_iter(line.split(' '))[..] {
            ["plan", address, "create", ..] => {
                triggers.contains(&address.rsplit('.').next().unwrap())
            }
            _ => false,
        })
    }

    /// Runs a step on both engines, and describes their differences.
    fn compare_step(&self, flags: &str, tally: &mut Tally) -> Option<String> {
        let before = self.library.read(STATE);
        let transcript = step::step(&self.tofu, flags);
        if deferral::is_unknown(&transcript) || deferral::applies_to(&self.library, flags) {
            return self.check_deferral(flags, &transcript, tally).err();
        }

        let transcripts = [transcript, step::step(&self.library, flags)];
        let has_wrong_key = |text: &String| WRONG_KEY.iter().any(|error| text.contains(error));
        tally.reworded += usize::from(transcripts.iter().any(has_wrong_key));
        let hides_operations = has_wrong_key(&transcripts[1]);
        let [transcript, own_transcript] = transcripts
            .map(|text| WRONG_KEY.iter().fold(text, |text, error| text.replace(error, FAILURE)));
        let mut after = self.library.read(STATE);

        if transcript.contains("exit 1 Cycle") {
            tally.cycles += 1;
            self.set_both_states(&after);
            let is_error = |line: &&str| line.starts_with("exit ") && *line != FAILURE;
            return own_transcript.lines().find(is_error).map(str::to_owned);
        }
        let signs = ["replace_by_triggers", "Instance cannot be destroyed"];
        let has_more =
            |sign: &&str| own_transcript.matches(sign).count() > transcript.matches(sign).count();
        if signs.iter().any(has_more) && self.creates_a_trigger(&transcript) {
            tally.created_triggers += 1;
            self.set_both_states(&after);
            return None;
        }
        tally.compared_steps += 1;
        tally.failed_applies += usize::from(transcript.contains(FAILURE));
        tally.double_deletions += usize::from(deletes_an_address_twice(&transcript));

        let module = self.library.read("m/main.tf");
        let trimmed =
            overlooked::without_keyed_dependencies(&after, &self.tofu.read(STATE), &module);
        let trimmed = trimmed.filter(|_| self.is_uneven);
        if let Some(trimmed) = &trimmed {
            tally.further_dependencies += 1;
            after.clone_from(trimmed);
        }

        let mut expected = snapshot::lines(&self.tofu.read(STATE), &self.tofu.earlier_state());
        expected.extend(snapshot::fates(&self.tofu.read(STATE), &self.tofu.earlier_state()));
        expected.extend(transcript.lines().map(str::to_owned));
        let mut actual = snapshot::lines(&after, &before);
        actual.extend(snapshot::fates(&after, &before));
        actual.extend(own_transcript.lines().map(str::to_owned));
        if trimmed.is_some() {
            // These lines have the untrimmed dependencies. The `object` lines hold all their facts.
            expected.retain(|line| !line.starts_with("state "));
            actual.retain(|line| !line.starts_with("state "));
        }
        let mut missing = only_in(&expected, &actual);
        let mut extra = only_in(&actual, &expected);
        if hides_operations {
            missing.retain(|line| !line.starts_with("order "));
        }

        let mut is_apart = trimmed.is_some();
        if extra.iter().any(|line| line.starts_with("order ")) {
            let waits = overlooked::explained_waits(&self.tofu, &self.library.plan_json(), &before);
            tally.longer_waits += 1;
            extra.retain(|line| !waits.contains(*line));

            let is_state = |line: &&str| {
                ["object ", "output ", "state ", "value "].iter().any(|it| line.starts_with(it))
            };
            if transcript.contains(FAILURE) && missing.iter().chain(&extra).any(is_state) {
                tally.held_back += 1;
                missing.retain(|line| !is_state(line) && !line.starts_with("created "));
                extra.retain(|line| !is_state(line) && !line.starts_with("kept "));
                is_apart = true;
            }
        }
        if is_apart {
            self.set_both_states(&self.library.read(STATE));
        }
        if missing.is_empty() && extra.is_empty() {
            return None;
        }

        let is_output = |line: &&str| line.starts_with("output ") || line.starts_with("value ");
        let is_refused = transcript == "exit 1 Invalid index\n";
        if flags == " -refresh-only"
            && (is_refused || missing.iter().chain(&extra).all(is_output))
            && !own_transcript.contains("exit 1")
            && snapshot::fates(&after, &before) == snapshot::fates(&before, &before)
            && self.lacks_instances()
        {
            tally.incomplete_refreshes += 1;
            self.set_both_states(&self.library.read(STATE));
            return None;
        }

        let mut report: Vec<String> = missing.iter().map(|line| format!("-|{line}")).collect();
        report.extend(extra.iter().map(|line| format!("+|{line}")));
        report.push("--- before".into());
        report.extend(step::state_lines(&serde_json::from_str(&before).unwrap_or_default()));
        report.push(format!("--- OpenTofu\n{transcript}"));
        Some(step::shorten(&report.join("\n")))
    }

    /// Tells whether the configuration may have instances that the state has not.
    fn lacks_instances(&self) -> bool {
        if self.library.plan("").is_err() {
            return true;
        }
        let plan = self.library.plan_json();
        let is_creation = |change: &Json| elements(&change["change"]["actions"]) == ["create"];
        !elements(&plan["deferred_resources"]).is_empty()
            || elements(&plan["resource_changes"]).iter().any(is_creation)
    }

    /// Checks a step in which either engine has met an unknown number of instances.
    fn check_deferral(
        &self,
        flags: &str,
        transcript: &str,
        tally: &mut Tally,
    ) -> Result<(), String> {
        if !transcript.starts_with("exit 1") {
            return Err(format!("only OpenTofu knows the instances\n{transcript}"));
        }
        let state = deferral::check(&self.library, &self.tofu, flags, &mut tally.unknown)?;
        self.set_both_states(&state);
        Ok(())
    }

    fn configure(&self, round: &Round, command: &str) {
        for (name, text) in &round.files {
            for path in [self.tofu.path(name), self.library.path(name)] {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text.replace(FAILING_COMMAND, command)).unwrap();
            }
        }
    }

    fn set_states(&self, tofu: &str, library: &str) {
        fs::write(self.tofu.path(STATE), tofu).unwrap();
        fs::write(self.library.path(STATE), library).unwrap();
    }

    fn set_both_states(&self, state: &str) {
        self.set_states(state, state);
    }

    /// Gives both engines the state that a run left, and tells whether it was killed.
    fn go_on_from(&self, run: &Run) -> bool {
        self.set_both_states(&run.state);
        run.code == -1
    }

    /// Applies with the binary, and checks that each creation that it reported has survived.
    fn kill_isopod(&self) -> Run {
        let infra = |arguments: &str| {
            let mut command = Command::new(isopod());
            command.arg("infra").args(arguments.split(' ')).stdin(Stdio::null());
            command.current_dir(self.library.path(".")).env("HOME", self.library.path("."));
            Limited::HANG.output(command.env_remove("TF_CLI_CONFIG_FILE")).unwrap()
        };
        let run = || {
            let output = infra("apply -auto-approve -json");
            // A plan saves the journal to the state, as the manual advises before going back to OpenTofu.
            infra("plan");
            fs::remove_file(self.library.path(".terraform.tfstate.journal")).ok();

            let state = self.library.read(STATE);
            for line in String::from_utf8_lossy(&output.stdout).lines() {
                let message: Json = serde_json::from_str(line).unwrap_or_default();
                if message["type"] == "apply_complete" && message["hook"]["action"] == "create" {
                    let id = message["hook"]["id_value"].as_str().unwrap();
                    assert!(state.contains(id), "the kill lost {line}");
                }
            }
            Run { code: output.status.code().unwrap_or(-1), state, ..Run::default() }
        };
        let input = self.tofu.input("isopod");
        self.tofu.recording.find_or_run(input, self.library.read(STATE), run).run
    }
}

fn deletes_an_address_twice(transcript: &str) -> bool {
    let mut deleted = HashSet::new();
    let changes = transcript.lines().filter_map(|line| line.strip_prefix("plan ")?.split_once(' '));
    changes
        .filter(|(_, rest)| rest.split([' ', '+']).any(|word| word == "delete"))
        .any(|(address, _)| !deleted.insert(address))
}

/// Returns the lines that `lines` has more often than `others`.
fn only_in<'a>(lines: &'a [String], others: &[String]) -> Vec<&'a str> {
    let count = |lines: &[String], line: &str| lines.iter().filter(|each| *each == line).count();
    lines.iter().map(String::as_str).filter(|it| count(lines, it) > count(others, it)).collect()
}
