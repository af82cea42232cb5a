//! `GET /?limit=60` reports the slowest request above a limit: five nodes, one of its own, an error and a test.
//! In Temporal: <https://github.com/temporalio/samples-python/blob/main/tests/hello/hello_activity_test.py>

use axum::{Router, extract::Query, http::StatusCode, routing::get};
use kailash::{Error, Graph, Map, ParallelRuntime, Value, Workflow, value};

fn workflow() -> kailash::Result<Workflow> {
    let file = "examples/data/nab/ec2_request_latency_system_failure.csv";
    let worst = |rows: Vec<Value>| rows.into_iter().next().ok_or(Error::reject("no request was that slow"));
    let read = Graph::new("peak").add("CSVReader", value!({"file_path": file})).id("read");
    let slow =
        read.then("Filter", value!({"field": "value", "operator": ">"})).declare_input("limit", "value");
    let peak = slow.then("Sort", value!({"field": "value", "reverse": true})).then_fn("Worst", worst);
    let report = peak.then("Template", value!({"template": "{{ item.value }} ms at {{ item.timestamp }}"}));
    Ok(report.declare_output("report").build()?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let workflow = workflow()?;
    let runtime = ParallelRuntime::new(kailash::services_in(".")?);
    let handler = async move |Query(query): Query<Map>| {
        let outcome = runtime.execute_async(&workflow, workflow.declared_params(query)?).await;
        outcome?.0.read::<String>("report")
    };
    let to_response = |error: Error| match error.kind().http_status() {
        403 | 422 => (StatusCode::UNPROCESSABLE_ENTITY, error.message().to_owned()),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "the report failed".to_owned()),
    };
    let router = Router::new().route("/", get(async move |query| handler(query).await.map_err(to_response)));
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:3000".into());
    Ok(axum::serve(tokio::net::TcpListener::bind(address).await?, router).await?)
}

#[test]
fn slowest_request_is_reported() -> kailash::Result<()> {
    let rows = value!({"data": [{"timestamp": "noon", "value": 70}, {"timestamp": "night", "value": 90}]});
    let test = kailash::testing::WorkflowTest::new(&workflow()?).fake("read", rows).param("limit", 60);
    assert_eq!(test.run()?.results().read::<String>("report")?, "90 ms at night");
    Ok(())
}
