//! The folder of the collections: the catalog, with which a host starts offline, and a folder for each replica.
//!
//! ```text
//! catalog.json                  all collections that the host knows
//! cluster                       the id of the cluster that gave them their generations
//! replicas/NAME/catalog.json    a copy of one collection, so that its entries never lose their generation and rules
//! ```

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, FormatVersion, Result, Value,
    folders::{replace_private_file, sync_folder},
    from_value,
    log::disk_error,
    to_value,
};
use serde::{Deserialize, Serialize};

use super::{Collection, check_name};

/// 1.1 adds the ids and the cluster of collections, a catalog in each replica, and idempotency keys to strong values.
const FORMAT: FormatVersion = FormatVersion::new(1, 1);

const FILE: &str = "catalog.json";

const CLUSTER_FILE: &str = "cluster";

#[derive(Serialize, Deserialize)]
struct CatalogFile<T> {
    format: FormatVersion,
    collections: T,
}

/// All methods block.
#[derive(Clone, Debug)]
pub(super) struct CatalogFolder(pub(super) PathBuf);

impl CatalogFolder {
    /// Reads the catalog, and adds the collections of the replicas that it lacks.
    pub(super) fn load(&self) -> Result<Vec<Collection>> {
        let mut collections = read_catalog(&self.0.join(FILE))?;
        for replica in fs::read_dir(self.0.join("replicas")).into_iter().flatten().flatten() {
            let is_its_own = |collection: &Collection| replica.file_name() == collection.name.as_str();
            let copy = replica.path().join(FILE);
            if !collections.iter().any(is_its_own) && copy.exists() {
                collections.extend(read_catalog(&copy)?.into_iter().find(is_its_own));
            }
        }
        Ok(collections)
    }

    pub(super) fn save(&self, collections: &[Collection]) -> Result<()> {
        self.write(&self.0.join(FILE), &encode(collections)?)
    }

    /// Stores `collection` with its replica, unless it is there.
    pub(super) fn save_copy(&self, collection: &Collection) -> Result<()> {
        let path = self.replica(&collection.name).join(FILE);
        let text = encode(std::slice::from_ref(collection))?;
        if fs::read(&path).is_ok_and(|stored| stored == text.as_bytes()) {
            return Ok(());
        }
        self.write(&path, &text)
    }

    /// Returns the id of the cluster that the collections belong to, if one is stored.
    pub(super) fn cluster(&self) -> Result<Option<String>> {
        read(&self.0.join(CLUSTER_FILE))
    }

    pub(super) fn save_cluster(&self, id: &str) -> Result<()> {
        self.write(&self.0.join(CLUSTER_FILE), id)
    }

    fn write(&self, path: &Path, text: &str) -> Result<()> {
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(self.0.join("replicas"))?;
            replace_private_file(path, &path.with_extension("new"), text.as_bytes())?;
            path.ancestors().skip(1).take(2).try_for_each(sync_folder)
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
        let path = self.replica(name);
        let trash = self.0.join("removed");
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

fn encode(collections: &[Collection]) -> Result<String> {
    to_value(&CatalogFile { format: FORMAT, collections })?.to_json()
}

fn read(path: &Path) -> Result<Option<String>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// Reads a catalog. A damaged one is renamed, because the replicas and the cluster have the definitions too.
fn read_catalog(path: &Path) -> Result<Vec<Collection>> {
    let Some(text) = read(path)? else { return Ok(Vec::new()) };
    let parse = || {
        let file: CatalogFile<Value> = from_value(&Value::from_json(&text)?)?;
        FORMAT.check(file.format)?;
        let collections: Vec<Collection> = from_value(&file.collections)?;
        collections.iter().try_for_each(|collection| check_name(&collection.name)).map(|()| collections)
    };
    match parse() {
        Err(error) if error.code() == "format.newer" => Err(error.at(path.display().to_string())),
        Err(error) => {
            tracing::error!(
                target: "kailash_edge::data", file = %path.display(), %error,
                "the catalog is damaged; a missing collection returns with its entries when it is defined again"
            );
            fs::rename(path, path.with_extension("damaged")).map_err(|error| Error::io(path, error))?;
            Ok(Vec::new())
        }
        collections => collections,
    }
}
