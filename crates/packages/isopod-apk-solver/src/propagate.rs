//! Constraint propagation: the consequences that hold whichever providers are chosen later.

use std::cmp::Reverse;

use crate::graph::{Edge, NameIndex, NodeIndex, Offer};
use crate::state::{InstallIf, State, Urgency};

impl<'a> State<'_, 'a> {
    /// Imposes a dependency of `owner`, or a constraint of the world.
    pub(crate) fn impose(&mut self, owner: Option<NodeIndex>, edge: &Edge<'a>) {
        if self.is_ignored(edge) {
            return;
        }
        if !edge.dependency.conflict {
            self.require(edge.name);
        }

        let graph = self.graph;
        for &offer in &graph.names[edge.name].offers {
            if !graph.accepts(owner, edge, Some(offer)) {
                self.candidates[offer.node].violations += 1;
                self.exclude(offer.node);
            } else if let Some(owner) = owner {
                self.inherit(offer.node, owner);
            } else {
                self.inherit_from_world(offer.node, edge.dependency.tag);
            }
        }
    }

    /// Removes a package from consideration.
    pub(crate) fn exclude(&mut self, node: NodeIndex) {
        if !std::mem::replace(&mut self.candidates[node].viable, false) {
            return;
        }

        let graph = self.graph;
        for &(name, _) in &graph.nodes[node].provides {
            self.mark_dirty(name);
            self.recheck_dependents(name);
            self.recheck_install_if_users(name);
        }
    }

    /// Narrows all names whose circumstances changed, until none does.
    pub(crate) fn propagate(&mut self) {
        while let Some(name) = self.dirty.pop_front() {
            self.choices[name].is_dirty = false;
            if !self.choices[name].decided {
                self.narrow(name);
            }
        }
    }

    /// Schedules a new check of the dependencies of the packages that depend on `name`.
    pub(crate) fn recheck_dependents(&mut self, name: NameIndex) {
        let graph = self.graph;
        for &dependent in &graph.names[name].dependents {
            self.choices[dependent].recheck_depends = true;
            self.mark_dirty(dependent);
        }
    }

    /// Schedules a new check of the `install_if` conditions that mention `name`.
    pub(crate) fn recheck_install_if_users(&mut self, name: NameIndex) {
        let graph = self.graph;
        for &user in &graph.names[name].install_if_users {
            self.choices[user].recheck_install_if = true;
            self.mark_dirty(user);
        }
    }

    /// Queues a name for [`Self::propagate`], unless it is decided, queued already or of no
    /// interest.
    fn mark_dirty(&mut self, name: NameIndex) {
        let choice = &mut self.choices[name];
        let matters = choice.requirers > 0 || choice.recheck_install_if;
        if matters && !choice.decided && !std::mem::replace(&mut choice.is_dirty, true) {
            self.dirty.push_back(name);
        }
    }

    /// Counts one more reason to install a provider of `name`.
    fn require(&mut self, name: NameIndex) {
        self.choices[name].requirers += 1;
        if self.choices[name].requirers == 1 {
            self.enqueue(name);
            self.recheck_install_if_users(name);
            self.mark_dirty(name);
        }
    }

    /// Passes a package's inherited flags and allowed repositories on to a package that it pulls
    /// in.
    fn inherit(&mut self, node: NodeIndex, from: NodeIndex) {
        let flags = self.candidates[from].inherited_flags;
        let allowed = self.candidates[from].allowed;
        self.grant(node, flags, allowed);
    }

    /// Gives a package that the world names the request's flags, and the repositories of its tag.
    fn inherit_from_world(&mut self, node: NodeIndex, tag: &str) {
        let preferred = self.tagged(tag);
        self.candidates[node].is_preferred = self.repositories(node) & preferred != 0;
        self.grant(node, self.request.flags, preferred);
    }

    /// Adds flags and a mask of allowed repositories to a candidate.
    fn grant(&mut self, node: NodeIndex, flags: crate::Flags, allowed: u64) {
        let is_allowed = self.candidates[node].is_allowed || self.repositories(node) & allowed != 0;
        let candidate = &mut self.candidates[node];
        candidate.flags |= flags;
        candidate.inherited_flags |= flags;
        candidate.allowed |= allowed;
        candidate.is_allowed = is_allowed;
    }

    /// Puts a name into the queue of decisions, moves it there, or takes it out.
    fn enqueue(&mut self, name: NameIndex) {
        let choice = &mut self.choices[name];
        if choice.decided || matches!(choice.urgency, Some(Urgency::Forced(_))) {
            return;
        }

        let rank = self.graph.names[name].rank;
        let is_required = choice.requirers > 0;
        // A required name with a single possible provider needs no search.
        let urgency = if is_required
            && choice.dependents_decided
            && choice.has_automatic
            && !choice.has_alternatives
        {
            self.forced_count += 1;
            Some(Urgency::Forced(Reverse(self.forced_count)))
        } else if !is_required && !choice.has_triggered && !choice.awaited {
            None
        } else if choice.has_automatic {
            Some(Urgency::Open(rank))
        } else {
            Some(Urgency::Waiting(rank))
        };

        if let Some(old) = std::mem::replace(&mut choice.urgency, urgency) {
            self.undecided.remove(&(old, name));
        }
        self.undecided.extend(urgency.map(|urgency| (urgency, name)));
    }

    /// Drops the providers of a name that have become impossible, and imposes what the remaining
    /// ones have in common.
    fn narrow(&mut self, name: NameIndex) {
        let graph = self.graph;
        let offers = &graph.names[name].offers;
        let recheck_depends = std::mem::take(&mut self.choices[name].recheck_depends);
        let recheck_install_if = std::mem::take(&mut self.choices[name].recheck_install_if);

        // Exclude the providers with a dependency that can no longer be met.
        let mut remaining = Vec::new();
        for &offer in offers {
            let possible = |edge| self.is_possible(offer.node, edge);
            if recheck_depends
                && self.candidates[offer.node].viable
                && !graph.nodes[offer.node].depends.iter().all(possible)
            {
                self.exclude(offer.node);
            }
            if self.candidates[offer.node].viable {
                if recheck_install_if {
                    self.evaluate_install_if(offer.node);
                }
                remaining.push(offer);
            }
        }

        let has_triggered = remaining
            .iter()
            .any(|offer| self.candidates[offer.node].install_if == InstallIf::Triggered);
        if self.choices[name].requirers == 0 {
            remaining.clear();
        }

        let has_automatic =
            has_triggered || remaining.iter().any(|&offer| self.is_automatic(offer));
        let choice = &mut self.choices[name];
        choice.has_triggered = has_triggered;
        choice.has_automatic = has_automatic;
        choice.has_alternatives = remaining.len() > 1
            || remaining.iter().any(|offer| !self.candidates[offer.node].is_allowed);
        self.enqueue(name);

        if !remaining.is_empty() {
            for offer in offers {
                self.candidates[offer.node].contended =
                    remaining.iter().any(|other| other.node == offer.node);
            }
            self.impose_common(name, &remaining);
        }

        self.choices[name].dependents_decided =
            graph.names[name].dependents.iter().all(|&dependent| self.choices[dependent].decided);
    }

    /// Returns whether a dependency of `owner` can still be satisfied.
    fn is_possible(&self, owner: NodeIndex, edge: &Edge<'a>) -> bool {
        let choice = &self.choices[edge.name];
        if self.is_ignored(edge) {
            return true;
        }
        if choice.decided {
            return self.satisfies(Some(owner), edge);
        }

        (choice.requirers == 0 && edge.dependency.conflict)
            || self.graph.names[edge.name].offers.iter().any(|&offer| {
                self.candidates[offer.node].viable
                    && self.graph.accepts(Some(owner), edge, Some(offer))
            })
    }

    /// Updates the state of a package's `install_if`, which triggers once all its conditions are
    /// decided and hold.
    fn evaluate_install_if(&mut self, node: NodeIndex) {
        let conditions = &self.graph.nodes[node].install_if;
        if self.candidates[node].install_if == InstallIf::Undecided {
            let is_unmet = |edge: &&Edge<'a>| {
                !self.choices[edge.name].decided || !self.satisfies(Some(node), edge)
            };
            match conditions.iter().find(is_unmet) {
                None => self.candidates[node].install_if = InstallIf::Triggered,
                Some(edge) if self.choices[edge.name].decided => {
                    self.candidates[node].install_if = InstallIf::Failed
                }
                // A `!name` condition holds only once that name is decided, even if nothing
                // requires it.
                Some(edge) if edge.dependency.conflict => {
                    self.choices[edge.name].awaited = true;
                    self.enqueue(edge.name);
                }
                Some(_) => {}
            }
        }

        // A triggered package inherits from the packages that triggered it.
        if self.candidates[node].install_if == InstallIf::Triggered {
            for edge in conditions {
                if let Some(cause) = self.choices[edge.name].offer {
                    self.inherit(node, cause.node);
                }
            }
        }
    }

    /// Imposes what holds whichever of the `remaining` providers of `name` is chosen.
    fn impose_common(&mut self, name: NameIndex, remaining: &[Offer<'a>]) {
        let graph = self.graph;
        let first = &graph.nodes[remaining[0].node];
        let others = || remaining[1..].iter().map(|offer| &graph.nodes[offer.node]);

        // A single provider's dependencies apply in full. Of several, only the names that all
        // require.
        for edge in &first.depends {
            if remaining.len() == 1 {
                self.impose(Some(remaining[0].node), edge);
            } else if !edge.dependency.conflict
                && self.choices[edge.name].requirers == 0
                && others().all(|other| other.requires().any(|theirs| theirs.name == edge.name))
            {
                self.require(edge.name);
                for offer in &graph.names[edge.name].offers {
                    self.inherit(offer.node, remaining[0].node);
                }
            }
        }

        // A name that every remaining provider would own cannot go to a package that does not
        // provide `name`.
        for &(owned, version) in &first.provides {
            let owns = |provides: &[(NameIndex, &str)]| {
                provides.iter().any(|&(other, version)| other == owned && !version.is_empty())
            };
            if owned == name
                || self.request.ignore_conflicts
                || version.is_empty()
                || !others().all(|other| owns(&other.provides))
            {
                continue;
            }
            for rival in &graph.names[owned].offers {
                if graph.nodes[rival.node].provides.iter().all(|&(provided, _)| provided != name) {
                    self.exclude(rival.node);
                }
            }
        }
    }
}
