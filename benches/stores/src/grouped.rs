//! Group commit for stores that lack it: one thread commits all queued records.

use std::sync::{
    Mutex,
    mpsc::{Sender, channel},
};

use bytes::Bytes;

type Record = (u128, u64, Bytes);

/// A store behind a dedicated commit thread.
pub(crate) struct Grouped(Mutex<Sender<(Record, Sender<()>)>>);

impl Grouped {
    /// `commit` makes a batch durable.
    pub(crate) fn new(mut commit: impl FnMut(&[Record]) + Send + 'static) -> Self {
        let (sender, receiver) = channel::<(Record, Sender<()>)>();
        std::thread::spawn(move || {
            while let Ok(first) = receiver.recv() {
                let (records, acks): (Vec<_>, Vec<_>) =
                    std::iter::once(first).chain(receiver.try_iter().take(1000)).unzip();
                commit(&records);
                for ack in acks {
                    ack.send(()).expect("the writer waits for this acknowledgement");
                }
            }
        });
        Self(Mutex::new(sender))
    }

    /// Returns when the record is durable.
    pub(crate) fn append(&self, run: u128, seq: u64, body: Bytes) {
        let (sender, receiver) = channel();
        let queue = self.0.lock().expect("no writer panics").clone();
        queue.send(((run, seq, body), sender)).expect("the commit thread is running");
        receiver.recv().expect("an acknowledgement");
    }
}
