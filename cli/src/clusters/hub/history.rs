//! `kailash hub results` and `kailash hub events`.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::{Value, value};
use kailash_host_devices::hub::{MAX_PAGE_SIZE, StoredEvent, StoredResult};
use serde::{Deserialize, de::DeserializeOwned};

use super::{args::HistoryPageArgs, device_path, seconds};
use crate::{
    host::data::client::DataClient,
    terminal::{
        refusal::Refusal,
        term::{aligned, one_line},
        text::json_text,
    },
};

/// The widths at which a name and a value are cut off. `--json` prints them whole.
const NAME_WIDTH: usize = 40;
const VALUE_WIDTH: usize = 100;

/// A page of results or events.
#[derive(Deserialize)]
struct HistoryPageResponse {
    #[serde(alias = "results", alias = "events")]
    items: Vec<Value>,
    next: Option<u64>,
}

pub(super) async fn results(
    client: &DataClient,
    device: Option<&str>,
    filters: &[(&str, Option<&str>)],
    page: &HistoryPageArgs,
) -> Result<ExitCode> {
    let path = format!("{}/results", device.map_or_else(|| "hub".to_owned(), device_path));
    let HistoryPageResponse { items, next } = fetch(client, &path, filters, page).await?;
    let heading = ["SEQUENCE", "RECEIVED", "DEVICE", "PIPELINE", "STATUS", "OUTPUT"];
    let lines = table(client, &items, heading, |result: StoredResult| {
        let outcome = match &result.error {
            Some(error) => format!("{}: {}", error.code, error.message),
            None => json_text(&result.output),
        };
        let pipeline = match result.version.as_str() {
            "" => result.pipeline.to_string(),
            version => format!("{}@{version}", result.pipeline),
        };
        [
            result.sequence.to_string(),
            seconds(result.received_at),
            result.device.to_string(),
            one_line(&pipeline, NAME_WIDTH),
            result.status.as_str().to_owned(),
            one_line(&outcome, VALUE_WIDTH),
        ]
    })?;
    client.print(&value!({ "results": (Value::list(items)), "next": next }), lines)
}

pub(super) async fn events(
    client: &DataClient,
    device: &str,
    kind: Option<&str>,
    page: &HistoryPageArgs,
) -> Result<ExitCode> {
    let path = format!("{}/events", device_path(device));
    let HistoryPageResponse { items, next } = fetch(client, &path, &[("kind", kind)], page).await?;
    let lines =
        table(client, &items, ["SEQUENCE", "DEVICE TIME", "KIND", "CONTENT"], |event: StoredEvent| {
            let content = one_line(&json_text(&event.content), 2 * VALUE_WIDTH);
            [event.sequence.to_string(), seconds(event.at), event.kind.as_str().to_owned(), content]
        })?;
    client.print(&value!({ "events": (Value::list(items)), "next": next }), lines)
}

/// Fetches pages until there are `page.limit` items or no more.
async fn fetch(
    client: &DataClient,
    path: &str,
    filters: &[(&str, Option<&str>)],
    page: &HistoryPageArgs,
) -> Result<HistoryPageResponse, Refusal> {
    let wanted = page.limit as usize;
    let mut items = Vec::new();
    let mut next = page.before;
    loop {
        let mut query: Vec<_> =
            filters.iter().filter_map(|&(name, value)| Some((name, value?.to_owned()))).collect();
        query.push(("limit", (wanted - items.len()).min(MAX_PAGE_SIZE).to_string()));
        query.extend(next.map(|sequence| ("before", sequence.to_string())));
        let response: HistoryPageResponse = client.host.get_json(path, &query).await?;
        items.extend(response.items);
        next = response.next;
        if next.is_none() || items.len() >= wanted {
            return Ok(HistoryPageResponse { items, next });
        }
    }
}

/// Returns the lines of a table, or none if the command prints JSON.
fn table<T: DeserializeOwned, const N: usize>(
    client: &DataClient,
    items: &[Value],
    heading: [&str; N],
    row: impl Fn(T) -> [String; N],
) -> Result<Vec<String>, Refusal> {
    if client.prints_json {
        return Ok(Vec::new());
    }
    let rows = items.iter().map(|item| client.decode(item).map(&row)).collect::<Result<Vec<_>, _>>()?;
    Ok(aligned([heading.map(str::to_owned)].into_iter().chain(rows)))
}
