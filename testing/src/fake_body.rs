//! The body of a faked node, in the form that its connections need: whole values, a source or a stage.

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Result, Value,
    node::{Body, Context, Emit, Inputs, Item, Outcome, Outputs, Progress, Source, Stage, StreamAdapter},
};

use super::{
    behavior::{Fake, emits_list, takes_single_items, to_outputs},
    probe::{CallId, NodeProbe},
};

/// Returns the body that answers the calls of a node with `fake`.
pub(crate) fn fake_body(probe: &Arc<NodeProbe>, fake: &Fake) -> Body {
    let faked = FakedNode { probe: Arc::clone(probe), fake: fake.clone() };
    let node = &probe.node;
    if takes_single_items(node) {
        whole_body(faked).with_stream_adapter(StreamAdapter::PerItem)
    } else if !node.streamed_inputs.is_empty() {
        Body::stage(move |inputs: Inputs, cx: &Context| {
            Ok(Box::new(faked.open(&inputs, cx)) as Box<dyn Stage>)
        })
    } else if !node.streamed_outputs.is_empty() {
        Body::source(move |inputs: Inputs, cx: &Context| {
            Ok(Box::new(faked.open(&inputs, cx)) as Box<dyn Source>)
        })
    } else {
        whole_body(faked)
    }
}

fn whole_body(faked: FakedNode) -> Body {
    Body::future(move |inputs, cx| {
        let faked = faked.clone();
        async move { faked.answer(faked.probe.begin(&inputs, &cx)).await.map(Outcome::Done) }
    })
}

#[derive(Clone)]
pub(crate) struct FakedNode {
    pub(crate) probe: Arc<NodeProbe>,
    pub(crate) fake: Fake,
}

impl FakedNode {
    pub(crate) async fn answer(&self, call: CallId) -> Result<Outputs> {
        let probe = &self.probe;
        probe.clock.sleep(probe.behavior.latency).await;
        let value = probe.inject_failure(call).and_then(|()| match &self.fake {
            Fake::Outputs(outputs) => Ok(outputs.clone()),
            Fake::Function(function) => function(probe.inputs(call)),
            Fake::Failure(error) => Err(error.clone()),
        });
        let outputs = value.and_then(|value| {
            to_outputs(&probe.node, value).inspect_err(|error| {
                probe.mistake.get_or_init(|| error.clone());
            })
        });
        probe.finish(call, outputs)
    }

    fn open(&self, inputs: &Inputs, cx: &Context) -> FakeStream {
        let call = self.probe.begin_stream(inputs, cx);
        FakeStream { faked: self.clone(), call, remaining: Outputs::default() }
    }
}

/// A source or a stage that calls its fake once, with all items, and emits the lists that the fake returns.
struct FakeStream {
    faked: FakedNode,
    call: CallId,
    /// The outputs of a source that no stream carries.
    remaining: Outputs,
}

impl FakeStream {
    /// Emits the streamed outputs of the fake, and returns the others.
    async fn emit_answer(&self, out: &mut dyn Emit) -> Result<Outputs> {
        let mut outputs = self.faked.answer(self.call).await?;
        for port in 0..outputs.len() {
            if emits_list(&self.faked.probe.node, port)
                && let Some(Ok(items)) = outputs.take(port).map(Value::into_list)
            {
                out.emit(port, Item::all(items)).await?;
            }
        }
        Ok(outputs)
    }
}

#[async_trait]
impl Source for FakeStream {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        self.remaining = self.emit_answer(out).await?;
        Ok(Progress::End)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        Ok(std::mem::take(&mut self.remaining))
    }
}

#[async_trait]
impl Stage for FakeStream {
    async fn process(&mut self, port: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        self.faked.probe.receive(self.call, port, items.into_iter().map(|item| item.value));
        Ok(())
    }

    async fn finish(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.emit_answer(out).await
    }
}
