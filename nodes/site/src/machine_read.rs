//! The body of a node that reads a machine: once in a run, and again and again in a flow.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    ErrorKind, Kind, Result, Value,
    node::{Backpressure, Body, Context, Emit, Inputs, Item, Outputs, Progress, Source},
    ports,
};
use kailash_nodes_kit::{
    pull::within_pull,
    seconds::{SECOND, Seconds},
};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::{
    machine::{Machine, MachineClient},
    poller::Poller,
};

ports! {
    pub(crate) outputs ReaderOutputs {
        READINGS: new(
            Kind::List,
            "Maps of name, value, time (RFC 3339) and quality: `good`, or `bad` with the value null.",
        ).streaming(),
    }
}

/// Returns the body for a node with the [`ReaderOutputs`].
pub(crate) fn reader_body(machine: impl Machine, every: Option<Seconds>) -> Body {
    let machine = Arc::new(machine);
    let every = every.unwrap_or(Seconds(SECOND)).duration();

    let polled = Arc::clone(&machine);
    let source = move |_: Inputs, _: &Context| {
        Ok(Box::new(PollSource { machine: Arc::clone(&polled), every, polling: None }) as Box<dyn Source>)
    };
    let read = move |_: Inputs, cx: Context| {
        let machine = Arc::clone(&machine);
        async move { Ok(Outputs::one(read_once(&*machine, &cx).await?).into()) }
    };
    Body::future(read).with_source(source)
}

/// Fails if no point can be read, and warns if some cannot.
async fn read_once(machine: &impl Machine, cx: &Context) -> Result<Vec<Value>> {
    let (client, points) = machine.open(cx).await?;
    let mut poller = Poller::new(client, points);
    let result = poller.poll(cx.clock()).await;
    poller.client.keep_open(cx);

    match result.failure {
        Some(error) if !result.has_answers => return Err(error),
        Some(error) => cx.warn(error.code(), 1, || error.clone()),
        None => {}
    }
    Ok(result.readings)
}

struct PollSource<M: Machine> {
    machine: Arc<M>,
    every: Duration,
    /// Started by the first pull.
    polling: Option<(Poller<M::Client>, Interval)>,
}

#[async_trait]
impl<M: Machine> Source for PollSource<M> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if cx.flow_start().is_none() {
            out.emit(ReaderOutputs::READINGS, Item::all(read_once(&*self.machine, cx).await?)).await?;
            return Ok(Progress::End);
        }

        let (poller, ticks) = match &mut self.polling {
            Some(polling) => polling,
            unstarted => {
                let (client, points) = self.machine.open(cx).await?;
                let mut ticks = interval(self.every);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                unstarted.insert((Poller::new(client, points), ticks))
            }
        };
        if within_pull(out, ticks.tick()).await.is_some() {
            let result = poller.poll(cx.clock()).await;
            // A machine that refuses a point has answered too.
            match &result.failure {
                Some(error) if !result.has_answers && error.kind() == ErrorKind::Unavailable => {
                    cx.report_connection(Err(error));
                }
                _ => cx.report_connection(Ok(())),
            }

            out.emit(ReaderOutputs::READINGS, Item::all(result.readings)).await?;
            // Reported last, so that the node shows as failing until all points are back.
            if let Some(error) = result.failure {
                out.leave_out(Item::default(), error).await?;
            }
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}
