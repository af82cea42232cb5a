//! Maps each field of [`EdgeConfig`] to its key in the config of a host, and to its environment variable.

use kailash_core::{Error, Result, path_text, reading::parse_boolean};
use kailash_host_base::config::Layers;
use toml::{Table, Value};

use super::EdgeConfig;

/// A field of [`EdgeConfig`].
pub struct ConfigField {
    /// The name of the field.
    pub name: &'static str,
    /// The type of its value.
    pub kind: FieldKind,
    /// Its location in the config of a host.
    pub(crate) section: &'static str,
    /// Its key in the host config.
    pub key: &'static str,
}

/// How the text of a variable or an argument becomes the value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// Any text.
    Text,
    /// The path of a file or a folder.
    Path,
    /// A number.
    Number,
    /// A boolean.
    Flag,
}

const fn field(name: &'static str, kind: FieldKind, section: &'static str, key: &'static str) -> ConfigField {
    ConfigField { name, kind, section, key }
}

/// A field that has the same name in the section `[edge]`.
const fn edge(name: &'static str, kind: FieldKind) -> ConfigField {
    field(name, kind, "edge", name)
}

/// All fields, each with its place in the host config.
pub const FIELDS: &[ConfigField] = &[
    field("data_dir", FieldKind::Path, "host", "data"),
    edge("pipeline_cache_dir", FieldKind::Path),
    field("model_cache_dir", FieldKind::Path, "model_cache", "folder"),
    edge("result_store_dir", FieldKind::Path),
    edge("cloud_url", FieldKind::Text),
    edge("api_key", FieldKind::Text),
    edge("ca_file", FieldKind::Path),
    field("max_concurrent", FieldKind::Number, "runs", "max_running"),
    field("execution_timeout", FieldKind::Number, "runs", "timeout_s"),
    edge("pipeline_cache_size_mb", FieldKind::Number),
    edge("pipeline_ttl_days", FieldKind::Number),
    field("model_cache_size_gb", FieldKind::Number, "model_cache", "max_gb"),
    edge("result_retention_days", FieldKind::Number),
    edge("max_results", FieldKind::Number),
    edge("outbox_mb", FieldKind::Number),
    edge("when_full", FieldKind::Text),
    edge("sync_interval", FieldKind::Number),
    // `EdgeConfig` lacks this one. A program passes it to `EdgeRuntime::on_connection_change`.
    edge("ping_interval", FieldKind::Number),
    edge("auto_sync", FieldKind::Flag),
    edge("spare_flash", FieldKind::Flag),
    field("llm_backend", FieldKind::Text, "llm", "backend"),
    field("llm_model", FieldKind::Text, "llm", "model"),
    field("llm_base_url", FieldKind::Text, "llm", "base_url"),
];

/// The fields that `FLOWMASON_NAME` and `FLOWMASON_EDGE_NAME` set. `data_dir` has only the second form.
const FIELDS_WITH_VARIABLES: [&str; 7] =
    ["cloud_url", "api_key", "max_concurrent", "llm_backend", "llm_model", "llm_base_url", "auto_sync"];

impl ConfigField {
    /// Returns the field that has this name, or this key in the config of a host.
    pub fn find(name: &str) -> Option<&'static Self> {
        FIELDS
            .iter()
            .find(|field| field.name == name || name.split_once('.') == Some((field.section, field.key)))
    }

    /// Returns the key in the form `section.key`.
    pub fn host_key(&self) -> String {
        format!("{}.{}", self.section, self.key)
    }

    /// Returns the value of this field in the TOML form of a host's config.
    pub fn value_in<'t>(&self, config: &'t Table) -> Option<&'t Value> {
        config.get(self.section)?.get(self.key)
    }

    /// Converts `text` to a value. Text that does not fit stays text, so that the deserializer reports it.
    pub fn parse(&self, text: &str) -> Value {
        let parsed = match self.kind {
            FieldKind::Text | FieldKind::Path => None,
            FieldKind::Number => text.trim().parse().ok(),
            FieldKind::Flag => parse_boolean(text).map(Value::from),
        };
        parsed.unwrap_or_else(|| text.into())
    }
}

