//! The routes of edge data on one host.

use kailash_core::value;
use kailash_edge::{
    data::{AccessOptions, MAX_WRITES},
    sync::{Change, Write},
};
use kailash_host_base::{
    audit::{self, Series},
    keys::{Restrictions, Scopes},
};
use reqwest::Method;
use serde_json::{Value as Json, json};

use crate::{
    testing::{TestServer, read_response},
    tests::serve::metrics,
};

/// Sends a request such as `PUT /data/stock`. Returns the status and the body.
async fn send_as(server: &TestServer, key: Option<&str>, request: &str, body: &Json) -> (u16, Json) {
    let (method, path) = request.split_once(' ').unwrap();
    let method: Method = method.parse().unwrap();
    let has_body = ![Method::GET, Method::DELETE].contains(&method);
    let request = key.into_iter().fold(server.request(method, path), |request, key| request.bearer_auth(key));
    let request = if has_body { request.json(body) } else { request };
    let (status, body) = read_response(request.send().await.unwrap()).await;
    (status.as_u16(), body)
}

async fn ok(server: &TestServer, request: &str, body: Json) -> Json {
    let (status, response) = send_as(server, None, request, &body).await;
    assert!(matches!(status, 200 | 204), "{request}: {status} {response}");
    response
}

async fn get(server: &TestServer, path: &str) -> Json {
    ok(server, &format!("GET {path}"), Json::Null).await
}

/// Asserts the status and the code of a problem, given as `404 data.unknown`, and returns it.
async fn refused(server: &TestServer, request: &str, body: Json, expected: &str) -> Json {
    let (status, problem) = send_as(server, None, request, &body).await;
    let code = problem["code"].as_str().unwrap_or_default();
    assert_eq!(format!("{status} {code}"), expected, "{request}: {problem}");
    problem
}

