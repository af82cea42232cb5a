//! The source that asks a process for one item after the other.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    exec::RetryDelays,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Progress, Source, StageState},
};
use kailash_nodes_kit::pull::within_pull;
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    Answer, Fault, KeyStates, Request, Work,
    keeper::{ProcessKeeper, hung},
};

const FAILURE_DELAYS: RetryDelays = RetryDelays::from_millis(100, 30_000);
/// The time after which a failure counts as the first again. Items prove nothing: a generator that restarts repeats them.
const RECOVERY_TIME: Duration = Duration::from_secs(60);

pub(super) struct ProcessSource {
    keeper: ProcessKeeper,
    states: KeyStates,
    has_started: bool,
    /// When the next request is due.
    due: Instant,
    requested_at: Instant,
    delays: RetryDelays,
    failed_at: Instant,
}

impl ProcessSource {
    pub(super) fn new(keeper: ProcessKeeper) -> Self {
        let now = Instant::now();
        Self {
            keeper,
            states: KeyStates::default(),
            has_started: false,
            due: now,
            requested_at: now,
            delays: FAILURE_DELAYS,
            failed_at: now,
        }
    }

    /// Sends a request unless one is open, and returns its answer if that comes within this pull.
    async fn exchange(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Option<Answer>, Fault> {
        let limit = self.keeper.node.timeout;
        let may_wait = self.keeper.node.may_wait;
        let has_hung = || Fault::Lost(hung("produce an item", limit));
        let until_reload = self.keeper.until_reload();
        let was_busy = std::mem::replace(&mut self.keeper.is_busy, true);
        let process = self.keeper.process(cx).await.map_err(Fault::Lost)?;
        if !was_busy {
            self.requested_at = Instant::now();
            let keys = [KeyStates::ONLY_KEY.into()];
            let request = Request { work: Work::Pull, items: &[], keys: &keys, states: &self.states };
            timeout(limit, process.send(request, cx)).await.map_err(|_| has_hung())??;
        }

        let until_hung =
            if may_wait { Duration::MAX } else { limit.saturating_sub(self.requested_at.elapsed()) };
        let wait = until_reload.unwrap_or(Duration::MAX).min(until_hung);
        if !matches!(within_pull(out, timeout(wait, process.wait_for_answer())).await, Some(Ok(_))) {
            return if may_wait || self.requested_at.elapsed() < limit { Ok(None) } else { Err(has_hung()) };
        }
        timeout(limit, process.receive()).await.map_err(|_| has_hung())?.map(Some)
    }

    /// Schedules from the last due time, so that the rate does not drift. Missed times cause no burst.
    fn schedule_next(&mut self) {
        if let Some(frame_time) = self.keeper.node.frame_time {
            self.due = (self.due + frame_time).max(Instant::now());
        }
    }

    /// Reports a failure, and delays the next request. The flow would reopen the source without its state in memory.
    async fn fail(&mut self, error: Error, out: &mut dyn Emit) -> Result<()> {
        let now = Instant::now();
        if now - std::mem::replace(&mut self.failed_at, now) > RECOVERY_TIME {
            self.delays = FAILURE_DELAYS;
        }
        self.due = self.due.max(now + self.delays.next_delay());
        out.leave_out(Item::default(), error).await
    }
}

#[async_trait]
impl Source for ProcessSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if !self.has_started {
            self.states.check_format()?;
            self.states.0.join_budget(cx);
            self.keeper.process(cx).await?;
            self.has_started = true;
            self.due = Instant::now();
            // The start of the flow waits for this pull, and must not wait for the first item.
            return Ok(Progress::More);
        }
        self.keeper.reload(cx).await?;
        let now = Instant::now();
        if self.due > now {
            let next_reload = self.keeper.until_reload().map_or(self.due, |wait| now + wait);
            within_pull(out, sleep_until(self.due.min(next_reload))).await;
            return Ok(Progress::More);
        }
        let Some(answer) = self.exchange(cx, out).await.transpose() else { return Ok(Progress::More) };
        self.keeper.is_busy = false;
        self.schedule_next();
        let answer = match answer {
            Ok(answer) => answer,
            Err(Fault::Refused(error)) => return self.fail(error, out).await.map(|()| Progress::More),
            Err(Fault::Lost(error)) => {
                self.keeper.discard();
                return self.fail(error, out).await.map(|()| Progress::More);
            }
        };
        self.states.update(answer.states);
        out.emit(MAIN_PORT, answer.emitted.into_iter().map(|emitted| emitted.into_item(&[])).collect())
            .await?;
        for (_, error) in answer.failed {
            self.fail(error, out).await?;
        }
        Ok(if answer.has_ended { Progress::End } else { Progress::More })
    }

    fn loads_in_first_pull(&self) -> bool {
        !self.has_started
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        self.keeper.stop().await.map(|()| Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.states.0.state)
    }
}
