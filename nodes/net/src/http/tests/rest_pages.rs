//! Tests of the pagination of `RESTClient` against local servers.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Map, Result, Services, Value,
    node::{Emit, Item},
    testing::{NodeTest, StreamOutput},
    value,
};
use wiremock::{
    Mock, MockServer, Request, Respond, ResponseTemplate,
    matchers::{any, header, header_exists, path, query_param, query_param_is_missing},
};

use super::{
    mock_server::start_mock,
    source_helpers::{context, source},
};
use crate::http::RestClient;

fn node(config: Value) -> NodeTest {
    NodeTest::new::<RestClient>(config, &Services::default()).unwrap()
}

async fn run(config: Value, inputs: Value) -> Result<Map> {
    node(config).run(inputs).await
}

/// Runs the node as a list and as a stream, and asserts that both agree. Returns the items and the metadata.
async fn run_and_stream(config: Value) -> Result<(Vec<Value>, Value)> {
    let node = node(config);
    let collected = node.run(value!({})).await;
    let streamed = node.stream(value!({}), vec![]).await;
    match (collected, streamed) {
        (Ok(collected), Ok(StreamOutput { mut items, outputs })) => {
            let items = items.remove(0);
            assert_eq!(collected.get("data"), Some(&Value::list(items.clone())));
            let page_metadata = |outputs: &Map| {
                let metadata = outputs.get("metadata").unwrap();
                ["pages", "items", "truncated", "url"].map(|name| metadata.get(name).cloned())
            };
            assert_eq!(page_metadata(&collected), page_metadata(&outputs));
            assert_eq!(outputs.get("success"), Some(&value!(true)));
            Ok((items, collected.get("metadata").cloned().unwrap()))
        }
        (Err(collected), Err(streamed)) => {
            assert_eq!(collected.code(), streamed.code());
            Err(collected)
        }
        (collected, streamed) => panic!("{collected:?} is not {streamed:?}"),
    }
}

fn numbers(items: &[Value]) -> Vec<i64> {
    items.iter().map(|item| item.as_i64().unwrap()).collect()
}

/// Serves numbers from 0, page by page, and caps the page size as real services do.
struct NumberPages {
    count: usize,
    max_page_size: usize,
}

impl Respond for NumberPages {
    fn respond(&self, request: &Request) -> ResponseTemplate {
        let param = |name: &str| {
            request
                .url
                .query_pairs()
                .find(|(other, _)| other == name)
                .map(|(_, value)| value.parse().unwrap())
        };
        let size = param("limit").or(param("per_page")).unwrap_or(self.max_page_size).min(self.max_page_size);
        let from = match (param("page"), param("offset")) {
            (Some(page), _) => (page - 1) * size,
            (_, offset) => offset.unwrap_or(0),
        };
        let page: Vec<usize> = (from..self.count.min(from + size)).collect();
        ResponseTemplate::new(200).set_body_json(serde_json::json!({"result": {"rows": page}}))
    }
}

#[tokio::test]
async fn numbered_pages_are_read_to_the_last() {
    // The service returns up to 4 items per page, regardless of the requested size.
    for (count, pages) in [(0, 1), (3, 2), (8, 3), (10, 4)] {
        let server = start_mock(NumberPages { count, max_page_size: 4 }).await;
        for pagination in [
            value!({"type": "page", "page_size": 100, "items_path": "result.rows"}),
            value!({"type": "offset", "items_path": "result.rows"}),
        ] {
            let (items, metadata) =
                run_and_stream(value!({"base_url": (server.uri()), "pagination": (pagination)}))
                    .await
                    .unwrap();
            assert_eq!(items.len(), count);
            assert!(items.iter().enumerate().all(|(index, item)| item.as_i64() == Some(index as i64)));
            assert_eq!(metadata.get("pages"), Some(&value!(pages)), "{count}");
            assert_eq!(
                (metadata.get("items"), metadata.get("truncated")),
                (Some(&value!(count)), Some(&value!(false)))
            );
        }
    }
}

#[tokio::test]
async fn short_page_is_the_last_with_short_page_ends() {
    let server = start_mock(NumberPages { count: 5, max_page_size: 10 }).await;
    for (size, pages) in [(10, 1), (3, 2), (5, 2)] {
        let pagination = value!({"type": "page", "page_size": (size), "short_page_ends": true, "items_path": "result.rows"});
        let (items, metadata) =
            run_and_stream(value!({"base_url": (server.uri()), "pagination": (pagination)})).await.unwrap();
        assert_eq!((items.len(), metadata.get("pages")), (5, Some(&value!(pages))), "{size}");
    }
}

