//! Tests both nodes against python-snap7's server, and against PLCs that are small or that refuse.

mod formats;

use std::sync::{Arc, Mutex};

use kailash_core::{Result, Retry, Value, locks::MutexExt, value};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::testing::{merged, node, node_with, select, services, write_in_flow};

async fn read(config: Value) -> Result<Value> {
    let outputs = node("S7Read", config).run(value!({})).await?;
    Ok(select(outputs.get("readings").unwrap(), &["value"]))
}

/// The size of the messages of a small CPU.
const SMALL_PDU: usize = 240;

/// What a simulated PLC does with a job that reads or writes.
#[derive(Clone, Copy, Debug)]
enum JobReaction {
    /// Confirms a write. Each byte of a read is the low byte of its address.
    Serve,
    RefuseJob(u16),
    RefuseItem(u8),
    Close,
}

/// A PLC in slot 2 with small messages, which it sends in two packets.
struct SimulatedPlc {
    config: Value,
    /// All that it has received, each without the header of its packet.
    units: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl SimulatedPlc {
    async fn start(reaction: JobReaction, variables: Value) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let units: Arc<Mutex<Vec<Vec<u8>>>> = Arc::default();
        let received = Arc::clone(&units);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                while let Ok(header) = stream.read_u32().await {
                    let mut unit = vec![0; (header & 0xFFFF) as usize - 4];
                    stream.read_exact(&mut unit).await.unwrap();
                    received.locked().push(unit.clone());
                    let Some(answer) = answer(&unit, reaction) else { break };
                    stream.write_all(&answer).await.unwrap();
                }
            }
        });
        Self { config: value!({"address": address, "slot": 2, "timeout": 30, "variables": variables}), units }
    }

    /// Returns the parameters and the data of each job with this `function`.
    fn jobs(&self, function: u8) -> Vec<Vec<u8>> {
        let units = self.units.locked();
        units
            .iter()
            .filter(|unit| unit[1] == 0xF0 && unit[13] == function)
            .map(|unit| unit[13..].to_vec())
            .collect()
    }
}

fn packet(unit: &[u8]) -> Vec<u8> {
    [&(0x0300_0004 + unit.len() as u32).to_be_bytes(), unit].concat()
}

fn answer(unit: &[u8], reaction: JobReaction) -> Option<Vec<u8>> {
    if unit[1] == 0xE0 {
        return if unit.ends_with(&[2]) { Some(packet(&[6, 0xD0, 0, 1, 0, 1, 0])) } else { None };
    }

    let job = &unit[3..];
    assert!(job.len() <= SMALL_PDU);
    let mut parameters = job[10..12].to_vec();
    let mut data = Vec::new();
    let mut error = 0;
    match (job[10], reaction) {
        (0xF0, _) => parameters.extend([0, 1, 0, 1, 0, SMALL_PDU as u8]),
        (_, JobReaction::Close) => return None,
        (_, JobReaction::RefuseJob(code)) => error = code,
        (5, JobReaction::RefuseItem(code)) => data.push(code),
        (_, JobReaction::RefuseItem(code)) => data.extend([code, 0, 0, 4].repeat(job[11].into())),
        (5, JobReaction::Serve) => data.push(0xFF),
        (_, JobReaction::Serve) => {
            for item in job[12..].chunks(12) {
                let count = u16::from_be_bytes([item[4], item[5]]);
                let start = u16::from_be_bytes([item[10], item[11]]) / 8;
                data.resize(data.len().next_multiple_of(2), 0);
                data.extend([0xFF04, 8 * count].map(u16::to_be_bytes).as_flattened());
                data.extend((start..start + count).map(|address| address as u8));
            }
        }
    }

    let fields = [parameters.len() as u16, data.len() as u16, error].map(u16::to_be_bytes);
    let message = [&[0x32, 3, 0, 0], &job[4..6], fields.as_flattened(), &parameters, &data].concat();
    assert!(message.len() <= SMALL_PDU);
    let (first, last) = message.split_at(5);
    Some([packet(&[&[2, 0xF0, 0], first].concat()), packet(&[&[2, 0xF0, 0x80], last].concat())].concat())
}

fn one_byte() -> Value {
    value!([{"name": "a", "address": "DB1.DBB7"}])
}

