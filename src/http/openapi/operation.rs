//! A builder for OpenAPI operations, and helpers for schemas and parameters.

use serde_json::{Value as Json, json};

use crate::host::keys::Scope;

/// Builds one operation: its parameters, request body and responses.
pub(super) struct OperationBuilder(Json);

impl OperationBuilder {
    /// Creates an operation that needs no key, with the error responses that the guard can return on any route.
    pub(super) fn unauthenticated(id: &str, tag: &str, summary: &str) -> Self {
        let response = |name: &str| json!({ "$ref": format!("#/components/responses/{name}") });
        Self(json!({
            "operationId": id, "tags": [tag], "summary": summary, "security": [], "parameters": [],
            "responses": {
                "401": response("Unauthorized"), "403": response("Forbidden"), "429": response("TooMany"),
                "500": response("Defect"), "503": response("Unavailable"),
            },
        }))
    }

    /// Creates an operation that needs a scope.
    pub(super) fn new(scope: Scope, id: &str, tag: &str, summary: &str) -> Self {
        let Self(mut json) = Self::unauthenticated(id, tag, summary);
        let scope = scope.as_str();
        json["security"] = json!([{ "bearer": [scope] }, { "key": [scope] }]);
        json["description"] = format!("Scope: `{scope}`.").into();
        Self(json)
    }

    /// Marks the operation as served under any load and with any key, by removing 401 and 429.
    pub(super) fn always_served(mut self) -> Self {
        if let Some(responses) = self.0["responses"].as_object_mut() {
            responses.retain(|status, _| !matches!(status.as_str(), "401" | "429"));
        }
        self
    }

    /// Sets the description, in front of the note on the scope.
    pub(super) fn description(mut self, text: &str) -> Self {
        let scope = self.0["description"].as_str().map(|scope| format!("\n\n{scope}")).unwrap_or_default();
        self.0["description"] = format!("{text}{scope}").into();
        self
    }

    /// Adds parameters and a 422 response. Path parameters may be invalid UTF-8, and query parameters unknown or
    /// malformed.
    pub(super) fn parameters(mut self, parameters: impl IntoIterator<Item = Json>) -> Self {
        if let Some(list) = self.0["parameters"].as_array_mut() {
            list.extend(parameters);
        }
        self.error_response(422, "A path or query parameter is invalid.")
    }

    /// Sets the request body, by media type, and adds the error responses that a body can cause.
    pub(super) fn body(mut self, content: Json) -> Self {
        self.0["requestBody"] = json!({ "required": true });
        self.0["requestBody"]["content"] = content;
        self.error_response(
            408,
            "The request body did not arrive in time: `http.body_timeout_s`, 30 s by default.",
        )
        .error_response(413, "The request body is too large: `http.max_body_bytes`, 4 MiB by default.")
        .error_response(415, "The media type of the request body is not supported.")
        .error_response(422, "The request body is invalid; `place` or `issues` give the location.")
    }

    /// Sets a request body that may be omitted.
    pub(super) fn optional_body(self, content: Json) -> Self {
        let Self(mut json) = self.body(content);
        json["requestBody"]["required"] = false.into();
        Self(json)
    }

    /// Adds a response without a body.
    pub(super) fn empty_response(mut self, status: u16, description: &str) -> Self {
        self.0["responses"][status.to_string()] = json!({ "description": description });
        self
    }

    /// Adds a response with content by media type. An error status can also return a problem.
    pub(super) fn response(mut self, status: u16, description: &str, mut content: Json) -> Self {
        let response = &mut self.0["responses"][status.to_string()];
        if status >= 400 {
            content["application/problem+json"] = json!({ "schema": reference("Problem") });
        }
        *response = json!({ "description": description, "content": content });
        self
    }

    /// Adds a problem response.
    pub(super) fn error_response(self, status: u16, description: &str) -> Self {
        self.error_response_with(status, description, "Problem")
    }

    /// Adds a problem response with the given schema.
    pub(super) fn error_response_with(mut self, status: u16, description: &str, schema: &str) -> Self {
        self.0["responses"][status.to_string()] = json!({
            "description": description,
            "content": { "application/problem+json": { "schema": reference(schema) } },
        });
        if matches!(status, 429 | 503) {
            return self.header(status, "Retry-After", false, retry_after());
        }
        self
    }

    /// Adds a header to the response with `status`.
    pub(super) fn header(mut self, status: u16, name: &str, required: bool, mut header: Json) -> Self {
        header["required"] = required.into();
        self.0["responses"][status.to_string()]["headers"][name] = header;
        self
    }

    /// Links the response with `status` to `operation`, whose `parameter` is taken from the expression `from`.
    pub(super) fn link(mut self, status: u16, operation: &str, parameter: &str, from: &str) -> Self {
        self.0["responses"][status.to_string()]["links"][operation] =
            json!({ "operationId": operation, "parameters": { parameter: from } });
        self
    }
}

impl From<OperationBuilder> for Json {
    fn from(operation: OperationBuilder) -> Self {
        operation.0
    }
}

/// Returns a reference to a component schema.
pub(super) fn reference(name: &str) -> Json {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Returns JSON content with a component schema.
pub(super) fn json_content(name: &str) -> Json {
    json!({ "application/json": { "schema": reference(name) } })
}

/// Returns an object schema in which all properties but the `optional` ones are required.
pub(super) fn object(description: &str, properties: &Json, optional: &[&str]) -> Json {
    let names = properties.as_object().into_iter().flat_map(|properties| properties.keys());
    let required: Vec<&String> = names.filter(|name| !optional.contains(&name.as_str())).collect();
    let mut object = json!({ "type": "object", "properties": properties, "required": required });
    if !description.is_empty() {
        object["description"] = description.into();
    }
    object
}

/// Returns an array schema.
pub(super) fn list_of(description: &str, items: &Json) -> Json {
    json!({ "type": "array", "description": description, "items": items })
}

/// Extends a schema of one type so that it also allows null.
pub(super) fn nullable(mut schema: Json) -> Json {
    schema["type"] = json!([schema["type"], "null"]);
    schema
}

/// Returns a path parameter.
pub(super) fn in_path(name: &str, description: &str, schema: &Json) -> Json {
    json!({ "name": name, "in": "path", "required": true, "description": description, "schema": schema })
}

/// Returns a query parameter.
pub(super) fn in_query(name: &str, description: &str, schema: &Json) -> Json {
    json!({ "name": name, "in": "query", "description": description, "schema": schema })
}

/// Returns the `Retry-After` header.
pub(super) fn retry_after() -> Json {
    json!({ "description": "The number of seconds to wait, if known.", "schema": { "type": "integer", "minimum": 1 } })
}
