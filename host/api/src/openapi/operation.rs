//! Describes one route as an OpenAPI operation.

use kailash_host_base::config::FailedRunStatus;
use schemars::{JsonSchema, SchemaGenerator, generate::Contract};
use serde_json::{Value as Json, json};

use super::components::{Components, SchemaSource, forbid_null, reference, remove};

const JSON: &str = "application/json";
const PROBLEM: &str = "application/problem+json";

/// The properties of a host on which its OpenAPI document depends.
#[derive(Clone, Copy)]
pub(crate) struct HostProfile {
    pub(crate) is_device: bool,
    pub(crate) failed_run_status: FailedRunStatus,
}

/// The parameters, the request body and the responses of a route. A later call overrides an earlier one.
pub(crate) struct Operation {
    /// The operation object.
    pub(crate) json: Json,
    pub(crate) components: Components,
    pub(crate) host: HostProfile,
}

impl Operation {
    /// Sets the operation id and the summary.
    pub(crate) fn named(mut self, id: &str, summary: &str) -> Self {
        self.json["operationId"] = id.into();
        self.json["summary"] = summary.into();
        self
    }

    /// Adds a paragraph at the start of the description.
    pub(crate) fn description(mut self, text: &str) -> Self {
        let rest = self.json["description"].as_str().map(|rest| format!("\n\n{rest}")).unwrap_or_default();
        self.json["description"] = format!("{text}{rest}").into();
        self
    }

    /// Adds a path parameter of the type `T`.
    pub(crate) fn path<T: JsonSchema>(mut self, name: &str, description: &str) -> Self {
        let schema = self.request_schema::<T>();
        self.parameter("path", name, description, schema)
    }

    /// Adds the fields of `T`, which has no title, as query parameters.
    pub(crate) fn query<T: JsonSchema>(self) -> Self {
        self.query_from(SchemaGenerator::subschema_for::<T>)
    }

    fn query_from(mut self, source: SchemaSource) -> Self {
        let query = self.components.derive(source, Contract::Deserialize);
        for (name, mut schema) in query["properties"].as_object().cloned().unwrap_or_default() {
            forbid_null(&mut schema);
            let description = remove(&mut schema, "description").unwrap_or_else(|| "".into());
            let mut parameter =
                json!({ "name": name, "in": "query", "description": description, "schema": schema });
            if query["required"].as_array().is_some_and(|names| names.contains(&parameter["name"])) {
                parameter["required"] = true.into();
            }
            self = self.add_parameter(parameter);
        }
        self
    }

    /// Adds a parameter in the `path`, the `query` or a `header`.
    pub(crate) fn parameter(self, place: &str, name: &str, description: &str, schema: Json) -> Self {
        let mut parameter = json!({ "name": name, "in": place, "description": description });
        parameter["schema"] = schema;
        if place == "path" {
            parameter["required"] = true.into();
        }
        self.add_parameter(parameter)
    }

    fn add_parameter(mut self, parameter: Json) -> Self {
        if let Some(list) = self.json["parameters"].as_array_mut() {
            list.retain(|other| other["name"] != parameter["name"] || other["in"] != parameter["in"]);
            list.push(parameter);
        }
        self.error(422, "A path or query parameter is invalid.")
    }

    /// Sets a JSON request body of the type `T`.
    pub(crate) fn body<T: JsonSchema>(mut self) -> Self {
        let schema = self.request_schema::<T>();
        self.body_as(JSON, schema)
    }

    /// Adds a media type to the request body, with the errors that a body can cause.
    pub(crate) fn body_as(mut self, media_type: &str, schema: Json) -> Self {
        self.json["requestBody"]["required"] = true.into();
        self.json["requestBody"]["content"][media_type]["schema"] = schema;
        self.error(408, "The request body did not arrive in time: `http.body_timeout_s`, 30 s by default.")
            .error(413, "The request body is too large: `http.max_body_bytes`, 4 MiB by default.")
            .error(415, "The media type of the request body is not supported.")
            .error(422, "The request body is invalid; `place` or `issues` give the location.")
    }

