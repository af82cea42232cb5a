//! What the Kailash SDK for Python says of an answer beside its content: how many requests are left, which page it is,
//! and where its links lead.

use kailash_core::{Map, Text, Value};
use reqwest::{
    Url,
    header::{HeaderMap, LINK},
};

use crate::{
    http::{message::Message, response::Answer},
    sdk::OutputForm,
};

/// The output `metadata`.
pub(super) fn sdk_metadata(answer: &Answer, message: &Message, content: &Value) -> Map {
    let mut url: Url = message.url.clone();
    url.set_query(None);
    let mut map = Map::with_capacity(7);
    map.insert("url", kailash_core::secrets::mask_urls(url.to_string()));
    map.insert("method", message.method.as_str());
    map.insert("response_time_ms", answer.took.as_secs_f64() * 1e3);
    map.insert("headers", answer.headers_as(OutputForm::Sdk));
    let parts = [
        ("rate_limit", rate_limit(&answer.headers)),
        ("pagination", pagination(&answer.headers, content)),
        ("links", links(content)),
    ];
    for (name, part) in parts.into_iter().filter(|(_, part)| !part.is_empty()) {
        map.insert(name, part);
    }
    map
}

/// How many requests are allowed and left, and when they are counted anew.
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

/// What each part of `pagination` may be called in an answer.
const PAGES: [(&str, [&str; 4]); 6] = [
    ("page", ["page", "current_page", "pageNumber", ""]),
    ("per_page", ["per_page", "page_size", "pageSize", "limit"]),
    ("total", ["total", "totalCount", "total_count", "totalRecords"]),
    ("total_pages", ["total_pages", "totalPages", "pageCount", ""]),
    ("has_next", ["has_next", "hasNext", "has_more", "hasMore"]),
    ("has_prev", ["has_prev", "hasPrev", "has_previous", "hasPrevious"]),
];

/// Which page an answer is: its header `Link`, and the fields of its content, or of `meta` in it, that say so.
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
    let is_given = |meta: &&Value| !matches!(meta, Value::Null);
    let meta = ["meta", "metadata"].into_iter().filter_map(|name| content.get(name)).find(is_given);
    let meta = meta.and_then(Value::as_map);
    for (key, names) in PAGES {
        let found = names
            .into_iter()
            .filter(|name| !name.is_empty())
            .find_map(|name| content.get(name).or_else(|| meta.and_then(|meta| meta.get(name))));
        if let Some(found) = found {
            map.insert(key, found.clone());
        }
    }
    map
}

/// The addresses that an answer names under `links`, `_links`, `link` or `href`, by what they are to it.
fn links(content: &Value) -> Map {
    let mut map = Map::new();
    let address = |link: &Value, names: &[&str]| {
        names.iter().find_map(|name| link.get(name).filter(|address| !address.is_null()).cloned())
    };
    for field in ["links", "_links", "link", "href"] {
        match content.get(field) {
            Some(Value::Map(links)) => {
                for (rel, link) in links.iter() {
                    let target =
                        if link.as_str().is_some() { Some(link.clone()) } else { address(link, &["href"]) };
                    target.into_iter().for_each(|target| drop(map.insert(rel.clone(), target)));
                }
            }
            Some(Value::List(links)) => {
                for link in links.iter() {
                    let rel = link.get("rel").and_then(Value::as_str).unwrap_or("related");
                    let target = address(link, &["href", "url"]);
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
    fn pages_are_found_in_the_header_and_in_the_content() {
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
    fn links_are_maps_texts_or_lists() {
        let content = value!({"_links": {"self": {"href": "/1"}, "next": "/2"}, "links": [{"url": "/3"}]});
        let expected = value!({"related": "/3", "self": "/1", "next": "/2"});
        assert_eq!(Value::from(links(&content)), expected);
    }

    #[test]
    fn limits_are_numbers_where_they_can_be() {
        let mut headers = HeaderMap::new();
        headers.insert("x-ratelimit-remaining", HeaderValue::from_static("7"));
        headers.insert("x-ratelimit-reset", HeaderValue::from_static("soon"));
        assert_eq!(Value::from(rate_limit(&headers)), value!({"remaining": 7, "reset": "soon"}));
    }
}
