//! `isopod explain` for containers and compose services.

use std::ffi::OsString;
use std::io::Write;

use anyhow::{Context, Result};
use isopod_command::output::{print_json, sanitize, stdout};
use isopod_command::{Dialect, Operands, Parsed, Syntax};
use isopod_engine_diagnosis::{Finding, Subject, explain};
use serde_json::Value;

use crate::{Action, FLAGS, block_on, engine, missing, wants_json};

pub(crate) static COMMAND: Action = Action {
    names: &["explain"],
    usage: "[OPTIONS] [NAME...]\ncontainer/NAME...\ncompose/PROJECT[/SERVICE]...",
    summary: "Say why a container or a compose service is unhealthy",
    details: "NAME is a container, a compose service or a project. Without one, all containers are \
        examined. The exit code is 0 whether or not a problem is found.",
    examples: &[("explain web", "Find out why a container or service does not stay up")],
    flags: &[FLAGS],
    operands: Operands::AtLeast(0),
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

/// Returns whether the words after `explain` mean containers, and not Kubernetes objects.
pub fn names_containers(words: &[OsString]) -> bool {
    let parsed =
        isopod_command::parse(Syntax::new(Dialect::Pflag), &[FLAGS], &crate::words(words), true);
    let is_help = |word: &OsString| word == "--help" || word == "-h";
    let Some(flags) = parsed.ok().filter(|_| !words.iter().any(is_help)) else { return false };
    match flags.operands.first().map(|first| Subject::parse(first)) {
        Some(Subject::Name(name)) if name.contains('/') => false,
        // A bare word may also be a Kubernetes kind, as in `explain pods`.
        Some(subject @ Subject::Name(_))
            if !flags.given("host") && crate::parts::has_kubeconfig() =>
        {
            let list =
                async { Ok(engine::connect(&flags)?.get::<Vec<Value>>(engine::CONTAINERS).await?) };
            block_on(list).is_ok_and(|all| {
                !subject.select(&all).is_empty() || missing::find(&subject, &all).is_some()
            })
        }
        _ => true,
    }
}

async fn run(flags: &Parsed) -> Result<()> {
    let (is_json, client) = (wants_json(flags)?, engine::connect(flags)?);
    let mut subjects =
        Vec::from_iter(flags.operands.iter().map(|it| (it.as_str(), Subject::parse(it))));
    if subjects.is_empty() {
        subjects.push(("containers", Subject::All));
    }
    let mut all = Vec::new();
    for (name, subject) in subjects {
        let mut findings = explain(&client, &subject).await?;
        if findings.is_none()
            && let Some((project, service)) =
                missing::find(&subject, &client.get::<Vec<Value>>(engine::CONTAINERS).await?)
        {
            findings = Some(missing::explain(&client, &project, service).await?);
        }
        let findings =
            findings.with_context(|| format!("no container, service or project matches {name}"))?;
        if is_json {
            all.extend(findings);
        } else if findings.is_empty() {
            writeln!(stdout(), "{name}: no problem found")?;
        } else {
            findings.iter().try_for_each(print)?;
        }
    }
    if is_json {
        print_json(&all)?;
    }
    Ok(())
}

fn print(Finding { object, problem, advice, log }: &Finding) -> std::io::Result<()> {
    writeln!(stdout(), "{object}: {}\n  {}", sanitize(problem), sanitize(advice))?;
    if !log.is_empty() {
        writeln!(stdout(), "  Its log ends with:")?;
    }
    log.iter().try_for_each(|line| writeln!(stdout(), "    {}", sanitize(line)))
}
