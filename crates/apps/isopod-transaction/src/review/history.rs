//! Finds the work that runs, and that a release would undo.

use isopod_app::{Application, Commit, Loss, LossClass};

use super::{Present, Proposal};

/// Returns the loss of a release that lacks the commit which runs, or changes that were never committed.
pub(super) fn left_behind(
    application: &Application,
    present: &Present,
    proposal: &Proposal,
) -> Option<Loss> {
    let current = application.current_release()?;
    let running = current.commit.as_ref()?;
    let id = running.id.get(..7).unwrap_or(&running.id);
    let (subject, author) = (&running.subject, &current.author.name);

    let is_elsewhere = |old: &super::Inputs| old.checkout != proposal.inputs.checkout;
    let text = match relation(application, running, proposal)? {
        Relation::Lacks => format!(
            "this checkout lacks the commit {id} \"{subject}\", which {author} has deployed: pull and \
             merge it, or use `isopod rollback`"
        ),
        Relation::Unknown => format!(
            "these files come without their history, and may lack the commit {id} \"{subject}\", which \
             {author} has deployed: use `git push`, or a full clone"
        ),
        Relation::Same
            if running.is_modified && present.inputs.as_ref().is_some_and(is_elsewhere) =>
        {
            format!(
                "{author} has deployed uncommitted changes to {id}: have them committed, and pull"
            )
        }
        Relation::Same => return None,
    };
    Some(Loss::new(LossClass::Older, id, text))
}

/// The relation of a proposal to the commit that runs.
enum Relation {
    Same,
    Lacks,
    /// It may lack a commit that somebody has deployed past the job which sends it.
    Unknown,
}

/// Returns `None` for a descendant, and for whatever passes for one.
fn relation(application: &Application, running: &Commit, proposal: &Proposal) -> Option<Relation> {
    if proposal.commit.as_ref().is_some_and(|commit| commit.id == running.id) {
        return Some(Relation::Same);
    }
    if !proposal.ancestors.is_empty() {
        let has_it = proposal.ancestors.iter().any(|prefix| running.id.starts_with(prefix));
        return (!has_it).then_some(Relation::Lacks);
    }

    // A shallow clone or an archive, as from CI. The order of the releases is all that is known.
    let commits = || application.releases.iter().filter_map(|it| it.commit.as_ref());
    let first_release = |commit: &Commit| commits().position(|it| it.id == commit.id);
    if let Some(own) = first_release(proposal.commit.as_ref()?) {
        return (own < first_release(running)?).then_some(Relation::Lacks);
    }

    // Only a commit that came with its history has a root. CI's first job follows a checkout's release.
    let mut from_ci = commits().filter(|commit| commit.root.is_empty()).peekable();
    let is_past_ci = from_ci.peek().is_some() && from_ci.all(|commit| commit.id != running.id);
    is_past_ci.then_some(Relation::Unknown)
}