#[tokio::test]
async fn status_404_after_the_last_page_ends_pagination() {
    let server = MockServer::start().await;
    Mock::given(query_param("p", "0"))
        .respond_with(ResponseTemplate::new(200).set_body_json([7, 8]))
        .mount(&server)
        .await;
    let config = value!({"base_url": (server.uri()), "pagination": {"type": "page", "page_param": "p", "first_page": 0}});
    let (items, metadata) = run_and_stream(config).await.unwrap();
    assert_eq!((numbers(&items), metadata.get("pages")), (vec![7, 8], Some(&value!(1))));
}

#[tokio::test]
async fn end_status_after_the_last_page_ends_pagination() {
    let wordpress = serde_json::json!({"code": "rest_post_invalid_page_number", "data": {"status": 400}});
    for (response, pagination, is_end) in [
        (ResponseTemplate::new(400).set_body_json(wordpress), value!({"type": "page"}), true),
        (ResponseTemplate::new(422), value!({"type": "page", "end_statuses": [422]}), true),
        (ResponseTemplate::new(400).set_body_json("page_size is too high"), value!({"type": "page"}), false),
    ] {
        let server = MockServer::start().await;
        let page = Mock::given(query_param("page", "1"));
        page.respond_with(ResponseTemplate::new(200).set_body_json([7, 8])).mount(&server).await;
        Mock::given(any()).respond_with(response.clone()).mount(&server).await;
        let result =
            run_and_stream(value!({"base_url": (server.uri()), "pagination": (pagination.clone())})).await;
        match is_end {
            true => assert_eq!(numbers(&result.unwrap().0), [7, 8]),
            false => assert_eq!(result.unwrap_err().code(), "http.status"),
        }
        // An error for the first page never marks the end.
        let server = start_mock(response).await;
        let error = run_and_stream(value!({"base_url": (server.uri()), "pagination": (pagination)}))
            .await
            .unwrap_err();
        assert_eq!(error.code(), "http.status");
    }
}

#[tokio::test]
async fn cursor_pagination_follows_cursors() {
    let server = MockServer::start().await;
    let page = |items: [u8; 2], next: serde_json::Value| {
        ResponseTemplate::new(200).set_body_json(serde_json::json!({"data": items, "meta": {"next": next}}))
    };
    let first = Mock::given(query_param_is_missing("after"))
        .and(query_param("limit", "2"))
        .and(query_param("q", "a b"));
    first.respond_with(page([1, 2], "x/y=&".into())).mount(&server).await;
    let second = Mock::given(query_param("after", "x/y=&"))
        .and(query_param("limit", "2"))
        .and(query_param("q", "a b"));
    second.respond_with(page([3, 4], serde_json::Value::Null)).mount(&server).await;
    let config = value!({"base_url": (server.uri()), "query_params": {"q": "a b"}, "pagination": {
        "type": "cursor", "cursor_param": "after", "cursor_path": "meta.next", "items_path": "data", "page_size": 2,
    }});
    let (items, metadata) = run_and_stream(config).await.unwrap();
    assert_eq!((numbers(&items), metadata.get("pages")), (vec![1, 2, 3, 4], Some(&value!(2))));
}

