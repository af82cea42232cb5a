//! The streams of a gateway: those of its inputs, and then the topics in the order in which they first arrive.

use std::sync::Arc;

use futures_util::{Stream, stream};
use kailash_core::{Error, Result, Text, nearest, node::Item};
use tokio::sync::watch;

use super::channel::StreamChannel;

/// A list of streams that only grows. The TCP listener limits the number of topics.
#[derive(Clone)]
pub(super) struct StreamChannels(watch::Sender<Vec<Arc<StreamChannel>>>);

impl StreamChannels {
    pub(super) fn new(inputs: &[Text]) -> Self {
        Self(watch::Sender::new(inputs.iter().cloned().map(StreamChannel::new).map(Arc::new).collect()))
    }

    /// Publishes an item, and adds its stream if that is new. Only one task calls it.
    pub(super) fn publish(&self, stream: &str, item: &Item) {
        if let Some(channel) = self.find(stream) {
            return channel.publish(item);
        }
        let channel = StreamChannel::new(stream.into());
        channel.publish(item);
        self.0.send_modify(|channels| channels.push(Arc::new(channel)));
    }

    pub(super) fn all(&self) -> Vec<Arc<StreamChannel>> {
        self.0.borrow().clone()
    }

    pub(super) fn find(&self, name: &str) -> Option<Arc<StreamChannel>> {
        self.0.borrow().iter().find(|channel| channel.name == name).cloned()
    }

    /// Returns the stream called `name`.
    ///
    /// # Errors
    /// Kind `Missing`, code `gateway.stream`.
    pub(super) fn get(&self, name: &str) -> Result<Arc<StreamChannel>> {
        self.find(name).ok_or_else(|| {
            let error = Error::missing("gateway.stream", format!("unknown stream `{name}`"));
            match nearest(name, self.all().iter().map(|channel| channel.name.as_str())) {
                Some(suggestion) => error.with_hint(format!("did you mean `{suggestion}`?")),
                None => error.with_hint("`GET /streams` lists the streams"),
            }
        })
    }

    /// Yields the streams after the first `known`, as they are added.
    pub(super) fn added_after(&self, known: usize) -> impl Stream<Item = Arc<StreamChannel>> + use<> {
        stream::unfold((self.0.subscribe(), known), |(mut list, index)| async move {
            let channel = Arc::clone(&list.wait_for(|channels| channels.len() > index).await.ok()?[index]);
            Some((channel, (list, index + 1)))
        })
    }
}
