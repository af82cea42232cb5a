//! Writes backups of the hub's SQLite database.

use std::{fs, io, path::Path};

use kailash_core::{Error, Result, exec::Timestamp, folders::sync_folder};
use kailash_host_base::{
    files::{create_private, private_folder, remove_if_present},
    recovery::copy_database,
};
use kailash_runtime::task;

use super::{FILE, HubDatabase};
use crate::hub::HubBackup;

/// The copy until it is complete. The next backup replaces one that a crash has left.
const UNFINISHED: &str = "unfinished.tmp";

impl HubDatabase {
    /// Writes the state of one moment to a file that is named after `now`. Writers continue meanwhile.
    pub(in crate::hub) async fn backup(&self, now: Timestamp) -> Result<HubBackup> {
        if !self.is_sqlite {
            return Err(Error::invalid("hub.backup", "the hub cannot copy a PostgreSQL database")
                .with_hint("use `pg_dump`, or the backups of your server"));
        }
        let _exclusive = self.backup_lock.lock().await;
        let of_file = |error: Error| self.failures.of_file(&error);
        let folder = self.folder.join("backups");
        let unfinished = folder.join(UNFINISHED);
        private_folder(&folder).map_err(of_file)?;
        remove_if_present(&unfinished)
            .and_then(|()| create_private(&unfinished))
            .map_err(|error| of_file(Error::io(&unfinished, error)))?;
        self.prepare().await?;
        if let Err(error) = copy_database(&self.folder.join(FILE), &unfinished).await {
            // It may be what fills the disk.
            remove_if_present(&unfinished).map_err(|error| of_file(Error::io(&unfinished, error)))?;
            return Err(self.failures.of_message(&error.to_string()));
        }
        let time = jiff::Timestamp::from_microsecond(now.unix_micros()).unwrap_or_default();
        let path = folder.join(format!("hub-{}.db", time.strftime("%Y%m%dT%H%M%S%.6fZ")));
        let finished = task::blocking(move || match finish(&unfinished, &path, &folder) {
            Ok(bytes) => Ok(HubBackup { path, bytes }),
            Err(error) => Err(Error::io(&path, error)),
        });
        finished.await.map_err(of_file)
    }
}

/// Makes the copy durable under its final name, and returns its size. Blocks.
fn finish(unfinished: &Path, path: &Path, folder: &Path) -> io::Result<u64> {
    let file = fs::OpenOptions::new().write(true).open(unfinished)?;
    file.sync_all()?;
    fs::rename(unfinished, path)?;
    sync_folder(folder)?;
    Ok(file.metadata()?.len())
}