#[tokio::test]
async fn link_pagination_follows_the_link_header() {
    let server = MockServer::start().await;
    let response = ResponseTemplate::new(200)
        .set_body_json([1])
        .insert_header("link", r#"</list?page=2>; rel="next", </list>; rel=first"#);
    Mock::given(path("/list"))
        .and(query_param("page", "2"))
        .respond_with(ResponseTemplate::new(200).set_body_json([2]))
        .mount(&server)
        .await;
    Mock::given(path("/list")).respond_with(response).mount(&server).await;
    let config = value!({"base_url": (server.uri()), "resource": "list", "pagination": {"type": "link"}});
    assert_eq!(numbers(&run_and_stream(config).await.unwrap().0), [1, 2]);
}

#[tokio::test]
async fn link_pagination_follows_urls_in_the_body() {
    let server = MockServer::start().await;
    let page = |items: [u8; 1], next: &str| {
        ResponseTemplate::new(200).set_body_json(serde_json::json!({"results": items, "next": next}))
    };
    let next = format!("{}/b?x=1", server.uri());
    Mock::given(path("/a")).respond_with(page([1], &next)).mount(&server).await;
    Mock::given(path("/b")).and(query_param("x", "1")).respond_with(page([2], "")).mount(&server).await;
    let pagination = value!({"type": "link", "next_path": "next", "items_path": "results"});
    let config = value!({"base_url": (server.uri()), "resource": "a", "pagination": (pagination)});
    assert_eq!(numbers(&run_and_stream(config).await.unwrap().0), [1, 2]);
}

#[tokio::test]
async fn next_path_accepts_names_with_dots() {
    let server = MockServer::start().await;
    let next = format!("{}/b", server.uri());
    let first = serde_json::json!({"value": [1], "@odata.nextLink": next, "d": {"odata.nextLink": next}});
    Mock::given(path("/a"))
        .respond_with(ResponseTemplate::new(200).set_body_json(first))
        .mount(&server)
        .await;
    let last = ResponseTemplate::new(200).set_body_json(serde_json::json!({"value": [2]}));
    Mock::given(path("/b")).respond_with(last).mount(&server).await;
    for next_path in ["@odata.nextLink", "['@odata.nextLink']", "d['odata.nextLink']", "d.odata.nextLink"] {
        let pagination = value!({"type": "link", "next_path": next_path, "items_path": "value"});
        let config = value!({"base_url": (server.uri()), "resource": "a", "pagination": (pagination)});
        assert_eq!(numbers(&run_and_stream(config).await.unwrap().0), [1, 2], "{next_path}");
    }
}

#[tokio::test]
async fn links_and_redirects_to_another_origin_are_denied() {
    let other_origin = start_mock(ResponseTemplate::new(200).set_body_json([9])).await;
    let base_origin = MockServer::start().await;
    let link = ResponseTemplate::new(200)
        .set_body_json([1])
        .insert_header("link", format!("<{}/x?token=hunter2>; rel=next", other_origin.uri()));
    Mock::given(path("/link")).respond_with(link).mount(&base_origin).await;
    let next = serde_json::json!({"items": [1], "next": format!("//{}/x", other_origin.address())});
    Mock::given(path("/next"))
        .respond_with(ResponseTemplate::new(200).set_body_json(next))
        .mount(&base_origin)
        .await;
    let redirect = ResponseTemplate::new(307).insert_header("location", other_origin.uri());
    Mock::given(path("/redirect")).respond_with(redirect).mount(&base_origin).await;
    for (resource, pagination) in [
        ("link", value!({"type": "link"})),
        ("next", value!({"type": "link", "next_path": "next", "items_path": "items"})),
        ("redirect", value!({"type": "page"})),
        ("redirect", value!(null)),
    ] {
        let config =
            value!({"base_url": (base_origin.uri()), "resource": (resource), "pagination": (pagination)});
        let error = run_and_stream(config).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Denied, "http.origin"), "{resource}");
        assert!(!format!("{error:?}").contains("hunter2"));
    }
    assert!(other_origin.received_requests().await.unwrap().is_empty());
}

#[tokio::test]
async fn allowed_origin_receives_no_secret() {
    let other_origin = MockServer::start().await;
    for name in ["authorization", "cookie"] {
        Mock::given(header_exists(name)).respond_with(ResponseTemplate::new(500)).mount(&other_origin).await;
    }
    Mock::given(any()).respond_with(ResponseTemplate::new(200).set_body_json([2])).mount(&other_origin).await;
    let base_origin = MockServer::start().await;
    let link = ResponseTemplate::new(200)
        .set_body_json([1])
        .insert_header("link", format!("<{}/x>; rel=next", other_origin.uri()));
    Mock::given(header("authorization", "Bearer s3cret")).respond_with(link).mount(&base_origin).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "s3cret\n").unwrap();
    let config = value!({
        "base_url": (base_origin.uri()), "auth": {"bearer": (format!("file:{}", file.path().display()))}, "headers": {"Cookie": "a=b"},
        "pagination": {"type": "link", "allowed_origins": [(other_origin.uri())]},
    });
    assert_eq!(numbers(&run_and_stream(config).await.unwrap().0), [1, 2]);
}

