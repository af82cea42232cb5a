//! The page at which a person answers a run. The signature of its link takes the place of an API key.
//!
//! It has no script, so that it works in the browser of any mail or chat program. Only a button sends the answer, because
//! mail scanners open links.

use axum::{
    Extension,
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderName, StatusCode, header},
    response::{Html, IntoResponse, Response},
};
use kailash_core::{Error, Result, RunId, Text};
use kailash_graph::escape_xml;
use kailash_host_base::audit::{AuditEntry, Series};
use kailash_nodes::wait::Question;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::{audit::Audit, connections::ClientConnection, path::PathParams, route::Route, state::App};

const PATH: &str = "/answers/{run}";

const HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; style-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    ),
    // With `no-referrer`, a browser would name no origin for the answer, and the host would refuse it.
    (header::REFERRER_POLICY, "strict-origin"),
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (HeaderName::from_static("x-robots-tag"), "noindex"),
];

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get(PATH, ask).open(), Route::post(PATH, answer).open().audit(Audit::Activity)]
}

/// Other parameters are ignored, because mail services add their own.
#[derive(Default, Deserialize)]
#[serde(default)]
struct LinkQuery {
    sig: String,
    answer: Text,
}

type MaybeQuery = std::result::Result<Query<LinkQuery>, QueryRejection>;

/// A link that has lost a part gets a run and a token that no signature fits.
fn read_link(run: &str, query: MaybeQuery) -> (RunId, LinkQuery) {
    (run.parse().unwrap_or(RunId::from_u128(0)), query.unwrap_or_default().0)
}

async fn ask(State(app): State<App>, PathParams(run): PathParams<String>, query: MaybeQuery) -> Response {
    let (run, link) = read_link(&run, query);
    let question = app.0.host.links.question(run, &link.sig).await;
    respond(question.map(|question| question_form(&question, &link.sig)))
}

async fn answer(
    State(app): State<App>,
    Extension(connection): Extension<ClientConnection>,
    PathParams(run): PathParams<String>,
    query: MaybeQuery,
) -> Response {
    let (run, link) = read_link(&run, query);
    let host = &app.0.host;
    let audit = host.audit.clone();
    let chosen = link.answer.clone();
    let record = move |question: &Question| {
        let mut entry = AuditEntry::new("answer", format!("{}: {chosen}", question.signal));
        entry.address = Some(connection.address());
        entry.run = Some(run);
        audit.record(Series::Changes, &entry);
    };

    let answered = host.links.answer(run, link.sig, link.answer.clone(), record).await;
    if answered.is_ok() {
        host.audit.flush(Series::Changes).await;
    }

    respond(answered.map(|question| {
        let text = escape_xml(&question.text);
        format!(
            "<h1>{text}</h1><p>Your answer is recorded: <strong>{}</strong></p>",
            escape_xml(&link.answer)
        )
    }))
}

fn question_form(question: &Question, token: &str) -> String {
    let mut html = format!("<h1>{}</h1><form method=\"post\">", escape_xml(&question.text));
    for answer in &question.answers {
        let action = format!("?sig={token}&answer={}", utf8_percent_encode(answer, NON_ALPHANUMERIC));
        html += &format!("<button formaction=\"{}\">{}</button>", escape_xml(&action), escape_xml(answer));
    }

    let expires = jiff::Timestamp::from_second(question.expires).unwrap_or(jiff::Timestamp::MAX);
    html + &format!("</form><p>You can answer once, until {}.</p>", expires.strftime("%Y-%m-%d %H:%M UTC"))
}

fn respond(content: Result<String>) -> Response {
    let (status, content) = match content {
        Ok(content) => (StatusCode::OK, content),
        Err(error) => refusal(&error),
    };

    let page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>Kailash</title>\
         <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
         <link rel=\"stylesheet\" href=\"../page/answer.css\"><main>{content}</main></html>\n"
    );
    (status, HEADERS, Html(page)).into_response()
}

fn refusal(error: &Error) -> (StatusCode, String) {
    let (status, heading, detail) = match error.code() {
        "answer.invalid" => {
            (StatusCode::FORBIDDEN, "This link is not valid", "Open the whole link from the message.")
        }
        "answer.expired" => (StatusCode::GONE, "This link has expired", "Nothing was changed."),
        "answer.closed" | "run.ended" => {
            (StatusCode::GONE, "This question is closed", "It has been answered, or the time for it is over.")
        }
        "answer.ambiguous" => {
            tracing::warn!(target: "kailash::http::answer", %error, "cannot serve the link of a run");
            let detail =
                "Several questions are open under one name. Please inform the sender of the message.";
            (StatusCode::CONFLICT, "This question cannot be answered here", detail)
        }
        _ => {
            // The person may be a stranger to the plant, so the cause is only in the log.
            tracing::warn!(target: "kailash::http::answer", %error, "cannot serve the link of a run");
            let detail = "Open the link again in a minute. It shows whether the question is still open.";
            (StatusCode::SERVICE_UNAVAILABLE, "The host cannot answer now", detail)
        }
    };
    (status, format!("<h1>{heading}</h1><p>{detail}</p>"))
}
