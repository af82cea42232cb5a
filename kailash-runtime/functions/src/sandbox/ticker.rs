//! Counts the instances of a sandbox, and advances the epochs of its engines while there are any.

use std::{
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    thread::{self, Thread},
    time::Duration,
};

use kailash_core::locks::MutexExt;
use wasmtime::Engine;

/// The length of an epoch, and so the precision of timeouts.
pub(super) const TICK: Duration = Duration::from_millis(1);

/// The thread parks after this many ticks without an instance. Parking sooner would make frequent calls pay for waking it.
const IDLE_TICKS: u32 = 100;

/// A function gets no further instance while it holds this many times the free ones, so busy functions leave room for
/// the others. Switches share their buffers by this rule (Choudhury and Hahne's dynamic threshold).
const MAX_HELD_PER_FREE: u32 = 4;

/// The owner of the thread, which ends when this is dropped.
pub(super) struct EpochTicker {
    state: Arc<TickerState>,
    thread: Thread,
    pub(super) max_instances: u32,
}

#[derive(Default)]
struct TickerState {
    engines: Mutex<Vec<Engine>>,
    instances: AtomicU32,
    is_parked: AtomicBool,
    is_stopped: AtomicBool,
}

impl EpochTicker {
    pub(super) fn start(max_instances: u32) -> io::Result<Self> {
        let state = Arc::new(TickerState::default());
        let shared = Arc::clone(&state);
        let thread = thread::Builder::new().name("kailash-epochs".into()).spawn(move || shared.run())?;
        Ok(Self { state, thread: thread.thread().clone(), max_instances })
    }

    pub(super) fn add(&self, engine: &Engine) {
        self.state.engines.locked().push(engine.clone());
    }

    /// Takes `count` instances for a function that has `held`. Epochs advance until they are released.
    pub(super) fn acquire(&self, count: u32, held: u32) -> bool {
        let add = |used: u32| {
            let free = self.max_instances - used;
            (count <= free && held < free * MAX_HELD_PER_FREE).then_some(used + count)
        };
        let is_acquired = self.state.instances.fetch_update(SeqCst, SeqCst, add).is_ok();
        if is_acquired && self.state.is_parked.load(SeqCst) && self.state.is_parked.swap(false, SeqCst) {
            self.thread.unpark();
        }
        is_acquired
    }

    pub(super) fn release(&self, count: u32) {
        self.state.instances.fetch_sub(count, SeqCst);
    }
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, SeqCst);
        self.thread.unpark();
    }
}

impl TickerState {
    fn run(&self) {
        let mut idle_ticks = 0;
        while !self.is_stopped.load(SeqCst) {
            if idle_ticks < IDLE_TICKS {
                thread::park_timeout(TICK);
                self.engines.locked().iter().for_each(Engine::increment_epoch);
                idle_ticks = if self.instances.load(SeqCst) == 0 { idle_ticks + 1 } else { 0 };
                continue;
            }
            // `acquire` writes the count and then reads the flag. With the opposite order here, one sees the other.
            self.is_parked.store(true, SeqCst);
            if self.instances.load(SeqCst) == 0 {
                thread::park();
            }
            self.is_parked.store(false, SeqCst);
            idle_ticks = 0;
        }
    }
}
