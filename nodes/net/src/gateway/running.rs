//! A running gateway, which passes items to its interfaces. It is a stage if it has inputs, and otherwise a source.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Result, Text, Value,
    node::{Backpressure, BoxFuture, Context, Emit, Item, Outputs, Progress, Source, Stage},
};
use kailash_nodes_kit::pull::within_pull;

use super::node::{ListenerOut, Out};
use super::{
    interface_task::{InterfaceTask, StreamBatch},
    tcp::FrameListener,
};

/// How often a stage in a run looks for frames. Only a flow wakes it when one arrives.
const FRAME_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The interfaces and the TCP listener of a gateway.
pub(super) struct RunningGateway {
    pub(super) streams: Vec<Text>,
    pub(super) tasks: Vec<InterfaceTask>,
    pub(super) listener: Option<FrameListener>,
    pub(super) received: usize,
}

impl RunningGateway {
    async fn show(&mut self, stream: Text, items: Vec<Item>) {
        self.received += items.len();
        let batch = Arc::new(StreamBatch { stream, items });
        for task in &self.tasks {
            task.send(Arc::clone(&batch)).await;
        }
    }

    /// Shows and emits the frames that have arrived over TCP.
    async fn forward_frames(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let Some(listener) = &mut self.listener else { return Ok(()) };
        listener.report_refusals(cx);
        for frame in listener.take_frames() {
            self.show(frame.topic, vec![frame.item.clone()]).await;
            out.emit(ListenerOut::FRAMES, vec![frame.item]).await?;
        }
        Ok(())
    }

    async fn close(&mut self, cx: &Context) -> Outputs {
        let refused = self.listener.take().map(|mut listener| listener.report_refusals(cx));
        let mut failed = 0_usize;
        for task in std::mem::take(&mut self.tasks) {
            failed += usize::from(!task.finish().await);
        }

        let [shown, left_out] = [Value::from(self.received), Value::from(failed)];
        match refused {
            Some(refused) => Outputs::of([
                (ListenerOut::SHOWN, shown),
                (ListenerOut::LEFT_OUT, left_out),
                (ListenerOut::REFUSED, refused.into()),
            ]),
            None => Outputs::of([(Out::SHOWN, shown), (Out::LEFT_OUT, left_out)]),
        }
    }
}

#[async_trait]
impl Stage for RunningGateway {
    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        self.show(self.streams[port].clone(), items).await;
        // Busy inputs leave no time for a wake-up.
        self.forward_frames(cx, out).await
    }

    fn keeps_state(&self) -> bool {
        false
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        (self.listener.is_some() && cx.flow_start().is_none()).then_some(FRAME_POLL_INTERVAL)
    }

    fn wake_signal(&mut self) -> Option<BoxFuture<'static, ()>> {
        self.listener.as_ref().map(FrameListener::news)
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.forward_frames(cx, out).await
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.forward_frames(cx, out).await?;
        Ok(self.close(cx).await)
    }
}

#[async_trait]
impl Source for RunningGateway {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if let Some(listener) = &self.listener {
            within_pull(out, listener.news()).await;
        }
        self.forward_frames(cx, out).await?;
        Ok(Progress::More)
    }

    async fn finish(&mut self, cx: &Context) -> Result<Outputs> {
        Ok(self.close(cx).await)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}
