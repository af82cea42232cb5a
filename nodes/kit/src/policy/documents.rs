//! Applies the node policy to configs at validation.
//!
//! Values that arrive at run time are checked where they are used. Only node types and `workflow_file` are checked here
//! alone.

use std::{collections::HashSet, path::Path};

use kailash_core::{Map, NodeGuard, Registry, Result, Value, node::Spec, validate::Issue};
use url::Url;

use super::{FileAccess, MachineAddress, NodePolicy, denied, invalid};
use crate::{files::WorkDir, secret::SecretRef};

/// The kind of resource that a config field names.
#[derive(Clone, Copy)]
enum FieldKind {
    Read,
    Write,
    /// A file that is read relative to the working directory of the process, not to the folder of the nodes.
    ProcessFile,
    Url,
    /// The RTSP address of a camera, which ffmpeg reads.
    CameraUrl,
    /// The device file of a camera, which ffmpeg reads.
    CameraDevice,
    /// Comma-separated hosts, with the default port.
    Endpoints(u16),
    /// A [`MachineAddress`] with its default port, for reading or for writing.
    Machine(Option<u16>),
    MachineWrite(Option<u16>),
    Database,
    Secret,
    Listen,
    Sandbox,
    /// The URL of a pipeline's request, which may contain templates.
    StageUrl,
    GrantedHost,
    /// A map with a `path`, and whether it is `writable`.
    GrantedFolder,
    /// The path of code, which is read unless the config names an `artifact`.
    Code,
    /// A command, whose first word is a program.
    Command,
    /// A virtual environment, whose interpreter is a program.
    Interpreter,
}

