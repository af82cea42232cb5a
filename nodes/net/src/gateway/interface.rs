//! The `Interface` trait, and the registry of the interfaces that a gateway can use.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use kailash_core::{Error, Result, Text, nearest, node::Item};
use kailash_nodes_kit::frames::Frames;

use super::{node::Gateway, web::WebInterface};

/// Presents the items of a gateway to people or other programs.
///
/// Each interface runs in its own task, concurrently with the flow. The gateway passes items in batches. While the
/// interface processes one batch, one more can be queued; after that the gateway blocks. Each link to the gateway then
/// applies its policy: a `realtime` link keeps the newest item, a `durable` link blocks its producer. An interface
/// whose clients may be slow should therefore drop items for them instead of waiting.
///
/// An interface is disabled if it fails, panics, or takes longer than 10 s for its setup or for an item. The other
/// interfaces and the flow continue. An interface is dropped together with its gateway, so a port that it holds can be
/// bound again immediately.
#[async_trait]
pub trait Interface: Send + Sync + 'static {
    /// Prepares the interface. Called once, before the first item.
    ///
    /// # Errors
    /// Any error disables the interface.
    async fn setup(&mut self) -> Result<()> {
        Ok(())
    }

    /// Handles an item that arrived at the input `stream`, or a frame of that topic that arrived over TCP.
    ///
    /// # Errors
    /// Any error disables the interface.
    async fn on_item(&self, stream: &str, item: &Item) -> Result<()>;

    /// Runs background work after the setup, concurrently with the items: serving, polling or sending. The future is
    /// dropped when the gateway ends, and may return earlier.
    ///
    /// # Errors
    /// Any error disables the interface.
    async fn run(&self) -> Result<()> {
        Ok(())
    }
}

/// Creates an interface when a gateway opens.
pub(super) type InterfaceFactory = Arc<dyn Fn(&Gateway, &Frames) -> Result<Box<dyn Interface>> + Send + Sync>;

/// The service that lists the interfaces available to gateways: `web` and any added ones. Without this service, only
/// `web` is available.
///
/// ```
/// use async_trait::async_trait;
/// use kailash_core::{Result, Services, node::Item};
/// use kailash_nodes_net::gateway::{GatewayInterfaces, Interface};
///
/// struct Lamp;
///
/// #[async_trait]
/// impl Interface for Lamp {
///     async fn on_item(&self, _stream: &str, _item: &Item) -> Result<()> {
///         Ok(())
///     }
/// }
///
/// let interfaces = GatewayInterfaces::new().with("lamp", |_| Ok(Lamp));
/// let services = Services::builder().with(interfaces)?.build();
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
pub struct GatewayInterfaces(BTreeMap<Text, InterfaceFactory>);

impl GatewayInterfaces {
    /// Creates a registry with the built-in interfaces.
    #[must_use]
    pub fn new() -> Self {
        let web = |gateway: &Gateway, frames: &Frames| -> Result<Box<dyn Interface>> {
            Ok(Box::new(WebInterface::open(gateway, frames.clone())?))
        };
        Self(BTreeMap::from([("web".into(), Arc::new(web) as InterfaceFactory)]))
    }

    /// Adds an interface, replacing any with the same name. `factory` is called with the gateway's config whenever a
    /// gateway that uses the interface opens. It must not block. If it fails, the gateway does not open.
    #[must_use]
    pub fn with<I: Interface>(
        mut self,
        name: &str,
        factory: impl Fn(&Gateway) -> Result<I> + Send + Sync + 'static,
    ) -> Self {
        let factory = move |gateway: &Gateway, _: &Frames| -> Result<Box<dyn Interface>> {
            Ok(Box::new(factory(gateway)?))
        };
        self.0.insert(name.into(), Arc::new(factory));
        self
    }

    /// Returns the factory of the interface `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `gateway.interface`, for an unknown name.
    pub(super) fn get(&self, name: &str) -> Result<InterfaceFactory> {
        self.0.get(name).cloned().ok_or_else(|| {
            let names: Vec<&str> = self.0.keys().map(Text::as_str).collect();
            let hint = match nearest(name, names.iter().copied()) {
                Some(suggestion) => format!("did you mean `{suggestion}`?"),
                None => format!("available interfaces: {}", names.join(", ")),
            };
            let message = format!("unknown interface `{name}`");
            Error::missing("gateway.interface", message).at("interfaces").with_hint(hint)
        })
    }
}

impl Default for GatewayInterfaces {
    fn default() -> Self {
        Self::new()
    }
}
