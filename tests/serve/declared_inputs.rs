//! Workflows that declare their inputs: callers of a host set these and no others, on every way in.

use reqwest::{Method, StatusCode};
use serde_json::{Value as Json, json};

use crate::{
    input_rights::{KEYED, execute, host},
    support::{Served, read},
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

fn found(told: &Json) -> Json {
    told["outputs"]["find"]["result"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_caller_sets_declared_inputs_and_no_others() {
    let (served, key, manager) = host(KEYED, &[weather()]).await;
    for key in [&key, &manager] {
        let inputs = json!({"city": "Graz", "days": 2.0, "unit": "F"});
        let (status, told) = execute(&served, key, "weather", &json!({ "inputs": inputs })).await;
        assert_eq!((status, found(&told)), (StatusCode::OK, json!(["Graz", 2.0, "F"])), "{told}");
        let (status, told) =
            execute(&served, key, "weather", &json!({"parameters": {"city": "Graz", "unit": null}})).await;
        assert_eq!((status, found(&told)), (StatusCode::OK, json!(["Graz", 1, ""])), "{told}");
        assert_eq!(told["outputs"]["show"]["text"], "1", "a default reaches each target");
        for (inputs, status, code, named) in [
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
                let (got, told) = execute(&served, key, "weather", &body).await;
                let issue = &told["issues"][0];
                assert_eq!((got.as_u16(), &issue["code"]), (status, &json!(code)), "{inputs} {told}");
                assert!(
                    issue["message"].as_str().unwrap().contains(named) && issue["hint"].is_string(),
                    "{issue}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_document_that_comes_with_the_request_keeps_its_own_rules() {
    let served = Served::new().await;
    let run =
        async |inputs: Json| served.post("/execute", &json!({"workflow": weather(), "inputs": inputs})).await;
    let (status, told) = run(json!({"city": "Graz"})).await;
    assert_eq!((status, found(&told)), (StatusCode::OK, json!(["Graz", 1, ""])), "{told}");
    assert_eq!(run(json!({"city": "Graz", "find": {"unit": "K"}})).await.0, StatusCode::FORBIDDEN);
    for format in [json!("1.0"), Json::Null] {
        let mut document = weather();
        document["format"] = format.clone();
        if format.is_null() {
            document.as_object_mut().unwrap().remove("format");
        }
        let (status, told) = served.post("/workflows", &document).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY, "{told}");
        assert_eq!(told["issues"][0]["code"], "document.format");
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
    let (served, _, _) = host(&[&good, &bad, "http.trust_loopback=true"], &[weather()]).await;
    let cities = async || {
        let runs = served.get("/runs?workflow=weather&status=completed").await.1;
        let mut cities = Vec::new();
        for run in runs["runs"].as_array().unwrap() {
            cities.push(found(&served.get(&format!("/status/{}", run["run_id"].as_str().unwrap())).await.1));
        }
        cities
    };
    let mut seen = Vec::new();
    for _ in 0..600 {
        seen = cities().await;
        if seen.len() > 1 {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert!(seen.len() > 1, "the schedule began no runs");
    assert!(seen.iter().all(|found| *found == json!(["Wien", 1, ""])), "{seen:?}");

    let deploy = async |parameters: Json| {
        let put = served.request(Method::PUT, "/flows/weather").json(&json!({ "parameters": parameters }));
        read(put.send().await.unwrap()).await
    };
    let (status, told) = deploy(json!({"find": {"city": "Graz"}})).await;
    assert_eq!((status, &told["code"]), (StatusCode::CONFLICT, &json!("flow.unfit")), "{told}");
    assert!(told["detail"].as_str().unwrap().contains("`find.city`"), "{told}");

    let keyed = async |inputs: Json| {
        let post = served.request(Method::POST, "/workflows/weather/execute").header("idempotency-key", "k");
        read(post.json(&json!({ "inputs": inputs })).send().await.unwrap()).await
    };
    assert_eq!(keyed(json!({"find": {"city": "Graz"}})).await.0, StatusCode::FORBIDDEN);
    let first = keyed(json!({"city": "Graz"})).await.1;
    let again = keyed(json!({"city": "Graz"})).await.1;
    assert_eq!((&first["run_id"], found(&first)), (&again["run_id"], json!(["Graz", 1, ""])));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nested_workflow_takes_its_declared_inputs_from_the_node_around_it() {
    let outer = json!({
        "format": "1.0", "name": "outer",
        "nodes": {
            "vienna": { "type": "Workflow", "config": { "workflow": weather(), "city": "Wien" } },
            "free": { "type": "Workflow", "config": { "workflow": weather() } },
        },
    });
    let (served, key, _) = host(KEYED, &[outer]).await;
    let (status, told) =
        execute(&served, &key, "outer", &json!({"inputs": {"free": {"city": "Graz"}}})).await;
    assert_eq!(status, StatusCode::OK, "{told}");
    let result = |node: &str| told["outputs"][node]["find_result"].clone();
    assert_eq!([&result("vienna")[0], &result("free")[0]], ["Wien", "Graz"], "{told}");
    assert_eq!(result("free")[1], 1, "defaults hold there too");
    let (status, told) =
        execute(&served, &key, "outer", &json!({"inputs": {"vienna": {"city": "Graz"}}})).await;
    assert_eq!((status, &told["code"]), (StatusCode::FORBIDDEN, &json!("param.closed")), "{told}");
    let (status, told) = execute(&served, &key, "outer", &json!({})).await;
    assert_eq!(
        (status, &told["code"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("input.missing")),
        "{told}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_types_are_in_the_schema_and_in_openapi_for_those_who_may_read() {
    let (served, key, _) = host(KEYED, &[weather()]).await;
    let get = async |path: &str| {
        read(served.request(Method::GET, path).bearer_auth(&key).send().await.unwrap()).await.1
    };
    let schema = get("/workflows/weather/schema").await;
    assert_eq!((&schema["required"], &schema["additionalProperties"]), (&json!(["city"]), &json!(false)));
    assert_eq!(schema["properties"]["city"], json!({"type": "string", "description": "Where."}));
    assert_eq!(schema["properties"]["unit"], json!({"enum": ["C", "F"]}));
    let path = "/workflows/weather/execute";
    let operation = &get("/openapi.json").await["paths"][path]["post"];
    let request = &operation["requestBody"]["content"]["application/json"]["schema"]["properties"];
    assert_eq!(request["inputs"]["properties"], schema["properties"], "{operation}");
    let open = served.get("/openapi.json").await.1;
    assert!(open["paths"].get(path).is_none(), "names of workflows are not for everybody");
}
