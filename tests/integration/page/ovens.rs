//! Runs the example `ovens` with its own script, and does at its panel what the script suggests.

use std::{
    fs::File,
    path::Path,
    process::{Child, Command},
};

use jiff::{SignedDuration, Timestamp};
use kailash_test_support::wait::block_until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{page::browser::Browser, repository};

/// Each oven has one line without a gap, with a point for at least each of the 168 hours of the week.
const HAS_FULL_CHART: &str = "[...document.querySelectorAll('.measured path:first-child')]
    .map((path) => path.getAttribute('d'))
    .filter((line) => line.split('M').length === 2 && line.split('L').length >= 168).length === 3";

const ALARM: &str = "oven2 is above 240 °C";
const PID: &str = "pid of the host: ";

/// The running script. Its output and its temporary files are in `folder`.
struct Example {
    script: Child,
    folder: TempDir,
}

impl Example {
    fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let output = File::create(folder.path().join("output")).unwrap();
        let program_folder = Path::new(env!("CARGO_BIN_EXE_kailash")).parent().unwrap();
        let path = format!("{}:{}", program_folder.display(), std::env::var("PATH").unwrap_or_default());

        let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/ovens/run"));
        command.env("PATH", path).env("TMPDIR", folder.path());
        command.stdout(output.try_clone().unwrap()).stderr(output);
        Self { script: command.spawn().unwrap(), folder }
    }

    /// Waits for a line that starts with `prefix` after `skipped` such lines, and returns the rest of it.
    fn wait_for_line(&mut self, prefix: &str, skipped: usize) -> String {
        let mut found = None;
        block_until(prefix, || {
            let has_ended = self.script.try_wait().unwrap().is_some();
            let output = std::fs::read_to_string(self.folder.path().join("output")).unwrap();
            assert!(!has_ended, "the script has ended: {output}");

            let lines = output.split_inclusive('\n');
            let mut rests = lines.filter_map(|line| line.strip_prefix(prefix)?.strip_suffix('\n'));
            found = rests.nth(skipped).map(str::to_owned);
            found.is_some()
        });
        found.unwrap()
    }
}

impl Drop for Example {
    /// A killed script would leave its host and its ovens behind, so it is asked to stop.
    fn drop(&mut self) {
        if matches!(self.script.try_wait(), Ok(None)) {
            send_signal("-TERM", &self.script.id().to_string());
            drop(self.script.wait());
        }
    }
}

/// Returns whether the process has existed.
fn send_signal(name: &str, pid: &str) -> bool {
    Command::new("kill").args([name, pid]).output().is_ok_and(|output| output.status.success())
}

/// Returns an expression for the number that the page shows of `series`. It is `NaN` unless the value is current.
fn shown_number(series: &str) -> String {
    let selector = json!(format!("[data-series='{series}'][data-state=good] .amount"));
    format!("Number(document.querySelector({selector})?.innerText)")
}

/// Returns the samples of the second oven's temperature in the five days before `end`, which fit into one answer.
fn samples_before(browser: &mut Browser, end: Timestamp) -> Vec<Value> {
    let start = end - SignedDuration::from_hours(5 * 24);
    let answer = browser.js(&format!(
        "fetch('/panels/ovens/history?name=oven2.temperature&from={start}&to={end}')
            .then((response) => response.json())"
    ));
    answer["points"].as_array().unwrap_or_else(|| panic!("{answer}")).clone()
}

#[test]
fn example_shows_the_ovens_takes_a_set_point_and_keeps_its_chart_through_a_kill() {
    assert!(repository::read("examples/ovens/ovens.yaml").lines().count() <= 50);
    let mut example = Example::start();
    let mut browser = Browser::start();
    browser.open(&example.wait_for_line("panel: ", 0));

    // The noise of the sensor changes a live value.
    let temperature = shown_number("oven2.temperature");
    browser.wait_until(&format!("{temperature} > 240"));
    let first = browser.js(&temperature);
    browser.wait_until(&format!("{temperature} > 240 && {temperature} !== {first}"));
    browser.wait_until(HAS_FULL_CHART);

    browser.click(&format!("[aria-label='Acknowledge {ALARM}']"));
    browser.wait_for_text("still active · acknowledged");

    browser.enter("[aria-label='New value of oven2 Set point']", "200");
    browser.click("[aria-label='Set oven2 Set point']");
    browser.click(".question .first");
    browser.wait_for_text("Confirmed by the machine");
    let set_point = shown_number("oven2.setpoint");
    browser.wait_until(&format!("{set_point} === 200"));

    // The oven cools for some seconds before the alarm clears, so the flow has committed all earlier samples by then.
    let confirmed_at = Timestamp::now();
    browser.wait_for_text("No alarms");
    let before = samples_before(&mut browser, confirmed_at);
    assert!(before.len() > 5 * 24 * 60 - 5, "{} samples", before.len());
    assert_eq!(browser.take_errors(), [""; 0]);

    assert!(send_signal("-KILL", &example.wait_for_line(PID, 0)));
    let second_pid = example.wait_for_line(PID, 1);

    // After a reload, the points can only come from the new process.
    browser.reload();
    browser.wait_until(&format!("{set_point} === 200"));
    browser.wait_until(HAS_FULL_CHART);
    let after = samples_before(&mut browser, confirmed_at);
    assert_eq!(after.len(), before.len());
    assert_eq!(after.iter().zip(&before).find(|(kept, stored)| kept != stored), None);

    assert!(send_signal("-INT", &example.script.id().to_string()));
    assert!(example.script.wait().unwrap().success());
    assert!(!send_signal("-0", &second_pid), "the host has stopped");
    assert_eq!(std::fs::read_dir(example.folder.path()).unwrap().count(), 1, "only the output is left");
}
