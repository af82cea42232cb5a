//! The table follows the collection, whatever happens to either.

use kailash_core::{Map, Value, value};
use kailash_edge::{
    data::AccessOptions,
    sync::{Change, Write},
};

use super::{ModelFixture, ids, map};
use crate::model::{DynamicModel, ModelService};

fn stock(fixture: &ModelFixture) -> DynamicModel {
    fixture.model(true, 1, value!([{"name": "stock", "type": "integer"}]))
}

/// Writes past the model, as a client of the HTTP API can.
async fn put_raw(fixture: &ModelFixture, entries: impl IntoIterator<Item = (String, Value)>) {
    let writes = entries.into_iter().map(|(key, value)| Write::new(key, Change::Put(value))).collect();
    let outcome = fixture.service.data.write("model.item", writes, &AccessOptions::default()).await.unwrap();
    assert!(outcome.versions.iter().all(Result::is_ok));
}

#[tokio::test]
async fn rows_of_a_dropped_model_go_with_its_next_write() {
    let fixture = ModelFixture::sqlite();
    let model = stock(&fixture);
    model.create(&map(value!({"id": "a", "stock": 1}))).await.unwrap();
    assert_eq!(ids(&model, value!({}), &[]).await, "a");
    fixture.service.data.remove("model.item").await.unwrap();
    model.create(&map(value!({"id": "b", "stock": 2}))).await.unwrap();
    assert_eq!(fixture.sql("SELECT count(*) FROM sqlite_master WHERE name = 'item'").await, value!([[0]]));
    assert_eq!(ids(&model, value!({}), &[]).await, "b");
}

#[tokio::test]
async fn stored_definition_with_a_hostile_name_is_refused() {
    let fixture = ModelFixture::sqlite();
    let model = stock(&fixture);
    let data = &fixture.service.data;
    model.prepare().await.unwrap();
    let mut spec = data.collection("model.item").unwrap().spec;
    spec.model =
        Value::from_json(&spec.model.to_json().unwrap().replace("stock", "a; DROP TABLE b")).unwrap();
    data.define("model.item", spec).await.unwrap();
    assert_eq!(model.count(&Map::new()).await.unwrap_err().code(), "model.definition");
}

mod needs_postgres {
    use super::*;

    #[tokio::test]
    async fn unfit_record_is_reported_and_blocks_nothing() {
        for fixture in ModelFixture::both().await {
            let model = stock(&fixture);
            model.create(&map(value!({"id": "a", "stock": 1}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "a");
            let entries = [
                ("a", value!({"stock": "many"})),
                ("b\0", value!({"stock": 2})),
                ("c", value!({"stock": 3})),
            ];
            put_raw(&fixture, entries.map(|(key, value)| (key.to_owned(), value))).await;

            let outcome = model.count(&Map::new()).await.unwrap();
            assert_eq!((outcome.found, outcome.rejected), (1, 2));
            let rejected = model.rejected().await.unwrap();
            assert_eq!([rejected[0].key.as_str(), rejected[1].key.as_str()], ["a", "b\\0"]);
            assert!(rejected[0].reason.contains("`stock` must have the type integer"), "{rejected:?}");
            assert_eq!(model.read(&value!("a")).await.unwrap_err().code(), "model.record");

            model.update(&value!("a"), &map(value!({"stock": 4}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "a c");
            assert_eq!(model.rejected().await.unwrap().len(), 1);
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn concurrent_handles_each_see_their_own_writes() {
        for fixture in ModelFixture::both().await {
            stock(&fixture).prepare().await.unwrap();
            put_raw(&fixture, (0..1000).map(|n| (format!("backlog {n}"), value!({"stock": 0})))).await;
            let tasks = ["a", "b", "c"].map(|id| {
                let model = stock(&fixture);
                tokio::spawn(async move {
                    model.create(&map(value!({"id": id, "stock": 0}))).await.unwrap();
                    for stock in 1..=5 {
                        model.update(&id.into(), &map(value!({"stock": stock}))).await.unwrap();
                        assert_eq!(ids(&model, value!({"id": id, "stock": stock}), &[]).await, id);
                    }
                })
            });
            for task in tasks {
                task.await.unwrap();
            }
            assert_eq!(
                fixture.sql("SELECT count(*), CAST(sum(stock) AS BIGINT) FROM item").await,
                value!([[1003, 15]])
            );
        }
    }

    #[tokio::test]
    async fn table_is_rebuilt_after_it_is_dropped_or_its_replica_is_replaced() {
        for mut fixture in ModelFixture::both().await {
            let model = stock(&fixture);
            model.create(&map(value!({"id": "a", "stock": 1}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "a");
            fixture.sql("DROP TABLE item").await;
            assert_eq!(ids(&model, value!({}), &[]).await, "a");

            fixture.service.data.remove("model.item").await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "");
            model.create(&map(value!({"id": "b", "stock": 1}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "b");

            // Another replica with another schema, as after a restart without a host.
            let services = crate::model::tests::services_in(fixture.folder.path()).build();
            fixture.service =
                ModelService::of(&services).unwrap().with_database(fixture.address.as_str()).unwrap();
            let model = fixture.model(true, 1, value!([{"name": "stock", "type": "text"}]));
            model.create(&map(value!({"id": "c", "stock": "some"}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "c");
        }
    }

    #[tokio::test]
    async fn host_that_loses_access_erases_its_table() {
        for fixture in ModelFixture::both().await {
            let model = stock(&fixture);
            let data = &fixture.service.data;
            model.create(&map(value!({"id": "a", "stock": 1}))).await.unwrap();
            assert_eq!(ids(&model, value!({}), &[]).await, "a");
            let mut spec = data.collection("model.item").unwrap().spec;
            spec.place.zones = vec!["gdpr".into()];
            data.define("model.item", spec).await.unwrap();
            assert_eq!(model.count(&Map::new()).await.unwrap_err().code(), "data.zone");
            assert_eq!(fixture.sql("SELECT name FROM kailash_models").await, value!([]));
            // This fails if the table is still there.
            fixture.sql("CREATE TABLE item (note TEXT)").await;
        }
    }

    #[tokio::test]
    async fn table_of_another_tool_or_host_is_left_alone() {
        for fixture in ModelFixture::both().await {
            fixture.sql("CREATE TABLE plain AS SELECT 'mine' AS note").await;
            assert_eq!(
                fixture.model(false, 1, value!([])).prepare().await.unwrap_err().code(),
                "model.table"
            );
            assert_eq!(fixture.sql("SELECT note FROM plain").await, value!([["mine"]]));

            let model = stock(&fixture);
            assert_eq!(ids(&model, value!({}), &[]).await, "");
            fixture.sql("UPDATE kailash_models SET progress = replace(progress, 'local', 'centre')").await;
            let error = model.count(&Map::new()).await.unwrap_err();
            assert_eq!(error.message(), "the table `item` is maintained by the host `centre`");
        }
    }

    #[tokio::test]
    async fn table_that_another_tool_put_in_the_place_of_ours_is_not_taken_over() {
        for fixture in ModelFixture::both().await {
            let model = stock(&fixture);
            assert_eq!(ids(&model, value!({}), &[]).await, "");
            fixture.sql("DROP TABLE item").await;
            fixture.sql("CREATE TABLE item AS SELECT 'mine' AS note").await;
            fixture.service.data.remove("model.item").await.unwrap();
            assert_eq!(model.count(&Map::new()).await.unwrap_err().code(), "model.table");
            assert_eq!(fixture.sql("SELECT note FROM item").await, value!([["mine"]]));
        }
    }
}
