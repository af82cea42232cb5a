//! The requests and answers between a node and its process, whatever their encoding.

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Context, Item, item_with_answer},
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

    /// Returns what the loaded code does beyond answering items.
    fn traits(&self) -> CodeTraits {
        CodeTraits::default()
    }

    /// Sends the first item of `request`, and as many more as suit the process. Returns their number.
    async fn send(&mut self, request: Request<'_>, cx: &Context) -> Result<usize, Fault>;

    /// Waits until the answer begins or the process ends. It is cancel safe.
    async fn wait_for_answer(&mut self);

    async fn receive(&mut self) -> Result<Answer, Fault>;

    /// Lets the code release what it holds. `is_busy` tells that a request has no answer yet.
    async fn stop(&mut self, is_busy: bool) -> Result<()>;
}

/// What the code of a process does beyond answering items.
#[derive(Clone, Copy, Default)]
pub(crate) struct CodeTraits {
    /// Whether it answers [`Work::Rest`].
    pub(crate) has_rest: bool,
    /// Whether it takes the items of a request together, and so fails them together.
    pub(crate) takes_batch: bool,
}

/// What a request asks for.
#[derive(Clone, Copy)]
pub(crate) enum Work<'r> {
    /// The answers to its items, which have arrived at this input.
    Process(&'r str),
    /// The next items of a source.
    Pull,
    /// What its keys still hold when the input has ended.
    Rest,
}

/// Work for a process. Only [`Work::Process`] has items.
#[derive(Clone, Copy)]
pub(crate) struct Request<'r> {
    pub(crate) work: Work<'r>,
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

impl Answer {
    /// Turns each answer into its item with the answer in `field`. An item without one passes with null there.
    pub(super) fn place_into(&mut self, field: &Text, inputs: &[Item]) {
        let mut answers = std::mem::take(&mut self.emitted).into_iter().peekable();
        for (index, input) in inputs.iter().enumerate() {
            let first = self.emitted.len();
            while let Some(answer) = answers.next_if(|answer| answer.index == index) {
                self.emitted.push(answer);
            }

            let has_failed = self.failed.iter().any(|(failed, _)| *failed == index);
            if self.emitted.len() == first && !has_failed {
                self.emitted.push(Emitted { index, value: Value::Null, meta: None });
            }

            for answer in &mut self.emitted[first..] {
                answer.value =
                    item_with_answer(input.value.clone(), field, std::mem::take(&mut answer.value));
            }
        }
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
