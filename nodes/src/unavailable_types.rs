//! Node types that a document may use but a build may lack: feature-gated types and planned types.

use kailash_core::Registry;

/// The node types of each Cargo feature.
const BY_FEATURE: &[(&str, &[&str])] = &[
    (
        "edge",
        &[
            "EdgeAffinity",
            "EdgeCoordination",
            "EdgeData",
            "EdgeMigration",
            "EdgeMonitoring",
            "EdgeStateMachine",
            "EdgeWarming",
            "ResourceAnalyzer",
            "ResourceScaler",
            "ResourceOptimizer",
        ],
    ),
    ("edge", &["Detect", "Forecast"]),
    ("edge", &["AlarmEvents", "History", "HistoryQuery", "Panel"]),
    ("edge,sql", &["EdgeModel"]),
    ("gateway", &["Gateway"]),
    ("gateway,http", &["HTTPRequests", "HTTPReply"]),
    ("http", &["HTTPRequest", "RESTClient", "RateLimitedAPI", "GraphQL", "WebSocket"]),
    ("http", &["LLMAgent", "Embedding", "EmbeddingGenerator"]),
    ("kafka", &["KafkaConsumer", "StreamPublisher"]),
    ("mqtt", &["MQTTPublish", "MQTTSubscribe"]),
    ("opcua", &["OPCUABrowse", "OPCUARead", "OPCUAWrite"]),
    ("pipelines", &["PipelineStage", "PipelineControl", "PipelineLoop"]),
    ("site", &["ModbusRead", "ModbusWrite", "SerialReader", "SerialWriter", "SocketReader", "SocketWriter"]),
    ("site", &["S7Read", "S7Write"]),
    ("site", &["InfluxDBWriter", "RedisReader", "RedisWriter", "SendEmail"]),
    ("sql", &["SQLDatabase", "AsyncSQLDatabase", "SQLBulkUpsert"]),
    ("vision", &["VideoReader", "MJPEGCamera", "FaceDetector"]),
    ("vision", &["ONNXModel", "DrawBoxes", "CropImage", "ResizeImage", "MotionFilter"]),
    ("wasm", &["WebAssembly"]),
];

/// The node types of each family that is not implemented yet.
const PLANNED: &[(&str, &[&str])] = &[("resources", &["Kubernetes", "Docker", "Cloud", "Platform"])];

/// Declares every type that may be missing, with a hint that names its feature or family.
pub(crate) fn declare(registry: &mut Registry) {
    for (feature, names) in BY_FEATURE {
        for name in *names {
            registry.announce(name, format!("build with the feature `{feature}`"));
        }
    }
    for (family, names) in PLANNED {
        for name in *names {
            registry.announce(name, format!("the family `{family}` is not implemented yet"));
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Registry;
    use kailash_nodes_python::python::PythonPool;

    #[test]
    fn types_are_registered_or_reported_as_not_built() {
        let mut registry = Registry::new();
        crate::register_all(&mut registry).unwrap();
        for name in [
            "SwitchNode",
            "MergeNode",
            "PythonCodeNode",
            "DataTransformer",
            "WorkflowNode",
            "TextSplitterNode",
        ] {
            assert!(registry.get(name).is_ok(), "{name}");
        }
        let error = registry.get("KubernetesNode").err().unwrap();
        assert_eq!(error.code(), "node.type.not_built");
        assert_eq!(error.hint(), Some("the family `resources` is not implemented yet"));
        for (_, names) in super::PLANNED {
            for name in *names {
                assert_eq!(registry.get(name).err().unwrap().code(), "node.type.not_built", "{name}");
            }
        }
    }

    #[test]
    fn feature_gated_types_need_their_feature_and_name_it() {
        let mut registry = Registry::new();
        super::declare(&mut registry);
        for (feature, names) in super::BY_FEATURE {
            for name in *names {
                let error = registry.get(name).err().unwrap();
                assert_eq!(error.hint(), Some(&*format!("build with the feature `{feature}`")), "{name}");
            }
        }
        let mut registry = Registry::new();
        crate::register_all(&mut registry).unwrap();
        for (feature, names) in super::BY_FEATURE {
            let enabled = match *feature {
                "edge" => cfg!(feature = "edge"),
                "edge,sql" => cfg!(all(feature = "edge", feature = "sql")),
                "gateway" => cfg!(feature = "gateway"),
                "gateway,http" => cfg!(all(feature = "gateway", feature = "http")),
                "http" => cfg!(feature = "http"),
                "kafka" => cfg!(feature = "kafka"),
                "mqtt" => cfg!(feature = "mqtt"),
                "opcua" => cfg!(feature = "opcua"),
                "pipelines" => cfg!(feature = "pipelines"),
                "site" => cfg!(feature = "site"),
                "sql" => cfg!(feature = "sql"),
                "vision" => cfg!(feature = "vision"),
                "wasm" => cfg!(feature = "wasm"),
                other => panic!("{other}"),
            };
            assert!(names.iter().all(|name| registry.get(name).is_ok() == enabled), "{feature}");
        }
    }

    #[test]
    fn every_config_parameter_has_a_description() {
        let mut registry = Registry::new();
        crate::register_all(&mut registry).unwrap();
        for registered in registry.types() {
            let properties = registered.schema()["properties"].as_object().unwrap();
            for (name, property) in properties {
                let doc = property["description"].as_str().unwrap_or_default();
                assert!(!doc.is_empty(), "{}.{name} has no description", registered.spec().name);
            }
        }
    }

    #[test]
    fn default_services_include_the_python_pool() {
        let services = crate::default_services().unwrap();
        assert!(services.get::<PythonPool>().is_some());
    }
}