fn keys(page: &Json) -> Vec<&str> {
    page["entries"].as_array().unwrap().iter().map(|entry| entry["key"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_of_each_type_survive_a_restart_and_end_with_their_collection() {
    let server = TestServer::with(&["identity.id=shop"]).await;
    assert_eq!(get(&server, "/data").await, json!({ "host": "shop", "collections": [] }));
    let cases = [
        (
            "notes",
            json!({}),
            json!({ "a": 1 }),
            json!({ "update": { "b": null } }),
            json!({ "a": 1, "b": null }),
        ),
        (
            "products",
            json!({ "merge": "map" }),
            json!({ "a": 1 }),
            json!({ "update": { "a": 2 } }),
            json!({ "a": 2 }),
        ),
        ("stock", json!({ "merge": "counter" }), json!(10), json!({ "add": -13 }), json!(-3)),
        ("strong", json!({ "merge": "counter", "strong": true }), json!(1), json!({ "add": 2 }), json!(3)),
        ("tags", json!({ "merge": "set" }), json!(["a"]), json!({ "insert": ["b"] }), json!(["a", "b"])),
        ("todo", json!({ "merge": "set" }), json!(["a", "b"]), json!({ "remove": ["a"] }), json!(["b"])),
    ];
    for (name, spec, first, change, _) in cases.clone() {
        let status = ok(&server, &format!("PUT /data/{name}"), spec).await;
        assert_eq!((&status["name"], &status["home"]), (&json!(name), &json!("shop")));
        let put = ok(&server, &format!("PUT /data/{name}/entries/bolt"), first).await;
        let changed =
            ok(&server, &format!("PATCH /data/{name}/entries/bolt?wait_for_replicas=1"), change).await;
        assert!(changed["version"].as_u64().unwrap() > put["version"].as_u64().unwrap(), "{put} {changed}");
        assert_eq!(changed["replication"], json!({ "completed": 0, "pending": 0, "failed": 0 }));
    }
    let digest = get(&server, "/data/stock?digest=true").await["digest"].clone();
    assert_eq!(digest.as_str().map(str::len), Some(64));
    assert_eq!(get(&server, "/data/strong?digest=true").await.get("digest"), Some(&Json::Null));
    assert_eq!(get(&server, "/data/stock").await.get("digest"), None);
    let text = metrics::metrics(&server).await;
    let gauge = |name: &str| metrics::value(&text, &format!("kailash_data_{name}{{collection=\"stock\"}}"));
    assert_eq!((gauge("keys"), gauge("conflicts"), gauge("bytes") > 0.0), (1.0, 0.0, true));

    let server = server.restarted(&["identity.id=shop"]).await;
    assert_eq!(get(&server, "/data").await["collections"].as_array().unwrap().len(), cases.len());
    assert_eq!(get(&server, "/data/stock?digest=true").await["digest"], digest);
    for (name, _, _, _, expected) in cases {
        let entry = get(&server, &format!("/data/{name}/entries/bolt?consistency=strong")).await;
        assert_eq!((&entry["value"], &entry["key"]), (&expected, &json!("bolt")), "{name}");
        assert_eq!((&entry["host"], &entry["replica"]), (&json!("shop"), &json!("shop")));
        assert_eq!((&entry["has_conflict"], entry.get("conflict")), (&json!(false), Some(&Json::Null)));
    }
    let hidden = get(&server, "/cluster/map?prefix=lifecycle/data/").await;
    assert_eq!(
        (keys(&hidden), &hidden["entries"][0]["value"]),
        (vec!["lifecycle/data/strong/1/bolt"], &Json::Null)
    );

    assert_eq!(get(&server, "/data/notes/conflicts").await, json!({ "conflicts": [], "next": null }));
    assert_eq!(ok(&server, "POST /data/notes/sync", json!({})).await, json!({ "peers": {} }));
    let added = ok(&server, "POST /data/notes/replicas", json!({ "hosts": ["shop", "van"] })).await;
    assert_eq!(
        (&added["hosts"]["shop"], &added["hosts"]["van"]["error"]["code"]),
        (&json!({}), &json!("place.host"))
    );

    ok(&server, "DELETE /data/notes/entries/bolt", Json::Null).await;
    refused(&server, "GET /data/notes/entries/bolt", Json::Null, "404 sync.missing").await;
    ok(&server, "DELETE /data/stock", Json::Null).await;
    refused(&server, "GET /data/stock", Json::Null, "404 data.unknown").await;
    ok(&server, "PUT /data/stock", json!({})).await;
    assert_eq!(get(&server, "/data/stock/entries").await, json!({ "entries": [], "next": null }));
}

#[tokio::test(flavor = "multi_thread")]
async fn any_text_is_a_key_and_lists_are_paged() {
    let server = TestServer::new().await;
    ok(&server, "PUT /data/notes", json!({})).await;
    let paths = [
        ("-?key=.", "."),
        ("-?key=..", ".."),
        ("..%2Fup", "../up"),
        ("%2F", "/"),
        ("a%20b%3F%25+", "a b?%+"),
        ("a/b.c/", "a/b.c/"),
        ("gr%C3%B6%C3%9Fe%0A", "größe\n"),
    ];
    for (path, key) in paths {
        assert_eq!(ok(&server, &format!("PUT /data/notes/entries/{path}"), json!(key)).await["key"], key);
        assert_eq!(get(&server, &format!("/data/notes/entries/{path}")).await["value"], key);
    }
    assert_eq!(keys(&get(&server, "/data/notes/entries").await), paths.map(|(_, key)| key));
    let first = get(&server, "/data/notes/entries?prefix=.&limit=2").await;
    assert_eq!((keys(&first), &first["next"]), (vec![".", ".."], &json!("..")));
    let last = get(&server, "/data/notes/entries?prefix=.&limit=2&after=..").await;
    assert_eq!((keys(&last), &last["next"]), (vec!["../up"], &Json::Null));

    let reading = Write::new("reading", Change::Put(value!([1, (f64::NAN)])));
    server.host.data.write("notes", vec![reading], &AccessOptions::default()).await.unwrap();
    assert_eq!(get(&server, "/data/notes/entries?prefix=r").await["entries"][0]["value"], json!([1, null]));
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_reports_each_write_and_its_token_makes_reads_causal() {
    let server = TestServer::new().await;
    ok(&server, "PUT /data/notes", json!({})).await;
    let writes = json!([
        { "key": "a", "put": null }, { "key": "a", "add": 1 }, { "key": "", "put": 1 },
        { "key": "b", "update": { "x": 1 } }, { "key": "c", "put": 1 }, { "key": "c", "delete": true },
    ]);
    let batch = ok(&server, "POST /data/notes/entries", json!({ "writes": writes })).await;
    let outcome =
        |result: &Json| json!([result["key"], result.get("version").unwrap_or(&result["error"]["code"])]);
    let outcomes: Json = batch["results"].as_array().unwrap().iter().map(outcome).collect();
    assert_eq!(
        outcomes,
        json!([["a", 1], ["a", "sync.change"], ["", "sync.key"], ["b", 1], ["c", 1], ["c", 2]])
    );

    let token = batch["token"].as_str().unwrap();
    assert_eq!(keys(&get(&server, &format!("/data/notes/entries?token={token}")).await), ["a", "b"]);
    let read = get(&server, &format!("/data/notes/entries/a?token={token}")).await;
    assert!(read["value"].is_null() && read["token"] != "", "{read}");
    assert_eq!(get(&server, "/data/notes/entries/a?max_staleness_ms=0").await["token"], "");
    let deleted = send_as(&server, None, "GET /data/notes/entries/c?consistency=causal", &Json::Null).await;
    assert_eq!((deleted.0, deleted.1["token"].as_str()), (404, Some(token)));
    // The token names a write of a host that this one has never met.
    for method in ["GET", "PUT"] {
        let request = format!("{method} /data/notes/entries/a?token=ab.1&timeout_ms=1");
        refused(&server, &request, json!(1), "503 data.behind").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_are_refused_and_write_nothing() {
    let server = TestServer::new().await;
    ok(&server, "PUT /data/stock", json!({ "merge": "counter" })).await;
    ok(&server, "PUT /data/products", json!({ "merge": "map" })).await;
    ok(&server, "PUT /data/patients", json!({ "place": { "zones": ["gdpr"] } })).await;
    let problem = refused(&server, "PUT /data/stok/entries/a", json!(1), "404 data.unknown").await;
    assert!(problem["hint"].as_str().unwrap().contains("kailash data define stok"), "{problem}");
    let batch = json!({ "writes": [{ "key": "a", "add": 1 }, { "key": "b", "add": 1, "put": 2 }] });
    assert_eq!(
        refused(&server, "POST /data/stock/entries", batch, "422 http.json").await["place"],
        "writes[1]"
    );

    let long_key = format!("PUT /data/stock/entries/{}", "k".repeat(1025));
    let too_many = json!({ "writes": vec![json!({ "key": "a", "add": 1 }); MAX_WRITES + 1] });
    for (request, body, expected) in [
        ("PUT /data/Stock", json!({}), "422 data.name"),
        ("PUT /data/..%2Fup", json!({}), "422 data.name"),
        ("PUT /data/new", json!({ "merge": "sum" }), "422 http.json"),
        ("PUT /data/new", json!({ "replicas": 2 }), "422 http.json"),
        ("PUT /data/new", json!({ "replication_factor": 0 }), "422 data.definition"),
        ("PUT /data/patients", json!({ "place": [] }), "422 http.json"),
        ("PUT /data/stock", json!({ "merge": "set" }), "409 data.mismatch"),
        ("DELETE /data/new", Json::Null, "404 data.unknown"),
        ("GET /data/patients/entries", Json::Null, "403 data.zone"),
        ("PUT /data/patients/entries/a", json!(1), "403 data.zone"),
        ("GET /data/stock/entries?limit=0", Json::Null, "422 http.limit"),
        ("GET /data/stock/conflicts?limit=1001", Json::Null, "422 http.limit"),
        ("GET /data/stock/entries/a?consistency=best", Json::Null, "422 http.query"),
        ("GET /data/stock/entries/a?timeout_ms=60001", Json::Null, "422 http.query"),
        ("GET /data/stock/entries/a?key=b", Json::Null, "422 http.query"),
        ("GET /data/stock/entries/a?token=x", Json::Null, "422 sync.token"),
        ("GET /data/stock/entries/%FF", Json::Null, "422 http.utf8"),
        (long_key.as_str(), json!(1), "422 sync.key"),
        ("PUT /data/stock/entries/a", json!("ten"), "422 sync.type"),
        ("PUT /data/stock/entries/a?consistency=strong", json!(1), "422 data.not_strong"),
        ("PUT /data/products/entries/a", json!({ "text": "x".repeat(1 << 20) }), "413 sync.value"),
        ("PATCH /data/stock/entries/a", json!({}), "422 http.json"),
        ("PATCH /data/stock/entries/a", json!({ "put": 1 }), "422 http.json"),
        ("PATCH /data/stock/entries/a", json!({ "add": 0.5 }), "422 http.json"),
        ("PATCH /data/stock/entries/a", json!({ "insert": [1] }), "422 sync.change"),
        ("POST /data/stock/entries", json!({ "writes": [{ "add": 1 }] }), "422 http.json"),
        ("POST /data/stock/entries", json!({ "writes": [{ "key": "a", "delete": false }] }), "422 http.json"),
        ("POST /data/stock/entries?key=.", json!({ "writes": [] }), "422 http.query"),
        ("POST /data/stock/entries", too_many, "413 data.writes"),
        ("POST /data/products/conflicts/a", json!({ "keep": "van", "id": "1" }), "404 sync.no_conflict"),
        ("POST /data/products/conflicts/a", json!({ "value": null }), "404 sync.no_conflict"),
        ("POST /data/products/conflicts/a", json!({ "current": false }), "422 http.json"),
        ("POST /data/products/conflicts/a", json!({ "keep": "van", "delete": true }), "422 http.json"),
        ("POST /data/stock/replicas", json!({ "hosts": [] }), "422 http.json"),
    ] {
        refused(&server, request, body, expected).await;
    }
    for (media_type, status) in [("application/json", 422), ("text/plain", 415)] {
        let request = server.request(Method::PUT, "/data/stock/entries/a").header("content-type", media_type);
        assert_eq!(request.body("1 2").send().await.unwrap().status().as_u16(), status);
    }
    for name in ["stock", "products"] {
        assert_eq!(get(&server, &format!("/data/{name}/entries")).await["entries"], json!([]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_needs_its_scope_and_the_audit_log_has_no_values() {
    let server = TestServer::new().await;
    let add_key = |name: &str, scopes: &str, restrictions| {
        server.host.keys.add_restricted(name, scopes.parse::<Scopes>().unwrap(), restrictions).unwrap().1
    };
    let (mut hiding, mut listing) = <(Restrictions, Restrictions)>::default();
    hiding.hide_entries = true;
    listing.workflows = Some(vec!["count".to_owned()]);
    let hiding = add_key("hiding", "read", hiding);
    let listing = add_key("listing", "read,execute", listing);
    let scoped =
        ["read", "execute", "manage"].map(|scope| (scope, add_key(scope, scope, Restrictions::default())));
    for (needed, request, body, status) in [
        ("manage", "PUT /data/pay", json!({}), 200),
        ("manage", "POST /data/pay/replicas", json!({ "hosts": ["van"] }), 200),
        ("execute", "PUT /data/pay/entries/ada", json!({ "salary": 1 }), 200),
        ("execute", "PATCH /data/pay/entries/ada", json!({ "update": { "salary": 2 } }), 200),
        ("execute", "POST /data/pay/entries", json!({ "writes": [{ "key": "bob", "put": "salary" }] }), 200),
        ("execute", "POST /data/pay/conflicts/ada", json!({ "value": "salary" }), 404),
        ("execute", "POST /data/pay/sync", json!({}), 200),
        ("execute", "DELETE /data/pay/entries/bob", Json::Null, 200),
        ("read", "GET /data", Json::Null, 200),
        ("read", "GET /data/pay", Json::Null, 200),
        ("read", "GET /data/pay/entries", Json::Null, 200),
        ("read", "GET /data/pay/entries/ada", Json::Null, 200),
        ("read", "GET /data/pay/conflicts", Json::Null, 200),
        ("manage", "DELETE /data/pay", Json::Null, 204),
    ] {
        assert_eq!(send_as(&server, Some(&listing), request, &body).await.0, 403, "{request}");
        if needed == "read" {
            let is_hidden = send_as(&server, Some(&hiding), request, &body).await.1["code"] == "key.entries";
            assert_eq!(is_hidden, request.starts_with("GET /data/pay/"), "{request}");
        }
        for (scope, key) in &scoped {
            let (found, response) = send_as(&server, Some(key), request, &body).await;
            assert_eq!(
                found,
                if *scope == needed { status } else { 403 },
                "{request} with {scope}: {response}"
            );
        }
    }

    let reader = Some(scoped[0].1.as_str());
    assert_eq!(send_as(&server, Some(&scoped[2].1), "PUT /data/large", &json!({})).await.0, 200);
    assert_eq!(send_as(&server, reader, "GET /data/large?digest=true", &Json::Null).await.0, 403);

    let server = server.restarted(&[]).await;
    let logged = |series| -> Vec<String> {
        let entries = audit::read(&server.host.config.host.data, &[series]).unwrap().map(Result::unwrap);
        let entries = entries.inspect(|entry| assert!(!format!("{entry:?}").contains("salary"), "{entry:?}"));
        let done = entries.filter(|entry| entry.target.starts_with("/data") && entry.status < Some(300));
        done.map(|entry| format!("{} {}", entry.route.split(' ').next().unwrap(), entry.target)).collect()
    };
    assert_eq!(
        logged(Series::Changes),
        ["PUT /data/pay", "POST /data/pay/replicas", "DELETE /data/pay", "PUT /data/large"]
    );
    let activity = [
        "PUT /data/pay/entries/ada",
        "PATCH /data/pay/entries/ada",
        "POST /data/pay/entries",
        "POST /data/pay/sync",
        "DELETE /data/pay/entries/bob",
    ];
    assert_eq!(logged(Series::Activity), activity);
}

#[tokio::test(flavor = "multi_thread")]
async fn addition_with_an_idempotency_key_counts_once() {
    let server = TestServer::new().await;
    let batch = json!({ "writes": [{ "key": "n", "add": 100 }, { "key": "n", "add": 100 }] });
    for (name, strong) in [("plain", false), ("strong", true)] {
        ok(&server, &format!("PUT /data/{name}"), json!({ "merge": "counter", "strong": strong })).await;
        let entry = format!("/data/{name}/entries/n");
        for key in ["first", "second", "first"] {
            for request in [
                server.request(Method::PATCH, &entry).json(&json!({ "add": 1 })),
                server.request(Method::PATCH, &entry).json(&json!({ "add": 10 })),
                server.request(Method::POST, &format!("/data/{name}/entries")).json(&batch),
            ] {
                request.header("idempotency-key", key).send().await.unwrap().error_for_status().unwrap();
            }
        }
        assert_eq!(get(&server, &entry).await["value"], 422);
    }
}
