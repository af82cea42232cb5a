//! [`NodeFunction`]: the shapes of functions that can be nodes, and the bodies that call them.

use std::{future::Future, sync::Arc};

use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{FunctionOutput, arguments::Arguments, signature::Signature};
use crate::{
    Result,
    node::{Body, Context, Inputs},
};

/// A sync or async function that [`Registry::function`](crate::Registry::function) accepts. It takes nothing, its
/// inputs, or its inputs and a [`Context`].
///
/// An async function is cloned for each call, so an `async move` closure can use the handles that it captures. The
/// compiler infers `Marker`, which only tells the implementations apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a node",
    note = "a node function takes `()`, `(inputs: T)` or `(inputs: T, cx: Context)`, where `T` implements `Deserialize` and `JsonSchema`",
    note = "it returns data that implements `Serialize` and `JsonSchema`, or a `Result` of it; `#[kailash::data]` derives these traits",
    note = "what it captures must be `Send + Sync + 'static`, and for an async function also `Clone`"
)]
pub trait NodeFunction<Marker>: Send + Sync + 'static {
    #[doc(hidden)]
    fn signature() -> Signature;

    #[doc(hidden)]
    fn into_body(self: Arc<Self>, arguments: Arguments) -> Body;
}

#[doc(hidden)]
pub enum SyncCall {}

#[doc(hidden)]
pub enum AsyncCall {}

impl<F, R, M: 'static> NodeFunction<(SyncCall, (), M)> for F
where
    F: Fn() -> R + Send + Sync + 'static,
    R: FunctionOutput<M>,
{
    fn signature() -> Signature {
        Signature::without_inputs::<R::Data>()
    }

    fn into_body(self: Arc<Self>, _: Arguments) -> Body {
        Body::compute(move |_, _| self().into_outcome())
    }
}

impl<F, A, R, M: 'static> NodeFunction<(SyncCall, (A,), M)> for F
where
    F: Fn(A) -> R + Send + Sync + 'static,
    A: DeserializeOwned + JsonSchema + 'static,
    R: FunctionOutput<M>,
{
    fn signature() -> Signature {
        Signature::of::<A, R::Data>()
    }

    fn into_body(self: Arc<Self>, arguments: Arguments) -> Body {
        Body::compute(move |mut inputs, _| self(arguments.read(&mut inputs)?).into_outcome())
    }
}

impl<F, A, R, M: 'static> NodeFunction<(SyncCall, (A, Context), M)> for F
where
    F: Fn(A, Context) -> R + Send + Sync + 'static,
    A: DeserializeOwned + JsonSchema + 'static,
    R: FunctionOutput<M>,
{
    fn signature() -> Signature {
        Signature::of::<A, R::Data>()
    }

    fn into_body(self: Arc<Self>, arguments: Arguments) -> Body {
        Body::compute(move |mut inputs, cx| self(arguments.read(&mut inputs)?, cx.clone()).into_outcome())
    }
}

impl<F, Fut, M: 'static> NodeFunction<(AsyncCall, (), M)> for F
where
    F: FnOnce() -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output: FunctionOutput<M>> + Send + 'static,
{
    fn signature() -> Signature {
        Signature::without_inputs::<<Fut::Output as FunctionOutput<M>>::Data>()
    }

    fn into_body(self: Arc<Self>, _: Arguments) -> Body {
        async_body(move |_, _| Ok(F::clone(&self)()))
    }
}

impl<F, A, Fut, M: 'static> NodeFunction<(AsyncCall, (A,), M)> for F
where
    F: FnOnce(A) -> Fut + Clone + Send + Sync + 'static,
    A: DeserializeOwned + JsonSchema + 'static,
    Fut: Future<Output: FunctionOutput<M>> + Send + 'static,
{
    fn signature() -> Signature {
        Signature::of::<A, <Fut::Output as FunctionOutput<M>>::Data>()
    }

    fn into_body(self: Arc<Self>, arguments: Arguments) -> Body {
        async_body(move |inputs, _| arguments.read(inputs).map(F::clone(&self)))
    }
}

impl<F, A, Fut, M: 'static> NodeFunction<(AsyncCall, (A, Context), M)> for F
where
    F: FnOnce(A, Context) -> Fut + Clone + Send + Sync + 'static,
    A: DeserializeOwned + JsonSchema + 'static,
    Fut: Future<Output: FunctionOutput<M>> + Send + 'static,
{
    fn signature() -> Signature {
        Signature::of::<A, <Fut::Output as FunctionOutput<M>>::Data>()
    }

    fn into_body(self: Arc<Self>, arguments: Arguments) -> Body {
        async_body(move |inputs, cx| Ok(F::clone(&self)(arguments.read(inputs)?, cx)))
    }
}

fn async_body<Fut, M: 'static>(
    start: impl Fn(&mut Inputs, Context) -> Result<Fut> + Send + Sync + 'static,
) -> Body
where
    Fut: Future<Output: FunctionOutput<M>> + Send + 'static,
{
    Body::future(move |mut inputs, cx| {
        let started = start(&mut inputs, cx);
        async move { started?.await.into_outcome() }
    })
}
