//! An example document for each node type of the catalog.
//!
//! The example of a type is the file `NAME.yaml` in this folder. Its opening comment says what it does and what it
//! needs; comment lines that start with `$` are shell commands that create its input files. Servers have loopback
//! addresses. The tests in `tests/integration/cli/editor_schema` run every example.

macro_rules! embed {
    ($($name:ident)*) => {
        &[$((stringify!($name), include_str!(concat!(stringify!($name), ".yaml")))),*]
    };
}

/// Type names with their documents, grouped by the Cargo feature that provides the types.
const EXAMPLES: &[&[(&str, &str)]] = &[
    embed! {
        Aggregate Alarm AsyncPythonCode AuditLog Batch BatchProcessor CSVReader CSVWriter Cache Changes
        ConvergenceChecker ConvergenceReport CopyFile Counter DataTransformer Delay DeleteFile DirectoryReader
        DocumentProcessor
        Expression FileDiscovery FileReader FileSearch FileWriter Filter ForEach Fuse HealthCheck
        HierarchicalChunker JSONLinesLog JSONLinesReader JSONLinesWriter JSONReader JSONWriter Join Lookup Map Merge
        MetricsCollector MoveFile MultiCriteriaConvergence Program Python PythonCode Reject Rules SDKAuditLog
        SDKBatchProcessor SDKCache
        SDKHealthCheck SDKMetricsCollector SDKSagaCoordinator SagaCoordinator SignalLink SignalWait Sort Split StartRun
        State StateMachine Subflow Switch Template TextReader TextSplitter TextWriter Throttle Timer Window Workflow XMLParser
    },
    #[cfg(feature = "edge")]
    embed! {
        AlarmEvents Detect EdgeAffinity EdgeCoordination EdgeData EdgeMigration EdgeMonitoring EdgeStateMachine
        EdgeWarming Forecast History HistoryQuery Panel ResourceAnalyzer ResourceOptimizer ResourceScaler
    },
    #[cfg(all(feature = "edge", feature = "sql"))]
    embed! { EdgeModel },
    #[cfg(feature = "gateway")]
    embed! { Gateway },
    #[cfg(all(feature = "gateway", feature = "http"))]
    embed! { HTTPReply HTTPRequests },
    #[cfg(feature = "http")]
    embed! { Embedding GraphQL HTTPRequest LLMAgent RESTClient RateLimitedAPI WebSocket },
    #[cfg(feature = "kafka")]
    embed! { KafkaConsumer StreamPublisher },
    #[cfg(feature = "mqtt")]
    embed! { MQTTPublish MQTTSubscribe },
    #[cfg(feature = "opcua")]
    embed! { OPCUABrowse OPCUARead OPCUAWrite },
    #[cfg(feature = "pipelines")]
    embed! { PipelineControl PipelineLoop PipelineStage },
    #[cfg(feature = "site")]
    embed! {
        InfluxDBWriter ModbusRead ModbusWrite RedisReader RedisWriter SendEmail SerialReader SerialWriter SocketReader
        SocketWriter S7Read S7Write
    },
    #[cfg(feature = "sql")]
    embed! { AsyncSQLDatabase SQLBulkUpsert SQLDatabase },
    #[cfg(feature = "vision")]
    embed! { CropImage DrawBoxes FaceDetector MJPEGCamera MotionFilter ONNXModel ResizeImage VideoReader },
    #[cfg(feature = "wasm")]
    embed! { WebAssembly },
];

/// Returns a short YAML document that uses the node type `name`, or `None` if this build's catalog has no such type.
/// `name` is the name in the type's `Spec`, not an alias.
///
/// ```
/// let document = kailash_nodes::examples::find("Sort").unwrap();
/// assert!(document.contains("type: Sort"));
/// ```
#[must_use]
pub fn find(name: &str) -> Option<&'static str> {
    EXAMPLES.iter().copied().flatten().find(|(type_name, _)| *type_name == name).map(|(_, text)| *text)
}

#[cfg(test)]
mod tests {
    use kailash_core::{
        Registry,
        format::{self, Syntax},
    };

    use super::{EXAMPLES, find};

    #[test]
    fn every_type_has_exactly_one_example_that_uses_it() {
        let mut registry = Registry::new();
        crate::register_all(&mut registry).unwrap();
        let types = registry.types();
        for name in types.iter().map(|registered| registered.spec().name) {
            let text = find(name).unwrap_or_else(|| panic!("add {name}.yaml, and list it in `EXAMPLES`"));
            let document = format::read(text, Syntax::Yaml).unwrap();
            assert!(document.nodes.iter().any(|node| node.type_name.as_str() == name), "{name}");
            assert!(text.starts_with("# "), "the example of {name} does not say what it does");
        }
        assert_eq!(EXAMPLES.iter().copied().flatten().count(), types.len());
    }

    #[test]
    fn unknown_type_has_no_example() {
        assert_eq!(find("Srot"), None);
    }
}
