//! Three hosts in one program do singleton work with `Host::while_leader`.

use std::{future::pending, path::Path, sync::Arc, time::Duration};

use kailash::{
    host::{FencingToken, Host, config::Layers},
    prelude::*,
};
use kailash_test_support::free_address;
use tokio::{sync::mpsc, task::JoinHandle, time::Instant};

type Starts = mpsc::UnboundedSender<(usize, FencingToken)>;

/// Starts three voters, of which the first leads Raft.
async fn start_hosts(folder: &Path) -> Vec<Arc<Host>> {
    let first = free_address();
    let mut hosts = Vec::new();
    for number in 0..3 {
        let cluster = match number {
            0 => format!("listen = '{first}'"),
            _ => format!("listen = '{}'\njoin = ['{first}']", free_address()),
        };
        let text = format!("[identity]\nid = 'edge-{number}'\n[cluster]\n{cluster}");
        let mut config = Layers::new().text(&text).unwrap().config().unwrap();
        config.host.data = folder.join(number.to_string());
        hosts.push(Arc::new(Host::start(config).await.unwrap()));
    }

    let mut events = hosts[0].cluster.events();
    let coordinator = hosts[0].cluster.coordination().coordinator().await.unwrap();
    while coordinator.status().members.iter().filter(|member| member.voter).count() < 3 {
        events.recv().await.unwrap();
    }
    hosts
}

fn campaign(hosts: &[Arc<Host>], number: usize, starts: &Starts) -> JoinHandle<Result<Option<()>>> {
    let host = Arc::clone(&hosts[number]);
    let starts = starts.clone();
    let task = move |token| {
        starts.send((number, token)).unwrap();
        pending()
    };
    tokio::spawn(async move { host.while_leader("invoices", task).await })
}

async fn elect(host: &Host) -> Value {
    let peers = ["edge-0", "edge-1", "edge-2"];
    let config = value!({"operation": "elect_leader", "coordination_group": "invoices", "peers": (peers.map(Value::from).to_vec())});
    let workflow =
        WorkflowBuilder::new("election").add_node("EdgeCoordination", "elect", config).build(&catalog());
    let (results, _) = host.execute_async(&workflow.unwrap(), Params::new()).await.unwrap();
    Value::from(results.to_map())["elect"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn host_that_stops_ends_its_task_and_passes_the_leadership_on() {
    // The second leader also leads Raft.
    for first in [1, 0] {
        let folder = tempfile::tempdir().unwrap();
        let hosts = start_hosts(folder.path()).await;
        let (sender, mut starts) = mpsc::unbounded_channel();
        let leading = campaign(&hosts, first, &sender);
        let (_, token) = starts.recv().await.unwrap();
        let waiting = campaign(&hosts, 2, &sender);

        let seen = elect(&hosts[2]).await;
        assert_eq!(seen["leader"], value!(format!("edge-{first}")));
        assert_eq!(seen["is_leader"], value!(false));
        assert_eq!(seen["members"], value!(3));
        assert_eq!(elect(&hosts[first]).await["token"], value!(token.0));

        let began = Instant::now();
        let stop = async {
            hosts[first].shutdown().await;
            hosts[first].stop().await;
        };
        let succession = async { (starts.recv().await.unwrap(), began.elapsed()) };
        let ((), ((successor, next_token), pause)) = tokio::join!(stop, succession);

        println!("a new leader {pause:?} after the stop of edge-{first} began");
        assert_eq!(successor, 2);
        assert!(next_token > token);
        assert!(pause < Duration::from_secs(3), "the lease was not released, but has expired: {pause:?}");
        assert_eq!(leading.await.unwrap().unwrap(), None);
        assert_eq!(hosts[first].while_leader("invoices", async |_| ()).await.unwrap(), None);

        for number in [2, 1 - first] {
            hosts[number].stop().await;
        }
        assert_eq!(waiting.await.unwrap().unwrap(), None);
    }
}
