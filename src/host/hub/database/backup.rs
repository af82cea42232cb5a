//! Copies a SQLite database while it is in use.

use std::{fs, io, path::Path};

use kailash_core::{Error, Result, exec::Timestamp};

use super::{HubDatabase, create_private, params};
use crate::host::{
    hub::{HubBackup, run_blocking},
    private_folder,
};

/// The copy until it is complete. The next backup replaces one that a crash has left.
const UNFINISHED: &str = "unfinished.tmp";

impl HubDatabase {
    /// Writes the state of one moment to a file that is named after `now`. Writers continue meanwhile.
    pub(in crate::host::hub) async fn backup(&self, now: Timestamp) -> Result<HubBackup> {
        if !self.is_sqlite() {
            return Err(Error::invalid("hub.backup", "the hub cannot copy a PostgreSQL database")
                .with_hint("use `pg_dump`, or the backups of your server"));
        }
        let _exclusive = self.backup_lock.lock().await;
        let of_file = |error: Error| self.failures.of_file(&error);
        let folder = self.folder.join("backups");
        let unfinished = folder.join(UNFINISHED);
        let name = unfinished.to_str().ok_or_else(|| {
            Error::invalid("hub.backup", "the path of the data folder is not UTF-8")
                .with_hint("stop the hub, and copy the file `hub/hub.db`")
        })?;
        private_folder(&folder).map_err(of_file)?;
        remove_if_present(&unfinished)
            .and_then(|()| create_private(&unfinished))
            .map_err(|error| of_file(Error::io(&unfinished, error)))?;
        let mut connection = self.read().await?;
        if let Err(error) = connection.execute_without_timeout("VACUUM INTO ?", params![name]).await {
            // It may be what fills the disk.
            remove_if_present(&unfinished).map_err(|error| of_file(Error::io(&unfinished, error)))?;
            return Err(error);
        }
        let time = jiff::Timestamp::from_microsecond(now.unix_micros()).unwrap_or_default();
        let path = folder.join(format!("hub-{}.db", time.strftime("%Y%m%dT%H%M%S%.6fZ")));
        let finished = run_blocking(move || match finish(&unfinished, &path, &folder) {
            Ok(bytes) => Ok(HubBackup { path, bytes }),
            Err(error) => Err(Error::io(&path, error)),
        });
        finished.await?.map_err(of_file)
    }
}

/// Makes the copy durable under its final name, and returns its size. Blocks.
fn finish(unfinished: &Path, path: &Path, folder: &Path) -> io::Result<u64> {
    let file = fs::OpenOptions::new().write(true).open(unfinished)?;
    file.sync_all()?;
    fs::rename(unfinished, path)?;
    if cfg!(unix) {
        fs::File::open(folder)?.sync_all()?;
    }
    Ok(file.metadata()?.len())
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
