//! The coming and going of schedulers and operators, which concerns offers and tasks alike.

use crate::allocator::{Allocator, Demand};
use crate::context::Context;
use crate::error::{Checked, require};
use crate::frameworks::{Admission, REMOVED};
use crate::maintenance::InverseOffers;
use crate::messages::{Id, OperatorEvent, SchedulerEvent, Subscription};
use crate::outbox::Subscriber;
use crate::state::State;
use crate::supervisor::Supervisor;
use crate::views::{Identity, View};
use crate::{HEARTBEAT_SECONDS, Refusal, Reply, User};

pub(crate) struct Subscriptions<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) state: &'a mut State,
    pub(crate) allocator: &'a mut Allocator,
    pub(crate) inverse_offers: &'a mut InverseOffers,
    pub(crate) context: &'a mut Context,
}

impl Subscriptions<'_> {
    /// Takes a scheduler's SUBSCRIBE. `named` is the `framework_id` beside its body.
    pub(crate) fn subscribe(
        &mut self,
        user: &User,
        named: Option<&Id>,
        body: Subscription,
    ) -> Result<Reply, Refusal> {
        let is_same = named.is_none_or(|id| *id == body.framework_info.id);
        require(is_same, "framework_id", "it differs from subscribe.framework_info.id")?;
        let demand = Demand::parse(&body).map_err(|error| error.within("subscribe"))?;

        let admission = self.state.frameworks.subscribe(user, body.framework_info, self.context)?;
        let (id, stream, is_new) = match admission {
            Admission::Subscribed { id, stream, is_new } => (id, stream, is_new),
            Admission::TurnedAway { stream } => return Ok(Reply::Stream(stream)),
        };
        span(&id)
            .in_scope(|| tracing::info!(user = %user.name, is_new, "a scheduler has subscribed"));
        self.allocator.subscribe(&id, demand, self.context);
        self.inverse_offers.forget_framework(&id);

        let subscribed = SchedulerEvent::Subscribed {
            framework_id: Id::new(&id),
            heartbeat_interval_seconds: HEARTBEAT_SECONDS as f64,
            master_info: self.identity.master_info(),
        };
        self.context.outbox.tell_scheduler(&id, &subscribed);
        self.state.tasks.resend_all(&id, self.context);
        self.announce(&id, is_new);
        Ok(Reply::Stream(stream))
    }

    pub(crate) fn update(&mut self, id: &str, body: Subscription) -> Checked<()> {
        self.state.frameworks.check_identity(id, &body.framework_info)?;
        let demand = Demand::parse(&body).map_err(|error| error.within("update_framework"))?;

        self.state.frameworks.update(id, body.framework_info)?;
        self.allocator.update(id, demand, self.context);
        self.announce(id, false);
        Ok(())
    }

    /// Takes back the offers of a framework whose stream has ended. Its tasks run on for now.
    pub(crate) fn disconnect(&mut self, id: &str) {
        span(id).in_scope(|| tracing::info!("the scheduler has disconnected"));
        self.state.frameworks.disconnect(id, self.context.now);
        self.allocator.disconnect(id, self.context);
        self.inverse_offers.forget_framework(id);
        self.announce(id, false);
    }

    /// Removes the frameworks whose failover timeout has passed.
    pub(crate) fn expire(&mut self) {
        for id in self.state.frameworks.expired(self.context.now) {
            span(&id).in_scope(|| self.remove(&id, "its failover timeout has passed"));
        }
    }

    pub(crate) fn remove_for_operator(&mut self, id: &str) -> Result<(), Refusal> {
        if !self.state.frameworks.is_registered(id) {
            let problem = format!("teardown.framework_id: there is no framework {id:?}");
            return Err(Refusal::Invalid(problem));
        }
        self.context.outbox.tell_scheduler(id, &REMOVED);
        span(id).in_scope(|| self.remove(id, "an operator has torn it down"));
        Ok(())
    }

    /// Removes a framework and kills its tasks. Its reservations and volumes stay.
    pub(crate) fn remove(&mut self, id: &str, cause: &str) {
        tracing::info!("the framework is removed, since {cause}");
        self.state.frameworks.remove(id, self.context);
        self.allocator.remove(id, self.context);
        self.inverse_offers.forget_framework(id);
        Supervisor::new(self.state, self.context).stop_framework(id);

        let framework_info = &self.state.frameworks[id].info;
        self.context.outbox.tell_operators(|| OperatorEvent::FrameworkRemoved { framework_info });
        self.state.frameworks.forget_old(&self.state.workloads);
    }

    /// Opens an operator's stream, which begins with the whole state.
    pub(crate) fn subscribe_operator(&mut self) -> Reply {
        let stream = self.context.ids.uuid();
        let view = View::new(
            self.identity,
            self.state,
            self.allocator,
            self.inverse_offers,
            self.context.now,
        );
        let subscribed = OperatorEvent::Subscribed {
            get_state: view.state_message(),
            heartbeat_interval_seconds: HEARTBEAT_SECONDS as f64,
        };
        self.context.outbox.open(&stream, Subscriber::Operator);
        self.context.outbox.tell_operator(&stream, &subscribed);
        Reply::Stream(stream)
    }

    /// Tells the operators of a framework's new state.
    fn announce(&mut self, id: &str, is_new: bool) {
        let view = View::new(
            self.identity,
            self.state,
            self.allocator,
            self.inverse_offers,
            self.context.now,
        );
        self.context.outbox.tell_operators(|| match view.framework(id) {
            framework if is_new => OperatorEvent::FrameworkAdded { framework },
            framework => OperatorEvent::FrameworkUpdated { framework },
        });
    }
}

/// Returns the span of work on a framework.
pub(crate) fn span(id: &str) -> tracing::Span {
    tracing::info_span!("framework", %id)
}
