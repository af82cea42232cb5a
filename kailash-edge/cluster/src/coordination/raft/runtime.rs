//! The async runtime of the Raft group: tokio, with a random number generator that simulations can seed.

use std::{cell::Cell, convert::Infallible, fmt, future::Future, time::Duration};

use futures_util::FutureExt;
use kailash_core::{Error, Result};
use openraft::{AsyncRuntime, OptionalSend, impls::TokioRuntime};
use rand::{Rng, SeedableRng, TryRng, rngs::SmallRng};

use super::watch::FifoWatch;

/// The timeout of vote requests. openraft would use the minimum election timeout, so that no election would succeed
/// over a link with a longer round trip. A read waits as long at a leader that is unsure of its quorum.
pub(in crate::coordination) const RPC_TIMEOUT: Duration = Duration::from_secs(2);

thread_local! {
    /// The seed of the next generator in a simulation.
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Runs `work` with all of this thread's generators derived from `seed`.
pub fn with_seed<T>(seed: u64, work: impl FnOnce() -> T) -> T {
    struct SeedGuard(Option<u64>);
    impl Drop for SeedGuard {
        fn drop(&mut self) {
            SEED.set(self.0);
        }
    }
    let _restore = SeedGuard(SEED.replace(Some(seed)));
    work()
}

/// Returns a generator for this thread's next seed, or `None` if no seed is set.
fn seeded_rng() -> Option<SmallRng> {
    let seed = SEED.get()?;
    SEED.set(Some(seed.wrapping_add(1)));
    Some(SmallRng::seed_from_u64(seed))
}

/// Returns 128 unpredictable bits from the operating system.
///
/// # Errors
/// The operating system's random number generator fails.
pub(in crate::coordination) fn random_words() -> Result<[u64; 2]> {
    // Seeding is compiled only into simulation builds, so that it can never make production values predictable.
    #[cfg(any(test, feature = "testing"))]
    if let Some(mut rng) = seeded_rng() {
        return Ok([rng.next_u64(), rng.next_u64()]);
    }
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::internal(format!("cannot get random numbers: {error}")))?;
    let number = u128::from_le_bytes(bytes);
    Ok([(number >> 64) as u64, number as u64])
}

/// The tokio runtime, with a random number generator that simulations can seed.
pub struct RaftRuntime(TokioRuntime);

impl fmt::Debug for RaftRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A random number generator, seeded by the operating system or by a simulation.
pub struct RaftRng(SmallRng);

impl TryRng for RaftRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> std::result::Result<u32, Infallible> {
        Ok(self.0.next_u32())
    }

    fn try_next_u64(&mut self) -> std::result::Result<u64, Infallible> {
        Ok(self.0.next_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> std::result::Result<(), Infallible> {
        self.0.fill_bytes(bytes);
        Ok(())
    }
}

impl AsyncRuntime for RaftRuntime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = RaftRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = FifoWatch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, so that tasks with the same output share their code.
        TokioRuntime::spawn(future.boxed())
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        // openraft warns about each response that takes longer than `duration`, although it still uses the response.
        // On a slow link or disk, that would be every response.
        TokioRuntime::timeout(duration.max(RPC_TIMEOUT), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> RaftRng {
        RaftRng(seeded_rng().unwrap_or_else(|| SmallRng::from_rng(&mut rand::rng())))
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}
