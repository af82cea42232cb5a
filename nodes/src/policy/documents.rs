//! Applies the node policy to configs at validation.
//!
//! Values that arrive at run time are checked where they are used. Only node types and `workflow_file` are checked here
//! alone.

use std::{collections::HashSet, path::Path};

use kailash_core::{Map, NodeGuard, Registry, Result, Value, node::Spec, validate::Issue};
use url::Url;

use super::{FileAccess, NodePolicy, denied, invalid};
use crate::{SecretRef, data::WorkDir};

/// The kind of resource that a config field names.
#[derive(Clone, Copy)]
enum FieldKind {
    Read,
    Write,
    /// A file that is read relative to the working directory of the process, not to the folder of the nodes.
    ProcessFile,
    Url,
    /// Comma-separated hosts, with the default port.
    Endpoints(u16),
    Database,
    Secret,
    Listen,
    Sandbox,
}

/// Returns the fields of a built-in node type that the policy checks. A path traverses maps and lists.
fn fields(type_name: &str) -> &'static [(&'static str, FieldKind)] {
    use FieldKind::{Database, Endpoints, Listen, ProcessFile, Read, Sandbox, Secret, Url, Write};
    match type_name {
        "CSVReader" | "JSONReader" | "JSONLinesReader" | "TextReader" | "FileReader"
        | "DocumentProcessor" | "VideoReader" | "AuditLog" => &[("file_path", Read)],
        "CSVWriter" | "JSONWriter" | "JSONLinesWriter" | "TextWriter" | "FileWriter" => {
            &[("file_path", Write)]
        }
        "JSONLinesLog" => &[("folder", Write)],
        "DirectoryReader" | "FileDiscovery" => &[("directory_path", Read)],
        "FileSearch" => &[("search_paths", Read)],
        "WebAssembly" => &[("module", Read), ("grants.folders.path", Read)],
        "FaceDetector" => &[("model_path", Read)],
        "PythonCode" | "AsyncPythonCode" | "DataTransformer" => &[("sandbox_mode", Sandbox)],
        "HTTPRequest" | "RateLimitedAPI" | "RESTClient" | "GraphQL" | "WebSocket" | "MJPEGCamera" => &[
            ("url", Url),
            ("base_url", Url),
            ("endpoint", Url),
            ("ca_file", Read),
            ("auth.bearer", Secret),
            ("auth.basic.password", Secret),
            ("auth.api_key.value", Secret),
            ("auth.oauth2.client_secret", Secret),
            ("auth.oauth2.token_url", Url),
        ],
        "LLMAgent" | "Embedding" => &[("base_url", Url), ("api_key", Secret)],
        "HealthCheck" => &[
            ("targets.url", Url),
            ("targets.address", Endpoints(0)),
            ("targets.path", Read),
            ("targets.pid_file", Read),
        ],
        "SDKHealthCheck" => &[("services.url", Url)],
        "SQLDatabase" | "SQLBulkUpsert" | "AsyncSQLDatabase" | "EdgeModel" => {
            &[("connection_string", Database)]
        }
        "MQTTPublish" | "MQTTSubscribe" => &[("broker", Url), ("password", Secret), ("ca_file", ProcessFile)],
        "KafkaConsumer" | "StreamPublisher" => &[("brokers", Endpoints(9092)), ("password", Secret)],
        "Gateway" | "HTTPRequests" => &[("listen", Listen), ("token", Secret)],
        _ => &[],
    }
}

struct DocumentGuard {
    files: FileAccess,
    /// The allowed types by their registered names; all if there is no list.
    types: Option<HashSet<&'static str>>,
}

impl NodePolicy {
    /// Returns whether the built-in node type `type_name` works on a file or a folder of its host.
    #[must_use]
    pub fn is_file_node(type_name: &str) -> bool {
        matches!(fields(type_name), [(_, FieldKind::Read | FieldKind::Write)])
    }

