//! Keeps the requests of operators until their devices have answered them. All state is in the database, so the
//! operator and the device may reach different processes of the hub.

use std::{sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Result, Retry, Text, exec::Timestamp};
use kailash_host_base::{clock::HostClock, files::random_hex};
use serde_json::Value as Json;

use super::{
    DeviceIdentity,
    database::{HubConnection, HubDatabase, SqlRow, params, to_json},
    devices::{device_id, unknown_device},
    enrolment::DAY,
    names,
    senders::KeySenders,
};
use crate::uplink::{
    DeviceRequest, FlowAction, MAX_ANSWER_BYTES, RequestAnswer, RequestOffer, RequestState, Requester,
};

/// These limits count for each device and API key, so that one key cannot crowd out another.
const MAX_OPEN_REQUESTS: usize = 16;
const MAX_CLOSED_REQUESTS: usize = 32;

const MIN_DEFAULT_VALIDITY: Duration = Duration::from_secs(60);
/// A device that has fetched a request at the last moment has this long for its answer.
const ANSWER_TIME: Duration = Duration::from_secs(60);
/// Answers may hold items, so they stay only until the operator has had time to read them.
const KEEP_MS: i64 = 600_000;

/// Selects the requests that a device may still get. Both parameters are the time. A request from the future was made
/// before the hub's clock was set back, and would otherwise live that much longer.
const IS_OPEN: &str = "(status = 0 AND is_dropped = 0 AND expires_ms > ? AND created_ms - 60000 < ?)";

/// The requests for the devices of a hub.
pub struct RequestQueue {
    pub(super) database: Arc<HubDatabase>,
    pub(super) clock: HostClock,
}

impl RequestQueue {
    /// Stores a request for the device `name`. By default, it is valid for as long as a sync keeps that device online.
    pub async fn add(
        &self,
        name: &str,
        action: &FlowAction,
        requester: &Requester,
        valid_s: Option<u64>,
    ) -> Result<DeviceRequest> {
        let mut transaction = self.database.write().await?;
        let now = self.clock.wall();
        let sql = "SELECT id, is_revoked, contact_ms, online_until_ms, COALESCE(senders, '{}') AS senders, \
                   COALESCE(shared_until_ms, 0) AS shared_until_ms \
                   FROM hub_devices LEFT JOIN hub_health ON device = id WHERE name = ?";
        let row =
            transaction.fetch_optional(sql, params![name]).await?.ok_or_else(|| unknown_device(name))?;
        let device = row.integer("id")?;
        let process = recipient(name, &row, action, now)?;
        let expires_at = now.after(validity(&row, valid_s)?);
        make_room(&mut transaction, device, &requester.key, now).await?;

        let id = Text::from(random_hex::<8>()?);
        let sql = "INSERT INTO hub_requests (id, device, process, is_change, api_key, requester, action, \
                   created_ms, expires_ms, ended_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
        let mut values = params![&id, device, process, action.is_change(), &requester.key];
        values.extend(params![to_json(requester)?, to_json(action)?, now, expires_at, expires_at]);
        transaction.execute(sql, values).await?;
        transaction.commit().await?;
        Ok(DeviceRequest { id, state: RequestState::Waiting, expires_at, status: None, body: Json::Null })
    }

    /// Returns a request to the API key that has made it. Its answer shows what that key may see, so no other gets it.
    pub async fn get(&self, name: &str, id: &str, api_key: &str) -> Result<DeviceRequest> {
        let mut connection = self.database.read().await?;
        let device = device_id(&mut connection, name).await?;
        let now = self.clock.wall();
        let sql = format!(
            "SELECT is_fetched, is_dropped, expires_ms, status, body, \
             CAST(CASE WHEN {IS_OPEN} THEN 1 ELSE 0 END AS BIGINT) AS is_open \
             FROM hub_requests WHERE device = ? AND id = ? AND api_key = ?"
        );
        let Some(row) = connection.fetch_optional(&sql, params![now, now, device, id, api_key]).await? else {
            let message =
                format!("the hub has no request {} of this API key for `{name}`", names::quoted(id));
            let hint =
                "it may have ended long ago, or the hub was restored; look at the flow before you repeat it";
            return Err(Error::missing("hub.request_unknown", message).with_hint(hint));
        };

        Ok(DeviceRequest {
            id: id.into(),
            state: state_of(&row, now)?,
            expires_at: row.time("expires_ms")?,
            status: Some(row.number("status")?).filter(|status| *status != 0),
            body: row.json("body")?,
        })
    }

    /// Stores the first answer to a request that `device` has. Returns what was asked, by whom, and the status.
    pub async fn answer(
        &self,
        device: &DeviceIdentity,
        mut answer: RequestAnswer,
    ) -> Result<Option<(FlowAction, Requester, u16)>> {
        if answer.body.len() > MAX_ANSWER_BYTES || serde_json::from_str::<Json>(&answer.body).is_err() {
            answer = RequestAnswer::too_large(answer.id);
        }
        let status = if (200..600).contains(&answer.status) { answer.status } else { 502 };

        let sql = "UPDATE hub_requests SET status = ?, body = ?, ended_ms = ? \
                   WHERE device = ? AND id = ? AND status = 0 RETURNING action, requester";
        let values = params![u32::from(status), answer.body, self.clock.wall(), device.id, &answer.id];
        let mut transaction = self.database.write().await?;
        let Some(row) = transaction.fetch_optional(sql, values).await? else { return Ok(None) };
        transaction.commit().await?;
        Ok(Some((row.json("action")?, row.json("requester")?, status)))
    }

