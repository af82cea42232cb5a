//! Function nodes: node types made from plain functions, whose ports and schema follow from their Rust types.

mod arguments;
mod call;
mod returned;
mod signature;

use std::sync::Arc;

use arguments::Arguments;
pub use arguments::AsItem;
pub use call::NodeFunction;
pub use returned::{FunctionOutput, NodeResult};
pub(super) use signature::{FunctionTypes, Signature};

use super::{RegisteredType, Registry};
use crate::{
    Result,
    node::{Body, BuildContext, Configured, Effect, SharedNode, Spec, StreamAdapter},
};

impl Registry {
    /// Registers a sync or async `function` as the node type `name`.
    ///
    /// - If its argument is a struct, each field is an input, required unless it is an `Option` or has a default. Any
    ///   other argument, such as [`AsItem`], is the input `item`. A [`Context`](crate::node::Context) may follow.
    /// - If the function before it returns that struct, it arrives whole. The config `as_item: true` asks for the same
    ///   from any other node.
    /// - What it returns is the output `result`. `None` is a branch that is not taken, and `Err` fails the node.
    /// - On a stream or in a flow, it is called for each item.
    /// - It counts as having side effects, unless [`FunctionOptions`] state otherwise.
    ///
    /// A sync function runs as a compute body, so I/O belongs in an async one.
    ///
    /// ```
    /// use kailash_core::{NodeResult, Registry};
    ///
    /// #[derive(serde::Deserialize, schemars::JsonSchema)]
    /// struct Vat {
    ///     net: f64,
    ///     rate: f64,
    /// }
    ///
    /// let mut registry = Registry::new();
    /// registry.function("Vat", |Vat { net, rate }: Vat| net * (1.0 + rate))?.pure();
    /// registry.function("Port", async |text: String| -> NodeResult<u16> { Ok(text.parse()?) })?;
    /// assert_eq!(registry.get("Vat")?.spec().ports.input("rate"), Some(1));
    /// # Ok::<(), kailash_core::Error>(())
    /// ```
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    pub fn function<F: NodeFunction<M>, M>(
        &mut self,
        name: &'static str,
        function: F,
    ) -> Result<FunctionOptions<'_>> {
        let signature = F::signature();
        let function = Arc::new(function);
        let node = |arguments| -> SharedNode {
            let body = Arc::clone(&function).into_body(arguments).with_stream_adapter(StreamAdapter::PerItem);
            Arc::new(FunctionNode { body, always_emits: signature.always_emits })
        };

        let mut registered = RegisteredType::from_node(signature.spec(name), node(signature.arguments()));
        if let Some(input) = signature.whole_struct_input() {
            registered = registered.with_item_form(input, node(Arguments::WHOLE));
        }
        self.add(&Arc::new(registered.with_signature(signature)))?;

        // The type was just added, so no workflow or other registry shares it yet.
        let added = Arc::make_mut(&mut self.types).last_mut();
        Ok(FunctionOptions(added.and_then(Arc::get_mut).map(RegisteredType::spec_mut)))
    }
}

struct FunctionNode {
    body: Body,
    always_emits: bool,
}

impl Configured for FunctionNode {
    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(self.body.clone())
    }

    fn always_emits(&self, _: &str) -> bool {
        self.always_emits
    }
}

/// The properties of a function node that its types cannot show. Returned by [`Registry::function`].
pub struct FunctionOptions<'r>(Option<&'r mut Spec>);

impl FunctionOptions<'_> {
    fn change(mut self, change: impl FnOnce(&mut Spec)) -> Self {
        self.0.as_deref_mut().map(change);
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

    /// Declares that the function sends [`Context::idempotency_key`](crate::node::Context::idempotency_key) to a
    /// service that deduplicates by it. After a crash, the function runs again.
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
}
