//! The runtime that a command's options choose.

use std::time::Duration;

use kailash_core::{Result, Services};
#[cfg(feature = "redis")]
use kailash_runtime::DistributedRuntime;
use kailash_runtime::{Runtime, Settings, runtime_by_name};

use super::How;

/// A runtime, and how it is left.
pub(super) enum Chosen {
    /// It runs everything in this process.
    Here(Box<dyn Runtime>),
    /// Workers run its nodes.
    #[cfg(feature = "redis")]
    Away(DistributedRuntime),
}

impl Chosen {
    /// The settings that the runtime begins with.
    pub(super) fn settings(how: &How) -> Settings {
        match how.runtime.as_str() {
            #[cfg(feature = "redis")]
            "distributed" => DistributedRuntime::settings(),
            _ => Settings::default(),
        }
    }

    /// Makes the runtime.
    ///
    /// # Errors
    /// Settings that cannot work, and a broker that cannot be reached.
    pub(super) async fn make(how: &How, services: Services, settings: Settings) -> Result<Self> {
        match how.runtime.as_str() {
            #[cfg(feature = "redis")]
            "distributed" => how.away.runtime(services, settings).await.map(Self::Away),
            name => runtime_by_name(name, services, settings).map(Self::Here),
        }
    }

    pub(super) fn runtime(&self) -> &dyn Runtime {
        match self {
            Self::Here(runtime) => &**runtime,
            #[cfg(feature = "redis")]
            Self::Away(runtime) => runtime,
        }
    }

    /// Says that the run waits, if there is no worker yet.
    pub(super) fn warn(&self) -> std::io::Result<()> {
        match self {
            Self::Here(_) => Ok(()),
            #[cfg(feature = "redis")]
            Self::Away(runtime) if runtime.workers().is_empty() => {
                use std::io::Write;
                let head = crate::cli::term::Paint::stderr().yellow("note");
                writeln!(
                    crate::cli::term::err(),
                    "{head}: the run waits for a worker: `kailash worker` starts one"
                )
            }
            #[cfg(feature = "redis")]
            Self::Away(_) => Ok(()),
        }
    }

    /// Lets workers know that nobody waits for them any more, if they can be told in time.
    #[cfg_attr(not(feature = "redis"), expect(unused_variables, reason = "nobody is to be told"))]
    pub(super) async fn leave(self, patience: Duration) {
        match self {
            Self::Here(_) => {}
            #[cfg(feature = "redis")]
            Self::Away(runtime) => {
                if tokio::time::timeout(patience, runtime.leave()).await.is_err() {
                    tracing::warn!("workers were not told that the run has ended");
                }
            }
        }
    }
}
