//! `kailash edge config`: shows the effective settings, and edits `config.toml`, which is a host's config file.

use std::{fs, io, path::Path, process::ExitCode};

use anyhow::Result;
use kailash_core::{Error, path_text, secrets::mask_json};
use kailash_host::edge_runtime::fields::{ConfigField, FIELDS, FieldKind, with_field_name};
use kailash_host_base::files::write_atomically;
use kailash_nodes::SecretRef;
use serde_json::{Value as Json, json};
use toml::{Table, Value};

use super::{
    args::ConfigAction,
    config_text,
    output::EdgeOutput,
    settings::{DeviceSettings, SettingChange, host_key},
};
use crate::terminal::{refusal::Refusal, term::aligned};

pub(super) fn main(
    action: Option<&ConfigAction>,
    settings: &DeviceSettings,
    output: EdgeOutput,
) -> Result<ExitCode> {
    let file = path_text::encode(&settings.file()).into_owned();
    match action {
        None | Some(ConfigAction::Show) => {
            let shown = effective_settings(settings).map_err(Refusal::from)?;
            let rows = shown.iter().map(|(name, value)| match value {
                Json::Null => [name.clone(), "-".to_owned()],
                Json::String(text) => [name.clone(), text.clone()],
                other => [name.clone(), other.to_string()],
            });
            output.print(&shown.iter().cloned().collect::<Json>(), aligned(rows))
        }
        Some(ConfigAction::Set { key, value }) => {
            set(settings, key, value).map_err(Refusal::from)?;
            output.print(&json!({ "key": key, "file": file }), [format!("set {key} in {file}")])
        }
        Some(ConfigAction::Unset { key }) => {
            let was_set = unset(settings, key).map_err(Refusal::from)?;
            let line = if was_set {
                format!("removed {key} from {file}")
            } else {
                format!("{file} does not set {key}")
            };
            output.print(&json!({ "key": key, "file": file, "was_set": was_set }), [line])
        }
    }
}

/// Returns the fields of `EdgeConfig`, and then the other keys that the file sets. Secrets are masked.
fn effective_settings(settings: &DeviceSettings) -> kailash_core::Result<Vec<(String, Json)>> {
    let config = Table::try_from(settings.config()?).map_err(|error| Error::internal(error.to_string()))?;
    let mut shown = Vec::new();
    for field in FIELDS {
        let value = match field.value_in(&config) {
            Some(Value::String(key)) if field.name == "api_key" && SecretRef::parse(key).is_none() => {
                "***".into()
            }
            value => json!(value),
        };
        shown.push((field.name.to_owned(), value));
    }
    for (section, keys) in &read(&settings.file())?.1 {
        for (key, stored) in keys.as_table().into_iter().flatten() {
            let name = format!("{section}.{key}");
            if ConfigField::find(&name).is_none() {
                // A key under its former name is not in the effective config.
                let mut value = json!(config.get(section).and_then(|keys| keys.get(key)).unwrap_or(stored));
                mask_json(&mut value);
                shown.push((name, value));
            }
        }
    }
    Ok(shown)
}

fn set(settings: &DeviceSettings, name: &str, text: &str) -> kailash_core::Result<()> {
    let mut change = SettingChange::new(name, text)?;
    if ConfigField::find(name).is_some_and(|field| field.kind == FieldKind::Path) {
        // The device may start in another folder.
        let path = path_text::decode(text);
        let absolute = std::path::absolute(&path).map_err(|error| Error::io(&path, error))?;
        change.value = Value::from(&*path_text::encode(&absolute));
    }
    let (written, mut file) = read(&settings.file())?;
    let parts: Vec<&str> = change.key.split('.').collect();
    insert(&mut file, &parts, change.value);
    // A value that would keep the device from starting is not stored.
    let checked = DeviceSettings::defaults()?.text(&file.to_string()).map_err(|error| error.at(name))?;
    checked.config().map_err(with_field_name)?;
    write(settings, &config_text::with_change(&written, &parts, &file))
}

fn unset(settings: &DeviceSettings, name: &str) -> kailash_core::Result<bool> {
    let key = host_key(name)?;
    let (written, mut file) = read(&settings.file())?;
    let parts: Vec<&str> = key.split('.').collect();
    let was_set = remove(&mut file, &parts);
    if was_set {
        write(settings, &config_text::with_change(&written, &parts, &file))?;
    }
    Ok(was_set)
}

fn insert(table: &mut Table, path: &[&str], value: Value) {
    let Some((name, rest)) = path.split_first() else { return };
    let value = if rest.is_empty() {
        value
    } else {
        let mut inner = match table.remove(*name) {
            Some(Value::Table(inner)) => inner,
            _ => Table::new(),
        };
        insert(&mut inner, rest, value);
        inner.into()
    };
    table.insert((*name).to_owned(), value);
}

/// Removes the key at `path`, and the tables that it leaves empty: an empty `[nodes]` would still confine the nodes.
fn remove(table: &mut Table, path: &[&str]) -> bool {
    match path {
        [] => false,
        [name] => table.remove(*name).is_some(),
        [name, rest @ ..] => {
            let Some(Value::Table(inner)) = table.get_mut(*name) else { return false };
            let was_set = remove(inner, rest);
            if was_set && inner.is_empty() {
                table.remove(*name);
            }
            was_set
        }
    }
}

/// Returns the text of the file and its settings. A missing file is empty.
fn read(path: &Path) -> kailash_core::Result<(String, Table)> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(Error::io(path, error)),
    };

    // The full message would quote the line, which may hold the key.
    let table = text.parse().map_err(|error: toml::de::Error| {
        Error::invalid("config.invalid", error.message().to_owned()).at(path.display().to_string())
    })?;
    Ok((text, table))
}

fn write(settings: &DeviceSettings, text: &str) -> kailash_core::Result<()> {
    settings.prepare_folder()?;
    write_atomically(&settings.file(), text.as_bytes())
}