    /// Makes `registry` reject the nodes that the policy forbids. `folder` is the base of the relative paths of nodes.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`, if `types` lists a type that `registry` does not have.
    pub fn guard(&self, registry: &mut Registry, folder: Option<&Path>) -> Result<()> {
        let Some(settings) = self.settings() else { return Ok(()) };
        let registered = |name: &String| match registry.get(name) {
            Ok(registered) => Ok(registered.spec().name),
            Err(error) => {
                Err(invalid("nodes.types", error.message()).with_hint(error.hint().unwrap_or_default()))
            }
        };
        let types =
            settings.types.as_ref().map(|types| types.iter().map(registered).collect()).transpose()?;
        let dir = WorkDir(folder.map(Path::to_owned).unwrap_or_default());
        registry.guard(DocumentGuard { files: FileAccess { dir, policy: self.clone() }, types });
        Ok(())
    }
}

impl NodeGuard for DocumentGuard {
    fn check(&self, spec: &Spec, config: &Map) -> Vec<Issue> {
        // The parts that a saga is compiled to exist only inside SagaCoordinator.
        let is_listed = |types: &HashSet<_>| types.contains(spec.name) || spec.name.starts_with("saga:");
        // It moves and deletes the data of all hosts, which no list of paths describes.
        let needs_listing = spec.name == "EdgeMigration";
        if !self.types.as_ref().map_or(!needs_listing, is_listed) {
            let message = format!("the node type `{}` is not listed in `nodes.types`", spec.name);
            return vec![Issue::from_error(&denied("policy.type", message)).at("type")];
        }
        let mut issues = Vec::new();
        for (path, field) in fields(spec.name) {
            let mut steps = path.split('.');
            let top = steps.next().unwrap_or(path);
            let mut values: Vec<&Value> = config.get(top).into_iter().flat_map(items).collect();
            for step in steps {
                values = values.into_iter().filter_map(|value| value.get(step)).flat_map(items).collect();
            }
            let texts = values.into_iter().filter_map(Value::as_str);
            let denials = texts.filter_map(|text| self.check_field(*field, text, config).err());
            // The type itself reports values that are malformed.
            let denials = denials.filter(|error| error.code().starts_with("policy."));
            issues.extend(denials.map(|error| Issue::from_error(&error).at(format!("config.{top}"))));
        }
        issues
    }

    fn check_file(&self, path: &Path) -> Result<()> {
        self.files.policy.check_read(path)
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_list().unwrap_or(std::slice::from_ref(value))
}

impl DocumentGuard {
    #[cfg_attr(
        not(feature = "sql"),
        expect(unused_variables, reason = "only databases depend on other fields")
    )]
    fn check_field(&self, field: FieldKind, text: &str, config: &Map) -> Result<()> {
        let policy = &self.files.policy;
        match field {
            FieldKind::Read => self.files.readable(text).map(drop),
            FieldKind::Write => self.files.writable(text).map(drop),
            FieldKind::ProcessFile => policy.check_read(Path::new(text)),
            FieldKind::Url => Url::parse(text.trim()).map_or(Ok(()), |url| {
                let default_port = match url.scheme() {
                    "mqtt" => 1883,
                    "mqtts" => 8883,
                    "redis" => 6379,
                    _ => return policy.check_url(&url),
                };
                policy.check_host(url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port))
            }),
            FieldKind::Endpoints(default_port) => {
                text.split(',').try_for_each(|endpoint| policy.check_endpoint(endpoint.trim(), default_port))
            }
            #[cfg(feature = "sql")]
            FieldKind::Database => {
                let read_only = config.get("read_only") == Some(&Value::Bool(true));
                crate::sql::check_configured(text, read_only, &self.files)
            }
            #[cfg(not(feature = "sql"))]
            FieldKind::Database => Ok(()),
            FieldKind::Secret => SecretRef::parse(text).map_or(Ok(()), |secret| policy.check_secret(&secret)),
            FieldKind::Listen => text.parse().map_or(Ok(()), |address| policy.check_listen(address)),
            FieldKind::Sandbox if text == "restricted" => Ok(()),
            FieldKind::Sandbox => policy.check_trusted_python(),
        }
    }
}
