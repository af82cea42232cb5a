//! Hosts as the pods of a StatefulSet, through `kubectl`.

mod apply;
mod manifests;
mod objects;
mod progress;
mod secret_objects;

use std::{
    io::{self, BufRead, BufReader, Write},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use kailash_host_base::files::write_atomically;
use serde_json::json;

use self::{
    apply::{SEPARATOR, objects_of},
    manifests::{POD_NAME_LABEL, service_of},
    objects::{SUPPORTING_KINDS, name_of},
    progress::{Obstacle, Progress, REVISION_LABEL, was_killed},
};
use super::{
    host_config::API_PORT,
    image::{CONTAINERFILE, Image},
    plan::Plan,
    secrets::{self, Secrets},
    target::{Connection, Target, Tunnel, export_line, poll},
    tool::Tool,
    version::{Files, Version},
};
use crate::terminal::{
    refusal::Refusal,
    term::{err, sanitize},
};

const FILE: &str = "kubernetes.yaml";

/// The entry of the Secret that holds the record.
const RECORD: &str = "version.json";

/// The labels of a namespace: what its pods may do, and the set for which `up` has created it.
const LEVEL_LABEL: &str = "pod-security.kubernetes.io/enforce";
const SET_LABEL: &str = "kailash/set";

pub(super) struct Kubernetes<'p>(pub(super) &'p Plan);

impl Kubernetes<'_> {
    fn kubectl(&self) -> Tool {
        let hint = "check the cluster and your rights: `kubectl config current-context`, `kubectl auth can-i --list`";
        Tool::new(self.0, "kubectl").args(["--namespace", &self.0.namespace]).hint(hint)
    }

    fn selector(&self) -> String {
        format!("--selector=app.kubernetes.io/name=kailash,app.kubernetes.io/instance={}", self.0.name)
    }

    /// Returns the output of `template` for an object, which is empty if that does not exist.
    fn get(&self, kind: &str, name: &str, template: &str) -> Result<String> {
        self.kubectl()
            .args(["get", kind, name, "--ignore-not-found", "--request-timeout=20s", "--template", template])
            .output()
    }

    fn replicas(&self) -> Result<u16> {
        let Some(set) = self.own("statefulset")?.pop() else { return Ok(0) };
        Ok(serde_json::from_value(set["spec"]["replicas"].clone())?)
    }

    /// Creates the namespace, or makes sure that it admits the pods. Otherwise they would stop, and not come back.
    fn prepare_namespace(&self) -> Result<()> {
        let Plan { namespace, name, needs, .. } = self.0;
        let reference = format!("namespace/{namespace}");
        // The users of a namespace may lack the right to read it.
        let Ok(mut found) = self.find(std::slice::from_ref(&reference)) else { return Ok(()) };
        let level = if needs.devices.is_empty() { "restricted" } else { "privileged" };
        let metadata = json!({ "name": namespace, "labels": { LEVEL_LABEL: level, SET_LABEL: name } });

        let Some(existing) = found.pop() else {
            let object = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
            return self.kubectl().args(["create", "--filename=-"]).run_with(&object.to_string());
        };
        let labels = &existing["metadata"]["labels"];
        if needs.devices.is_empty() || labels[LEVEL_LABEL].is_null() || labels[LEVEL_LABEL] == level {
            return Ok(());
        }

        if labels[SET_LABEL] != *name {
            bail!(
                "the namespace `{namespace}` admits no pods with devices\n  \
                 hint: `kubectl label {reference} --overwrite {LEVEL_LABEL}={level}` allows them"
            );
        }
        self.merge(&reference, &json!({ "metadata": metadata }))
    }

    /// Waits until all pods are up to date and ready. Each of them may take `timeout`.
    fn wait_until_ready(&self, hosts: u16, timeout: Duration) -> Result<()> {
        let mut most_ready = None;
        let mut since = Instant::now();
        let look = || {
            let progress = Progress::of(&self.own("statefulset,pods")?);
            for (pod, revision) in &progress.stuck {
                // The revision spares a pod of that name which has replaced it meanwhile.
                let selector =
                    format!("{},{POD_NAME_LABEL}={pod},{REVISION_LABEL}={revision}", self.selector());
                self.kubectl()
                    .args(["delete", "pods", &selector, "--wait=false", "--ignore-not-found"])
                    .run()?;
            }

            if most_ready < Some(progress.ready) {
                writeln!(err(), "{} of {hosts} hosts are up to date and ready", progress.ready)?;
                most_ready = Some(progress.ready);
                since = Instant::now();
            }
            let is_late = !progress.is_done && since.elapsed() >= timeout;
            match progress.obstacle {
                Some(Obstacle { cause, hint, is_final }) if is_final || is_late => {
                    let lines: Vec<_> = cause.lines().map(sanitize).collect();
                    bail!("{}\n  hint: {hint}", lines.join("\n    "))
                }
                None if is_late => bail!(
                    "the next pod has not started\n  hint: the former one may wait until its cluster can spare it \
                     (`kailash deploy logs`), or the namespace refuses it (`kubectl --namespace {} events`)",
                    self.0.namespace
                ),
                _ => Ok(progress.is_done),
            }
        };
        poll(Duration::MAX, look).map(drop)
    }
}

