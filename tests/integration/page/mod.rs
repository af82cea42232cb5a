//! Tests of the web UI with a real browser and a real host.
//!
//! Screenshots are saved in the folder `page` of the target folder.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod appearance;
mod browser;
mod control;
mod data;
mod devices;
mod events;
mod flows;
mod functions;
pub(crate) mod host;
mod key;
mod menu;
mod ovens;
mod panel;
mod runs;
mod safety;
mod tasks;
#[cfg(feature = "vision")]
mod video;
mod workflows;

use browser::Browser;
use kailash_test_support::host::HostProcess;

/// Executes a workflow through the API and waits until the run ends.
fn execute(browser: &mut Browser, name: &str, inputs: &str) {
    browser.js(&format!(
        "fetch('/workflows/{name}/execute', {{ method: 'POST', headers: {{ 'content-type': 'application/json' }},
            body: JSON.stringify({{ inputs: {inputs} }}) }}).then((response) => response.text())"
    ));
}

/// Opens the page of a workflow and waits for its graph.
fn open_workflow(browser: &mut Browser, host: &HostProcess, name: &str) {
    browser.open(&host.url_of(&format!("#/workflows/{name}")));
    browser.wait_until("document.querySelector('.node')");
}

/// Submits the execute form and waits until the run has `status`.
fn press_execute(browser: &mut Browser, status: &str) {
    browser.click("#execute button[type=submit]");
    browser.wait_until(&format!("document.querySelector('#status').innerText === '{status}'"));
}
