//! What arrives at a node, over all links that lead to it.

use std::sync::Arc;

use kailash_core::{Result, RunId, node::Item};
use tokio::sync::Notify;

use super::{
    circle::Seat,
    durable::{Look, Subscription},
    link::Consumer,
    order::Turn,
    partitions::Partitions,
    remote::Arrivals,
    renewal::Renewal,
};

/// The end of a link in memory, wherever the other end is.
pub(super) enum Incoming {
    Here(Consumer),
    Elsewhere(Arc<Arrivals>),
}

impl Incoming {
    /// Takes `most` items at most, and how many were left out before them. None if there are none.
    pub(super) fn take(&self, most: usize) -> Option<(Vec<Item>, u64)> {
        match self {
            Self::Here(link) => link.take(most),
            Self::Elsewhere(arrivals) => arrivals.take(most),
        }
    }

    /// Whether it comes from a node on the same cycle.
    pub(super) fn leads_back(&self) -> bool {
        matches!(self, Self::Here(link) if link.leads_back())
    }

    /// Whether nothing will come any more.
    pub(super) fn has_ended(&self) -> bool {
        match self {
            Self::Here(link) => link.has_ended(),
            Self::Elsewhere(arrivals) => arrivals.has_ended(),
        }
    }
}

/// The end of a link at the node behind it.
pub(super) enum Arriving {
    Memory(Incoming),
    /// What is for one of several replicas.
    Partition(Arc<Partitions>, usize),
    Durable(Box<Subscription>),
}

impl Arriving {
    /// Whether it comes from a node on the same cycle.
    fn leads_back(&self) -> bool {
        match self {
            Self::Memory(link) => link.leads_back(),
            Self::Partition(partitions, _) => partitions.leads_back(),
            Self::Durable(_) => false,
        }
    }
}

/// What was taken from a link.
pub(super) struct Taken {
    /// The input that the link leads to.
    pub(super) input: usize,
    pub(super) items: Vec<Item>,
    /// How many were left out before them.
    pub(super) missed: u64,
    /// Which durable link it was.
    pub(super) from: Option<From>,
}

/// Where the items of a durable link come from.
#[derive(Clone, Copy)]
pub(super) struct From {
    /// The number of the link, from 1.
    pub(super) link: u32,
    /// How many items had been taken from it before.
    pub(super) before: u64,
    /// The flow whose ledger it is: another one than here if the node before it works elsewhere.
    pub(super) flow: Option<RunId>,
}

/// All links that lead to a node.
pub(super) struct Inbox {
    /// The links, each with the input that it leads to.
    links: Vec<(usize, Arriving)>,
    bell: Arc<Notify>,
    /// The link whose turn is next.
    next: usize,
    /// Whether durable links are left as they are.
    paused: bool,
    /// The node's place on a cycle, if it is on one.
    pub(super) seat: Option<Seat>,
    /// Whether the node holds items that it will still send, so that its cycle is not over.
    pub(super) holds_items: bool,
    /// Its place among replicas that keep an order.
    pub(super) turn: Option<Arc<Turn>>,
    /// What it is to be next.
    pub(super) renewal: Arc<Renewal>,
}

impl Inbox {
    /// The inbox at `links`, whose bell is `bell`.
    pub(super) fn new(links: Vec<(usize, Arriving)>, bell: &Arc<Notify>) -> Self {
        let (bell, renewal) = (Arc::clone(bell), Arc::default());
        Self { links, bell, next: 0, paused: false, seat: None, holds_items: false, turn: None, renewal }
    }

    /// The durable links.
    pub(super) fn durable(&mut self) -> impl Iterator<Item = &mut Subscription> {
        self.links.iter_mut().filter_map(|(_, link)| match link {
            Arriving::Durable(link) => Some(&mut **link),
            Arriving::Memory(_) | Arriving::Partition(..) => None,
        })
    }

    /// Whether there are durable links.
    pub(super) fn is_durable(&self) -> bool {
        self.links.iter().any(|(_, link)| matches!(link, Arriving::Durable(_)))
    }

    /// Whether there are links, and all of them are durable.
    pub(super) fn is_all_durable(&self) -> bool {
        !self.links.is_empty() && self.links.iter().all(|(_, link)| matches!(link, Arriving::Durable(_)))
    }

    /// Whether the node is on a cycle.
    pub(super) fn is_on_cycle(&self) -> bool {
        self.seat.is_some()
    }

    /// Takes nothing more from durable links: what is there stays.
    pub(super) fn pause(&mut self) {
        self.paused = true;
    }

    /// Whether all that arrives is taken until the end, also when the flow stops.
    pub(super) fn takes_all(&self) -> bool {
        self.paused || !self.is_durable()
    }

