//! Keeps what a worker holds: renews it in time, notices what is somebody else's now, and gives the rest back at the end.

use std::{sync::Arc, time::Duration};

use kailash_core::{Result, exec::Priority};
use redis::Value;
use tokio::time::MissedTickBehavior;

use super::{
    Shared,
    desk::{Desk, Spot},
    take_over::spots,
};
use crate::distributed::broker::{FORGET, GIVE_BACK, GROUP, RENEW, refusal, streams};

/// How long to wait for calls that are given up before the next look, in ms.
const WAIT: u64 = 5000;
/// How long until a broker that cannot be reached is tried again.
const AGAIN: Duration = Duration::from_millis(200);
/// How many leases a worker is not heard of that holds nothing until it is forgotten.
pub(super) const GONE: u32 = 5;

/// Renews the hold on tasks three times in a lease.
pub(super) async fn renew(shared: Arc<Shared>) {
    let mut turns = tokio::time::interval(shared.settings.lease / 3);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        turns.tick().await;
        for desk in 0..shared.desks.len() {
            if let Err(error) = shared.renew_at(desk).await {
                tracing::warn!(%error, "the hold on tasks was not renewed");
            }
        }
    }
}

/// Hears of calls that nobody waits for any more.
pub(super) async fn hear_given_up(shared: Arc<Shared>) {
    let mut connection = shared.broker.apart();
    let mut last = "$".to_owned();
    loop {
        let mut read = redis::pipe();
        read.cmd("XREAD").arg("BLOCK").arg(WAIT).arg("STREAMS").arg(shared.broker.given_up()).arg(&last);
        match connection.read(&read).await {
            Ok(told) => {
                for entry in streams(told).into_iter().flat_map(|(_, entries)| entries) {
                    let call = String::from_utf8_lossy(&entry.body);
                    shared.desks.iter().for_each(|desk| desk.cancel(&call));
                    last = entry.id;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "calls that are given up cannot be heard of");
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

impl Shared {
    async fn renew_at(&self, at: usize) -> Result<()> {
        let desk = &self.desks[at];
        // Behind tasks that take long others would wait in vain.
        self.give_back(desk, self.settings.lease / 3).await?;
        let held = Priority::ALL.map(|priority| (priority, desk.held(priority)));
        let held: Vec<_> = held.into_iter().filter(|(_, held)| !held.is_empty()).collect();
        if held.is_empty() {
            return Ok(());
        }
        let mut renew = redis::pipe();
        for (priority, held) in &held {
            let stream = &desk.streams[*priority as usize];
            renew.cmd("EVAL").arg(RENEW).arg(1).arg(stream).arg(GROUP).arg(&self.name).arg(held);
        }
        for ((priority, held), told) in held.iter().zip(self.broker.ask(&renew).await?) {
            if let Some(refused) = refusal(&told) {
                return Err(refused);
            }
            let Value::Array(told) = told else { continue };
            let lost = held.iter().zip(told).filter(|(_, held)| *held == Value::Int(0));
            self.lose(at, *priority, lost.map(|(entry, _)| entry.as_str()));
        }
        Ok(())
    }

    /// Lets tasks go that are not this worker's any more: others have taken them over, unless nobody waits for them.
    pub(super) fn lose<'e>(&self, desk: usize, priority: Priority, lost: impl IntoIterator<Item = &'e str>) {
        let late = self.desks[desk].let_go(priority, lost);
        if late > 0 {
            self.counts[desk].late(late);
            tracing::warn!(late, "others have taken tasks over: their answers come too late");
        }
    }

    /// Gives back what has waited for `time` and did not begin: others may take it at once.
    async fn give_back(&self, desk: &Desk, time: Duration) -> Result<()> {
        let waiting = desk.give_back(time);
        if waiting.is_empty() {
            return Ok(());
        }
        self.give_to_others(desk, &waiting).await
    }

    /// Lets others take over at once what this worker holds and has not begun.
    pub(super) async fn give_to_others(&self, desk: &Desk, spots: &[Spot]) -> Result<()> {
        let lease = u64::try_from(self.settings.lease.as_millis()).unwrap_or(u64::MAX);
        let mut give = redis::pipe();
        for priority in Priority::ALL {
            let entries = spots.iter().filter(|spot| spot.priority == priority).map(|spot| &*spot.entry);
            let (entries, stream) = (entries.collect::<Vec<_>>(), &desk.streams[priority as usize]);
            if !entries.is_empty() {
                give.cmd("EVAL").arg(GIVE_BACK).arg(1).arg(stream).arg(GROUP).arg(&self.name).arg(lease);
                give.arg(entries);
            }
        }
        self.broker.ask(&give).await?.iter().find_map(refusal).map_or(Ok(()), Err)
    }

    /// Waits for what is under way, and gives back what did not begin.
    pub(super) async fn drain(&self) {
        for desk in &self.desks {
            if let Err(error) = self.give_rest_back(desk).await {
                tracing::warn!(%error, "tasks that did not begin are taken over when their lease has ended");
            }
        }
        let ending = async {
            for desk in &self.desks {
                desk.empty().await;
            }
        };
        if tokio::time::timeout(self.settings.patience, ending).await.is_err() {
            tracing::warn!("tasks are left that did not end in time: others take them over");
        }
    }

    /// Gives back whatever is this worker's and did not begin. Some of it may never have arrived here, because nobody waited
    /// for the answer of the broker any more.
    async fn give_rest_back(&self, desk: &Desk) -> Result<()> {
        desk.give_back(Duration::ZERO);
        let mut pending = redis::pipe();
        for stream in &desk.streams {
            pending.cmd("XPENDING").arg(stream).arg(GROUP).arg("-").arg("+").arg(u32::MAX).arg(&self.name);
        }
        let told = self.broker.ask(&pending).await?;
        let begun = Priority::ALL.map(|priority| desk.held(priority));
        let mine = Priority::ALL.into_iter().zip(told).flat_map(|(priority, told)| spots(priority, told));
        let rest =
            mine.map(|(spot, _)| spot).filter(|spot| !begun[spot.priority as usize].contains(&spot.entry));
        self.give_to_others(desk, &rest.collect::<Vec<_>>()).await
    }

    /// Lets the broker forget workers that hold nothing: the one that is `leaving`, and those that are long gone.
    pub(super) async fn forget(&self, leaving: &str) {
        let gone = u64::try_from((self.settings.lease * GONE).as_millis()).unwrap_or(u64::MAX);
        let mut commands = redis::pipe();
        for stream in self.desks.iter().flat_map(|desk| &desk.streams) {
            commands.cmd("EVAL").arg(FORGET).arg(1).arg(stream).arg(GROUP).arg(leaving).arg(gone);
        }
        if let Err(error) = self.broker.ask(&commands).await {
            tracing::debug!(%error, "workers that are gone are forgotten later");
        }
    }
}
