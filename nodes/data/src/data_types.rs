//! Registers the category `data`: file readers and writers, and list operations such as filter, map, sort and aggregate.

use kailash_core::{Registry, Result};

use crate::{csv, directory, json, list, text, transfer, xml};

/// Registers all data node types.
///
/// # Errors
/// Kind `Conflict` if a name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<csv::CsvReader>()?;
    registry.register::<csv::CsvWriter>()?;
    registry.register::<json::JsonReader>()?;
    registry.register::<json::JsonWriter>()?;
    registry.register::<json::JsonLinesReader>()?;
    registry.register::<json::JsonLinesWriter>()?;
    registry.register::<text::TextReader>()?;
    registry.register::<text::TextWriter>()?;
    registry.register::<text::FileReader>()?;
    registry.register::<text::FileWriter>()?;
    registry.register_replaceable::<xml::XmlParser>()?;
    registry.register::<directory::DirectoryReader>()?;
    registry.register::<directory::FileDiscovery>()?;
    registry.register::<directory::FileSearch>()?;
    registry.register_replaceable::<transfer::MoveFile>()?;
    registry.register_replaceable::<transfer::CopyFile>()?;
    registry.register_replaceable::<transfer::DeleteFile>()?;
    registry.register::<list::FilterNode>()?;
    registry.register::<list::MapNode>()?;
    registry.register::<list::SortNode>()?;
    registry.register::<list::JoinNode>()?;
    registry.register::<list::AggregateNode>()?;
    registry.register::<list::WindowNode>()
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, Value, testing::NodeTest, value};

    use kailash_nodes_kit::files::WorkDir;

    use super::*;

    #[test]
    fn every_type_is_registered_and_documents_its_parameters() {
        let mut registry = Registry::new();
        register(&mut registry).unwrap();
        for name in
            ["CSVReaderNode", "JSONWriter", "TextWriterNode", "DirectoryReaderNode", "FilterNode", "Sort"]
        {
            assert!(registry.get(name).is_ok(), "{name}");
        }
        for node_type in registry.types() {
            assert_eq!(node_type.spec().category, "data");
            assert!(node_type.undeclared_fields().is_empty(), "{}", node_type.spec().name);
            for (name, property) in node_type.schema()["properties"].as_object().unwrap() {
                let doc = property["description"].as_str().unwrap_or_default();
                assert!(!doc.is_empty(), "{}.{name} has no description", node_type.spec().name);
            }
        }
    }

    #[tokio::test]
    async fn sdk_style_csv_to_filtered_json_pipeline_works() {
        let mut registry = Registry::new();
        register(&mut registry).unwrap();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("in.csv"), "id,name,value\n1,a,10\n2,b,20\n3,c,5\n").unwrap();
        let services = Services::builder().with(WorkDir(dir.path().into())).unwrap().build();
        let node = |name: &str, config: Value| {
            NodeTest::from_registry(&registry, name, config, &services, &[]).unwrap()
        };
        let reader = value!({"file_path": "in.csv", "headers": true, "delimiter": ","});
        let read = node("CSVReaderNode", reader).run(value!({})).await.unwrap();
        let filter = node("FilterNode", value!({"field": "value", "operator": ">=", "value": 10}));
        let filtered = filter.run(value!({"data": (read.get("data").cloned())})).await.unwrap();
        let writer = node("JSONWriterNode", value!({"file_path": "out.json", "indent": 2}));
        let filtered = filtered.get("filtered_data").cloned();
        let written = writer.run(value!({"data": (filtered.clone())})).await.unwrap();
        assert_eq!(Value::from(written), value!({"file_path": "out.json"}));
        let expected =
            value!([{"id": "1", "name": "a", "value": "10"}, {"id": "2", "name": "b", "value": "20"}]);
        assert_eq!(filtered, Some(expected.clone()));
        let reread = node("JSONReaderNode", value!({"file_path": "out.json"})).run(value!({})).await.unwrap();
        let sort = node("Sort", value!({"field": "value", "reverse": false}));
        let sorted = sort.run(value!({"data": (reread.get("data").cloned())})).await.unwrap();
        assert_eq!(sorted.get("sorted_data"), Some(&expected));
    }
}