impl Target for Kubernetes<'_> {
    fn files(&self, image: &Image) -> Result<Files> {
        let manifests = manifests::render(self.0, image).map_err(Refusal::from)?;
        Ok([(CONTAINERFILE.to_owned(), image.containerfile.clone()), (FILE.to_owned(), manifests)].into())
    }

    fn existing_hosts(&self) -> Result<u16> {
        self.replicas()
    }

    fn check(&self) -> Result<()> {
        self.check_names()
    }

    fn prepare_secrets(&self) -> Result<Secrets> {
        self.prepare_namespace()?;
        let wanted = self.wanted_secrets()?;

        secrets::create_folder(self.0)?;
        write_atomically(&self.0.key_file, wanted.key.as_bytes())?;
        Ok(wanted)
    }

    fn start(&self, version: &Version, hosts: u16, timeout: Duration) -> Result<()> {
        self.apply(version, hosts)?;
        self.wait_until_ready(hosts, timeout)
    }

    fn record(&self, version: &Version) -> Result<()> {
        self.write_entries(&self.record_name(), &json!({ RECORD: serde_json::to_string(version)? }))
    }

    fn recorded(&self) -> Result<Option<Version>> {
        let text = self.read_entry(&self.record_name(), RECORD)?;
        if text.is_empty() {
            return Ok(None);
        }
        Version::parse(&text, &format!("secret/{}", self.record_name())).map(Some)
    }

    fn unrecorded_files(&self) -> Result<Files> {
        let mut manifests = Vec::new();
        for object in self.live_objects()? {
            let applied =
                &object["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"];
            let Some(applied) = applied.as_str() else { return Ok(Files::new()) };
            manifests.push(applied.to_owned());
        }
        Ok([(FILE.to_owned(), manifests.join(SEPARATOR))].into())
    }

    fn remove_unused(&self, version: &Version) -> Result<()> {
        let mut used = vec![self.record_name(), self.copy_name(&version.secrets)];
        used.extend(objects_of(version)?.iter().map(|object| name_of(object).to_owned()));
        self.delete("service,secret", &|name| used.iter().any(|used| used == name))
    }

    fn host_out_of_memory(&self) -> Result<Option<String>> {
        Ok(self.own("pods")?.iter().find(|pod| was_killed(pod)).map(|pod| name_of(pod).to_owned()))
    }

    fn connect(&self) -> Result<Connection> {
        let pod = format!("pod/{}", self.0.host(0));
        let forward =
            self.kubectl().args(["port-forward", "--address=127.0.0.1", &pod, &format!(":{API_PORT}")]);
        let mut tunnel = Tunnel(forward.spawn()?);
        let mut output = BufReader::new(tunnel.0.stdout.take().context("`kubectl` has no output")?);
        let mut line = String::new();
        output.read_line(&mut line)?;
        let address = line.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next());
        let address = address.with_context(|| {
            format!("cannot reach `{pod}`\n  hint: this needs the right to forward ports")
        })?;
        // It reports each connection, and would block on a full pipe.
        std::thread::spawn(move || io::copy(&mut output, &mut io::sink()));
        Connection::to(self.0, &format!("http://{address}"), Some(tunnel))
    }

    fn stop_host(&self, ordinal: u16, timeout: Duration) -> Result<()> {
        let plan = self.0;
        if self.replicas()? > ordinal {
            self.kubectl()
                .args(["scale", "statefulset", &plan.name, &format!("--replicas={ordinal}")])
                .run()?;
        }
        let host = plan.host(ordinal);
        if !poll(timeout, || Ok(self.get("pod", &host, "{{.kind}}")?.is_empty()))? {
            bail!(
                "the pod `{host}` has not stopped\n  hint: `kailash deploy logs` shows what the cluster needs it for"
            );
        }
        Ok(())
    }

    fn access(&self) -> Result<String> {
        let Plan { namespace, name, settings, .. } = self.0;
        let export = export_line(self.0, &format!("http://127.0.0.1:{}", settings.port));
        let mut text = format!(
            "  kubectl --namespace {namespace} port-forward service/{name} {}:{API_PORT} &\n{export}",
            settings.port
        );

        for port in &self.0.ports {
            let service = service_of(self.0, port);
            text += &format!(
                "\n  # Pods of the namespace send to {}://{service}:{}",
                port.protocol.as_str(),
                port.number
            );
        }
        Ok(text)
    }

    fn logs(&self, follows: bool) -> Result<()> {
        let logs =
            self.kubectl().args(["logs", &self.selector(), "--prefix", "--tail=-1", "--max-log-requests=16"]);
        logs.args(follows.then_some("--follow")).show()
    }

    fn down(&self, deletes_data: bool) -> Result<()> {
        if deletes_data && !self.0.is_dry_run {
            self.label_earlier_secret()?;
        }

        // The hosts need each other's names until they have stopped.
        self.delete("statefulset", &|_| false)?;
        self.delete(SUPPORTING_KINDS, &|_| false)?;
        if deletes_data {
            self.delete("persistentvolumeclaim,secret", &|_| false)?;
        }
        Ok(())
    }
}
