//! The schemas of fields that allow fewer values than their Rust types, for `#[schemars(with = "...")]`.

use std::borrow::Cow;

use kailash_core::{RunStatus, workflow::Coordinates};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::uplink::RecordKind;

/// The schema of a position within the ranges that the hub accepts.
pub(super) struct LocationSchema;

impl JsonSchema for LocationSchema {
    fn schema_name() -> Cow<'static, str> {
        "DeviceLocation".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = Coordinates::json_schema(generator);
        schema.insert("title".to_owned(), Self::schema_name().into());
        if let Some(properties) = schema.get_mut("properties") {
            for (name, limit) in [("latitude", 90_i32), ("longitude", 180)] {
                properties[name]["minimum"] = (-limit).into();
                properties[name]["maximum"] = limit.into();
            }
        }
        schema
    }
}

/// The schema of the number of a pipeline's version.
pub struct VersionNumberSchema;

impl JsonSchema for VersionNumberSchema {
    fn schema_name() -> Cow<'static, str> {
        "HubVersionNumber".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "title": Self::schema_name(), "type": "integer", "minimum": 1 })
    }
}

/// The schema of the status of a run that has ended.
pub struct ResultStatusSchema;

impl JsonSchema for ResultStatusSchema {
    fn schema_name() -> Cow<'static, str> {
        "HubResultStatus".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let statuses = [RunStatus::Completed, RunStatus::Failed, RunStatus::Cancelled];
        json_schema!({ "title": Self::schema_name(), "type": "string", "enum": statuses })
    }
}

/// The schema of the kind of a record that is not a result.
pub struct EventKindSchema;

impl JsonSchema for EventKindSchema {
    fn schema_name() -> Cow<'static, str> {
        "DeviceEventKind".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "enum": [RecordKind::Alert, RecordKind::Log, RecordKind::Sample] })
    }
}
