//! Merges the settings of a device: defaults, `config.toml`, variables and flags, of which later ones win.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use kailash_core::{Error, Result, nearest, path_text};
use kailash_host::edge_runtime::{
    EdgeConfig,
    fields::{self, ConfigField, FIELDS},
};
use kailash_host_base::{
    config::{Config, Layers},
    files::private_folder,
};
use toml::{Table, Value};

use super::args::{Args, EdgeCommand, ModelArgs};
use crate::local::{data_folder::check_writable, host_config::env_variables};

/// FlowMason's port, on an address that needs no API key.
const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 8080);

/// The data folder of a device, and the settings that the flags of a command override.
pub(super) struct DeviceSettings {
    pub(super) data: PathBuf,
    pub(super) overrides: Vec<SettingChange>,
    is_default_folder: bool,
}

/// A value for one key of a host's config.
pub(super) struct SettingChange {
    /// The name that the user knows it by.
    pub(super) name: String,
    /// The key, in the form `section.key`.
    pub(super) key: String,
    pub(super) value: Value,
    /// The value for a layer, which reads `1.10` as a number or as a text, depending on the key.
    text: String,
}

impl SettingChange {
    /// Converts `text` to the value of `name`, which is a field of [`EdgeConfig`] or a key of a host's config.
    pub(super) fn new(name: &str, text: &str) -> Result<Self> {
        let field = ConfigField::find(name);
        let value = match field {
            Some(field) => field.parse(text),
            None => text.trim().parse().unwrap_or_else(|_| text.into()),
        };
        let text = if field.is_some() { value.to_string() } else { text.to_owned() };
        Ok(Self { name: name.to_owned(), key: host_key(name)?, value, text })
    }

    pub(super) fn add_to(&self, layers: Layers) -> Result<Layers> {
        let setting = format!("{}={}", self.key, self.text);
        layers.settings([setting.as_str()]).map_err(|error| error.at(&self.name))
    }
}

/// Returns the key in a host's config for `name`, which is a field of [`EdgeConfig`] or already such a key.
pub(super) fn host_key(name: &str) -> Result<String> {
    match ConfigField::find(name) {
        Some(field) if field.name == "data_dir" => {
            let error = Error::invalid(
                "config.invalid",
                "the data folder holds the settings, so it is not one of them",
            );
            Err(error.at(name).with_hint("use `--data-dir` or FLOWMASON_EDGE_DATA_DIR"))
        }
        Some(field) => Ok(field.host_key()),
        None if name.contains('.') && !name.contains('=') => Ok(name.to_owned()),
        None => {
            // What follows `=` may be a secret.
            let name = name.split('=').next().unwrap_or_default();
            let hint = match nearest(name, FIELDS.iter().map(|field| field.name)) {
                Some(similar) => format!("did you mean `{similar}`?"),
                None => "`kailash edge config` lists the settings; other keys have the form SECTION.KEY"
                    .to_owned(),
            };
            Err(Error::invalid("config.invalid", format!("there is no setting `{name}`")).with_hint(hint))
        }
    }
}

impl DeviceSettings {
    pub(super) fn of(args: &Args) -> Result<Self> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
        let chosen = args.data_dir.clone().or_else(|| variable("KAILASH_HOST__DATA"));
        let chosen = chosen.or_else(|| variable("FLOWMASON_EDGE_DATA_DIR"));
        let mut overrides = Vec::new();
        for setting in &args.set {
            let malformed =
                || Error::invalid("config.invalid", "a setting must have the form KEY=VALUE").at("--set");
            let (name, text) = setting.split_once('=').ok_or_else(malformed)?;
            overrides.push(SettingChange::new(name.trim(), text)?);
        }
        for (name, text) in flags(&args.command) {
            overrides.extend(text.as_deref().map(|text| SettingChange::new(name, text)).transpose()?);
        }
        let is_default_folder = chosen.is_none();
        Ok(Self {
            data: chosen.unwrap_or_else(|| EdgeConfig::default().data_dir),
            overrides,
            is_default_folder,
        })
    }

    pub(super) fn file(&self) -> PathBuf {
        self.data.join("config.toml")
    }

    /// Returns the lowest layers.
    pub(super) fn defaults() -> Result<Layers> {
        EdgeConfig::default().layers()?.settings([format!("http.listen={DEFAULT_ADDRESS}").as_str()])
    }

    /// Returns the effective config.
    pub(super) fn config(&self) -> Result<Config> {
        let mut layers = Self::defaults()?;
        let file = self.file();
        if file.exists() {
            layers = layers.file(&file)?;
        }
        layers = fields::add_to(layers, &fields::from_environment()?).map_err(fields::with_field_name)?;
        layers = layers.variables(env_variables())?;
        layers = self.overrides.iter().try_fold(layers, |layers, change| change.add_to(layers))?;
        let data = Table::from_iter([("data_dir".to_owned(), Value::from(&*path_text::encode(&self.data)))]);
        fields::add_to(layers, &data)?.config().map_err(fields::with_field_name)
    }

    /// Creates the data folder if it is missing, and checks that this user can write to it.
    pub(super) fn prepare_folder(&self) -> Result<()> {
        check_writable(&self.data).and_then(|()| private_folder(&self.data)).map_err(|error| {
            match (self.is_default_folder, error.hint().is_some()) {
                (true, _) => error.with_hint(
                    "this is the default folder: choose another with `--data-dir` or FLOWMASON_EDGE_DATA_DIR, or \
                     create it for this user",
                ),
                (false, false) => error.with_hint("choose another folder with `--data-dir`"),
                (false, true) => error,
            }
        })
    }
}

/// Returns the flags of `command` that are settings, by the names of their fields.
fn flags(command: &EdgeCommand) -> Vec<(&'static str, &Option<String>)> {
    fn model_flags(args: &ModelArgs) -> [(&'static str, &Option<String>); 2] {
        [("llm_model", &args.model), ("llm_backend", &args.backend)]
    }
    match command {
        EdgeCommand::Start(args) | EdgeCommand::Serve(args) => {
            let hub = [
                ("cloud_url", &args.cloud_url),
                ("api_key", &args.api_key),
                ("sync_interval", &args.sync_interval),
            ];
            hub.into_iter().chain(model_flags(&args.model)).collect()
        }
        EdgeCommand::Run(args) => model_flags(&args.model).to_vec(),
        EdgeCommand::Sync(args) => vec![("cloud_url", &args.url), ("api_key", &args.api_key)],
        _ => Vec::new(),
    }
}
