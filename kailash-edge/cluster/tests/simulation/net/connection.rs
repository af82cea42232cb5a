//! A simulated connection: segments in flight and received bytes, in both directions.

use std::{
    collections::VecDeque,
    task::{Context, Poll, Waker},
};

use bytes::{Buf, Bytes, BytesMut};

/// Maximum bytes in flight or unread in one direction.
const WINDOW_BYTES: usize = 256 << 10;

/// A unit of transmission.
#[derive(Debug)]
pub(super) enum Segment {
    Open,
    Opened,
    Data(Bytes),
    Endpoint,
    Reset,
}

impl Segment {
    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Data(bytes) => bytes.len() as u64,
            _ => 0,
        }
    }
}

/// One end of a connection.
#[derive(Default)]
struct Endpoint {
    host: usize,
    /// Whether a process has this end open.
    open: bool,
    established: bool,
    broken: bool,
    /// Whether the other side has finished sending.
    ended: bool,
    arrived: BytesMut,
    /// Segments in flight from this end, ordered by arrival time.
    sent: VecDeque<(u64, Segment)>,
    in_flight: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    /// Whether the first of `sent` was counted as held back.
    held: bool,
}

/// A connection. Side 0 initiated it.
pub(super) struct SimConnection([Endpoint; 2]);

impl SimConnection {
    pub(super) fn new([from, to]: [usize; 2]) -> Self {
        let end = |host, open| Endpoint { host, open, ..Endpoint::default() };
        Self([end(from, true), end(to, false)])
    }

    /// Returns the source and destination hosts of segments sent from `side`.
    pub(super) fn link(&self, side: usize) -> (usize, usize) {
        (self.0[side].host, self.0[1 - side].host)
    }

    pub(super) fn accept(&mut self) {
        let end = &mut self.0[1];
        end.open = true;
        end.established = true;
    }

    pub(super) fn send(&mut self, side: usize, at: u64, segment: Segment) {
        let end = &mut self.0[side];
        end.in_flight += usize::try_from(segment.len()).unwrap_or(usize::MAX);
        // Segments arrive in order.
        let at = end.sent.back().map_or(at, |(before, _)| at.max(*before));
        end.sent.push_back((at, segment));
    }

    pub(super) fn pop_due(&mut self, side: usize, now: u64) -> Option<Segment> {
        let end = &mut self.0[side];
        let (_, segment) = end.sent.pop_front_if(|(at, _)| *at <= now)?;
        end.held = false;
        Some(segment)
    }

    /// Marks the next due segment as held, and returns whether it was unmarked.
    pub(super) fn mark_held(&mut self, side: usize, now: u64) -> bool {
        let end = &mut self.0[side];
        let newly_held = !end.held && end.sent.front().is_some_and(|(at, _)| *at <= now);
        end.held |= newly_held;
        newly_held
    }

    /// Delays the segments on `links` until at least `at`.
    pub(super) fn delay(&mut self, links: &[(usize, usize)], at: u64) {
        for side in [0, 1] {
            if links.contains(&self.link(side)) {
                self.0[side].sent.iter_mut().for_each(|(due, _)| *due = at.max(*due));
            }
        }
    }

    /// Receives a segment sent from `side`. Returns false if the other end is closed and the sender needs a reset.
    pub(super) fn arrive(&mut self, side: usize, segment: Segment) -> bool {
        let [low, high] = &mut self.0;
        let (from, to) = if side == 0 { (low, high) } else { (high, low) };
        if matches!(segment, Segment::Reset) {
            to.reset();
            return true;
        }
        if !to.open {
            return false;
        }
        match segment {
            Segment::Data(bytes) => to.arrived.extend_from_slice(&bytes),
            Segment::Endpoint => to.ended = true,
            Segment::Opened => to.established = true,
            Segment::Open | Segment::Reset => {}
        }
        to.wake();
        from.wake();
        true
    }

    /// Closes the ends on `host` after its process exits. The host sends a reset unless it lost power.
    pub(super) fn disconnect(&mut self, host: usize, power_lost: bool, now: u64) {
        for side in [0, 1] {
            if self.0[side].host == host && self.0[side].open {
                let end = &mut self.0[side];
                end.open = false;
                end.sent.clear();
                if !power_lost {
                    self.send(side, now, Segment::Reset);
                }
            }
        }
    }

    pub(super) fn reset(&mut self) {
        for end in &mut self.0 {
            end.sent.clear();
            end.reset();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        let [low, high] = &self.0;
        !low.open && low.sent.is_empty() && !high.open && high.sent.is_empty()
            || low.broken && high.broken && !low.open && !high.open
    }

    pub(super) fn poll_established(&mut self, side: usize, cx: &Context<'_>) -> Poll<bool> {
        let end = &mut self.0[side];
        if end.broken || end.established {
            return Poll::Ready(!end.broken);
        }
        end.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Reads up to `max_bytes`. Returns empty bytes at the end of the stream, and `None` if the connection is broken.
    pub(super) fn poll_read(
        &mut self,
        side: usize,
        max_bytes: usize,
        cx: &Context<'_>,
    ) -> Poll<Option<Bytes>> {
        let [low, high] = &mut self.0;
        let (local, remote) = if side == 0 { (low, high) } else { (high, low) };
        if local.broken {
            return Poll::Ready(None);
        }
        if !local.arrived.is_empty() {
            let bytes = local.arrived.split_to(max_bytes.min(local.arrived.len())).freeze();
            remote.in_flight = remote.in_flight.saturating_sub(bytes.remaining());
            remote.wake();
            return Poll::Ready(Some(bytes));
        }
        if local.ended {
            return Poll::Ready(Some(Bytes::new()));
        }
        local.reader = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Returns how many bytes may be written, or `None` if the connection is broken.
    pub(super) fn poll_write(&mut self, side: usize, cx: &Context<'_>) -> Poll<Option<usize>> {
        let end = &mut self.0[side];
        if end.broken || !end.open {
            return Poll::Ready(None);
        }
        match WINDOW_BYTES.saturating_sub(end.in_flight) {
            0 => {
                end.writer = Some(cx.waker().clone());
                Poll::Pending
            }
            capacity => Poll::Ready(Some(capacity)),
        }
    }

    /// Closes this end, and returns whether it was open and intact.
    pub(super) fn close(&mut self, side: usize) -> bool {
        std::mem::replace(&mut self.0[side].open, false) && !self.0[side].broken
    }
}

impl Endpoint {
    fn reset(&mut self) {
        self.broken = true;
        self.wake();
    }

    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}