    /// Returns the oldest request for the `process` of `device`. It is offered again until it is answered.
    pub async fn offer(&self, device: &DeviceIdentity, process: u32) -> Result<Option<RequestOffer>> {
        // Most polls find nothing, and must not wait for the writer.
        if !self.has_request(device.id, process).await? {
            return Ok(None);
        }

        let mut transaction = self.database.write().await?;
        let Some(row) = self.oldest(&mut transaction, device.id, process).await? else { return Ok(None) };
        let id = row.text("id")?;
        let sql = "UPDATE hub_requests SET is_fetched = 1 WHERE device = ? AND id = ?";
        transaction.execute(sql, params![device.id, &id]).await?;
        transaction.commit().await?;

        let left = row.time("expires_ms")?.saturating_since(self.clock.wall());
        Ok(Some(RequestOffer {
            id,
            action: row.text("action")?.to_string(),
            requester: row.json("requester")?,
            valid_ms: u64::try_from(left.as_millis()).unwrap_or_default(),
        }))
    }

    pub(super) async fn has_request(&self, device: i64, process: u32) -> Result<bool> {
        Ok(self.oldest(&mut self.database.read().await?, device, process).await?.is_some())
    }

    async fn oldest(
        &self,
        connection: &mut HubConnection,
        device: i64,
        process: u32,
    ) -> Result<Option<SqlRow>> {
        let now = self.clock.wall();
        let sql = format!(
            "SELECT id, action, requester, expires_ms FROM hub_requests \
             WHERE device = ? AND (is_change = 0 OR process = ?) AND {IS_OPEN} ORDER BY seq LIMIT 1"
        );
        connection.fetch_optional(&sql, params![device, process, now, now]).await
    }
}

/// Deletes the requests that have ended a while ago, and those from the future, whose time must not come again.
pub(super) async fn delete_ended(database: &HubDatabase, now: Timestamp) -> Result<()> {
    let ended = "FROM hub_requests WHERE ended_ms < ? OR created_ms - 60000 > ?";
    let times = params![now.unix_millis() - KEEP_MS, now];
    let sql = format!("SELECT seq {ended} LIMIT 1");
    if database.read().await?.fetch_optional(&sql, times.clone()).await?.is_none() {
        return Ok(());
    }

    let mut transaction = database.write().await?;
    transaction.execute(&format!("DELETE {ended}"), times).await?;
    transaction.commit().await
}

/// Returns the process that `device` runs, if that takes `action`.
fn recipient(name: &str, device: &SqlRow, action: &FlowAction, now: Timestamp) -> Result<u32> {
    let refusal = |cause: &str, hint: &str| {
        let message = format!("the device `{name}` takes no requests: {cause}");
        Error::new(ErrorKind::Conflict, "hub.no_recipient", message)
            .with_retry(Retry::Never)
            .with_hint(hint.to_owned())
    };
    if device.flag("is_revoked")? {
        return Err(refusal("its key was revoked", "enrol it again with a new code"));
    }
    if device.time("shared_until_ms")? > now {
        return Err(refusal("two devices or more use its key", "enrol each of them with its own code"));
    }

    let senders: KeySenders = device.json("senders").unwrap_or_default();
    let Some(process) = senders.last_process() else {
        let hint = "it needs `kailash edge start` of this release, with the setting `edge.hub_requests`";
        return Err(refusal("it has not synced yet, or runs an earlier release", hint));
    };
    action.check(senders.allowed)?;
    Ok(process)
}

fn validity(device: &SqlRow, valid_s: Option<u64>) -> Result<Duration> {
    let Some(seconds) = valid_s else {
        let online = device.time("online_until_ms")?.saturating_since(device.time("contact_ms")?);
        return Ok(online.clamp(MIN_DEFAULT_VALIDITY, DAY));
    };

    if !(1..=DAY.as_secs()).contains(&seconds) {
        let message = format!("a request can be valid for 1 to {} s, not {seconds}", DAY.as_secs());
        return Err(Error::invalid("hub.input", message).at("valid_s"));
    }
    Ok(Duration::from_secs(seconds))
}

/// Refuses a key with too many open requests, and deletes its oldest closed ones.
async fn make_room(
    transaction: &mut HubConnection,
    device: i64,
    api_key: &Text,
    now: Timestamp,
) -> Result<()> {
    let of_key = "FROM hub_requests WHERE device = ? AND api_key = ?";
    let values = params![device, api_key, now, now];

    let open = transaction.fetch(&format!("SELECT seq {of_key} AND {IS_OPEN}"), values.clone()).await?;
    if open.len() >= MAX_OPEN_REQUESTS {
        let message = format!("{MAX_OPEN_REQUESTS} requests of this API key already wait for the device");
        return Err(Error::new(ErrorKind::Limit, "device.requests", message)
            .with_retry(Retry::After(Duration::from_secs(1)))
            .with_fixed_limit("wait until they are answered or have expired"));
    }

    let closed = transaction
        .fetch(&format!("SELECT seq {of_key} AND NOT {IS_OPEN} ORDER BY seq DESC"), values)
        .await?;
    for row in closed.iter().skip(MAX_CLOSED_REQUESTS) {
        transaction.execute("DELETE FROM hub_requests WHERE seq = ?", params![row.integer("seq")?]).await?;
    }
    Ok(())
}

fn state_of(row: &SqlRow, now: Timestamp) -> Result<RequestState> {
    if row.integer("status")? != 0 {
        return Ok(RequestState::Answered);
    }

    let is_dropped = row.flag("is_dropped")?;
    if row.flag("is_fetched")? {
        let is_overdue = is_dropped || now >= row.time("expires_ms")?.after(ANSWER_TIME);
        return Ok(if is_overdue { RequestState::Unanswered } else { RequestState::Fetched });
    }

    if is_dropped {
        return Ok(RequestState::Dropped);
    }
    Ok(if row.flag("is_open")? { RequestState::Waiting } else { RequestState::Expired })
}