/// Returns the fields of a built-in node type that the policy checks. A path traverses maps and lists, and `*`
/// stands for every key.
fn fields(type_name: &str) -> &'static [(&'static str, FieldKind)] {
    use FieldKind::{
        Database, Endpoints, Listen, Machine, MachineWrite, ProcessFile, Read, Sandbox, Secret, Url, Write,
    };
    match type_name {
        "CSVReader" | "JSONReader" | "JSONLinesReader" | "TextReader" | "FileReader"
        | "DocumentProcessor" | "AuditLog" => &[("file_path", Read)],
        "CSVWriter" | "JSONWriter" | "JSONLinesWriter" | "TextWriter" | "FileWriter" => {
            &[("file_path", Write)]
        }
        "JSONLinesLog" => &[("folder", Write)],
        "Forecast" => &[("holidays", Read)],
        "MoveFile" => &[("file", Write), ("to", Write)],
        "CopyFile" => &[("file", Read), ("to", Write)],
        "DeleteFile" => &[("file", Write)],
        "DirectoryReader" | "FileDiscovery" => &[("directory_path", Read)],
        "FileSearch" => &[("search_paths", Read)],
        "WebAssembly" => &[
            ("module", Read),
            ("grants.folders", FieldKind::GrantedFolder),
            ("grants.hosts", FieldKind::GrantedHost),
            ("environment.*", Secret),
        ],
        "PipelineStage" => &[("settings.url", FieldKind::StageUrl)],
        "FaceDetector" => &[("model_path", Read)],
        "ONNXModel" => &[("model_path", Read), ("labels_path", Read)],
        "VideoReader" => &[
            ("file_path", Read),
            ("url", FieldKind::CameraUrl),
            ("password", Secret),
            ("device", FieldKind::CameraDevice),
        ],
        "PythonCode" | "AsyncPythonCode" | "DataTransformer" => &[("sandbox_mode", Sandbox)],
        "Python" => &[
            ("path", FieldKind::Code),
            ("models", Read),
            ("venv", FieldKind::Interpreter),
            ("sandbox_mode", Sandbox),
            ("environment.*", Secret),
        ],
        "Program" => &[("command", FieldKind::Command), ("environment.*", Secret)],
        "HTTPRequest" | "RateLimitedAPI" | "RESTClient" | "GraphQL" | "WebSocket" | "MJPEGCamera"
        | "InfluxDBWriter" => &[
            ("url", Url),
            ("base_url", Url),
            ("endpoint", Url),
            ("ca_file", Read),
            ("cert_file", Read),
            ("key_file", Read),
            ("auth.bearer", Secret),
            ("auth.basic.password", Secret),
            ("auth.digest.password", Secret),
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
        "MQTTPublish" | "MQTTSubscribe" => &[
            ("broker", Url),
            ("password", Secret),
            ("ca_file", ProcessFile),
            ("cert_file", ProcessFile),
            ("key_file", ProcessFile),
        ],
        "KafkaConsumer" | "StreamPublisher" => &[("brokers", Endpoints(9092)), ("password", Secret)],
        "Gateway" => &[("listen", Listen), ("token", Secret), ("tcp.listen", Listen)],
        "HTTPRequests" => &[("listen", Listen), ("token", Secret), ("signature.secret", Secret)],
        "ModbusRead" => &[("address", Machine(Some(502))), ("registers_file", Read)],
        "ModbusWrite" => &[("address", MachineWrite(Some(502))), ("registers_file", Read)],
        "OPCUARead" | "OPCUABrowse" => {
            &[("address", Machine(Some(4840))), ("certificates", Write), ("password", Secret)]
        }
        "OPCUAWrite" => {
            &[("address", MachineWrite(Some(4840))), ("certificates", Write), ("password", Secret)]
        }
        "SerialReader" => &[("device", Machine(None))],
        "SerialWriter" => &[("device", MachineWrite(None))],
        "SocketReader" => &[("connect", Machine(None)), ("listen", Listen)],
        "SocketWriter" => &[("address", MachineWrite(None))],
        "RedisReader" | "RedisWriter" => {
            &[("url", Url), ("data_url", Url), ("ca_file", Read), ("password", Secret)]
        }
        "SendEmail" => &[("server", Url), ("ca_file", Read), ("password", Secret)],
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
        matches!(type_name, "ONNXModel" | "VideoReader" | "MoveFile" | "CopyFile")
            || matches!(fields(type_name), [(_, FieldKind::Read | FieldKind::Write)])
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
        // No list of paths describes what they reach: the data of all hosts, the workflows of this one, and whatever a
        // program that is listed for another node does with other arguments.
        let needs_listing = matches!(spec.name, "EdgeMigration" | "StartRun" | "Program");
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
                let entries = values.into_iter().filter_map(Value::as_map).flatten();
                values = entries
                    .filter(|(key, _)| step == "*" || key.as_str() == step)
                    .flat_map(|(_, value)| items(value))
                    .collect();
            }
            let denials =
                values.into_iter().filter_map(|value| self.check_field(*field, value, config).err());
            // The type itself reports values that are malformed.
            let denials = denials.filter(|error| error.code().starts_with("policy."));
            issues.extend(denials.map(|error| Issue::from_error(&error).at(format!("config.{top}"))));
        }
        issues
    }

    fn check_in(&self, spec: &Spec, config: &Map, folder: &Path) -> Vec<Issue> {
        let files =
            FileAccess { dir: WorkDir(self.files.dir.0.join(folder)), policy: self.files.policy.clone() };
        Self { files, types: self.types.clone() }.check(spec, config)
    }

    fn check_file(&self, path: &Path) -> Result<()> {
        self.files.policy.check_read(path)
    }

    fn check_environment(&self, name: &str) -> Result<()> {
        self.files.policy.check_secret(&SecretRef::Env(name.to_owned()))
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_list().unwrap_or(std::slice::from_ref(value))
}

