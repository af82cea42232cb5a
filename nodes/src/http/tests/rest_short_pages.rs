//! `RESTClient` with numbered pages of which some are shorter than others.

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

/// Reads a service that has `pages`, and answers all later numbers with `behind`.
async fn read(pages: &[&[u8]], behind: ResponseTemplate) -> Result<Value> {
    let server = MockServer::start().await;
    for (number, rows) in (1..).zip(pages) {
        let asked = Mock::given(query_param("page", number.to_string()));
        asked.respond_with(page(number, rows)).mount(&server).await;
    }
    Mock::given(any()).respond_with(behind).mount(&server).await;
    let config = value!({"base_url": (server.uri()), "pagination": {"type": "page", "items_path": "rows"}});
    let outputs = NodeTest::new::<RestClient>(config, &Services::default())?.run(value!({})).await?;
    assert_eq!(outputs.get("metadata").and_then(|metadata| metadata.get("truncated")), Some(&value!(false)));
    Ok(outputs.get("data").cloned().unwrap())
}

#[tokio::test]
async fn a_short_page_in_the_middle_does_not_end_the_pages() {
    let items = read(&[&[1, 2, 3], &[4], &[5, 6, 7], &[8, 9]], page(5, &[])).await;
    assert_eq!(items.unwrap(), value!([1, 2, 3, 4, 5, 6, 7, 8, 9]));
}

#[tokio::test]
async fn the_page_behind_a_short_one_may_be_refused_or_repeat_another() {
    for behind in [
        ResponseTemplate::new(400),
        ResponseTemplate::new(416),
        ResponseTemplate::new(204),
        ResponseTemplate::new(200).set_body_json(json!({"message": "no more rows"})),
        page(2, &[3]),
        page(3, &[3]),
        page(3, &[1, 2]),
    ] {
        assert_eq!(read(&[&[1, 2], &[3]], behind.clone()).await.unwrap(), value!([1, 2, 3]), "{behind:?}");
    }
}

#[tokio::test]
async fn a_failure_behind_a_short_page_is_not_taken_for_the_end() {
    for status in [401, 429, 503] {
        let error = read(&[&[1, 2], &[3]], ResponseTemplate::new(status)).await.unwrap_err();
        assert_eq!(error.code(), "http.status", "{status}");
    }
}
