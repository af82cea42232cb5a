//! What only a folder for devices sends: the files that its documents name, and archives of the program.

use std::path::{Path, PathBuf};

use kailash_core::{Error, Map, Result, Value, workflow::Document};
use kailash_host::sets::devices::{DeviceTarget, files_folder};
use kailash_nodes::dataset::DatasetManifest;

use crate::{
    client::attachments::Attachments,
    host::{artifact::hash_of, container::files::FILES, upgrade::archive},
};

/// The digits of its hash that name the folder of a file.
const GROUP_DIGITS: usize = 16;

/// Fills a [`DeviceTarget`].
pub(super) struct DevicePacker<'p> {
    pub(super) set: &'p str,
    pub(super) folder: &'p Path,
    pub(super) target: DeviceTarget,
    pub(super) attachments: &'p mut Attachments,
}

impl DevicePacker<'_> {
    pub(super) fn add_programs(&mut self, archives: &[PathBuf]) -> Result<()> {
        for path in archives.iter().map(|path| self.folder.join(path)) {
            let (processor, program) =
                archive::describe(&path).map_err(|error| error.at(path.display().to_string()))?;
            if self.target.programs.insert(processor.clone(), program).is_some() {
                return Err(
                    Error::invalid("set.invalid", format!("two archives are for {processor}")).at("program")
                );
            }
            self.attachments.add(&path)?;
        }
        Ok(())
    }

    /// Adds the files that `document` names, and gives it their paths on a device. These contain the hash, so a changed
    /// file is a changed document: its flow reloads, the gates judge it, and an undo finds the former file.
    pub(super) fn add_files_of(&mut self, document: &mut Document) -> Result<()> {
        for node in &mut document.nodes {
            node.config = self.relocate_all(&node.config)?;
        }
        for value in document.vars.iter_mut().flat_map(|var| var.default.iter_mut().chain(&mut var.value)) {
            *value = self.relocate(value)?;
        }
        Ok(())
    }

    pub(super) fn relocate_all(&mut self, values: &Map) -> Result<Map> {
        values.iter().map(|(name, value)| Ok((name.clone(), self.relocate(value)?))).collect()
    }

    fn relocate(&mut self, value: &Value) -> Result<Value> {
        if let Some(values) = value.as_map() {
            return self.relocate_all(values).map(Value::from);
        }
        if let Some(items) = value.as_list() {
            return items.iter().map(|item| self.relocate(item)).collect::<Result<_>>().map(Value::list);
        }
        let name = value
            .as_str()
            .and_then(|text| text.trim_start_matches("./").strip_prefix(FILES)?.strip_prefix('/'));
        match name.filter(|name| self.folder.join(FILES).join(name).exists()) {
            Some(name) => self.add_file(name).map(Value::from),
            None => Ok(value.clone()),
        }
    }

    /// Adds a file or a folder below `files`, and returns its path on a device.
    fn add_file(&mut self, name: &str) -> Result<String> {
        let source = self.folder.join(FILES).join(name);
        let path = format!("{}/{name}", &hash_of(&source, |_| true)?.to_string()[..GROUP_DIGITS]);
        if source.is_dir() {
            for file in DatasetManifest::scan(&source, |_| true)?.files {
                let hash = self.attachments.add(&source.join(&file.path))?;
                self.target
                    .files
                    .insert(format!("{}/{}", path.trim_end_matches('/'), file.path).into(), hash);
            }
        } else {
            self.target.files.insert(path.as_str().into(), self.attachments.add(&source)?);
        }
        Ok(format!("{}/{path}", files_folder(self.set)))
    }
}
