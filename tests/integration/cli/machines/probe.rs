//! `kailash probe` shows what a machine offers, and its node runs.

use kailash_test_support::free_address;

use super::Folder;
use crate::cli::support::CommandOutput;

/// Probes, and saves the node as `probed.yaml`.
pub(super) fn probe(folder: &Folder, arguments: &[&str]) -> CommandOutput {
    let output = folder.kailash(&[&["probe"], arguments].concat());
    assert_eq!(output.code, 0, "{output:?}");
    folder.write("probed.yaml", format!("format: \"2.0\"\nnodes:\n{}", output.out));
    let validated = folder.kailash(&["validate", "--flow", "probed.yaml"]);
    assert_eq!(validated.code, 0, "{validated:?}");
    output
}

#[test]
fn unreachable_machine_is_named() {
    let address = free_address();
    let output = Folder::new().kailash(&["probe", "modbus", &address]);
    assert!(output.code == 2 && output.out.is_empty() && output.err.contains(&address), "{output:?}");
}

#[test]
fn topics_of_a_broker_are_shown() {
    let broker = crate::cli::flow_mqtt::broker(&[&["21.5"]]);
    let output = probe(&Folder::new(), &["mqtt", &broker, "--seconds", "1"]);
    assert!(output.err.contains("21.5") && output.out.contains(r#"topics: ["t"]"#), "{output:?}");
}

mod needs_pymodbus {
    use kailash_test_support::site::python_server;

    use super::*;

    #[test]
    fn register_is_shown_in_each_order_and_a_missing_one_is_left_out() {
        let address = free_address();
        let _meter = python_server("modbus", &["tcp", &address]);
        let folder = Folder::new();
        let output = probe(&folder, &["modbus", &address, "--table", "input", "--count", "9"]);
        let has_row =
            |order, value| output.err.lines().any(|line| line.contains(order) && line.contains(value));
        assert!(
            has_row("ABCD", "230.1") && has_row("ABCD", "-123456") && !has_row("CDAB", "230.1"),
            "{output:?}"
        );
        let results = folder.kailash(&["run", "probed.yaml", "--json"]).json();
        assert_eq!(results["results"]["machine"]["readings"].as_array().map(Vec::len), Some(8), "{results}");
    }
}

mod needs_snap7 {
    use kailash_test_support::site::python_server;

    use super::*;

    #[test]
    fn bytes_of_a_block_are_shown_as_numbers_and_missing_ones_are_left_out() {
        let address = free_address();
        let _plc = python_server("s7", &[&address]);
        let folder = Folder::new();

        let output = probe(&folder, &["s7", &address, "--area", "db1", "--count", "104"]);
        let row = output.err.lines().find(|line| line.starts_with("DB1.DBB20 "));
        assert!(row.is_some_and(|row| row.contains("230.1")), "{output:?}");

        let results = folder.kailash(&["run", "probed.yaml", "--json"]).json();
        assert_eq!(
            results["results"]["machine"]["readings"].as_array().map(Vec::len),
            Some(100),
            "{results}"
        );
    }
}

mod needs_socat {
    use kailash_test_support::site::{SerialCable, repeat_during};

    use super::*;

    #[test]
    fn lines_of_a_scale_are_shown() {
        let folder = Folder::new();
        let cable = SerialCable::plug_in(&folder.path(""));
        let send = || std::fs::write(&cable.far, "12.5 kg\r\n").unwrap();
        let output = repeat_during(send, || probe(&folder, &["serial", &cable.near, "--seconds", "1"]));
        assert!(output.err.contains("12.5 kg") && !output.out.contains("framing"), "{output:?}");
    }
}
