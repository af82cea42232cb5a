//! The requests and answers between a node and its process, whatever their encoding.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Context, Item},
};

use super::KeyStates;

/// Starts the processes of one node.
#[async_trait]
pub(crate) trait Launcher: Send + Sync {
    /// Starts a process and loads the code. It holds no device yet, so its predecessor may still run.
    async fn launch(&self, is_source: bool, cx: &Context) -> Result<Box<dyn NodeProcess>>;

    /// Returns the files whose change needs a new process. Blocks.
    fn code_files(&self) -> Vec<PathBuf>;
}

/// The process of one replica. Dropping it kills the process.
#[async_trait]
pub(crate) trait NodeProcess: Send {
    /// Lets the code acquire what it needs.
    async fn set_up(&mut self) -> Result<()>;

    /// Sends the first item of `request`, and as many more as suit the process. Returns their number.
    async fn send(&mut self, request: Request<'_>, cx: &Context) -> Result<usize, Fault>;

    /// Waits until the answer begins or the process ends. It is cancel safe.
    async fn wait_for_answer(&mut self);

    async fn receive(&mut self) -> Result<Answer, Fault>;

    /// Lets the code release what it holds. `is_busy` tells that a request has no answer yet.
    async fn stop(&mut self, is_busy: bool) -> Result<()>;
}

/// Items to process. A request to a source has none.
#[derive(Clone, Copy)]
pub(crate) struct Request<'r> {
    pub(crate) input: &'r str,
    pub(crate) items: &'r [Item],
    /// The key of each item. A source has one key, too.
    pub(crate) keys: &'r [Text],
    pub(crate) states: &'r KeyStates,
}

/// What a process has made of a request.
#[derive(Default)]
pub(crate) struct Answer {
    /// How many items it has handled, from the first. The others are sent again.
    pub(crate) taken: usize,
    pub(crate) emitted: Vec<Emitted>,
    /// The items that have failed, by their index.
    pub(crate) failed: Vec<(usize, Error)>,
    /// The new state of each key that it has used. Null forgets the key.
    pub(crate) states: Vec<(Text, Value)>,
    /// Whether a source has no more items.
    pub(crate) has_ended: bool,
}

/// A new item.
pub(crate) struct Emitted {
    /// The index of the item that it derives from.
    pub(crate) index: usize,
    pub(crate) value: Value,
    /// Its metadata, unless it keeps those of that item.
    pub(crate) meta: Option<Map>,
}

impl Emitted {
    /// Returns the item, with the origin of the one among `inputs` that it derives from.
    pub(super) fn into_item(self, inputs: &[Item]) -> Item {
        let input = inputs.get(self.index);
        let meta = match self.meta {
            Some(meta) => (!meta.is_empty()).then(|| Arc::new(meta)),
            None => input.and_then(|item| item.meta.clone()),
        };
        Item { value: self.value, origin: input.and_then(|item| item.origin), meta }
    }
}

/// Why a request has failed as a whole, so that it is not known which item is to blame.
pub(crate) enum Fault {
    /// The process is still usable.
    Refused(Error),
    /// The process has ended, or must be killed.
    Lost(Error),
}

/// Logs what the code of `node` has printed.
pub(crate) fn log_printed(node: &str, text: &str) {
    text.lines().for_each(|line| tracing::info!(target: "kailash::print", "{node}: {line}"));
}
