//! The body of a node that is switched off: it emits what the node emitted live, at the recorded times.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Result, Text,
    locks::MutexExt,
    node::{Body, Context, Emit, Inputs, Origin, Progress, Source},
};

use super::{
    lookahead::TICK_MICROS,
    recording::{Cursor, Entry, OriginKey, Recording},
};
use crate::clock::TestClock;

/// The number of recent calls that are remembered.
const MAX_CALLS: usize = 16_384;

/// The recent calls of a node that is switched off, by their recorded origin.
#[derive(Default)]
pub(super) struct CallBook(BTreeMap<OriginKey, Calls>);

#[derive(Default)]
struct Calls {
    recorded: u32,
    replayed: u32,
    /// The origin that they have in the replay.
    origin: Option<Origin>,
}

impl CallBook {
    fn calls(&mut self, key: OriginKey) -> &mut Calls {
        if self.0.len() > MAX_CALLS {
            self.0.pop_first();
        }
        self.0.entry(key).or_default()
    }

    /// Notes that the replay has made the recorded call `key` again, with an item of `origin`.
    pub(super) fn repeat(&mut self, key: OriginKey, origin: Option<Origin>) {
        let calls = self.calls(key);
        calls.replayed += 1;
        calls.origin = origin;
    }
}

/// What the recording has for a node that is switched off.
#[derive(Clone)]
pub(super) struct Playlist {
    pub(super) recording: Arc<Recording>,
    pub(super) clock: Arc<TestClock>,
    pub(super) node: Text,
    /// The output of each stream that it emitted.
    pub(super) outputs: BTreeMap<usize, usize>,
    /// The streams of the items that it took, if those of the replay are compared with them.
    pub(super) taken: Vec<usize>,
    pub(super) calls: Arc<Mutex<CallBook>>,
}

impl Playlist {
    pub(super) fn body(&self) -> Body {
        let playlist = self.clone();
        Body::source(move |_: Inputs, _: &Context| {
            let emitted = Cursor::new(&playlist.recording, playlist.outputs.keys().copied());
            let taken = Cursor::new(&playlist.recording, playlist.taken.iter().copied());
            Ok(Box::new(Player { playlist: playlist.clone(), emitted, taken }) as Box<dyn Source>)
        })
    }
}

struct Player {
    playlist: Playlist,
    emitted: Cursor,
    taken: Cursor,
}

impl Player {
    /// Returns whether `entry` is due in this replay: it answers a call that was made again, or none.
    async fn claim(&mut self, entry: &mut Entry) -> Result<bool> {
        let Playlist { recording, clock, calls, .. } = &self.playlist;
        while let Some(call) = self.taken.next_if(|call| call.at <= entry.at)? {
            calls.locked().calls(call.key).recorded += 1;
        }
        loop {
            match calls.locked().0.get(&entry.key) {
                None => return Ok(true),
                Some(calls) if calls.replayed >= calls.recorded => {
                    entry.item.origin = calls.origin;
                    return Ok(true);
                }
                Some(_) if clock.elapsed() >= recording.clock_time(entry.at + TICK_MICROS) => {
                    return Ok(false);
                }
                Some(_) => {}
            }
            // The call may still come in this tick of the clock.
            clock.sleep(Duration::from_millis(1)).await;
        }
    }
}

#[async_trait]
impl Source for Player {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some((stream, at)) = self.emitted.peek()?.map(|entry| (entry.stream, entry.at)) else {
            let Playlist { recording, clock, node, outputs, .. } = &self.playlist;
            match recording.summary.ended.get(node) {
                _ if outputs.is_empty() => {}
                Some(end) => clock.sleep_until(recording.clock_time(end.unix_micros())).await,
                // An end would close the windows that the live flow kept open.
                None => std::future::pending().await,
            }
            return Ok(Progress::End);
        };
        self.playlist.clock.sleep_until(self.playlist.recording.clock_time(at)).await;
        let mut items = Vec::new();
        while let Some(mut entry) = self.emitted.next_if(|entry| (entry.stream, entry.at) == (stream, at))? {
            if self.claim(&mut entry).await? {
                items.push(entry.item);
            }
        }
        out.emit(self.playlist.outputs[&stream], items).await?;
        Ok(Progress::More)
    }
}
