//! Hosts as the pods of a StatefulSet, through `kubectl`.

mod manifests;
mod progress;

use std::{
    io::{self, BufRead, BufReader, Write},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use kailash_host_base::files::write_atomically;
use serde_json::Value as Json;

use self::progress::{Obstacle, Progress};
use super::{
    host_config::API_PORT,
    image::{CONTAINERFILE, Image},
    plan::Plan,
    target::{CLUSTER_TOKEN, Connection, KEY, Target, Tunnel, export_line, generate_secrets, poll},
    tool::Tool,
};
use crate::{
    host::keys::generate_secret,
    terminal::{
        refusal::Refusal,
        term::{err, sanitize},
    },
};

const FILE: &str = "kubernetes.yaml";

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
        Ok(self.get("statefulset", &self.0.name, "{{.spec.replicas}}")?.trim().parse().unwrap_or(0))
    }

    fn create_namespace(&self) -> Result<()> {
        let namespace = &self.0.namespace;
        // An existing namespace keeps its labels, and its users may lack the right to read it.
        if !self.get("namespace", namespace, "{{.kind}}").is_ok_and(|kind| kind.is_empty()) {
            return Ok(());
        }
        self.kubectl().args(["create", "namespace", namespace]).run()?;
        let level = if self.0.devices.is_empty() { "restricted" } else { "privileged" };
        self.kubectl()
            .args(["label", "namespace", namespace, &format!("pod-security.kubernetes.io/enforce={level}")])
            .run()
    }

    /// Waits until all pods are up to date and ready. Each of them may take `timeout`.
    fn wait_until_ready(&self, timeout: Duration) -> Result<()> {
        let mut most_ready = None;
        let mut since = Instant::now();
        let look = || {
            let listed = self
                .kubectl()
                .args(["get", "statefulset,pods", &self.selector(), "--output=json"])
                .output()?;
            let listed: Json = serde_json::from_str(&listed).context("`kubectl get` has printed no JSON")?;
            let progress = Progress::of(listed["items"].as_array().map_or(&[], Vec::as_slice));
            if most_ready < Some(progress.ready) {
                writeln!(
                    err(),
                    "{} of {} hosts are up to date and ready",
                    progress.ready,
                    self.0.settings.replicas
                )?;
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
    fn files(&self, image: &Image) -> Result<Vec<(String, String)>> {
        let manifests = manifests::render(self.0, image).map_err(Refusal::from)?;
        Ok(vec![(CONTAINERFILE.to_owned(), image.containerfile.clone()), (FILE.to_owned(), manifests)])
    }

    fn existing_hosts(&self) -> Result<u16> {
        self.replicas()
    }

    /// The secrets live in the cluster, so that a deployment from another machine finds them.
    fn prepare_secrets(&self) -> Result<()> {
        let plan = self.0;
        self.create_namespace()?;
        generate_secrets(plan, &[])?;
        let read_key = || self.get("secret", &plan.name, "{{.data.key | base64decode}}");
        if read_key()?.is_empty() {
            let folder = tempfile::tempdir_in(plan.secret(""))?;
            [KEY, CLUSTER_TOKEN]
                .into_iter()
                .try_for_each(|name| generate_secret(&folder.path().join(name)))?;
            let create = self.kubectl().args(["create", "secret", "generic", &plan.name]);
            create.args([Path::new("--from-file"), folder.path()]).run()?;
        }
        Ok(write_atomically(&plan.key_file, read_key()?.as_bytes())?)
    }

    fn start(&self, _: &Image, timeout: Duration) -> Result<()> {
        let apply =
            self.kubectl().args([Path::new("apply"), Path::new("--filename"), &self.0.out.join(FILE)]);
        apply
            .hint("the lines above have the cause; `deploy.storage_mb` cannot change after the first `up`")
            .run()?;
        self.wait_until_ready(timeout)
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
        Ok(format!(
            "  kubectl --namespace {namespace} port-forward service/{name} {}:{API_PORT} &\n{export}",
            settings.port
        ))
    }

    fn logs(&self, follows: bool) -> Result<()> {
        let logs =
            self.kubectl().args(["logs", &self.selector(), "--prefix", "--tail=-1", "--max-log-requests=16"]);
        logs.args(follows.then_some("--follow")).show()
    }

    fn down(&self, deletes_data: bool) -> Result<()> {
        let delete =
            |kinds| self.kubectl().args(["delete", kinds, &self.selector(), "--cascade=foreground"]).run();
        // The hosts need each other's names until they have stopped.
        delete("statefulset")?;
        delete("service,configmap,networkpolicy,poddisruptionbudget")?;
        if deletes_data {
            delete("persistentvolumeclaim")?;
            self.kubectl().args(["delete", "secret", &self.0.name, "--ignore-not-found"]).run()?;
        }
        Ok(())
    }
}
