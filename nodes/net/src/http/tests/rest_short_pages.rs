//! Tests of `RESTClient` with numbered pages of uneven length.

use kailash_core::{Result, Services, Value, testing::NodeTest, value};
use serde_json::json;
use wiremock::{
    Mock, MockServer, ResponseTemplate,
    matchers::{any, query_param},
};

use crate::http::RestClient;

fn page(number: usize, rows: &[u8]) -> ResponseTemplate {
    ResponseTemplate::new(200).set_body_json(json!({"page": number, "rows": rows}))
}

/// Reads a service that serves `pages` and returns `past_end` for all later page numbers.
async fn read(pages: &[&[u8]], past_end: ResponseTemplate) -> Result<Value> {
    let server = MockServer::start().await;
    for (number, rows) in (1..).zip(pages) {
        let mock = Mock::given(query_param("page", number.to_string()));
        mock.respond_with(page(number, rows)).mount(&server).await;
    }
    Mock::given(any()).respond_with(past_end).mount(&server).await;
    let config = value!({"base_url": (server.uri()), "pagination": {"type": "page", "items_path": "rows"}});
    let outputs = NodeTest::new::<RestClient>(config, &Services::default())?.run(value!({})).await?;
    assert_eq!(outputs.get("metadata").and_then(|metadata| metadata.get("truncated")), Some(&value!(false)));
    Ok(outputs.get("data").cloned().unwrap())
}

#[tokio::test]
async fn short_page_in_the_middle_does_not_end_pagination() {
    let items = read(&[&[1, 2, 3], &[4], &[5, 6, 7], &[8, 9]], page(5, &[])).await;
    assert_eq!(items.unwrap(), value!([1, 2, 3, 4, 5, 6, 7, 8, 9]));
}

#[tokio::test]
async fn rejected_or_repeated_page_after_a_short_one_ends_pagination() {
    for past_end in [
        ResponseTemplate::new(400),
        ResponseTemplate::new(416),
        ResponseTemplate::new(204),
        ResponseTemplate::new(200).set_body_json(json!({"message": "no more rows"})),
        page(2, &[3]),
        page(3, &[3]),
        page(3, &[1, 2]),
    ] {
        assert_eq!(
            read(&[&[1, 2], &[3]], past_end.clone()).await.unwrap(),
            value!([1, 2, 3]),
            "{past_end:?}"
        );
    }
}

#[tokio::test]
async fn failure_after_a_short_page_is_an_error() {
    for status in [401, 429, 503] {
        let error = read(&[&[1, 2], &[3]], ResponseTemplate::new(status)).await.unwrap_err();
        assert_eq!(error.code(), "http.status", "{status}");
    }
}
