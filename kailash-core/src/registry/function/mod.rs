//! Function nodes: node types made from plain functions, whose ports and schema follow from their Rust types.

mod arguments;
mod call;
mod options;
mod returned;
mod signature;
mod stateful;

use std::sync::Arc;

use arguments::Arguments;
pub use arguments::AsItem;
pub use call::NodeFunction;
pub use options::FunctionOptions;
use options::WarmupSlot;
pub use returned::{FunctionOutput, NodeResult};
pub(super) use signature::{FunctionTypes, Signature};

use super::{RegisteredType, Registry};
use crate::{
    Result,
    locks::MutexExt,
    node::{Body, BuildContext, Configured, SharedNode, StreamAdapter},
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
        let warmup = WarmupSlot::default();
        let node = |arguments| {
            let body = Arc::clone(&function).into_body(arguments).with_stream_adapter(StreamAdapter::PerItem);
            FunctionNode::shared(body, &signature, &warmup)
        };

        let mut registered = RegisteredType::from_node(signature.spec(name), node(signature.arguments()));
        if let Some(input) = signature.whole_struct_input() {
            registered = registered.with_item_form(input, node(Arguments::WHOLE));
        }
        self.add_function(registered.with_signature(signature), warmup)
    }

    fn add_function(
        &mut self,
        registered: RegisteredType,
        warmup: WarmupSlot,
    ) -> Result<FunctionOptions<'_>> {
        self.add(&Arc::new(registered))?;

        // The type was just added, so no workflow or other registry shares it yet.
        let added = Arc::make_mut(&mut self.types).last_mut();
        Ok(FunctionOptions { spec: added.and_then(Arc::get_mut).map(RegisteredType::spec_mut), warmup })
    }
}

struct FunctionNode {
    body: Body,
    always_emits: bool,
    warmup: WarmupSlot,
}

impl FunctionNode {
    fn shared(body: Body, signature: &Signature, warmup: &WarmupSlot) -> SharedNode {
        Arc::new(Self { body, always_emits: signature.always_emits, warmup: Arc::clone(warmup) })
    }
}

impl Configured for FunctionNode {
    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body { ready: self.warmup.locked().clone(), ..self.body.clone() })
    }

    fn always_emits(&self, _: &str) -> bool {
        self.always_emits
    }
}
