//! What a stage of a flow can see of the links and nodes before it, so that it can tell waiting from silence.

use std::time::Duration;

use super::Item;
use crate::Text;

/// The items that come from one source to one input.
#[derive(Clone, Debug)]
pub struct Lane {
    /// The input at which they arrive.
    pub input: usize,
    /// The id of the source, or of the node that joins several into one stream.
    pub source: Text,
    /// Whether they keep their order. They do not if they pass replicas, or several branches.
    pub is_ordered: bool,
    /// Whether the source reads them from files, so that they may be much older than their arrival.
    pub is_from_files: bool,
}

/// How far upstream a stage looks for waiting items. Each reach includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The links and nodes in this process.
    Links,
    /// What a source has yet to read, such as the rest of its file.
    Sources,
    /// A broker or another process that cannot be reached, and may keep items meanwhile.
    Peers,
}

/// How far a lane is behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaneLag {
    /// The stage has taken every item that was on its way this long ago. `None` until that is known of any moment.
    pub lag: Option<Duration>,
    /// Whether no further item will come.
    pub has_ended: bool,
}

/// The view of one replica of a stage.
pub trait Upstream: Send + Sync {
    /// Returns the lanes. Each linked input has at least one.
    fn lanes(&self) -> &[Lane];

    /// Returns the lane of an `item` of the current batch, or all that are possible if it does not tell its source.
    fn lanes_of(&self, input: usize, item: &Item) -> &[usize];

    /// Returns how far `lane` is behind. The answer improves only from call to call, so a stage that waits for it asks
    /// again. It must ask between two batches, because a batch counts as taken when it leaves its link.
    fn lag(&self, lane: usize, reach: Reach) -> LaneLag;
}
