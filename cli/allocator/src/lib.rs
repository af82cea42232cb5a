//! Sets up the system's allocator for a host. This is the only crate with unsafe code, because `mallopt` has no safe
//! wrapper.
//!
//! glibc gives threads up to eight arenas for each core, and what is freed in one arena serves no other. Each change of a
//! flow starts new threads, so in time every arena grows to the size of a whole change.

/// Lets the threads of this process share at most `count` arenas, unless the variable `MALLOC_ARENA_MAX` sets a number.
///
/// Call it before the process starts its threads, because glibc fixes its limit once there are several arenas. It does
/// nothing with another C library.
pub fn limit_arenas(count: usize) {
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        set_arena_max(count);
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "`mallopt` is a foreign function")]
fn set_arena_max(count: usize) {
    let count = libc::c_int::try_from(count).unwrap_or(libc::c_int::MAX);
    // SAFETY: `mallopt` takes two integers, accepts any values, and holds the allocator's lock while it stores them.
    unsafe { libc::mallopt(libc::M_ARENA_MAX, count) };
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn set_arena_max(_: usize) {}

#[cfg(all(test, target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
mod tests {
    use std::{collections::BTreeSet, sync::Barrier, thread};

    /// Each arena but the first has an aligned range of addresses of this size.
    const ARENA_BYTES: usize = 64 << 20;
    const THREADS: usize = 8;

    #[test]
    fn threads_share_the_limited_arenas() {
        super::limit_arenas(2);

        // A thread that has ended would leave its arena to the next one.
        let all_have_allocated = Barrier::new(THREADS);
        let allocate = || {
            let block = std::hint::black_box(vec![1_u8; 4096]);
            all_have_allocated.wait();
            block.as_ptr().addr() / ARENA_BYTES
        };
        let ranges: BTreeSet<usize> = thread::scope(|scope| {
            let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(allocate)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });

        // The first arena is not aligned, so it may lie in two ranges.
        assert!(ranges.len() <= 3, "{ranges:?}");
    }
}