    /// The next items, `most` at most, all of one link; none when every link has ended, or the node is to be another one. The links take
    /// turns.
    ///
    /// # Errors
    /// What keeps a durable link from being read.
    pub(super) async fn next(&mut self, most: usize) -> Result<Option<Taken>> {
        if let Some(turn) = &self.turn {
            turn.end();
        }
        loop {
            // Made before the look, so that no ring is missed.
            let bell = self.bell.notified();
            if self.renewal.is_due() {
                return Ok(None);
            }
            let is_crowded = self.seat.as_ref().is_some_and(Seat::look);
            let (mut ended, mut open) = (0, 0);
            for _ in 0..self.links.len() {
                let at = self.next;
                self.next = (at + 1) % self.links.len();
                let (input, link) = &mut self.links[at];
                let input = *input;
                let in_memory = |(items, missed)| Ok(Some(Taken { input, items, missed, from: None }));
                if is_crowded && !link.leads_back() {
                    open += 1;
                    continue;
                }
                match link {
                    Arriving::Memory(link) => match taken(self.turn.as_deref(), || link.take(most)) {
                        Some(taken) => return in_memory(taken),
                        None if link.has_ended() => ended += 1,
                        None => open += usize::from(!link.leads_back()),
                    },
                    Arriving::Partition(partitions, replica) => match partitions.take(*replica, most) {
                        Some(taken) => return in_memory(taken),
                        None if partitions.has_ended(*replica) => ended += 1,
                        None => open += usize::from(!partitions.leads_back()),
                    },
                    Arriving::Durable(_) if self.paused => ended += 1,
                    Arriving::Durable(link) => {
                        let mut look = link.take(most);
                        while matches!(look, Look::Behind) {
                            link.load().await?;
                            look = link.take(most);
                        }
                        match look {
                            Look::Items(items) => {
                                let before = link.taken() - items.len() as u64;
                                let from = Some(From { link: link.number(), before, flow: link.flow() });
                                return Ok(Some(Taken { input, items, missed: 0, from }));
                            }
                            Look::Ended => ended += 1,
                            Look::Nothing | Look::Behind => open += 1,
                        }
                    }
                }
            }
            if ended == self.links.len()
                || self.seat.as_ref().is_some_and(|seat| seat.found_nothing(open == 0 && !self.holds_items))
            {
                return Ok(None);
            }
            bell.await;
        }
    }
}

/// What `take` gives, as the turn of a replica that keeps an order.
fn taken<T>(turn: Option<&Turn>, take: impl FnOnce() -> Option<T>) -> Option<T> {
    match turn {
        Some(turn) => turn.begin(take),
        None => take(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join};
    use kailash_core::workflow::{Link as Planned, Qos};
    use proptest::prelude::*;

    use super::{
        super::link::{Link, Producer},
        *,
    };

    fn link(qos: Qos, capacity: Option<u32>) -> (Producer, Inbox) {
        let bell = Arc::default();
        let link = Link::new(Planned { qos, capacity }, false, &bell);
        let incoming = Arriving::Memory(Incoming::Here(Consumer::of(&link)));
        (Producer::of(&link), Inbox::new(vec![(0, incoming)], &bell))
    }

    fn numbers(taken: &Taken) -> Vec<i64> {
        taken.items.iter().filter_map(|item| item.value.as_i64()).collect()
    }

    #[tokio::test]
    async fn who_takes_from_a_realtime_link_has_the_newest_item_and_is_told_what_it_missed() {
        let (producer, mut inbox) = link(Qos::Realtime, None);
        for number in 1..=5 {
            producer.send(vec![number.into()]).now_or_never().expect("nobody waits").unwrap();
        }
        let taken = inbox.next(10).await.unwrap().unwrap();
        assert_eq!((numbers(&taken), taken.missed), (vec![5], 4));
        drop(producer);
        assert!(inbox.next(10).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn a_producer_waits_at_a_full_link_and_hears_when_nobody_takes_any_more() {
        let (producer, mut inbox) = link(Qos::Reliable, Some(2));
        producer.send(vec![1.into(), 2.into()]).await.unwrap();
        let mut third = Box::pin(producer.send(vec![3.into()]));
        assert!((&mut third).now_or_never().is_none());
        assert_eq!(numbers(&inbox.next(1).await.unwrap().unwrap()), [1]);
        third.await.unwrap();
        assert_eq!(numbers(&inbox.next(9).await.unwrap().unwrap()), [2, 3]);
        drop(inbox);
        assert_eq!(producer.send(vec![4.into()]).await.unwrap_err().code(), "link.closed");
    }

    #[tokio::test]
    async fn a_batch_that_is_larger_than_the_link_goes_in_piece_by_piece() {
        let (producer, mut inbox) = link(Qos::Reliable, Some(2));
        let mut sending = Box::pin(producer.send((1..=5).map(Item::from).collect()));
        for expected in [[1, 2], [3, 4]] {
            assert!((&mut sending).now_or_never().is_none());
            assert_eq!(numbers(&inbox.next(9).await.unwrap().unwrap()), expected);
        }
        sending.await.unwrap();
        assert_eq!(numbers(&inbox.next(9).await.unwrap().unwrap()), [5]);
    }

    proptest! {
        #[test]
        fn nothing_is_lost_unless_it_is_counted(
            batches in prop::collection::vec(1..7_usize, 0..40),
            capacity in 1..9_u32,
            most in 1..9_usize,
            waits: bool,
        ) {
            let qos = if waits { Qos::Reliable } else { Qos::Balanced };
            let (producer, mut inbox) = link(qos, Some(capacity));
            let sent: usize = batches.iter().sum();
            let send = async move {
                let mut next = 0..;
                for batch in batches {
                    let items = next.by_ref().take(batch).map(|number: i64| number.into()).collect();
                    producer.send(items).await.unwrap();
                    tokio::task::yield_now().await;
                }
            };
            let take = async {
                let (mut seen, mut missed) = (Vec::new(), 0);
                while let Some(taken) = inbox.next(most).await.unwrap() {
                    assert!(taken.items.len() <= most);
                    missed += taken.missed;
                    seen.extend(numbers(&taken));
                    tokio::task::yield_now().await;
                }
                (seen, missed)
            };
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let ((), (seen, missed)) = runtime.block_on(join(send, take));
            prop_assert!(seen.is_sorted());
            prop_assert_eq!(seen.len() as u64 + missed, sent as u64);
            prop_assert!(!waits || missed == 0);
        }
    }
}
