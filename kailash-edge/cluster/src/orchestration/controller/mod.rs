//! The controller: places parts, chooses standbys, rolls out versions, rebalances and cleans up. It runs on the leader.
//!
//! Each step of a plan edits one [`PlanDraft`], so it sees the choices of the steps before it. The plan is the
//! difference between that draft and the view. The controller never changes the owner of a part that has run: only a
//! host that has the state may do that.

mod admission;
mod draft;
mod rebalance;
mod requests;
mod retention;
mod standbys;
mod successions;
mod verdicts;
mod versions;

use std::time::Duration;

use kailash_core::exec::{Monotonic, Timestamp};

use self::{
    draft::PlanDraft, rebalance::Rebalancer, retention::MigrationRetention, successions::SuccessionTimer,
};
use super::{ClusterView, ViewChange};

pub use admission::place_flow;
pub use requests::{candidates, part_request};
pub use verdicts::explain_leniently;

/// The hysteresis of rebalancing.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ControllerSettings {
    /// Whether parts move to hosts that only score better. A broken hard rule always moves a part.
    pub rebalances: bool,
    /// By how much another host must score better, from 0 to 1.
    pub margin: f64,
    /// For how long it must do so.
    pub hold: Duration,
    /// The minimum time between two moves of a part.
    pub cooldown: Duration,
}

impl Default for ControllerSettings {
    fn default() -> Self {
        Self {
            rebalances: true,
            margin: 0.15,
            hold: Duration::from_secs(30),
            cooldown: Duration::from_secs(300),
        }
    }
}

/// The decisions of the leader. Its memory only delays moves, so a new leader may start with a new controller.
#[derive(Clone, Debug)]
pub struct Controller {
    rebalancer: Rebalancer,
    retention: MigrationRetention,
    successions: SuccessionTimer,
}

impl Controller {
    /// Creates a controller.
    #[must_use]
    pub fn new(settings: ControllerSettings) -> Self {
        Self {
            rebalancer: Rebalancer::new(settings),
            retention: MigrationRetention::default(),
            successions: SuccessionTimer::default(),
        }
    }

    /// Returns the writes that bring `view` closer to what its flows ask for, at most one for each record. Any of them
    /// may fail. Call it after each change of the view, and about once a second.
    pub fn plan(&mut self, view: &ClusterView, now: Monotonic, wall_time: Timestamp) -> Vec<ViewChange> {
        for migration in self.retention.observe(view, now) {
            self.rebalancer.record_move(view, migration, now);
        }
        let mut draft = PlanDraft::new(view);
        admission::admit(&mut draft);
        standbys::maintain(&mut draft);
        versions::roll_out(&mut draft);
        successions::seal_unstarted(&mut draft);
        let ended_successions = self.successions.decide(&draft, now);
        let started = self.rebalancer.next_migration(&draft, now, wall_time);

        let mut changes = draft.into_changes();
        changes.extend(ended_successions);
        changes.extend(view.migrations.iter().filter_map(|(id, stored)| {
            let value = Some(stored.value.after_host_loss(view, wall_time)?);
            Some(ViewChange::Migration { id: id.clone(), expected: Some(stored.revision), value })
        }));
        changes.extend(started.map(|migration| ViewChange::Migration {
            id: migration.id.clone(),
            expected: None,
            value: Some(migration),
        }));
        changes.extend(self.retention.deletions(view, now));
        changes
    }
}
