//! Compiled code that stays in memory only if it runs often.
//!
//! minijinja reserves 9 KB for each program, however short, and cannot release them. Compiling a short source takes a few
//! microseconds, so one that runs seldom is compiled for each use.

use std::{
    ops::Deref,
    sync::{Mutex, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use minijinja::Error;

/// Longer sources are always cached: they cost more to compile, and the parser needs more stack for them.
const MAX_SHORT_SOURCE: usize = 512;

/// A program is cached once it has this many uses within [`WINDOW`].
const FREQUENT_USES: u32 = 16;
const WINDOW: Duration = Duration::from_secs(1);

/// A source that is known to compile.
pub(super) struct Program<T> {
    source: Box<str>,
    compile: fn(String) -> Result<T, Error>,
    /// The start of the current window, and the uses since.
    recent: Mutex<(Instant, u32)>,
    cached: OnceLock<Box<T>>,
}

/// The code of a program, for one use.
pub(super) enum Compiled<'p, T> {
    Cached(&'p T),
    Temporary(T),
}

impl<T> Program<T> {
    pub(super) fn new(source: String, compile: fn(String) -> Result<T, Error>) -> Result<Self, Error> {
        let (source, cached) = if source.len() > MAX_SHORT_SOURCE {
            (Box::default(), OnceLock::from(Box::new(compile(source)?)))
        } else {
            let copy = source.as_str().into();
            compile(source)?;
            (copy, OnceLock::new())
        };
        Ok(Self { source, compile, recent: Mutex::new((Instant::now(), 0)), cached })
    }

    pub(super) fn compiled(&self) -> Result<Compiled<'_, T>, Error> {
        if let Some(cached) = self.cached.get() {
            return Ok(Compiled::Cached(cached));
        }
        let compiled = (self.compile)(self.source.to_string())?;
        Ok(if self.count_use(Instant::now()) >= FREQUENT_USES {
            Compiled::Cached(self.cached.get_or_init(|| Box::new(compiled)))
        } else {
            Compiled::Temporary(compiled)
        })
    }

    /// Returns the uses of the current window, this one included.
    fn count_use(&self, now: Instant) -> u32 {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(recent.0) > WINDOW {
            *recent = (now, 0);
        }
        recent.1 += 1;
        recent.1
    }
}

impl<T> Deref for Compiled<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        match self {
            Self::Cached(cached) => cached,
            Self::Temporary(temporary) => temporary,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_cached(program: &Program<String>) -> bool {
        matches!(program.compiled().unwrap(), Compiled::Cached(_))
    }

    #[test]
    fn a_short_program_is_cached_only_after_frequent_use() {
        let program = Program::new("a + 1".into(), Ok).unwrap();
        assert!(!is_cached(&program));
        assert!((0..10_000).any(|_| is_cached(&program)));
        assert_eq!(*program.compiled().unwrap(), "a + 1");
    }

    #[test]
    fn uses_that_are_far_apart_do_not_add_up() {
        let (program, start) = (Program::new("a".into(), Ok).unwrap(), Instant::now());
        assert!((1..100).all(|n| program.count_use(start + 2 * n * WINDOW) == 1));
    }

    #[test]
    fn a_long_program_is_cached_at_once() {
        assert!(is_cached(&Program::new("a".repeat(MAX_SHORT_SOURCE + 1), Ok).unwrap()));
    }
}
