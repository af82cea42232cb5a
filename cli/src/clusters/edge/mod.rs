//! `kailash edge`: runs a device, and works with its pipelines, results and models.
//!
//! ```text
//! start, serve ──> `kailash serve` with `[edge]` ──> HTTP port, and a socket in the data folder
//! other commands ──> DeviceClient ──> that socket, or else the same routes in this process
//! ```

mod args;
mod cache;
mod client;
mod config_file;
mod config_text;
#[cfg(feature = "http")]
mod download;
mod list;
mod output;
mod pipeline_file;
mod run;
mod settings;
mod start;
mod status;
mod sync;
mod turn;

use std::{process::ExitCode, time::Duration};

use anyhow::{Context, Result};
use futures_util::FutureExt;
use kailash_host_base::service::HostPurpose::{self, Access, Run};

pub(crate) use self::args::Args;
use self::{
    args::EdgeCommand, client::DeviceClient, output::EdgeOutput, settings::DeviceSettings, turn::FolderTurn,
};
use crate::terminal::{exit::report_error, refusal::Refusal};

/// Runs the command.
pub(crate) fn main(args: &Args, verbose: u8) -> Result<ExitCode> {
    let settings = DeviceSettings::of(args).map_err(Refusal::from);
    // A command that needs the config reports its errors.
    if let Ok(Ok(config)) = settings.as_ref().map(DeviceSettings::config) {
        crate::local::host_config::warn_of_variables(&config)?;
    }
    let output = EdgeOutput::new(args.json);
    let result = settings.map_err(anyhow::Error::from).and_then(|settings| match &args.command {
        EdgeCommand::Start(start) | EdgeCommand::Serve(start) => {
            start::main(start, &settings, args.json, verbose)
        }
        EdgeCommand::Config { action } => config_file::main(action.as_ref(), &settings, output),
        EdgeCommand::Enrol { url, code } => block_on(sync::enrol(url, code, &settings, output)),
        #[cfg(feature = "http")]
        EdgeCommand::DownloadModel(download) => block_on(download::main(download, &settings, output)),
        EdgeCommand::Status => {
            with_device(&settings, Access, async |device| status::main(device, output).await)
        }
        EdgeCommand::List(list) => {
            with_device(&settings, Access, async |device| list::main(list, device, output).await)
        }
        EdgeCommand::Run(run) => {
            with_device(&settings, Run, async |device| run::main(run, device, output).await)
        }
        EdgeCommand::Sync(sync) => {
            with_device(&settings, Access, async |device| sync::main(sync, device, output).await)
        }
        EdgeCommand::Cache(cache) => {
            with_device(&settings, Access, async |device| cache::add(cache, device, output).await)
        }
        EdgeCommand::ClearCache(clear) => {
            with_device(&settings, Access, async |device| cache::clear(clear, device, output).await)
        }
    });
    match (result, &args.command) {
        // Scripts for FlowMason expect 0 or 1 from these commands.
        (Err(error), EdgeCommand::Run(_) | EdgeCommand::Sync(_)) if error.is::<Refusal>() => {
            report_error(&error);
            Ok(ExitCode::FAILURE)
        }
        (result, _) => result,
    }
}

fn with_device(
    settings: &DeviceSettings,
    purpose: HostPurpose,
    command: impl AsyncFnOnce(&DeviceClient) -> Result<ExitCode>,
) -> Result<ExitCode> {
    let config = settings.config().map_err(Refusal::from)?;
    settings.prepare_folder().map_err(Refusal::from)?;
    // Outlives the executor, whose tasks keep the logs open.
    let mut turn = FolderTurn::new(&settings.data).map_err(Refusal::from)?;
    block_on(async {
        let device = DeviceClient::open(settings, config, purpose, &mut turn).await?;
        let result = command(&device).await;
        device.close().await;
        result
    })
}

fn block_on(command: impl Future<Output = Result<ExitCode>>) -> Result<ExitCode> {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let executor = executor.context("cannot start the async runtime")?;
    let result = executor.block_on(command.boxed_local());
    // A stage that was abandoned at its timeout must not keep the process alive.
    executor.shutdown_timeout(Duration::from_secs(1));
    result
}