impl DocumentGuard {
    fn check_field(&self, field: FieldKind, value: &Value, config: &Map) -> Result<()> {
        let Some(text) = value.get("path").unwrap_or(value).as_str() else { return Ok(()) };
        let policy = &self.files.policy;
        match field {
            FieldKind::Read => self.files.readable(text).map(drop),
            FieldKind::Write => self.files.writable(text).map(drop),
            FieldKind::Code if config.contains_key("artifact") => Ok(()),
            FieldKind::Code => self.files.readable(text).map(drop),
            FieldKind::Command
                if config.get("command").and_then(|words| items(words).first()) != Some(value) =>
            {
                Ok(())
            }
            FieldKind::Command => self.files.program(text).map(drop),
            FieldKind::Interpreter => self.files.program(&format!("{text}/bin/python")).map(drop),
            FieldKind::ProcessFile => policy.check_read(Path::new(text)),
            FieldKind::Url => Url::parse(text.trim()).map_or(Ok(()), |url| {
                let default_port = match url.scheme() {
                    "mqtt" | "tcp" => 1883,
                    "mqtts" | "ssl" | "tls" => 8883,
                    "redis" | "rediss" => 6379,
                    "rtsp" => 554,
                    "smtp" => 587,
                    "smtps" => 465,
                    _ => return policy.check_url(&url),
                };
                policy.check_host(url.host_str().unwrap_or_default(), url.port().unwrap_or(default_port))
            }),
            FieldKind::CameraUrl => {
                policy.check_program(Path::new("ffmpeg"))?;
                self.check_field(FieldKind::Url, value, config)
            }
            FieldKind::CameraDevice => {
                policy.check_program(Path::new("ffmpeg"))?;
                policy.check_device(Path::new(text))
            }
            FieldKind::Endpoints(default_port) => {
                text.split(',').try_for_each(|endpoint| policy.check_endpoint(endpoint.trim(), default_port))
            }
            FieldKind::Machine(port) => policy.check_machine(&MachineAddress::parse(text, port)?),
            FieldKind::MachineWrite(port) => policy.check_machine_write(&MachineAddress::parse(text, port)?),
            #[cfg(feature = "sql")]
            FieldKind::Database => {
                let read_only = config.get("read_only") == Some(&Value::Bool(true));
                super::database::check_configured(text, read_only, &self.files)
            }
            #[cfg(not(feature = "sql"))]
            FieldKind::Database => Ok(()),
            FieldKind::Secret => SecretRef::parse(text).map_or(Ok(()), |secret| policy.check_secret(&secret)),
            FieldKind::Listen => text.parse().map_or(Ok(()), |address| policy.check_listen(address)),
            FieldKind::Sandbox if text == "restricted" => Ok(()),
            FieldKind::Sandbox => policy.check_trusted_python(),
            FieldKind::StageUrl => {
                let component = config.get("component").and_then(Value::as_str);
                let is_request = matches!(component, Some("http_request" | "http-request"));
                let has_fixed_host = |url: &Url| url.host_str().is_some_and(|host| !host.contains("{{"));
                let url = Url::parse(text.trim()).ok().filter(|url| is_request && has_fixed_host(url));
                url.map_or(Ok(()), |url| policy.check_url(&url))
            }
            FieldKind::GrantedHost => policy.check_host_pattern(text),
            FieldKind::GrantedFolder => policy.check_tree(
                &self.files.dir.0.join(text),
                value.get("writable").is_some_and(Value::is_truthy),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;
    use crate::policy::PolicySettings;

    fn is_refused(type_name: &'static str, config: Value) -> bool {
        let folder = tempfile::tempdir().unwrap();
        let settings = PolicySettings {
            read: vec![folder.path().to_owned()],
            hosts: vec!["shop.example".into()],
            ..PolicySettings::default()
        };
        let policy = NodePolicy::new(&settings, None).unwrap();
        let guard = DocumentGuard {
            files: FileAccess { dir: WorkDir(folder.path().to_owned()), policy },
            types: None,
        };
        !guard.check(&Spec::new(type_name, "test", "A node."), &config.into_map().unwrap()).is_empty()
    }

    #[test]
    fn fixed_host_of_a_pipeline_must_be_listed() {
        let refuses = |url: &str| {
            is_refused("PipelineStage", value!({"component": "http_request", "settings": {"url": url}}))
        };
        assert!(refuses("https://other.example/{{input.id}}"));
        assert!(!refuses("https://shop.example/{{input.id}}") && !refuses("https://{{env.SHOP}}/orders"));
    }

    #[test]
    fn camera_is_refused_without_ffmpeg_even_at_a_listed_host() {
        assert!(!is_refused("VideoReader", value!({"file_path": "clip.avi"})));
        assert!(is_refused("VideoReader", value!({"url": "rtsp://shop.example/door"})));
        assert!(is_refused("VideoReader", value!({"device": "/dev/video0"})));
    }

    #[test]
    fn grants_and_variables_of_a_module_must_be_listed() {
        let refuses = |config| is_refused("WebAssembly", config);
        assert!(!refuses(value!({"grants": {"hosts": ["shop.example"], "folders": [{"path": "."}]}})));
        assert!(refuses(value!({"grants": {"hosts": ["other.example"]}})));
        assert!(refuses(value!({"grants": {"folders": [{"path": ".", "writable": true}]}})));
        assert!(refuses(value!({"environment": {"A": "env:PATH"}})));
    }
}
