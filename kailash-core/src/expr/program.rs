//! Compiled programs, which are cached only if they run often.
//!
//! minijinja reserves 9 KB for each program, however short, and cannot release them. Compiling a short source takes a
//! few microseconds, so a rarely used program is recompiled on each use.

use std::{
    ops::Deref,
    sync::{Mutex, OnceLock},
    time::{Duration, Instant},
};

use minijinja::Error;

use crate::locks::MutexExt;

/// Longer sources are always cached: they cost more to compile, and the parser needs more stack for them.
const MAX_UNCACHED_SOURCE_BYTES: usize = 512;

/// A program is cached once it has this many uses within [`USAGE_WINDOW`].
const MIN_USES_TO_CACHE: u32 = 16;
const USAGE_WINDOW: Duration = Duration::from_secs(1);

/// A source that has been verified to compile.
pub(super) struct LazyProgram<T> {
    source: Box<str>,
    compile: fn(String) -> Result<T, Error>,
    /// The start of the current window, and the number of uses since then.
    recent: Mutex<(Instant, u32)>,
    cached: OnceLock<Box<T>>,
}

/// The code of a program, for one use.
pub(super) enum CompiledProgram<'p, T> {
    Cached(&'p T),
    Temporary(T),
}

impl<T> LazyProgram<T> {
    pub(super) fn new(source: String, compile: fn(String) -> Result<T, Error>) -> Result<Self, Error> {
        let (source, cached) = if source.len() > MAX_UNCACHED_SOURCE_BYTES {
            (Box::default(), OnceLock::from(Box::new(compile(source)?)))
        } else {
            let copy = source.as_str().into();
            compile(source)?;
            (copy, OnceLock::new())
        };
        Ok(Self { source, compile, recent: Mutex::new((Instant::now(), 0)), cached })
    }

    pub(super) fn compiled(&self) -> Result<CompiledProgram<'_, T>, Error> {
        if let Some(cached) = self.cached.get() {
            return Ok(CompiledProgram::Cached(cached));
        }
        let compiled = (self.compile)(self.source.to_string())?;
        Ok(if self.count_use(Instant::now()) >= MIN_USES_TO_CACHE {
            CompiledProgram::Cached(self.cached.get_or_init(|| Box::new(compiled)))
        } else {
            CompiledProgram::Temporary(compiled)
        })
    }

    /// Records a use, and returns the number of uses in the current window.
    fn count_use(&self, now: Instant) -> u32 {
        let mut recent = self.recent.locked();
        if now.saturating_duration_since(recent.0) > USAGE_WINDOW {
            *recent = (now, 0);
        }
        recent.1 += 1;
        recent.1
    }
}

impl<T> Deref for CompiledProgram<'_, T> {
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

    fn is_cached(program: &LazyProgram<String>) -> bool {
        matches!(program.compiled().unwrap(), CompiledProgram::Cached(_))
    }

    #[test]
    fn a_short_program_is_cached_only_after_frequent_use() {
        let program = LazyProgram::new("a + 1".into(), Ok).unwrap();
        assert!(!is_cached(&program));
        assert!((0..10_000).any(|_| is_cached(&program)));
        assert_eq!(*program.compiled().unwrap(), "a + 1");
    }

    #[test]
    fn infrequent_uses_do_not_accumulate() {
        let program = LazyProgram::new("a".into(), Ok).unwrap();
        let start = Instant::now();
        assert!((1..100).all(|n| program.count_use(start + 2 * n * USAGE_WINDOW) == 1));
    }

    #[test]
    fn a_long_program_is_cached_immediately() {
        assert!(is_cached(&LazyProgram::new("a".repeat(MAX_UNCACHED_SOURCE_BYTES + 1), Ok).unwrap()));
    }
}
