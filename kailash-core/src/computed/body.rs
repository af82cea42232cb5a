//! Wraps the body of a node, so that each call first computes its inputs.

use std::sync::Arc;

use super::ComputedInputs;
use crate::{
    Error, Result, Value,
    exec::Timestamp,
    node::{
        Body, BoxFuture, CallInputs, CallLimits, Context, Inputs, Outcome, Restore, Run, RunAsync, Source,
        SourceFactory, Stage, StageFactory, Streaming, Whole,
    },
};

impl ComputedInputs {
    /// Wraps all forms of `body`, except a nested workflow. A node that works on items keeps only its whole-value form.
    ///
    /// # Errors
    /// Code `config.per_item` if it has none.
    pub(crate) fn wrap(self: &Arc<Self>, body: Body) -> Result<Body> {
        let whole = body.whole.map(|whole| match whole {
            Whole::Inline(run) => {
                Whole::Inline(Arc::new(ComputedBody { inputs: Arc::clone(self), body: run }))
            }
            Whole::Compute(run) => {
                Whole::Compute(Arc::new(ComputedBody { inputs: Arc::clone(self), body: run }))
            }
            Whole::Future(run) => Whole::Future(self.wrap_async(run)),
            scope @ Whole::Scope(_) => scope,
        });
        if self.item.is_none() {
            return Ok(Body {
                whole,
                streaming: body.streaming.map(|form| self.wrap_streaming(form)),
                ..body
            });
        }
        if whole.is_none() {
            let message = "the node reads its inputs once, so it cannot compute them from each item";
            return Err(Error::invalid("config.per_item", message)
                .with_hint("remove `into` and the tags that read the item"));
        }
        Ok(Body { whole, streaming: None, lift: None, ..body })
    }

    pub(crate) fn wrap_async(self: &Arc<Self>, body: Arc<dyn RunAsync>) -> Arc<dyn RunAsync> {
        Arc::new(ComputedBody { inputs: Arc::clone(self), body })
    }

    fn wrap_streaming(self: &Arc<Self>, form: Streaming) -> Streaming {
        let inputs = Arc::clone(self);
        match form {
            Streaming::Source(body) => Streaming::Source(Arc::new(ComputedBody { inputs, body })),
            Streaming::Stage(body) => Streaming::Stage(Arc::new(ComputedBody { inputs, body })),
        }
    }

    fn answer(&self, item: Value, outcome: Outcome) -> Outcome {
        match (&self.answer, outcome) {
            (Some(answer), Outcome::Done(outputs)) => answer.add_to(item, outputs).into(),
            (_, outcome) => outcome,
        }
    }
}

struct ComputedBody<B: ?Sized> {
    inputs: Arc<ComputedInputs>,
    body: Arc<B>,
}

impl SourceFactory for ComputedBody<dyn SourceFactory> {
    fn open(&self, mut inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        self.inputs.apply(&mut inputs, cx)?;
        self.body.open(inputs, cx)
    }
}

impl StageFactory for ComputedBody<dyn StageFactory> {
    fn open(&self, mut inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        self.inputs.apply(&mut inputs, cx)?;
        self.body.open(inputs, cx)
    }

    fn as_source(&self) -> Option<Arc<dyn SourceFactory>> {
        Some(Arc::new(ComputedBody { inputs: Arc::clone(&self.inputs), body: self.body.as_source()? }))
    }

    fn is_keyed(&self) -> bool {
        self.body.is_keyed()
    }
}

impl Run for ComputedBody<dyn Run> {
    fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
        let item = self.inputs.apply(&mut inputs, cx)?;
        Ok(self.inputs.answer(item, self.body.run(inputs, cx)?))
    }

    fn restore(&self) -> Option<&dyn Restore> {
        self.body.restore().map(|_| self as _)
    }

    fn is_bounded(&self) -> bool {
        self.body.is_bounded()
    }
}

impl Restore for ComputedBody<dyn Run> {
    fn restore(&self, mut inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()> {
        self.inputs.apply(&mut inputs, cx)?;
        self.body.restore().map_or(Ok(()), |body| body.restore(inputs, at, cx))
    }
}

impl RunAsync for ComputedBody<dyn RunAsync> {
    fn run(&self, mut inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let computed = Arc::clone(&self.inputs);
        let cx = if computed.item.is_some() { cx.for_item() } else { cx };
        let call = computed.apply(&mut inputs, &cx).map(|item| (item, self.body.run(inputs, cx)));
        Box::pin(async move {
            let (item, call) = call?;
            Ok(computed.answer(item, call.await?))
        })
    }

    fn as_stage(&self, inputs_of: CallInputs) -> Option<Box<dyn Stage>> {
        let computed = Arc::clone(&self.inputs);
        self.body.as_stage(Arc::new(move |item, cx| {
            let mut inputs = inputs_of(item, cx)?;
            computed.apply(&mut inputs, cx).map(|_| inputs)
        }))
    }

    fn call_limits(&self) -> Option<CallLimits> {
        self.body.call_limits()
    }
}
