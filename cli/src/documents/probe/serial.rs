//! `kailash probe serial`.

use std::{fs, path::PathBuf};

use anyhow::Result;
use kailash_core::{Value, value};

use super::{Findings, call, quoted};
use crate::terminal::term::one_line;

const SHOWN_MESSAGES: usize = 10;
const SHOWN_CHARS: usize = 100;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Port to listen to. Without one, the ports are listed
    device: Option<String>,
    /// Speed, data bits, parity and stop bits
    #[arg(long, value_name = "SETTINGS", default_value = "9600 8N1")]
    serial: String,
    /// Time to listen, twice if nothing arrives
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
}

impl Args {
    /// Returns the messages that arrive with `framing`.
    fn listen(&self, device: &str, framing: Value) -> Result<Vec<Vec<u8>>> {
        let config = value!({
            "device": device, "serial": (self.serial.as_str()), "duration": (self.seconds), "framing": framing, "format": "bytes",
        });
        let messages = call("SerialReader", config, "messages")?;
        Ok(messages.iter().filter_map(|message| Some(message.get("payload")?.as_bytes()?.to_vec())).collect())
    }

    fn node(&self, device: &str, options: &str) -> Vec<String> {
        let config =
            format!("  config: {{device: {}, serial: {}{options}}}", quoted(device), quoted(&self.serial));
        vec!["machine:".to_owned(), "  type: SerialReader".to_owned(), config]
    }
}

pub(super) fn probe(args: &Args) -> Result<Findings> {
    let Some(device) = &args.device else {
        let ports = ports();
        let node = ports.first().map(|port| args.node(port, ""));
        return Ok(Findings {
            report: if ports.is_empty() { vec!["no serial port was found".to_owned()] } else { ports },
            node,
        });
    };
    // This fails on a line without pauses. Any other failure recurs at the second attempt.
    let mut messages = args.listen(device, value!({"pause": 0.05})).unwrap_or_default();
    let has_pauses = !messages.is_empty();
    if !has_pauses {
        messages = args.listen(device, value!("lines"))?;
    }
    let show = |message: &Vec<u8>| one_line(&message.escape_ascii().to_string(), SHOWN_CHARS);
    let mut report: Vec<String> = messages.iter().take(SHOWN_MESSAGES).map(show).collect();
    let is_text = messages.iter().flatten().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    let options = match (is_text, messages.is_empty()) {
        (_, true) => {
            report.push(
                "nothing has arrived: check `--serial` and the wiring; some machines only answer requests"
                    .to_owned(),
            );
            return Ok(Findings { report, node: None });
        }
        (true, _)
            if !has_pauses
                || messages.iter().all(|message| message.ends_with(b"\n") || message.ends_with(b"\r")) =>
        {
            ""
        }
        (true, _) => ", framing: {pause: 0.05}",
        (false, _) => {
            report.push("this is not text; if it should be, try another speed in `--serial`".to_owned());
            ", framing: {pause: 0.05}, format: bytes"
        }
    };
    Ok(Findings { report, node: Some(args.node(device, options)) })
}

/// Returns the ports that have hardware, each by a name that outlasts unplugging if it has one.
fn ports() -> Vec<String> {
    let entries = |folder| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let stable: Vec<PathBuf> = entries("/dev/serial/by-id").collect();
    // The kernel reserves ports for old chips, whose type is 0 if there is none.
    let exists = |tty: &PathBuf| {
        tty.join("device").exists()
            && !fs::read_to_string(tty.join("type")).is_ok_and(|kind| kind.trim() == "0")
    };
    let devices = entries("/sys/class/tty")
        .filter(exists)
        .filter_map(|tty| Some(PathBuf::from("/dev").join(tty.file_name()?)));
    let name = |device: PathBuf| {
        let link = stable.iter().find(|link| link.canonicalize().is_ok_and(|target| target == device));
        link.unwrap_or(&device).display().to_string()
    };
    let mut ports: Vec<String> = devices.map(name).collect();
    ports.sort();
    ports
}
