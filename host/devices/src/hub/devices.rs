//! Lists, changes, revokes and removes devices.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kailash_core::{Error, Result, exec::Timestamp};
use kailash_host_base::clock::HostClock;

use super::{
    DevicePage, DeviceQuery, DeviceStatus, DeviceSummary, DeviceUpdate,
    contacts::{ContactBuffer, StoredReport},
    database::{HubConnection, HubDatabase, SqlRow, params, to_json},
    enrolment::key_expiry,
    health::{IS_SICK, device_health},
    names, page_size,
    pipelines::{CatalogCache, PipelineCatalog},
};

const SELECT_DEVICES: &str = "SELECT name, labels, location, created_ms, key_expires_ms, is_revoked, \
     CAST(COALESCE(LENGTH(key_hash), 0) AS BIGINT) AS has_key, contact_ms, online_until_ms, report, results, \
     lost_records, conflicts, COALESCE(flows, 'null') AS flows, flows_digest, flows_ms, \
     COALESCE(shared_until_ms, 0) AS shared_until_ms FROM hub_devices LEFT JOIN hub_health ON device = id";

/// By how much the clocks of the processes of a hub may differ.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

pub(super) fn unknown_device(name: &str) -> Error {
    Error::missing("hub.device_unknown", format!("there is no device {}", names::quoted(name)))
        .with_hint("list the devices with `kailash hub devices`")
}

/// Returns the id of the device `name`.
pub(super) async fn device_id(connection: &mut HubConnection, name: &str) -> Result<i64> {
    let row = connection.fetch_optional("SELECT id FROM hub_devices WHERE name = ?", params![name]).await?;
    row.ok_or_else(|| unknown_device(name))?.integer("id")
}

/// The devices as operators see them.
pub(super) struct DeviceRegistry {
    pub(super) database: Arc<HubDatabase>,
    pub(super) contacts: Arc<ContactBuffer>,
    pub(super) catalog: Arc<CatalogCache>,
    pub(super) clock: HostClock,
}

impl DeviceRegistry {
    pub(super) async fn devices(&self, query: &DeviceQuery) -> Result<DevicePage> {
        let size = page_size(query.limit)?;
        names::check_labels(&query.labels)?;
        let mut sql = format!("{SELECT_DEVICES} WHERE name > ?");
        let mut params = params![query.after.as_deref().unwrap_or_default()];
        for (label, value) in &query.labels {
            // A substring test that both databases have. The name of a label has no quotes, so only a whole member of
            // the JSON object can match.
            sql.push_str(" AND REPLACE(labels, ?, '') <> labels");
            params.push(format!("{}:{}", to_json(label)?, to_json(value)?).into());
        }
        let now = self.clock.wall();
        if query.only_sick {
            sql = format!("{sql} AND {IS_SICK}");
            params.push(now.into());
        }
        sql.push_str(" ORDER BY name LIMIT ?");
        params.push((size + 1).into());
        self.contacts.flush().await;
        let catalog = self.catalog.current().await?;
        let rows = self.database.read().await?.fetch(&sql, params).await?;
        let mut page = DevicePage { devices: Vec::new(), unreadable: BTreeMap::new(), next: None };
        for row in rows.iter().take(size) {
            let name = row.text("name")?;
            match summary(row, &catalog, now) {
                Ok(device) => page.devices.push(device),
                Err(error) => drop(page.unreadable.insert(name.to_string(), (&error).into())),
            }
            page.next = (rows.len() > size).then_some(name);
        }
        Ok(page)
    }

    pub(super) async fn device(&self, name: &str) -> Result<DeviceSummary> {
        self.contacts.flush().await;
        let catalog = self.catalog.current().await?;
        let sql = format!("{SELECT_DEVICES} WHERE name = ?");
        let row = self.database.read().await?.fetch_optional(&sql, params![name]).await?;
        summary(&row.ok_or_else(|| unknown_device(name))?, &catalog, self.clock.wall())
    }

    pub(super) async fn update_device(&self, name: &str, update: DeviceUpdate) -> Result<DeviceSummary> {
        let mut changes = Vec::new();
        if let Some(labels) = update.labels {
            names::check_labels(&labels)?;
            changes
                .push(("UPDATE hub_devices SET labels = ? WHERE name = ?", params![to_json(&labels)?, name]));
        }
        if let Some(location) = update.location {
            names::check_location(location)?;
            let change = params![to_json(&location)?, name];
            changes.push(("UPDATE hub_devices SET location = ? WHERE name = ?", change));
        }
        if let Some(days) = update.expires_in_days {
            let change = params![key_expiry(self.clock.wall(), days)?, name];
            changes.push(("UPDATE hub_devices SET key_expires_ms = ? WHERE name = ?", change));
        }
        let mut transaction = self.database.write().await?;
        for (sql, params) in changes {
            transaction.execute(sql, params).await?;
        }
        transaction.commit().await?;
        self.device(name).await
    }

    pub(super) async fn remove_device(&self, name: &str) -> Result<()> {
        let mut transaction = self.database.write().await?;
        let id = device_id(&mut transaction, name).await?;
        for sql in [
            "DELETE FROM hub_devices WHERE id = ?",
            "DELETE FROM hub_replica_records WHERE device = ?",
            "DELETE FROM hub_events WHERE device = ?",
            "DELETE FROM hub_health WHERE device = ?",
            "DELETE FROM hub_requests WHERE device = ?",
            "INSERT INTO hub_removed_devices (id) VALUES (?)",
        ] {
            transaction.execute(sql, params![id]).await?;
        }
        transaction.commit().await
    }

    pub(super) async fn revoke(&self, name: &str) -> Result<DeviceSummary> {
        let sql = "UPDATE hub_devices SET is_revoked = 1, code_hash = NULL WHERE name = ?";
        let mut transaction = self.database.write().await?;
        if transaction.execute(sql, params![name]).await? == 0 {
            return Err(unknown_device(name));
        }
        transaction.commit().await?;
        self.device(name).await
    }
}

fn summary(row: &SqlRow, catalog: &PipelineCatalog, now: Timestamp) -> Result<DeviceSummary> {
    let name = row.text("name")?;
    let labels = row.json("labels")?;
    let expires_at = row.optional_time("key_expires_ms")?;
    // After the hub's clock was set back, a dead device would count as online until that time returns.
    let is_from_future = row.time("contact_ms")? > now.after(CLOCK_TOLERANCE);
    let status = if row.flag("is_revoked")? {
        DeviceStatus::Revoked
    } else if !row.flag("has_key")? {
        DeviceStatus::Pending
    } else if expires_at.is_some_and(|expiry| expiry <= now) {
        DeviceStatus::Expired
    } else if row.time("online_until_ms")? > now && !is_from_future {
        DeviceStatus::Online
    } else {
        DeviceStatus::Offline
    };
    let report: Option<StoredReport> = row.json("report")?;
    let assigned = catalog.assigned(&name, &labels).map(|release| (release.name().clone(), release.version));
    let assigned = assigned.collect();
    Ok(DeviceSummary {
        name,
        status,
        labels,
        location: row.json("location")?,
        created_at: row.time("created_ms")?,
        expires_at,
        last_contact: row.optional_time("contact_ms")?,
        clock_offset_ms: report.as_ref().and_then(|stored| stored.clock_offset_ms),
        health: device_health(row, status, report.as_ref(), now)?,
        report: report.map(|stored| stored.report),
        results: row.number("results")?,
        lost_records: row.number("lost_records")?,
        conflicts: row.number("conflicts")?,
        assigned,
    })
}