    /// Allows a request to omit the body.
    pub(crate) fn body_optional(mut self) -> Self {
        self.json["requestBody"]["required"] = false.into();
        self
    }

    /// Sets the example of the request body.
    pub(crate) fn example(mut self, example: &Json) -> Self {
        for (_, content) in self.json["requestBody"]["content"].as_object_mut().into_iter().flatten() {
            content["example"] = example.clone();
        }
        self
    }

    /// Adds a JSON response of the type `T`.
    pub(crate) fn returns<T: JsonSchema>(mut self, status: u16, description: &str) -> Self {
        let schema = self.response_schema::<T>();
        self.returns_as(status, description, JSON, schema)
    }

    /// Adds a media type to a response.
    pub(crate) fn returns_as(self, status: u16, description: &str, media_type: &str, schema: Json) -> Self {
        let mut operation = self.returns_empty(status, description);
        operation.response(status)["content"][media_type]["schema"] = schema;
        operation
    }

    /// Adds a response without a body.
    pub(crate) fn returns_empty(mut self, status: u16, description: &str) -> Self {
        let response = self.response(status);
        remove(response, "$ref");
        response["description"] = description.into();
        self
    }

    /// Adds a problem response.
    pub(crate) fn error(self, status: u16, description: &str) -> Self {
        self.error_as(status, description, reference("Problem"))
    }

    /// Adds a problem response with further members.
    pub(crate) fn error_as(self, status: u16, description: &str, schema: Json) -> Self {
        let mut operation = self.returns_as(status, description, PROBLEM, schema);
        if matches!(status, 429 | 503) {
            operation.response(status)["headers"]["Retry-After"] = retry_after();
        }
        operation
    }

    /// Adds a text header that the response with `status` always has.
    pub(crate) fn header(mut self, status: u16, name: &str, description: &str) -> Self {
        self.response(status)["headers"][name] =
            json!({ "description": description, "required": true, "schema": { "type": "string" } });
        self
    }

    /// Adds a header that the response with `status` may have.
    pub(crate) fn optional_header(
        mut self,
        status: u16,
        name: &str,
        description: &str,
        schema: Json,
    ) -> Self {
        let header = &mut self.response(status)["headers"][name];
        header["description"] = description.into();
        header["schema"] = schema;
        self
    }

    /// Links the response with `status` to `operations`, whose `parameter` is taken from the expression `from`.
    pub(crate) fn links(mut self, status: u16, operations: &[&str], parameter: &str, from: &str) -> Self {
        for id in operations {
            let link = &mut self.response(status)["links"][id];
            link["operationId"] = (*id).into();
            link["parameters"][parameter] = from.into();
        }
        self
    }

    /// Applies a description that several routes share.
    pub(crate) fn with(self, describe: fn(Self) -> Self) -> Self {
        describe(self)
    }

    /// Returns the schema with which `T` is read.
    pub(crate) fn request_schema<T: JsonSchema>(&mut self) -> Json {
        self.components.derive(SchemaGenerator::subschema_for::<T>, Contract::Deserialize)
    }

    /// Returns the schema with which `T` is written.
    pub(crate) fn response_schema<T: JsonSchema>(&mut self) -> Json {
        self.components.derive(SchemaGenerator::subschema_for::<T>, Contract::Serialize)
    }

    /// Adds a component that no type describes, and returns a reference to it.
    pub(crate) fn define(&mut self, name: &str, schema: Json) -> Json {
        self.components.0.insert(name.to_owned(), schema);
        reference(name)
    }

    /// Returns a copy of a component that is already defined.
    pub(crate) fn component(&self, name: &str) -> Json {
        self.components.0.get(name).cloned().unwrap_or_default()
    }

    fn response(&mut self, status: u16) -> &mut Json {
        &mut self.json["responses"][status.to_string()]
    }
}

/// Returns the `Retry-After` header.
pub(super) fn retry_after() -> Json {
    json!({ "description": "The number of seconds to wait, if known.", "schema": { "type": "integer", "minimum": 1 } })
}
