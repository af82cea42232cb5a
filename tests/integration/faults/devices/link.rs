//! A link that breaks at random bytes of requests and of replies.

use rand::RngExt;

use super::{relay::StallPoint, scenario::DeviceScenario, seeded_rng};
use crate::faults::rounds;

#[tokio::test(flavor = "multi_thread")]
async fn link_that_breaks_at_any_byte_loses_and_doubles_no_result() {
    let scenario = DeviceScenario::new(&[]).await;
    let mut rng = seeded_rng();
    let client = &scenario.client;
    let relay = &scenario.relay;
    let mut cut_requests = 0;
    let mut lost_replies = 0;
    // Even rounds break a reply, and odd ones a request.
    for round in 0..2 * rounds(15) {
        relay.disconnect();
        // At least 10,000 bytes after compression.
        client.run(4, 4000).await;
        let stall = match round {
            0 => StallPoint { sent: 4000, reply: Some(0) },
            _ if round % 2 == 0 => {
                StallPoint { sent: rng.random_range(0..10_000), reply: Some(rng.random_range(0..400)) }
            }
            _ => StallPoint { sent: rng.random_range(0..10_000), reply: None },
        };
        relay.connect_until(Some(stall));
        let mut sync = client.spawn_sync();
        tokio::select! {
            () = relay.wait_for("the link to stall", |link| link.is_stalled) => {}
            report = &mut sync => {
                // The replies were shorter than the chosen byte.
                assert!(report.unwrap().is_ok() && stall.reply.is_some(), "{stall:?}");
                continue;
            }
        }
        relay.disconnect();
        assert!(sync.await.unwrap().is_err(), "{stall:?}");
        relay.connect();
        if stall.reply.is_none() {
            cut_requests += 1;
        } else if client.count_at_hub().await + client.count("pending_results").await
            > client.count_acknowledged()
        {
            // The hub has results that the device will send again.
            lost_replies += 1;
        }
    }
    println!("{cut_requests} requests were cut, and {lost_replies} replies to stored batches were lost");
    assert!(cut_requests > 0 && lost_replies > 0);
    client.check_exactly_once().await;
}