#[tokio::test]
async fn variables_are_merged_up_to_the_size_that_the_plc_takes() {
    // Adjacent bytes are limited by the answer, and those in blocks of their own by the job.
    let adjacent: Vec<(u16, u16)> = (0..400).map(|start| (1, start)).collect();
    let scattered: Vec<(u16, u16)> = (1..=20).map(|block| (block, block)).collect();
    for places in [adjacent, scattered] {
        let variable = |(block, start): &(u16, u16)| {
            let address = format!("DB{block}.DBB{start}");
            value!({"name": (start.to_string()), "address": address})
        };
        let plc = SimulatedPlc::start(JobReaction::Serve, places.iter().map(variable).collect()).await;

        let expected: Value = places.iter().map(|(_, start)| Value::from(start % 256)).collect();
        assert_eq!(read(plc.config.clone()).await.unwrap(), expected);
        assert_eq!(plc.jobs(4).len(), 2);
    }
}

#[tokio::test]
async fn nodes_share_one_connection_of_the_chosen_type() {
    let plc = SimulatedPlc::start(JobReaction::Serve, one_byte()).await;
    let config = merged(&plc.config, &value!({"connection_type": "op"}));
    let services = services();

    node_with(&services, "S7Read", config.clone()).unwrap().run(value!({})).await.unwrap();
    node_with(&services, "S7Write", config).unwrap().run(value!({"values": {"a": 1}})).await.unwrap();

    assert!(plc.units.locked()[0].ends_with(&[0xC2, 2, 2, 2]));
    assert_eq!(plc.jobs(0xF0).len(), 1);
}

#[tokio::test]
async fn error_says_what_to_change() {
    for (reaction, slot, code, hint) in [
        (JobReaction::Serve, 1, "s7.rejected", "`slot`"),
        (JobReaction::RefuseJob(0x8104), 2, "s7.forbidden", "PUT/GET"),
        (JobReaction::RefuseItem(5), 2, "s7.refused", "Optimized block access"),
        (JobReaction::RefuseItem(10), 2, "s7.refused", "Optimized block access"),
    ] {
        let plc = SimulatedPlc::start(reaction, one_byte()).await;
        let error = read(merged(&plc.config, &value!({"slot": slot}))).await.unwrap_err();

        assert_eq!(error.code(), code);
        assert!(error.hint().unwrap().contains(hint), "{error}");
    }
}

#[tokio::test]
async fn write_may_be_repeated_only_if_it_has_certainly_not_happened() {
    for (reaction, slot, code, can_retry) in [
        (JobReaction::Serve, 1, "s7.rejected", true),
        (JobReaction::RefuseJob(0x8104), 2, "s7.forbidden", true),
        (JobReaction::RefuseItem(5), 2, "s7.refused", false),
        (JobReaction::Close, 2, "write.in_doubt", false),
    ] {
        let plc = SimulatedPlc::start(reaction, one_byte()).await;
        let writer = node("S7Write", merged(&plc.config, &value!({"slot": slot})));
        let error = writer.run(value!({"values": {"a": 1}})).await.unwrap_err();

        assert_eq!(error.code(), code);
        assert_eq!(error.retry() != Retry::Never, can_retry, "{code}");
        assert!(plc.jobs(5).len() <= 1);
    }
}

#[tokio::test]
async fn bit_is_written_without_the_others_of_its_byte() {
    let plc = SimulatedPlc::start(JobReaction::Serve, value!([{"name": "pump", "address": "M10.3"}])).await;
    node("S7Write", plc.config.clone()).run(value!({"values": {"pump": true}})).await.unwrap();

    assert_eq!(plc.jobs(5), [[5, 1, 0x12, 10, 0x10, 1, 0, 1, 0, 0, 0x83, 0, 0, 83, 0, 3, 0, 1, 1]]);
}

#[tokio::test]
async fn text_is_not_written_beyond_the_length_that_the_plc_has_declared() {
    let variables = value!([{"name": "label", "address": "DB1.DBX4.0", "type": "String"}]);
    let plc = SimulatedPlc::start(JobReaction::Serve, variables).await;
    let writer = node("S7Write", plc.config.clone());

    let error = writer.run(value!({"values": {"label": "abcde"}})).await.unwrap_err();
    assert!(error.message().contains("more than 4 characters"), "{error}");
    assert!(plc.jobs(5).is_empty());

    writer.run(value!({"values": {"label": "ab"}})).await.unwrap();
    assert!(plc.jobs(5)[0].ends_with(&[4, 2, b'a', b'b']));
}

#[tokio::test]
async fn text_without_a_length_in_the_plc_needs_one_in_its_type() {
    let write = async |data_type: &str| {
        let variables = value!([{"name": "label", "address": "DB1.DBX0.0", "type": data_type}]);
        let plc = SimulatedPlc::start(JobReaction::Serve, variables).await;
        node("S7Write", plc.config.clone()).run(value!({"values": {"label": "ab"}})).await
    };

    let error = write("String").await.unwrap_err();
    assert!(error.hint().unwrap().contains("`String[20]`"), "{error}");

    write("String[254]").await.unwrap();
}

