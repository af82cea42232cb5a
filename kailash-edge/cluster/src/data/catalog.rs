//! The folder of the collections: the catalog, with which a host starts offline, and a folder for each replica.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, FormatVersion, Result, Value, from_value, log::disk_error, to_value};
use serde::{Deserialize, Serialize};

use super::{Collection, check_name};

const FORMAT: FormatVersion = FormatVersion::new(1, 0);

const FILE: &str = "catalog.json";

#[derive(Serialize, Deserialize)]
struct CatalogFile<T> {
    format: FormatVersion,
    collections: T,
}

/// All methods block.
#[derive(Clone, Debug)]
pub(super) struct CatalogFolder(pub(super) PathBuf);

impl CatalogFolder {
    /// Reads the catalog. A damaged one is renamed: the cluster has the definitions too, and the replicas stay.
    pub(super) fn load(&self) -> Result<Vec<Collection>> {
        let path = self.0.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.map_err(|error| Error::io(&path, error))?,
        };
        let parse = || {
            let file: CatalogFile<Value> = from_value(&Value::from_json(&String::from_utf8_lossy(&bytes))?)?;
            FORMAT.check(file.format)?;
            let collections: Vec<Collection> = from_value(&file.collections)?;
            collections.iter().try_for_each(|collection| check_name(&collection.name)).map(|()| collections)
        };
        match parse() {
            Err(error) if error.code() == "format.newer" => Err(error.at(path.display().to_string())),
            Err(error) => {
                tracing::error!(
                    target: "kailash_edge::data", file = %path.display(), %error,
                    "the catalog is damaged; a collection returns with its entries when it is defined again"
                );
                fs::rename(&path, path.with_extension("damaged")).map_err(|error| Error::io(&path, error))?;
                Ok(Vec::new())
            }
            collections => collections,
        }
    }

    pub(super) fn save(&self, collections: &[Collection]) -> Result<()> {
        let text = to_value(&CatalogFile { format: FORMAT, collections })?.to_json()?;
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(self.0.join("replicas"))?;
            let new = self.0.join("catalog.new");
            let mut file = File::create(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(new, self.0.join(FILE))?;
            self.0.ancestors().take(2).try_for_each(sync_folder)
        };
        write().map_err(|error| disk_error(&error, "writing the catalog of collections"))
    }

    pub(super) fn replica(&self, name: &str) -> PathBuf {
        self.0.join("replicas").join(name)
    }

    /// Creates the folder of a replica durably, unless it exists.
    pub(super) fn create_replica(&self, name: &str) -> Result<PathBuf> {
        let path = self.replica(name);
        let create = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path.join("log"))?;
            path.ancestors().take(2).try_for_each(sync_folder)
        };
        create().map_err(|error| disk_error(&error, &format!("creating the replica of `{name}`")))?;
        Ok(path)
    }

    /// Deletes a replica. It is renamed first, so that a crash cannot leave a part of it in use.
    pub(super) fn remove_replica(&self, name: &str) -> Result<()> {
        let (path, trash) = (self.replica(name), self.0.join("removed"));
        let empty_trash = || if trash.exists() { fs::remove_dir_all(&trash) } else { Ok(()) };
        let remove = || {
            empty_trash()?;
            if path.exists() {
                fs::rename(&path, &trash)?;
                sync_folder(&self.0.join("replicas"))?;
            }
            empty_trash()
        };
        remove().map_err(|error| disk_error(&error, &format!("deleting the replica of `{name}`")))
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(if path.as_os_str().is_empty() { Path::new(".") } else { path })?.sync_all()
}
