//! Builds the `metadata` output in the form of the Kailash SDK for Python: rate limit, pagination and links.

use kailash_core::{Map, Text, Value};
use kailash_nodes_kit::output_form::OutputForm;
use reqwest::{
    Url,
    header::{HeaderMap, LINK},
};

use crate::http::{prepared_request::PreparedRequest, response::BufferedResponse};

/// Builds the `metadata` output.
pub(super) fn sdk_metadata(response: &BufferedResponse, request: &PreparedRequest, content: &Value) -> Map {
    let mut url: Url = request.url.clone();
    url.set_query(None);
    let mut map = Map::with_capacity(7);
    map.insert("url", kailash_core::secrets::mask_urls(url.to_string()));
    map.insert("method", request.method.as_str());
    map.insert("response_time_ms", response.elapsed.as_secs_f64() * 1e3);
    map.insert("headers", response.headers_as(OutputForm::Sdk));
    let parts = [
        ("rate_limit", rate_limit(&response.headers)),
        ("pagination", pagination(&response.headers, content)),
        ("links", links(content)),
    ];
    for (name, part) in parts.into_iter().filter(|(_, part)| !part.is_empty()) {
        map.insert(name, part);
    }
    map
}

/// Extracts the request limit, the remaining requests and the reset time.
fn rate_limit(headers: &HeaderMap) -> Map {
    let mut map = Map::new();
    for prefix in ["x-ratelimit-", "x-rate-limit-", "ratelimit-"] {
        for key in ["limit", "remaining", "reset"] {
            let text = headers.get(format!("{prefix}{key}")).and_then(|value| value.to_str().ok());
            if let Some(text) = text.filter(|text| !text.is_empty()) {
                let number = text.trim().parse::<i64>();
                map.insert(key, number.map_or_else(|_| Value::from(text), Value::from));
            }
        }
    }
    map
}

/// The names that a response may use for each field of `pagination`.
const PAGINATION_ALIASES: [(&str, [&str; 4]); 6] = [
    ("page", ["page", "current_page", "pageNumber", ""]),
    ("per_page", ["per_page", "page_size", "pageSize", "limit"]),
    ("total", ["total", "totalCount", "total_count", "totalRecords"]),
    ("total_pages", ["total_pages", "totalPages", "pageCount", ""]),
    ("has_next", ["has_next", "hasNext", "has_more", "hasMore"]),
    ("has_prev", ["has_prev", "hasPrev", "has_previous", "hasPrevious"]),
];

/// Extracts the pagination fields from the `Link` header, the body and the `meta` map of the body.
fn pagination(headers: &HeaderMap, content: &Value) -> Map {
    let mut map = Map::new();
    let link = headers.get(LINK).and_then(|link| link.to_str().ok()).unwrap_or_default();
    for link in link.split(',') {
        if let Some((url, rel)) = link.trim().split_once(';')
            && let Some((_, rel)) = rel.split_once('=')
        {
            map.insert(rel.trim_matches(['"', '\'']), url.trim_matches(['<', '>']));
        }
    }
    let Some(content) = content.as_map() else { return map };
    let is_set = |meta: &&Value| !matches!(meta, Value::Null);
    let meta = ["meta", "metadata"].into_iter().filter_map(|name| content.get(name)).find(is_set);
    let meta = meta.and_then(Value::as_map);
    for (key, names) in PAGINATION_ALIASES {
        let value = names
            .into_iter()
            .filter(|name| !name.is_empty())
            .find_map(|name| content.get(name).or_else(|| meta.and_then(|meta| meta.get(name))));
        if let Some(value) = value {
            map.insert(key, value.clone());
        }
    }
    map
}

/// Extracts the URLs under `links`, `_links`, `link` or `href`, keyed by relation.
fn links(content: &Value) -> Map {
    let mut map = Map::new();
    let first_url = |link: &Value, names: &[&str]| {
        names.iter().find_map(|name| link.get(name).filter(|url| !url.is_null()).cloned())
    };
    for field in ["links", "_links", "link", "href"] {
        match content.get(field) {
            Some(Value::Map(links)) => {
                for (rel, link) in links.iter() {
                    let target =
                        if link.as_str().is_some() { Some(link.clone()) } else { first_url(link, &["href"]) };
                    target.into_iter().for_each(|target| drop(map.insert(rel.clone(), target)));
                }
            }
            Some(Value::List(links)) => {
                for link in links.iter() {
                    let rel = link.get("rel").and_then(Value::as_str).unwrap_or("related");
                    let target = first_url(link, &["href", "url"]);
                    target.into_iter().for_each(|target| drop(map.insert(Text::from(rel), target)));
                }
            }
            _ => {}
        }
    }
    map
}

#[cfg(test)]
mod tests {
    use kailash_core::value;
    use reqwest::header::HeaderValue;

    use super::*;

    #[test]
    fn pagination_is_extracted_from_header_and_body() {
        let mut headers = HeaderMap::new();
        headers
            .insert(LINK, HeaderValue::from_static("<http://a/2>; rel=\"next\", <http://a/9>; rel=\"last\""));
        let content = value!({"page": 1, "meta": {"total": 9, "hasMore": true}});
        let expected = value!({
            "next": "http://a/2", "last": "http://a/9", "page": 1, "total": 9, "has_next": true
        });
        assert_eq!(Value::from(pagination(&headers, &content)), expected);
    }

    #[test]
    fn links_are_extracted_from_maps_strings_and_lists() {
        let content = value!({"_links": {"self": {"href": "/1"}, "next": "/2"}, "links": [{"url": "/3"}]});
        let expected = value!({"related": "/3", "self": "/1", "next": "/2"});
        assert_eq!(Value::from(links(&content)), expected);
    }

    #[test]
    fn rate_limits_are_parsed_as_numbers_where_possible() {
        let mut headers = HeaderMap::new();
        headers.insert("x-ratelimit-remaining", HeaderValue::from_static("7"));
        headers.insert("x-ratelimit-reset", HeaderValue::from_static("soon"));
        assert_eq!(Value::from(rate_limit(&headers)), value!({"remaining": 7, "reset": "soon"}));
    }
}
