//! Two hosts that are one hub.

mod needs_postgres {
    use kailash_core::value;
    use kailash_edge::sync::{Change, Write};

    use crate::tests::hub::{
        simulated_device::SimulatedDevice,
        support::{Backend, HubScenario},
    };

    async fn start_two() -> [HubScenario; 2] {
        let first = HubScenario::start(Backend::Postgres, &[]).await;
        [HubScenario::start_at(first.address.clone(), &[]).await, first]
    }

    #[tokio::test]
    async fn steps_of_a_sync_may_alternate_between_the_processes() {
        let [first, second] = Box::pin(start_two()).await;
        let mut device = SimulatedDevice::add(&first, "pi").await;
        first.release("greet", "Hello").await;
        for number in 0..4 {
            device.set(&format!("state/{number}"), value!("x".repeat(200_000))).await;
        }
        device.sync_in_turn(&[&second, &first]).await.unwrap();
        assert_eq!(device.greeting("greet").as_deref(), Some("Hello"));
        for hub in [&first, &second] {
            assert_eq!(hub.entries("pi", "state/", "", 10).await.unwrap().len(), 4);
        }

        // After a collection, a device that has lost its entries gets a copy in several steps.
        let deletions = (4..2052).map(|number| Write::new(format!("state/{number}"), Change::Delete));
        device.entries.write_all(deletions.collect()).await.unwrap();
        device.sync(&first).await.unwrap();
        device.entries = SimulatedDevice::add(&first, "empty").await.entries;
        device.is_busy = true;
        device.sync_in_turn(&[&second, &first]).await.unwrap();
        assert!(device.get("state/3").is_some() && device.entries.replica().size().keys < 10);
    }

    #[tokio::test]
    async fn report_that_is_written_late_does_not_replace_a_newer_one() {
        let [first, second] = Box::pin(start_two()).await;
        let device = SimulatedDevice::add(&first, "pi").await;
        for (hub, release) in [(&first, "old"), (&second, "new")] {
            let mut upload = device.batch(0..0);
            upload.report.release = release.into();
            hub.upload(&device.identity, upload).await.unwrap();
            // Contacts are stored in milliseconds.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
        for hub in [&second, &first] {
            assert_eq!(hub.device("pi").await.unwrap().report.unwrap().release, "new");
        }
    }
}
