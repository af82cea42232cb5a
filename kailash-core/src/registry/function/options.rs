//! The properties of a function node that its types cannot show.

use std::sync::{Arc, Mutex};

use super::{NodeFunction, arguments::Arguments};
use crate::{
    Error, Result,
    locks::MutexExt,
    node::{Context, Effect, Inputs, Spec, Warmup, Whole},
};

/// The warmup of a function, which its options set after its nodes have been registered.
pub(super) type WarmupSlot = Arc<Mutex<Option<Arc<Warmup>>>>;

/// The properties of a function node that its types cannot show. Returned by
/// [`Registry::function`](crate::Registry::function).
pub struct FunctionOptions<'r> {
    pub(super) spec: Option<&'r mut Spec>,
    pub(super) warmup: WarmupSlot,
}

impl FunctionOptions<'_> {
    fn change(mut self, change: impl FnOnce(&mut Spec)) -> Self {
        self.spec.as_deref_mut().map(change);
        self
    }

    /// Declares that the result depends only on the inputs. After a crash, the function runs again.
    pub fn pure(self) -> Self {
        self.change(|spec| spec.effect = Effect::Pure)
    }

    /// Declares that a repeated call changes nothing, such as a read. After a crash, the function runs again.
    pub fn idempotent(self) -> Self {
        self.change(|spec| spec.effect = Effect::Idempotent)
    }

    /// Declares that the function sends [`Context::idempotency_key`] to a service that deduplicates by it. After a
    /// crash, the function runs again.
    pub fn honours_key(self) -> Self {
        self.change(|spec| spec.honours_key = true)
    }

    /// Declares that the function uses state of its process, so it is never sent to workers.
    pub fn host_local(self) -> Self {
        self.change(|spec| spec.stays = true)
    }

    /// Sets the version of the type; see [`Spec::version`].
    pub fn version(self, version: u32) -> Self {
        self.change(|spec| spec.version = version)
    }

    /// Sets the sync or async function that prepares what this one needs, such as a model or a connection. A sync
    /// `warm_up` may block.
    ///
    /// It is called each time a workflow with this type is warmed, in the process that will run the node. Runs never
    /// call it, so the function must also work cold:
    ///
    /// ```
    /// # use std::sync::LazyLock;
    /// static WEIGHTS: LazyLock<Vec<f64>> = LazyLock::new(|| vec![0.5; 1000]);
    ///
    /// let mut registry = kailash_core::Registry::new();
    /// registry.function("Score", |x: f64| x * WEIGHTS[0])?.warmup(|| WEIGHTS.len());
    /// # Ok::<(), kailash_core::Error>(())
    /// ```
    pub fn warmup<F: NodeFunction<(Call, (), M)>, Call, M>(self, warm_up: F) -> Self {
        self.with_warmup_body(Arc::new(warm_up).into_body(Arguments::WHOLE).whole)
    }

    fn with_warmup_body(self, body: Option<Whole>) -> Self {
        if let (Some(spec), Some(body)) = (&self.spec, body) {
            let description = format!("the function `{}`", spec.name);
            let warmup = Warmup::new(description.into(), false, move |cx| call(body.clone(), cx));
            *self.warmup.locked() = Some(Arc::new(warmup));
        }
        self
    }
}

/// Calls the body of a function without arguments, and discards what it returns.
async fn call(body: Whole, cx: Context) -> Result<()> {
    match body {
        Whole::Future(run) => run.run(Inputs::new(), cx).await.map(drop),
        Whole::Inline(run) | Whole::Compute(run) => {
            let own = cx.clone();
            cx.blocking(move || run.run(Inputs::new(), &own).map(drop)).await
        }
        Whole::Scope(_) => Err(Error::internal("the body of a function is a workflow")),
    }
}
