//! Checks that each operation requires the scope that the document specifies.

use serde_json::Value as Json;

use crate::openapi::host::{openapi_document, start_host, status};

const SCOPES: [&str; 3] = ["read", "execute", "manage"];

/// Returns the documented scope of the operation, if it needs one.
fn documented_scope(operation: &Json) -> Option<&str> {
    operation["security"][0]["bearer"][0].as_str()
}

#[test]
fn each_operation_requires_exactly_its_documented_scope() {
    let host = start_host(true);
    let keys = SCOPES.map(|scope| (scope, host.add_key("test", scope)));
    let document = openapi_document(&host);
    let mut requests = 0;
    for (path, methods) in document["paths"].as_object().expect("paths") {
        let path = path.replace("{run}", "01920000-0000-7000-8000-000000000000");
        let path = path.replace("{name}", "nothing").replace("{type}", "Nothing").replace("{id}", "1");
        for (method, operation) in methods.as_object().expect("methods") {
            let request_line = format!("{} {path}", method.to_uppercase());
            let documented = documented_scope(operation);
            assert_eq!(
                status(&host, &request_line, None) == 401,
                documented.is_some(),
                "{request_line} without a key"
            );
            for (scope, key) in &keys {
                let is_denied = status(&host, &request_line, Some(key)) == 403;
                assert_eq!(
                    is_denied,
                    documented.is_some_and(|required| required != *scope),
                    "{request_line} with `{scope}`"
                );
                requests += 1;
            }
        }
    }
    assert!(requests > 60, "only {requests} requests");
}