/// Adds `fields`, which has values by the names of fields, to the layers of a host's config.
pub fn add_to(layers: Layers, fields: &Table) -> Result<Layers> {
    let setting = |field: &ConfigField| Some(format!("{}={}", field.host_key(), fields.get(field.name)?));
    let settings: Vec<String> = FIELDS.iter().filter_map(setting).collect();
    layers.settings(settings.iter().map(String::as_str))
}

/// Returns the fields that FlowMason's variables set in this process.
pub fn from_environment() -> Result<Table> {
    from_variables(|name| std::env::var_os(name).map(|value| path_text::encode(&value).into_owned()))
}

fn from_variables(read: impl Fn(&str) -> Option<String>) -> Result<Table> {
    let mut fields = Table::new();
    for field in FIELDS {
        let prefixes: &[&str] = match field.name {
            "data_dir" => &["FLOWMASON_EDGE"],
            name if FIELDS_WITH_VARIABLES.contains(&name) => &["FLOWMASON", "FLOWMASON_EDGE"],
            _ => &[],
        };
        for prefix in prefixes {
            let variable = format!("{prefix}_{}", field.name.to_ascii_uppercase());
            let Some(text) = read(&variable).filter(|text| !text.is_empty()) else { continue };
            fields.insert(field.name.into(), field.parse(&text));
            EdgeConfig::from_fields(fields.clone()).map_err(|error| error.at(variable))?;
        }
    }
    Ok(fields)
}

/// Replaces the key of a host's config in the location of `error` by the name of its field.
pub fn with_field_name(error: Error) -> Error {
    match error.place().and_then(ConfigField::find) {
        Some(field) => error.at(field.name),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use kailash_host_base::config::DeviceKey;

    use super::*;

    fn config_with(variables: &[(&str, &str)]) -> Result<EdgeConfig> {
        let read =
            |name: &str| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).into());
        from_variables(read).and_then(EdgeConfig::from_fields)
    }

    #[test]
    fn variables_of_flowmason_set_their_fields() {
        let config = config_with(&[
            ("FLOWMASON_EDGE_DATA_DIR", "2026"),
            ("FLOWMASON_CLOUD_URL", "https://hub.example"),
            ("FLOWMASON_API_KEY", "123"),
            ("FLOWMASON_MAX_CONCURRENT", "5"),
            ("FLOWMASON_LLM_BACKEND", "llamacpp"),
            ("FLOWMASON_LLM_MODEL", "phi"),
            ("FLOWMASON_LLM_BASE_URL", "http://models.example"),
            ("FLOWMASON_AUTO_SYNC", "False"),
        ]);
        let expected = EdgeConfig {
            data_dir: "2026".into(),
            cloud_url: Some("https://hub.example".into()),
            api_key: Some(DeviceKey::new("123")),
            max_concurrent: 5,
            llm_backend: "llamacpp".into(),
            llm_model: Some("phi".into()),
            llm_base_url: Some("http://models.example".into()),
            auto_sync: false,
            ..EdgeConfig::default()
        };
        assert_eq!(config.unwrap(), expected);
    }

    #[test]
    fn edge_form_of_a_variable_wins_unless_it_is_empty() {
        let model = |edge| config_with(&[("FLOWMASON_LLM_MODEL", "a"), ("FLOWMASON_EDGE_LLM_MODEL", edge)]);
        assert_eq!(["b", ""].map(|edge| model(edge).unwrap().llm_model.unwrap()), ["b", "a"]);
    }

    #[test]
    fn wrong_value_is_reported_with_its_variable() {
        for variable in ["FLOWMASON_MAX_CONCURRENT", "FLOWMASON_AUTO_SYNC"] {
            let error = config_with(&[(variable, "many")]).unwrap_err();
            assert_eq!((error.code(), error.place()), ("config.invalid", Some(variable)));
        }
    }
}
