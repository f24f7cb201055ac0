//! Sends the same random sequences of requests to isopod and to kube-apiserver. After each step it
//! compares the answers, the objects, and the requests that the webhooks received.
//!
//! `SEQUENCES=FIRST..END` selects other seeds than the usual ones.

mod compare;
mod divergence;
mod generator;
mod known;
mod server;
mod template;
mod webhooks;

mod peers {
    use std::collections::BTreeMap;
    use std::io::Write;
    use std::ops::Range;
    use std::sync::Mutex;

    use anyhow::{Context, Result, bail, ensure};
    use isopod_base::lock;
    use isopod_testkit::{peer, skip};
    use serde_json::Value;

    use super::compare::differences;
    use super::divergence;
    use super::generator::{Sequence, Subjects};
    use super::known::{self, Substitute};
    use super::server::{Server, Session};

    const USUAL_SEEDS: Range<u64> = 0..300;
    const THREADS: usize = 4;

    #[test]
    fn random_sequences_have_the_same_effects_as_on_kube_apiserver() -> Result<()> {
        let (Some(program), Some(etcd)) = (peer("kube-apiserver"), peer("etcd")) else {
            skip("random sequences", "it needs kube-apiserver and etcd on PATH");
            return Ok(());
        };
        let subjects = Subjects::load()?;
        let ours = Server::isopod()?;
        let theirs = Server::kubernetes(&program, &etcd)?;
        ours.install(&subjects)?;
        theirs.install_repair()?;
        theirs.install(&subjects)?;

        let seeds = seeds()?;
        let pending = Mutex::new(seeds.clone());
        let failures = Mutex::new(Vec::new());
        let met = Mutex::new(BTreeMap::<_, usize>::new());
        let count = |difference| *lock(&met).entry(difference).or_default() += 1;
        let next = || lock(&pending).next();
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    while let Some(seed) = next() {
                        if let Err(error) = run(&subjects.sequence(seed), &ours, &theirs, count) {
                            lock(&failures).push(format!("seed {seed}: {error:#}"));
                        }
                    }
                });
            }
        });

        let repairs = (known::EMPTIED, theirs.webhooks.repairs());
        for (difference, count) in lock(&met).clone().into_iter().chain([repairs]) {
            writeln!(std::io::stderr(), "{count} times: {difference}")?;
        }
        let failures = lock(&failures);
        let summary = format!("{} of {} sequences differ", failures.len(), seeds.count());
        ensure!(failures.is_empty(), "{}\n\n{summary}", failures.join("\n\n"));

        // How often an object is converted depends on caches, so only the form is compared.
        assert_eq!(ours.webhooks.conversion_forms(), theirs.webhooks.conversion_forms());
        Ok(())
    }

    fn seeds() -> Result<Range<u64>> {
        let Ok(range) = std::env::var("SEQUENCES") else { return Ok(USUAL_SEEDS) };
        let (first, end) = range.split_once("..").context("SEQUENCES is not FIRST..END")?;
        Ok(first.parse()?..end.parse()?)
    }

    /// Runs a sequence up to its first difference, which the error describes. `count` is told of
    /// the known differences that replace a step or end the sequence.
    fn run(
        sequence: &Sequence,
        ours: &Server,
        theirs: &Server,
        count: impl Fn(&'static str),
    ) -> Result<()> {
        let mut ours = Session::new(ours, sequence);
        let mut theirs = Session::new(theirs, sequence);
        let mut history = String::new();
        let mut stored = Value::Null;

        for step in &sequence.steps {
            let mut expected = theirs.run(step)?;
            history += &format!("\n  {} {step}", expected["code"]);

            let mut found;
            if let Some(Substitute { reason, equivalent }) = known::substitute(step, &expected) {
                count(reason);
                found = ours.run(&step.dry_run())?;
                expected = theirs.run(&equivalent.dry_run())?;
                history += &format!("\n  {} in its place: {equivalent}", expected["code"]);
                known::excuse_substitute(step, &mut found, &mut expected);
            } else {
                found = ours.run(step)?;
            }

            known::excuse(step, &mut found, &mut expected);
            let differences = differences(&found, &expected);
            if differences.is_empty() {
                stored = expected["object"].take();
                continue;
            }
            match divergence::explain(&history, step, &stored, found, expected) {
                Some(reason) => count(reason),
                None => bail!("{history}\n    {}", differences.join("\n    ")),
            }
            break;
        }
        Ok(())
    }
}
