//! Creates the runtime that `--runtime` selects.

use std::time::Duration;

use kailash_core::{Result, Services};
#[cfg(feature = "redis")]
use kailash_runtime::DistributedRuntime;
use kailash_runtime::{Runtime, Settings, runtime_by_name};

use super::RunOptions;

/// The selected runtime. A distributed one needs an explicit shutdown.
pub(super) enum SelectedRuntime {
    /// Runs all nodes in this process.
    InProcess(Box<dyn Runtime>),
    /// Runs the nodes on workers.
    #[cfg(feature = "redis")]
    Distributed(DistributedRuntime),
}

impl SelectedRuntime {
    /// Returns the default settings of the selected runtime.
    pub(super) fn default_settings(options: &RunOptions) -> Settings {
        match options.runtime.as_str() {
            #[cfg(feature = "redis")]
            "distributed" => DistributedRuntime::settings(),
            _ => Settings::default(),
        }
    }

    /// Creates the runtime.
    ///
    /// # Errors
    /// Fails if the settings are invalid, or if the broker is unreachable.
    pub(super) async fn create(options: &RunOptions, services: Services, settings: Settings) -> Result<Self> {
        match options.runtime.as_str() {
            #[cfg(feature = "redis")]
            "distributed" => options.distributed.connect(services, settings).await.map(Self::Distributed),
            name => runtime_by_name(name, services, settings).map(Self::InProcess),
        }
    }

    pub(super) fn runtime(&self) -> &dyn Runtime {
        match self {
            Self::InProcess(runtime) => &**runtime,
            #[cfg(feature = "redis")]
            Self::Distributed(runtime) => runtime,
        }
    }

    /// Prints a note if the run has to wait because there is no worker yet.
    pub(super) fn warn_if_no_workers(&self) -> std::io::Result<()> {
        match self {
            Self::InProcess(_) => Ok(()),
            #[cfg(feature = "redis")]
            Self::Distributed(runtime) if runtime.workers().is_empty() => {
                use std::io::Write;
                let label = crate::terminal::term::TermPainter::stderr().yellow("note");
                writeln!(
                    crate::terminal::term::err(),
                    "{label}: the run waits for a worker: `kailash worker` starts one"
                )
            }
            #[cfg(feature = "redis")]
            Self::Distributed(_) => Ok(()),
        }
    }

    /// Notifies the workers that this driver is leaving. Gives up after `timeout`.
    #[cfg_attr(not(feature = "redis"), expect(unused_variables, reason = "there are no workers to notify"))]
    pub(super) async fn shutdown(self, timeout: Duration) {
        match self {
            Self::InProcess(_) => {}
            #[cfg(feature = "redis")]
            Self::Distributed(runtime) => {
                if tokio::time::timeout(timeout, runtime.leave()).await.is_err() {
                    tracing::warn!(target: "kailash::cli::run::runtime", "timed out notifying the workers that the run has ended");
                }
            }
        }
    }
}
