//! Wraps the body of a node, so that each call first computes or checks its inputs, or then checks its outputs.

use std::sync::Arc;

use super::ComputedInputs;
use crate::{
    Error, Result, Value,
    exec::Timestamp,
    node::{
        Body, BoxFuture, CallInputs, CallLimits, CallOutputs, Context, Inputs, Outcome, Outputs, Restore,
        Run, RunAsync, Source, SourceFactory, Stage, StageFactory, Streaming, Whole,
    },
};

/// The work around each call of a body.
pub(crate) trait CallSetup: Send + Sync + 'static {
    /// Completes or checks `inputs`. Returns the item that the call is for, or else null.
    fn prepare(&self, inputs: &mut Inputs, cx: &Context) -> Result<Value>;

    /// Like [`CallSetup::prepare`], for the request that a poll makes at `position`.
    fn prepare_poll(&self, inputs: &mut Inputs, _position: &Value, cx: &Context) -> Result<()> {
        self.prepare(inputs, cx).map(drop)
    }

    /// Returns whether each call is for one item.
    fn works_on_items(&self) -> bool {
        false
    }

    /// Returns what the node emits after the body has given `outcome` for `item`.
    fn answer(&self, _item: Value, outcome: Outcome, _cx: &Context) -> Result<Outcome> {
        Ok(outcome)
    }
}

/// Wraps all forms of `body`, except a nested workflow.
pub(crate) fn wrap_body(setup: Arc<dyn CallSetup>, body: Body) -> Body {
    let whole = body.whole.map(|whole| {
        let setup = Arc::clone(&setup);
        match whole {
            Whole::Inline(body) => Whole::Inline(Arc::new(WrappedBody { setup, body })),
            Whole::Compute(body) => Whole::Compute(Arc::new(WrappedBody { setup, body })),
            Whole::Future(body) => Whole::Future(Arc::new(WrappedBody { setup, body })),
            scope @ Whole::Scope(_) => scope,
        }
    });
    let streaming = body.streaming.map(|form| match form {
        Streaming::Source(body) => Streaming::Source(Arc::new(WrappedBody { setup, body })),
        Streaming::Stage(body) => Streaming::Stage(Arc::new(WrappedBody { setup, body })),
    });
    Body { whole, streaming, ..body }
}

impl ComputedInputs {
    /// Wraps `body`. A node that works on items keeps only its whole-value form.
    ///
    /// # Errors
    /// Code `config.per_item` if it has none.
    pub(crate) fn wrap(self: &Arc<Self>, body: Body) -> Result<Body> {
        let body = wrap_body(Arc::clone(self) as _, body);
        if !self.works_on_items() {
            return Ok(body);
        }

        if body.whole.is_none() {
            let message = "the node reads its inputs once, so it cannot compute them from each item";
            return Err(Error::invalid("config.per_item", message)
                .with_hint("remove `into` and the tags that read the item"));
        }
        Ok(Body { streaming: None, lift: None, ..body })
    }

    pub(crate) fn wrap_async(self: &Arc<Self>, body: Arc<dyn RunAsync>) -> Arc<dyn RunAsync> {
        Arc::new(WrappedBody { setup: Arc::clone(self) as _, body })
    }
}

impl CallSetup for ComputedInputs {
    fn prepare(&self, inputs: &mut Inputs, cx: &Context) -> Result<Value> {
        self.apply(inputs, cx)
    }

    fn prepare_poll(&self, inputs: &mut Inputs, position: &Value, cx: &Context) -> Result<()> {
        self.apply_for(position, inputs, cx)
    }

    fn works_on_items(&self) -> bool {
        self.item.is_some()
    }

    fn answer(&self, item: Value, outcome: Outcome, _: &Context) -> Result<Outcome> {
        match (&self.answer, outcome) {
            (Some(answer), Outcome::Done(outputs)) => Ok(answer.add_to(item, outputs).into()),
            (_, outcome) => Ok(outcome),
        }
    }
}

struct WrappedBody<B: ?Sized> {
    setup: Arc<dyn CallSetup>,
    body: Arc<B>,
}

impl SourceFactory for WrappedBody<dyn SourceFactory> {
    fn open(&self, mut inputs: Inputs, cx: &Context) -> Result<Box<dyn Source>> {
        let given = inputs.clone();
        if let Some(poll) = self.open_poll(Arc::new(move |_, _| Ok(given.clone()))) {
            return Ok(poll);
        }

        self.setup.prepare(&mut inputs, cx)?;
        self.body.open(inputs, cx)
    }

    fn open_poll(&self, inputs_of: CallInputs) -> Option<Box<dyn Source>> {
        let setup = Arc::clone(&self.setup);
        self.body.open_poll(Arc::new(move |position, cx| {
            let mut inputs = inputs_of(position, cx)?;
            setup.prepare_poll(&mut inputs, position, cx)?;
            Ok(inputs)
        }))
    }
}

impl StageFactory for WrappedBody<dyn StageFactory> {
    fn open(&self, mut inputs: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        self.setup.prepare(&mut inputs, cx)?;
        self.body.open(inputs, cx)
    }

    fn as_source(&self) -> Option<Arc<dyn SourceFactory>> {
        Some(Arc::new(WrappedBody { setup: Arc::clone(&self.setup), body: self.body.as_source()? }))
    }

    fn is_keyed(&self) -> bool {
        self.body.is_keyed()
    }
}

impl Run for WrappedBody<dyn Run> {
    fn run(&self, mut inputs: Inputs, cx: &Context) -> Result<Outcome> {
        let item = self.setup.prepare(&mut inputs, cx)?;
        self.setup.answer(item, self.body.run(inputs, cx)?, cx)
    }

    fn restore(&self) -> Option<&dyn Restore> {
        self.body.restore().map(|_| self as _)
    }

    fn is_bounded(&self) -> bool {
        self.body.is_bounded()
    }
}

impl Restore for WrappedBody<dyn Run> {
    fn restore(&self, mut inputs: Inputs, at: Timestamp, cx: &Context) -> Result<()> {
        self.setup.prepare(&mut inputs, cx)?;
        self.body.restore().map_or(Ok(()), |body| body.restore(inputs, at, cx))
    }
}

impl RunAsync for WrappedBody<dyn RunAsync> {
    fn run(&self, mut inputs: Inputs, cx: Context) -> BoxFuture<'static, Result<Outcome>> {
        let setup = Arc::clone(&self.setup);
        let cx = if setup.works_on_items() { cx.for_item() } else { cx };
        let call = setup.prepare(&mut inputs, &cx).map(|item| (item, self.body.run(inputs, cx.clone())));
        Box::pin(async move {
            let (item, call) = call?;
            setup.answer(item, call.await?, &cx)
        })
    }

    fn as_stage(&self, inputs_of: CallInputs, outputs_of: CallOutputs) -> Option<Box<dyn Stage>> {
        let setup = Arc::clone(&self.setup);
        let prepare = move |item: &Value, cx: &Context| {
            let mut inputs = inputs_of(item, cx)?;
            setup.prepare(&mut inputs, cx).map(|_| inputs)
        };

        let setup = Arc::clone(&self.setup);
        let answer = move |item: &Value, outputs: Outputs, cx: &Context| match setup.answer(
            item.clone(),
            outputs.into(),
            cx,
        )? {
            Outcome::Done(outputs) => outputs_of(item, outputs, cx),
            Outcome::Suspend(_) => Err(Error::internal("a stage cannot suspend")),
        };
        self.body.as_stage(Arc::new(prepare), Arc::new(answer))
    }

    fn call_limits(&self) -> Option<CallLimits> {
        self.body.call_limits()
    }
}
