//! Seeded rounds of SIGKILL in the middle of a sync, while a client keeps running the pipeline.

use std::time::Duration;

use rand::RngExt;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{client::RunFailure, relay::StallPoint, scenario::DeviceScenario, seeded_rng};
use crate::faults::rounds;

#[derive(Clone, Copy, Debug, PartialEq)]
enum KillMoment {
    /// The hub has a part of a request.
    InRequest,
    /// The hub has stored a batch, and the device has only a part of the reply.
    InReply,
    /// A random time after the upload began: the hub may be in a transaction, or the device behind a reply.
    Unheld,
}

const MOMENTS: [KillMoment; 3] = [KillMoment::InRequest, KillMoment::InReply, KillMoment::Unheld];

#[tokio::test(flavor = "multi_thread")]
async fn kills_of_the_device_and_of_the_hub_during_a_sync_lose_and_double_no_result() {
    let mut scenario = DeviceScenario::new(&[]).await;
    let mut rng = seeded_rng();
    let client = scenario.client.clone();
    let mut interrupted = 0;
    for round in 0..rounds(12) as usize {
        let kills_hub = round % 2 == 1;
        let moment = MOMENTS[round % MOMENTS.len()];
        scenario.relay.disconnect();
        // At least 20,000 bytes after compression.
        client.run(8, 4000).await;
        let sent = rng.random_range(4000..20_000);
        let reply = (moment == KillMoment::InReply).then(|| rng.random_range(0..100));
        scenario.relay.connect_until((moment != KillMoment::Unheld).then_some(StallPoint { sent, reply }));

        let stop = CancellationToken::new();
        let runs = client.spawn_runs(10, &stop);
        let sync = client.spawn_sync();
        if moment == KillMoment::Unheld {
            scenario.relay.wait_for("the upload", |link| link.sent >= sent).await;
            sleep(Duration::from_micros(rng.random_range(0..10_000))).await;
        } else {
            scenario.relay.wait_for("the link to stall", |link| link.is_stalled).await;
        }
        if kills_hub {
            scenario.hub.kill().await;
        } else {
            scenario.device.kill().await;
        }
        scenario.relay.disconnect();
        stop.cancel();

        let failure = runs.await.unwrap();
        let is_interrupted = sync.await.unwrap().is_err();
        assert!(failure.is_none() || !kills_hub && failure == Some(RunFailure::InDoubt), "{failure:?}");
        assert!(is_interrupted || moment == KillMoment::Unheld, "round {round}: the sync had ended");
        interrupted += usize::from(is_interrupted);
        if kills_hub {
            scenario.start_hub().await;
        } else {
            scenario.start_device().await;
        }
        scenario.relay.connect();
        // Other rounds begin with what this one has left.
        if rng.random_bool(0.3) {
            client.check_exactly_once().await;
        }
    }
    client.check_exactly_once().await;
    println!("{interrupted} syncs were interrupted; {} results, each once", client.count_acknowledged());
}
