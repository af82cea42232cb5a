//! `kailash edge start` and `serve`: `kailash serve` with the settings of a device.

use std::{net::SocketAddr, process::ExitCode};

use anyhow::Result;
use kailash_host_base::config::LogFormat;

use super::{args::StartArgs, client::wait_for_commands, settings::DeviceSettings};
use crate::{everyday::serve, terminal::refusal::Refusal};

pub(super) fn main(
    args: &StartArgs,
    settings: &DeviceSettings,
    logs_json: bool,
    verbose: u8,
) -> Result<ExitCode> {
    let mut config = settings.config().map_err(Refusal::from)?;
    let listen = config.http.listen;
    config.http.listen =
        SocketAddr::new(args.host.unwrap_or(listen.ip()), args.port.unwrap_or(listen.port()));
    if logs_json {
        config.telemetry.log_format = LogFormat::Json;
    }
    settings.prepare_folder().map_err(Refusal::from)?;
    let _turn = wait_for_commands(settings).map_err(Refusal::from)?;
    serve::run_host(config, verbose).map_err(|mut error| {
        let issues = error.downcast_mut::<Refusal>().into_iter().flat_map(|refusal| &mut refusal.issues);
        for issue in issues.filter(|issue| issue.code == "http.bind") {
            issue.hint = Some("the port may be in use; `--port 0` picks a free one".into());
        }
        error
    })
}
