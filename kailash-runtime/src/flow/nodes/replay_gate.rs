//! Cuts the links of a replayed flow, so that the replay decides which items pass, and when.

use std::sync::Arc;

use kailash_core::{Result, Text, node::Item, workflow::Link};
use tokio::sync::mpsc::UnboundedSender;

use super::inbox::{Inbox, InputLink};
use crate::{
    flow::links::{
        batch_sizer::MAX_BATCH_ITEMS,
        memory_link::{LinkConsumer, LinkProducer, MemoryLink},
        memory_receiver::MemoryReceiver,
    },
    plan::FlowLink,
};

/// Set in the ids that the nodes of a replay give to new items, which tells them from recorded ids.
pub const REPLAY_ID_BIT: u64 = 1 << 63;

/// How the flow of a replay differs from that of a test.
pub(in crate::flow) struct ReplayWiring {
    /// The nodes whose bodies are sources of recorded items. A link to one of them ends at its gate.
    pub(in crate::flow) stand_ins: Vec<Text>,
    pub(in crate::flow) gates: UnboundedSender<LinkGate>,
}

impl ReplayWiring {
    /// Puts a gate on `link`, which delivers to `exit`. Returns the queue that leads to the gate.
    pub(in crate::flow) fn add_gate(
        &self,
        link: &FlowLink,
        exit: Option<&Arc<MemoryLink>>,
    ) -> Arc<MemoryLink> {
        let wakeup = Arc::default();
        let entry = MemoryLink::new(Link::default(), false, &wakeup);
        let input = InputLink::Memory(MemoryReceiver::Local(LinkConsumer::new(&entry)));
        let gate = LinkGate {
            from: link.from,
            output: link.output,
            to: link.to,
            input: link.input,
            link: link.link,
            inbox: Inbox::new(vec![(0, input)], &wakeup),
            exit: exit.map(LinkProducer::new),
        };
        // Without a receiver, the producer finds its link closed.
        drop(self.gates.send(gate));
        entry
    }
}

/// The middle of a link that is on no cycle. Neither half drops items, and dropping the gate ends the link.
pub struct LinkGate {
    /// The index of the node at its start.
    pub from: usize,
    /// The index of the output.
    pub output: usize,
    /// The index of the node at its end.
    pub to: usize,
    /// The index of the input.
    pub input: usize,
    /// Its settings. A durable link has become a reliable one of the same capacity.
    pub link: Link,
    inbox: Inbox,
    exit: Option<LinkProducer>,
}

impl LinkGate {
    /// Returns the next items, or `None` when the producer has ended. Cancelling the call loses no item.
    ///
    /// # Errors
    /// The link cannot be read.
    pub async fn receive(&mut self) -> Result<Option<Vec<Item>>> {
        Ok(self.inbox.recv(MAX_BATCH_ITEMS).await?.map(|batch| batch.items))
    }

    /// Passes `items` on to the consumer.
    ///
    /// # Errors
    /// Kind `Cancelled` if it has stopped.
    pub async fn deliver(&mut self, items: Vec<Item>) -> Result<()> {
        match &self.exit {
            Some(exit) => exit.send(items).await,
            None => Ok(()),
        }
    }
}
