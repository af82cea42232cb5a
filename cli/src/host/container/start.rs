//! `kailash start`: the default command of the image, whose environment says whether it is a host or a device.

use std::{env, ffi::OsString, path::Path};

use super::first_key::has_no_key;
use crate::client::remote::key_reference;

const ABOUT: &str = "\
Without CLOUD_URL, this is `kailash serve`. With it, this is `kailash edge start` with that hub and the key in API_KEY.
A device in KAILASH_HOST__DATA listens on loopback as long as it has no API key of its own.";

/// Run a host, or a device if CLOUD_URL is set; the default command of the container image
#[derive(Debug, clap::Args)]
#[command(after_help = ABOUT)]
pub(crate) struct Args {}

/// Returns the arguments of the command that `kailash start` stands for.
pub(crate) fn arguments() -> Vec<OsString> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let Some(hub) = variable("CLOUD_URL") else { return vec!["serve".into()] };
    let mut arguments = vec!["edge".into(), "start".into(), "--cloud-url".into(), hub];
    arguments.extend(key_reference("API_KEY").map(|key| format!("--api-key={key}").into()));
    // The image listens on all addresses, which needs a key. A device is of use without its port.
    if variable("KAILASH_HOST__DATA").is_some_and(|data| has_no_key(Path::new(&data))) {
        arguments.push("--host=127.0.0.1".into());
    }
    arguments
}
