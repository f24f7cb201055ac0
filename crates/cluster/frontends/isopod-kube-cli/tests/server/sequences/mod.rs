//! Sends the same random sequences of requests to isopod and to kube-apiserver. After each step it
//! compares the answers, the objects, and the requests that the webhooks received.
//!
//! `SEQUENCES=FIRST..END` selects other seeds than the usual ones.

mod compare;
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

    use anyhow::{Context, Result, ensure};
    use isopod_base::lock;
    use isopod_testkit::{peer, skip};

    use super::compare::differences;
    use super::generator::{Sequence, Subjects};
    use super::known;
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
        theirs.install(&subjects)?;

        let seeds = seeds()?;
        let pending = Mutex::new(seeds.clone());
        let failures = Mutex::new(Vec::new());
        let diverged = Mutex::new(BTreeMap::<_, usize>::new());
        let next = || lock(&pending).next();
        std::thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| {
                    while let Some(seed) = next() {
                        match run(&subjects.sequence(seed), &ours, &theirs) {
                            Ok(None) => {}
                            Ok(Some(reason)) => *lock(&diverged).entry(reason).or_default() += 1,
                            Err(error) => lock(&failures).push(format!("seed {seed}: {error:#}")),
                        }
                    }
                });
            }
        });

        for (reason, count) in lock(&diverged).iter() {
            writeln!(std::io::stderr(), "{count} sequences ended early: {reason}")?;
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

    /// Runs a sequence up to its first difference, which the error describes. Returns the known
    /// difference, if any, after which the objects could no longer be compared.
    fn run(sequence: &Sequence, ours: &Server, theirs: &Server) -> Result<Option<&'static str>> {
        let mut ours = Session::new(ours, sequence);
        let mut theirs = Session::new(theirs, sequence);
        let mut history = String::new();

        for step in &sequence.steps {
            let mut found = ours.run(step)?;
            let mut expected = theirs.run(step)?;
            history += &format!("\n  {} {step}", expected["code"]);

            let reason = known::divergence(step, &found, &expected);
            known::excuse(step, &mut found, &mut expected);
            let differences = differences(&found, &expected);
            if !differences.is_empty() {
                ensure!(reason.is_some(), "{history}\n    {}", differences.join("\n    "));
                return Ok(reason);
            }
        }
        Ok(None)
    }
}
