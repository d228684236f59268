//! A graceful leave has three steps. The member gossips Serf's leave intent, then memberlist's dead message about
//! itself, and then keeps responding to probes until those have spread.
use std::{sync::Arc, time::Instant};

use super::{
    Event, Serf, SerfTimer,
    messages::{Leave, SerfKind},
};
use crate::{broadcasts::Ticket, timers::TimerId};

/// The id that is attached to this member's leave messages in the gossip queue, to learn when they have been gossiped.
const LEAVE: Ticket = 1;

/// Step of a leave. Each ends when its message was gossiped, or by its timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leaving {
    No,
    /// Serf's leave intent is being gossiped.
    Announced(TimerId),
    /// Memberlist's dead message is being gossiped.
    Dead(TimerId),
    /// The member keeps responding to probes for a while, so that its leave can propagate through the cluster.
    Propagates,
    Done,
}

impl Serf {
    /// Leaves the pool. [`Event::Left`] follows when the leave is complete.
    pub fn leave(&mut self, now: Instant) {
        if self.leaving != Leaving::No {
            return;
        }
        let state = &mut self.list.delegate;
        state.leaves = true;
        let own = Arc::clone(&state.own);
        let leave = Leave { l_time: state.clock.tick(), node: (&*own).into(), prune: false };
        state.leave_intent(&leave, now);
        let timer = self.timers.set(now + state.config.broadcast_timeout, SerfTimer::LeaveStep);
        self.leaving = Leaving::Announced(timer);
        if self.list.has_others() {
            self.list.delegate.gossip_intent(SerfKind::Leave, &leave, Some(LEAVE));
        } else {
            self.next_leave_step(now);
        }
        self.settle(now);
    }

    /// Advances the leave if the current step's message has been gossiped.
    pub(super) fn check_leave(&mut self, now: Instant) {
        let announced = self.list.delegate.intents.finished().any(|ticket| ticket == LEAVE);
        let dead = self.list.finished().any(|ticket| ticket == LEAVE);
        match self.leaving {
            Leaving::Announced(timer) if announced => {
                self.timers.cancel(timer);
                self.next_leave_step(now);
            }
            Leaving::Dead(timer) if dead => {
                self.timers.cancel(timer);
                self.next_leave_step(now);
            }
            _ => {}
        }
    }

    pub(super) fn next_leave_step(&mut self, now: Instant) {
        let config = &self.list.delegate.config;
        let (broadcast, propagate) = (config.broadcast_timeout, config.leave_propagate_delay);
        self.leaving = match self.leaving {
            Leaving::Announced(_) => {
                self.list.leave(LEAVE, now);
                if self.list.has_others() {
                    Leaving::Dead(self.timers.set(now + broadcast, SerfTimer::LeaveStep))
                } else {
                    self.timers.set(now, SerfTimer::LeaveStep);
                    Leaving::Propagates
                }
            }
            Leaving::Dead(_) => {
                self.timers.set(now + propagate, SerfTimer::LeaveStep);
                Leaving::Propagates
            }
            Leaving::Propagates => {
                self.list.delegate.events.push_back(Event::Left);
                Leaving::Done
            }
            Leaving::No | Leaving::Done => return,
        };
    }
}
