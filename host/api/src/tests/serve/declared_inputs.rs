//! Workflows that declare their inputs: callers can set these and no others, however the run is started.

use kailash_test_support::wait::Wait;
use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::{
    testing::{TestServer, read_response},
    tests::serve::input_rights::{REQUIRE_KEY, execute, host_with_keys},
};

fn weather() -> Json {
    json!({
        "format": "1.1", "name": "weather", "description": "Tells the weather.",
        "inputs": {
            "city": { "type": "string", "required": true, "description": "Where.", "to": "find.city" },
            "days": { "type": "integer", "default": 1, "to": ["find.days", "show.item"] },
            "unit": { "enum": ["C", "F"], "to": "find.unit" },
        },
        "nodes": {
            "find": { "type": "Expression", "config": { "expression": "[city, days, unit if unit is defined else '']" } },
            "show": { "type": "Template", "config": { "template": "{{ item }}" } },
        },
    })
}

fn find_result(response: &Json) -> Json {
    response["outputs"]["find"]["result"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_caller_sets_declared_inputs_and_no_others() {
    let (server, key, manager) = host_with_keys(REQUIRE_KEY, &[weather()]).await;
    for key in [&key, &manager] {
        let inputs = json!({"city": "Graz", "days": 2.0, "unit": "F"});
        let (status, response) = execute(&server, key, "weather", &json!({ "inputs": inputs })).await;
        assert_eq!(
            (status, find_result(&response)),
            (StatusCode::OK, json!(["Graz", 2.0, "F"])),
            "{response}"
        );
        let (status, response) =
            execute(&server, key, "weather", &json!({"parameters": {"city": "Graz", "unit": null}})).await;
        assert_eq!((status, find_result(&response)), (StatusCode::OK, json!(["Graz", 1, ""])), "{response}");
        assert_eq!(response["outputs"]["show"]["text"], "1", "a default reaches each target");
        for (inputs, status, code, mention) in [
            (json!({}), 422, "input.missing", "`city`"),
            (json!({"city": null}), 422, "input.missing", "`city`"),
            (json!({"city": 5}), 422, "param.kind", "`city`"),
            (json!({"city": "Graz", "days": 1.5}), 422, "param.kind", "`days`"),
            (json!({"city": "Graz", "unit": "K"}), 422, "param.enum", "`unit`"),
            (json!({"city": "Graz", "town": 1}), 422, "param.unknown", "`town`"),
            (json!({"city": "Graz", "find": {"city": "Linz"}}), 403, "param.closed", "`find.city`"),
            (json!({"city": "Graz", "show": {"free": 1}}), 403, "param.closed", "`show.free`"),
            (json!({"city": "Graz", "item": 1}), 403, "param.closed", "`item`"),
        ] {
            for mode in ["sync", "async", "stream"] {
                let body = json!({ "inputs": inputs, "mode": mode });
                let (actual, response) = execute(&server, key, "weather", &body).await;
                let issue = &response["issues"][0];
                assert_eq!((actual.as_u16(), &issue["code"]), (status, &json!(code)), "{inputs} {response}");
                assert!(
                    issue["message"].as_str().unwrap().contains(mention) && issue["hint"].is_string(),
                    "{issue}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inline_document_enforces_its_declared_inputs() {
    let server = TestServer::new().await;
    let run =
        async |inputs: Json| server.post("/execute", &json!({"workflow": weather(), "inputs": inputs})).await;
    let (status, response) = run(json!({"city": "Graz"})).await;
    assert_eq!((status, find_result(&response)), (StatusCode::OK, json!(["Graz", 1, ""])), "{response}");
    assert_eq!(run(json!({"city": "Graz", "find": {"unit": "K"}})).await.0, StatusCode::FORBIDDEN);
    for format in [json!("1.0"), Json::Null] {
        let mut document = weather();
        document["format"] = format.clone();
        if format.is_null() {
            document.as_object_mut().unwrap().remove("format");
        }
        let (status, response) = server.post("/workflows", &document).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{response}");
        assert_eq!(response["issues"][0]["code"], "document.format");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_flows_and_repeated_requests_follow_the_declaration() {
    let schedule = |name: &str, parameters: &str| {
        format!(
            r#"schedules.{name}={{workflow = "weather", cron = "* * * * * *", parameters = {parameters}}}"#
        )
    };
    let good = schedule("good", r#"{city = "Wien"}"#);
    let bad = schedule("bad", r#"{city = "Graz", find = {days = 9}}"#);
    let (server, _, _) = host_with_keys(&[&good, &bad, "http.trust_loopback=true"], &[weather()]).await;
    let cities = async || {
        let runs = server.get("/runs?workflow=weather&status=completed").await.1;
        let mut cities = Vec::new();
        for run in runs["runs"].as_array().unwrap() {
            cities.push(find_result(
                &server.get(&format!("/status/{}", run["run_id"].as_str().unwrap())).await.1,
            ));
        }
        cities
    };
    let seen = Wait::new("runs of the schedule").every_ms(50).value(cities, |seen| seen.len() > 1).await;
    assert!(seen.iter().all(|result| *result == json!(["Wien", 1, ""])), "{seen:?}");

    let deploy = async |parameters: Json| {
        let put = server.request(Method::PUT, "/flows/weather").json(&json!({ "parameters": parameters }));
        read_response(put.send().await.unwrap()).await
    };
    let (status, response) = deploy(json!({"find": {"city": "Graz"}})).await;
    assert_eq!((status, &response["code"]), (StatusCode::CONFLICT, &json!("flow.unfit")), "{response}");
    assert!(response["detail"].as_str().unwrap().contains("`find.city`"), "{response}");

    let keyed = async |inputs: Json| {
        let post = server.request(Method::POST, "/workflows/weather/execute").header("idempotency-key", "k");
        read_response(post.json(&json!({ "inputs": inputs })).send().await.unwrap()).await
    };
    assert_eq!(keyed(json!({"find": {"city": "Graz"}})).await.0, StatusCode::FORBIDDEN);
    let first = keyed(json!({"city": "Graz"})).await.1;
    let repeated = keyed(json!({"city": "Graz"})).await.1;
    assert_eq!((&first["run_id"], find_result(&first)), (&repeated["run_id"], json!(["Graz", 1, ""])));
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_workflow_receives_its_declared_inputs_from_the_enclosing_node() {
    let outer = json!({
        "format": "1.0", "name": "outer",
        "nodes": {
            "vienna": { "type": "Workflow", "config": { "workflow": weather(), "city": "Wien" } },
            "free": { "type": "Workflow", "config": { "workflow": weather() } },
        },
    });
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[outer]).await;
    let (status, response) =
        execute(&server, &key, "outer", &json!({"inputs": {"free": {"city": "Graz"}}})).await;
    assert_eq!(status, StatusCode::OK, "{response}");
    let result = |node: &str| response["outputs"][node]["find_result"].clone();
    assert_eq!([&result("vienna")[0], &result("free")[0]], ["Wien", "Graz"], "{response}");
    assert_eq!(result("free")[1], 1, "defaults apply to nested workflows too");
    let (status, response) =
        execute(&server, &key, "outer", &json!({"inputs": {"vienna": {"city": "Graz"}}})).await;
    assert_eq!((status, &response["code"]), (StatusCode::FORBIDDEN, &json!("param.closed")), "{response}");
    let (status, response) = execute(&server, &key, "outer", &json!({})).await;
    assert_eq!(
        (status, &response["code"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("input.missing")),
        "{response}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn input_types_are_in_the_schema_and_in_openapi_for_keys_that_may_read() {
    let (server, key, _) = host_with_keys(REQUIRE_KEY, &[weather()]).await;
    let get = async |path: &str| {
        read_response(server.request(Method::GET, path).bearer_auth(&key).send().await.unwrap()).await.1
    };
    let schema = get("/workflows/weather/schema").await;
    assert_eq!((&schema["required"], &schema["additionalProperties"]), (&json!(["city"]), &json!(false)));
    assert_eq!(schema["properties"]["city"], json!({"type": "string", "description": "Where."}));
    assert_eq!(schema["properties"]["unit"], json!({"enum": ["C", "F"]}));
    let path = "/workflows/weather/execute";
    let operation = &get("/openapi.json").await["paths"][path]["post"];
    let request = &operation["requestBody"]["content"]["application/json"]["schema"]["properties"];
    assert_eq!(request["inputs"]["properties"], schema["properties"], "{operation}");
    let open = server.get("/openapi.json").await.1;
    assert!(open["paths"].get(path).is_none(), "workflow names are hidden from anonymous callers");
}
