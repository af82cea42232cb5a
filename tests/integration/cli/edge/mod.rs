//! `kailash edge`, with and without a device process that holds the data folder.

mod commands;
mod config;
mod hub;
mod models;

use std::{net::TcpListener, process::Command};

use kailash_test_support::host::HostProcess;
use serde_json::{Value as Json, json};

use crate::cli::support::{CommandOutput, Folder};

/// A pipeline of the edge dialect whose output is `{"text": "CELSIUS C"}`.
fn label() -> Json {
    json!({ "name": "label", "version": "1.0.0", "stages": [{
        "id": "label", "component_type": "variable_set", "inputs": { "celsius": "$inputs.celsius" },
        "config": { "variables": { "text": "{{celsius}} C" } },
    }]})
}

/// A folder with `label.json`, in which commands use the data folder `data`.
struct EdgeFolder {
    folder: Folder,
    data: String,
    /// A port that closes each connection. It is the model server, so that no command tries the default address.
    closing_url: String,
}

impl EdgeFolder {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let closing_url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || listener.incoming().for_each(drop));
        Self { folder: Folder::with("label.json", label().to_string()), data: "data".into(), closing_url }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.folder.command(&[&["edge", "-d", &self.data], arguments].concat());
        command.env("FLOWMASON_LLM_BASE_URL", &self.closing_url);
        command
    }

    fn edge(&self, arguments: &[&str]) -> CommandOutput {
        output_of(&mut self.command(arguments))
    }

    /// Runs a command that must succeed, and returns its JSON.
    fn json(&self, arguments: &[&str]) -> Json {
        let output = self.edge(&[arguments, &["--json"]].concat());
        assert_eq!(output.code, 0, "{output:?}");
        output.json()
    }

    /// Starts a device on a free port.
    fn start(&self, arguments: &[&str]) -> HostProcess {
        HostProcess::serve(&self.folder, &self.command(&[arguments, &["-p", "0"]].concat()))
    }
}

fn output_of(command: &mut Command) -> CommandOutput {
    CommandOutput::from_output(command.output().unwrap())
}

/// Asserts that a command has exited with `code` and has written `text` to stderr.
#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, text: &str) {
    assert!(output.code == code && output.err.contains(text), "expected {code} and `{text}`: {output:?}");
}