#[tokio::test]
async fn flow_does_not_write_after_it_has_waited_for_max_age() {
    let plc = SimulatedPlc::start(JobReaction::Serve, one_byte()).await;
    let writer = node("S7Write", merged(&plc.config, &value!({"max_age": 0.000_001})));

    let error = write_in_flow(&writer, value!({"values": {"a": 1}})).await.unwrap_err();

    assert_eq!(error.code(), "write.stale");
    assert!(plc.jobs(5).is_empty());
}

mod needs_snap7 {
    use kailash_test_support::{free_address, site::python_server};

    use super::*;
    use crate::testing::OpenSource;

    /// The variables that the server has set with the functions of python-snap7.
    fn typed_variables() -> Vec<(&'static str, &'static str, Value)> {
        vec![
            ("DB1.DBX0.3", "Bool", value!(true)),
            ("DB1.DBB1", "SInt", value!(-5)),
            ("DB1.DBW2", "Int", value!(-1234)),
            ("DB1.DBD4", "UDInt", value!(4_000_000_000_u64)),
            ("DB1.DBX8.0", "LReal", value!(1_234_567.890_123)),
            ("DB1.DBD16", "Time", value!(90.5)),
            ("DB1.DBD20", "Real", value!(230.1)),
            ("DB1.DBX24.0", "LInt", value!(-9_007_199_254_740_993_i64)),
            ("DB1.DBW32", "Date", value!("2025-03-31")),
            ("DB1.DBD34", "Time_Of_Day", value!("14:30:05.25")),
            ("DB1.DBX38.0", "Date_And_Time", value!("2025-03-31T14:30:05.25")),
            ("DB1.DBX46.0", "DTL", value!("2025-03-31T14:30:05.25")),
            ("DB1.DBX58.0", "String[8]", value!("12345678")),
            ("DB1.DBX68.0", "WString[4]", value!("Öl€")),
        ]
    }

    #[tokio::test]
    async fn values_of_another_implementation_are_read_and_written_back() {
        let address = free_address();
        let _plc = python_server("s7", &[&address]);
        let config = |block: &str| {
            let variable = |(place, data_type, _): (&str, &str, Value)| {
                // The server writes a bit as a whole byte, which is right only for the bit 0.
                let copy = place.replace("DB1.", block).replace("DB2.DBX0.3", "DB2.DBX0.0");
                value!({"name": place, "address": copy, "type": data_type})
            };
            let variables: Value = typed_variables().into_iter().map(variable).collect();
            value!({"address": (address.as_str()), "timeout": 30, "variables": variables})
        };
        let expected: Value = typed_variables().into_iter().map(|(.., value)| value).collect();
        assert_eq!(read(config("DB1.")).await.unwrap(), expected);

        let values: kailash_core::Map =
            typed_variables().into_iter().map(|(place, _, value)| (place.into(), value)).collect();
        node("S7Write", config("DB2.")).run(value!({"values": values})).await.unwrap();
        assert_eq!(read(config("DB2.")).await.unwrap(), expected);

        let text = "long ".repeat(100);
        let long = value!([{"name": "text", "address": "DB2.DBX100.0", "type": "WString[600]"}]);
        let long = merged(&config(""), &value!({"variables": long}));
        node("S7Write", long.clone()).run(value!({"values": {"text": (text.as_str())}})).await.unwrap();
        assert_eq!(read(long).await.unwrap(), value!([text]));
    }

    #[tokio::test]
    async fn missing_variables_spoil_only_themselves_and_a_flow_waits_for_its_plc() {
        let address = free_address();
        let variables = value!([
            {"name": "counter", "address": "C1"},
            {"name": "timer", "address": "T1"},
            {"name": "input", "address": "%IW2", "type": "Int", "scale": 0.1},
            {"name": "flag", "address": "M10.3"},
            {"name": "last", "address": "DB1.DBB99"},
            {"name": "beyond", "address": "DB1.DBB100"},
            {"name": "no block", "address": "DB9.DBB0"},
        ]);
        let config =
            value!({"address": (address.as_str()), "timeout": 30, "every": 0.02, "variables": variables});
        let mut source = OpenSource::new(&node("S7Read", config.clone()));
        assert_eq!(source.take(7, &["quality"]).await, vec![value!("bad"); 7].into_iter().collect::<Value>());

        let _plc = python_server("s7", &[&address]);
        assert_eq!(read(config).await.unwrap(), value!([123, 12.7, 21.5, true, 0, null, null]));
        assert_eq!(source.take(6, &["value"]).await, value!([123, 12.7, 21.5, true, 0, 123]));
    }
}
