//! Copies a SQLite database while it is in use.

use std::{
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use futures_util::{FutureExt, future::BoxFuture};
use kailash_core::{Error, Result};
use sqlx::{ConnectOptions as _, Connection as _, sqlite::SqliteConnectOptions};

use crate::files::{create_private, private_folder};

/// Copies the databases of the folder `data` to `target`. Returns the relative paths of their files.
pub(super) async fn copy_databases(data: &Path, target: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in ["hub/hub.db", "models.sqlite"] {
        files.extend(["", "-wal", "-shm", "-journal"].map(|suffix| PathBuf::from(format!("{name}{suffix}"))));
        let source = data.join(name);
        if source.exists() {
            let copy = target.join(name);
            private_folder(copy.parent().unwrap_or(target))?;
            create_private(&copy).map_err(|error| Error::io(&copy, error))?;
            copy_database(&source, &copy)
                .await
                .map_err(|error| Error::io(&source, std::io::Error::other(error)))?;
        }
    }
    Ok(files)
}

/// Writes the state of one moment to the empty file `target`, without a sync. Writers continue meanwhile.
pub fn copy_database(source: &Path, target: &Path) -> BoxFuture<'static, sqlx::Result<()>> {
    let options = SqliteConnectOptions::new().filename(source).disable_statement_logging();
    let target = target.as_os_str().as_bytes().to_vec();
    async move {
        let mut connection = options.connect().await?;
        sqlx::query("VACUUM INTO CAST(? AS TEXT)").bind(target).execute(&mut connection).await?;
        connection.close().await
    }
    .boxed()
}
