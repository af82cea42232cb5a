//! Checks that the brokers, databases and other servers of a host accept a connection.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use futures_util::{StreamExt, stream};
use kailash_core::{Registry, Value, Workflow};
use kailash_host_base::config::{Config, RuntimeName};
use kailash_host_runs::workflows::newest_stored;
use kailash_nodes::SecretRef;
use reqwest::Url;
use tokio::{net::TcpStream, time::timeout};

use super::Check;
use crate::local::executor::block_on;

const AREA: &str = "brokers";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONCURRENT_CHECKS: usize = 16;

/// The settings of nodes that name a server, with the scheme of a value that has none.
const SERVER_SETTINGS: [(&str, &str); 3] =
    [("broker", "mqtt"), ("brokers", "kafka"), ("connection_string", "sqlite")];

/// Each `HOST:PORT` with its first user, and the references that cannot be read.
#[derive(Default)]
struct Servers {
    users: BTreeMap<String, String>,
    unreadable: Vec<Check>,
}

impl Servers {
    fn add(&mut self, user: &str, address: &str, scheme: &str) {
        let address =
            match SecretRef::parse(address).map(|secret| secret.read_address_blocking("config.secret")) {
                None => address.to_owned(),
                Some(Ok(address)) => address,
                Some(Err(error)) => {
                    let repair = "run `doctor` with the environment and the files of the host";
                    return self.unreadable.push(Check::problem(
                        AREA,
                        format!("{user}: {}", error.message()),
                        repair,
                    ));
                }
            };
        let addresses = if address.contains("://") {
            vec![address]
        } else {
            address.split(',').map(|one| format!("{scheme}://{}", one.trim())).collect()
        };
        for server in addresses.iter().filter_map(|address| host_and_port(address)) {
            self.users.entry(server).or_insert_with(|| user.to_owned());
        }
    }

    fn add_nodes(&mut self, name: &str, workflow: &Workflow) {
        for (index, node) in workflow.nodes().iter().enumerate() {
            for (setting, scheme) in SERVER_SETTINGS {
                let Some(value) = workflow.config_of(index).get(setting) else { continue };
                for address in
                    value.as_list().unwrap_or(std::slice::from_ref(value)).iter().filter_map(Value::as_str)
                {
                    self.add(&format!("node `{}` of `{name}`", node.id), address, scheme);
                }
            }
            if let Some(scope) = node.config.scope() {
                self.add_nodes(name, &scope.workflow);
            }
        }
    }
}

/// Leaves out the user and the password. `None` for an address without a server, such as a file.
fn host_and_port(address: &str) -> Option<String> {
    let url = Url::parse(address).ok()?;
    let usual_port = match url.scheme() {
        "mqtt" | "tcp" => 1883,
        "mqtts" | "ssl" => 8883,
        "kafka" => 9092,
        "redis" | "rediss" => 6379,
        "postgres" | "postgresql" => 5432,
        "mysql" | "mariadb" => 3306,
        _ => url.port_or_known_default()?,
    };
    Some(format!(
        "{}:{}",
        url.host_str().filter(|host| !host.starts_with('%'))?,
        url.port().unwrap_or(usual_port)
    ))
}

pub(super) fn check(config: &Config, registry: Option<&Registry>) -> Result<Vec<Check>> {
    let mut servers = Servers::default();
    for workflow in registry.map(|registry| newest_stored(registry, config)).unwrap_or_default() {
        servers.add_nodes(workflow.name(), &workflow);
    }
    let redis =
        (config.runs.runtime == RuntimeName::Distributed).then(|| config.distributed.redis.to_string());
    let of_config = [
        ("distributed.redis", redis),
        ("devices.database", config.devices.as_ref().and_then(|devices| devices.database.clone())),
        (
            "edge.cloud_url",
            config.edge.as_ref().and_then(|edge| Some(edge.cloud_url.as_ref()?.as_str().to_owned())),
        ),
        ("monitor.webhook", config.monitor.webhook.as_ref().map(|url| url.as_str().to_owned())),
    ];
    for (key, address) in of_config.iter().filter_map(|(key, address)| Some((key, address.as_ref()?))) {
        servers.add(&format!("`{key}`"), address, "sqlite");
    }
    let probes =
        stream::iter(&servers.users).map(|(server, user)| probe(server, user)).buffered(CONCURRENT_CHECKS);
    let mut checks: Vec<Check> = block_on(probes.collect())?;
    checks.extend(servers.unreadable);
    Ok(checks)
}

async fn probe(server: &str, user: &str) -> Check {
    let (cause, repair) = match timeout(CONNECT_TIMEOUT, TcpStream::connect(server)).await {
        Ok(Ok(_)) => return Check::ok(AREA, format!("{server} accepts connections ({user})")),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            ("refuses connections".to_owned(), "start that server, or correct its port")
        }
        Ok(Err(error)) => {
            (format!("cannot be reached: {error}"), "check its name, the name server and the network")
        }
        Err(_) => ("does not answer".to_owned(), "check the network and the firewalls on the way"),
    };
    Check::problem(AREA, format!("{server} {cause} ({user})"), repair)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_named_without_credentials_and_files_are_skipped() {
        let mut servers = Servers::default();
        servers.add("a", "postgres://ada:hush@db/plant", "sqlite");
        servers.add("b", "k1, k2:9000", "kafka");
        servers.add("c", "sqlite:///var/plant.db", "sqlite");
        servers.add("d", "plant.db", "sqlite");
        assert_eq!(servers.users.keys().collect::<Vec<_>>(), ["db:5432", "k1:9092", "k2:9000"]);
    }
}