#[tokio::test]
async fn repeated_pages_are_detected() {
    let server = MockServer::start().await;
    let body = serde_json::json!({"rows": [1, 2], "next": "again"});
    let same = ResponseTemplate::new(200).set_body_json(body).insert_header("link", "</list>; rel=next");
    Mock::given(path("/list")).respond_with(same).mount(&server).await;
    for pagination in [
        value!({"type": "page", "items_path": "rows"}),
        value!({"type": "offset", "items_path": "rows"}),
        value!({"type": "cursor", "cursor_path": "next", "items_path": "rows"}),
        value!({"type": "link", "items_path": "rows"}),
    ] {
        let config = value!({"base_url": (server.uri()), "resource": "list", "pagination": (pagination)});
        let error = run_and_stream(config).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "http.pages_repeat"));
    }
    assert!(server.received_requests().await.unwrap().len() <= 16);
}

#[tokio::test]
async fn endless_pagination_stops_at_the_limits_and_reports_truncation() {
    let server = start_mock(NumberPages { count: usize::MAX / 2, max_page_size: 10 }).await;
    for (limit, pages, items) in [("max_pages", 3, 30), ("max_items", 1, 3)] {
        let pagination = Map::from_iter([
            ("type".into(), value!("page")),
            ("items_path".into(), value!("result.rows")),
            (limit.into(), value!(3)),
        ]);
        let (received, metadata) =
            run_and_stream(value!({"base_url": (server.uri()), "pagination": (Value::from(pagination))}))
                .await
                .unwrap();
        assert_eq!(received.len(), items);
        assert_eq!(
            (metadata.get("pages"), metadata.get("truncated")),
            (Some(&value!(pages)), Some(&value!(true)))
        );
    }
    let pagination = value!({"type": "page", "items_path": "result.rows", "max_total_bytes": 1000});
    let config = value!({"base_url": (server.uri()), "pagination": (pagination)});
    let error = run(config, value!({})).await.unwrap_err();
    assert_eq!((error.kind(), error.code()), (ErrorKind::Limit, "http.too_large"));
}

/// Counts requests.
struct CountingResponder(Arc<AtomicUsize>);

impl Respond for CountingResponder {
    fn respond(&self, _: &Request) -> ResponseTemplate {
        let page = self.0.fetch_add(1, Ordering::SeqCst);
        ResponseTemplate::new(200).set_body_json([page])
    }
}

#[tokio::test]
async fn stream_fetches_a_page_only_when_pulled() {
    struct FailingOutput;

    #[async_trait]
    impl Emit for FailingOutput {
        async fn emit(&mut self, _: usize, _: Vec<Item>) -> Result<()> {
            Err(Error::internal("the output is closed"))
        }
    }

    let requests = Arc::new(AtomicUsize::new(0));
    let server = start_mock(CountingResponder(Arc::clone(&requests))).await;
    let config = value!({"base_url": (server.uri()), "pagination": {"type": "page", "max_pages": 5}});
    assert_eq!(node(config.clone()).stream(value!({}), vec![]).await.unwrap().items[0].len(), 5);
    assert_eq!(requests.swap(0, Ordering::SeqCst), 5);
    let cx = context();
    let mut source = source::<RestClient>(&config, &cx).unwrap();
    assert_eq!(requests.load(Ordering::SeqCst), 0);
    let error = source.pull(&cx, &mut FailingOutput).await.unwrap_err();
    assert_eq!((error.message(), requests.load(Ordering::SeqCst)), ("the output is closed", 1));
}

#[tokio::test]
async fn items_that_are_not_a_list_are_reported() {
    let server =
        start_mock(ResponseTemplate::new(200).set_body_json(serde_json::json!({"rows": 1, "none": null})))
            .await;
    let config = |path: &str| value!({"base_url": (server.uri()), "pagination": {"type": "page", "items_path": (path)}});
    for (path, message) in [("rows", "are int"), ("row", "no `row`"), ("", "are map")] {
        let error = run_and_stream(config(path)).await.unwrap_err();
        assert_eq!(
            (error.code(), error.message().contains(message)),
            ("http.items", true),
            "{path}: {error}"
        );
    }
    assert!(run_and_stream(config("none")).await.unwrap().0.is_empty());
}
