//! Refuses at validation what the config of a node already shows. Values that arrive at a run are checked where they are
//! used; only the node types and `workflow_file` are checked here alone.

use std::{collections::HashSet, path::Path};

use kailash_core::{Map, NodeGuard, Registry, Result, Value, node::Spec, validate::Issue};
use url::Url;

use super::{FileAccess, NodePolicy, denied, invalid};
use crate::{SecretRef, data::WorkDir};

/// What the text of a field names.
#[derive(Clone, Copy)]
enum Field {
    Read,
    Write,
    /// A file that is read relative to the process, not to the folder of nodes.
    ProcessFile,
    Url,
    /// Hosts with commas between them, and the port of those that name none.
    Endpoints(u16),
    Database,
    Secret,
    Listen,
    Sandbox,
}

/// The fields of a type of the catalog that the policy looks at. A path leads through maps and lists.
fn fields(type_name: &str) -> &'static [(&'static str, Field)] {
    use Field::{Database, Endpoints, Listen, ProcessFile, Read, Sandbox, Secret, Url, Write};
    match type_name {
        "CSVReader" | "JSONReader" | "JSONLinesReader" | "TextReader" | "FileReader"
        | "DocumentProcessor" | "VideoReader" | "AuditLog" => &[("file_path", Read)],
        "CSVWriter" | "JSONWriter" | "JSONLinesWriter" | "TextWriter" | "FileWriter" => {
            &[("file_path", Write)]
        }
        "JSONLinesLog" => &[("folder", Write)],
        "DirectoryReader" | "FileDiscovery" => &[("directory_path", Read)],
        "FileSearch" => &[("search_paths", Read)],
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
        "HealthCheck" => &[
            ("targets.url", Url),
            ("targets.address", Endpoints(0)),
            ("targets.path", Read),
            ("targets.pid_file", Read),
        ],
        "SDKHealthCheck" => &[("services.url", Url)],
        "SQLDatabase" | "SQLBulkUpsert" | "AsyncSQLDatabase" => &[("connection_string", Database)],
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
    /// Makes `registry` refuse the nodes that the policy forbids. `folder` is where relative paths of nodes start from.
    ///
    /// # Errors
    /// Kind `Invalid`, code `config.invalid`: `types` lists one that `registry` does not have.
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
        if !self.types.as_ref().is_none_or(is_listed) {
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
            let refusals = texts.filter_map(|text| self.check_field(*field, text, config).err());
            // The type itself reports values that are malformed.
            let refusals = refusals.filter(|error| error.code().starts_with("policy."));
            issues.extend(refusals.map(|error| Issue::from_error(&error).at(format!("config.{top}"))));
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
    fn check_field(&self, field: Field, text: &str, config: &Map) -> Result<()> {
        let policy = &self.files.policy;
        match field {
            Field::Read => self.files.readable(text).map(drop),
            Field::Write => self.files.writable(text).map(drop),
            Field::ProcessFile => policy.check_read(Path::new(text)),
            Field::Url => Url::parse(text.trim()).map_or(Ok(()), |url| {
                let usual = match url.scheme() {
                    "mqtt" => 1883,
                    "mqtts" => 8883,
                    "redis" => 6379,
                    _ => return policy.check_url(&url),
                };
                policy.check_host(url.host_str().unwrap_or_default(), url.port().unwrap_or(usual))
            }),
            Field::Endpoints(usual) => {
                text.split(',').try_for_each(|one| policy.check_endpoint(one.trim(), usual))
            }
            #[cfg(feature = "sql")]
            Field::Database => {
                let read_only = config.get("read_only") == Some(&Value::Bool(true));
                crate::sql::check_configured(text, read_only, &self.files)
            }
            #[cfg(not(feature = "sql"))]
            Field::Database => Ok(()),
            Field::Secret => SecretRef::parse(text).map_or(Ok(()), |secret| policy.check_secret(&secret)),
            Field::Listen => text.parse().map_or(Ok(()), |address| policy.check_listen(address)),
            Field::Sandbox if text == "restricted" => Ok(()),
            Field::Sandbox => policy.check_trusted_python(),
        }
    }
}
