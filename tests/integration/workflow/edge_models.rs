//! `#[derive(EdgeModel)]`: its schema, and the typed operations.

use kailash::{
    EdgeModel, Value,
    exec::Timestamp,
    from_value,
    model::{Model, ModelSchema},
    value,
};

#[kailash::data]
#[derive(Clone, Debug, PartialEq)]
struct Size {
    width: u32,
}

#[derive(Clone, Debug, PartialEq, EdgeModel)]
#[edge_model(name = "product", edge_enabled, edge_strategy = "geographic", replication_factor = 2)]
#[edge_model(near = [52.5, -13])]
struct Product {
    #[edge_model(key)]
    sku: String,
    #[edge_model(index, default = "part")]
    r#type: String,
    price: f64,
    #[edge_model(default)]
    stock: u32,
    checked: Option<Timestamp>,
    image: Vec<u8>,
    #[edge_model(json)]
    size: Option<Size>,
    extra: Value,
}

fn product(sku: &str, price: f64) -> Product {
    let sku = sku.into();
    let r#type = "part".into();
    let image = vec![0, 255];
    let extra = value!({"a": [1]});
    Product { sku, r#type, price, stock: 3, checked: None, image, size: Some(Size { width: 4 }), extra }
}

#[test]
fn derived_schema_equals_that_of_a_document() {
    let document = value!({
        "name": "product", "key": "sku", "edge_enabled": true, "edge_strategy": "geographic", "replication_factor": 2,
        "near": {"latitude": 52.5, "longitude": (-13.0)},
        "fields": [
            {"name": "sku", "type": "text"},
            {"name": "type", "type": "text", "index": true, "default": "part"},
            {"name": "price", "type": "float"},
            {"name": "stock", "type": "integer", "default": 0},
            {"name": "checked", "type": "timestamp", "optional": true},
            {"name": "image", "type": "bytes"},
            {"name": "size", "type": "json", "optional": true},
            {"name": "extra", "type": "json", "optional": true},
        ],
    });
    assert_eq!(Product::schema().unwrap(), from_value::<ModelSchema>(&document).unwrap());
}

#[tokio::test]
async fn typed_operations_and_queries_run_in_a_spawned_task() {
    let services = kailash::services_in(".").unwrap();
    let task = tokio::spawn(async move {
        let products = Model::<Product>::open(&services).await.unwrap();
        for (sku, price) in [("bolt", 0.5), ("nut", 0.2), ("drill", 80.0), ("bit", 4.0)] {
            products.create(&product(sku, price)).await.unwrap();
        }
        assert_eq!(products.read("bolt").await.unwrap(), Some(product("bolt", 0.5)));
        let now = Timestamp::from_unix_millis(1_800_000_000_123);
        let updated = products.update("nut", |nut| (nut.stock, nut.checked) = (9, Some(now))).await.unwrap();
        assert_eq!(updated, Product { stock: 9, checked: Some(now), ..product("nut", 0.2) });
        assert_eq!(products.query().filter(Product::CHECKED.gte(now)).all().await.unwrap(), [updated]);

        let cheap = products.query().filter(Product::PRICE.lt(10.0)).order_by(Product::PRICE.desc());
        assert_eq!(cheap.offset(1).first().await.unwrap(), Some(product("bolt", 0.5)));
        let either = Product::SKU.starts_with("b").or(Product::STOCK.is_in([9]));
        assert_eq!(
            products.query().filter(either.clone()).filter(!Product::SIZE.is_null()).count().await.unwrap(),
            3
        );
        assert_eq!(products.query().filter(!either).all().await.unwrap(), [product("drill", 80.0)]);

        let moved = products.update("bit", |bit| bit.sku = "other".into()).await;
        assert_eq!(moved.unwrap_err().code(), "model.record");
        assert!(products.delete("bit").await.unwrap());
        assert_eq!(products.update("bit", |_| ()).await.unwrap_err().code(), "model.missing");
        assert!(products.conflicts("").await.unwrap().is_empty());
    });
    task.await.unwrap();
}

#[derive(Debug, PartialEq, EdgeModel)]
#[edge_model(name = "reading", edge_enabled = false)]
struct FirstReading {
    #[edge_model(key)]
    id: u32,
    temp: i32,
}

#[derive(Debug, PartialEq, EdgeModel)]
#[edge_model(version = 2)]
struct Reading {
    #[edge_model(key)]
    id: u32,
    #[edge_model(renamed_from = "temp")]
    celsius: f64,
    #[edge_model(default = -1)]
    floor: i16,
}

#[tokio::test]
async fn next_version_of_a_struct_keeps_the_records() {
    let services = kailash::services_in(".").unwrap();
    let old = Model::<FirstReading>::open(&services).await.unwrap();
    old.create(&FirstReading { id: 1, temp: 20 }).await.unwrap();
    let new = Model::<Reading>::open(&services).await.unwrap();
    assert_eq!(new.read(1).await.unwrap(), Some(Reading { id: 1, celsius: 20.0, floor: -1 }));
    new.update(1, |reading| reading.floor = 2).await.unwrap();
    old.update(1, |reading| reading.temp = 21).await.unwrap();
    assert_eq!(new.query().all().await.unwrap(), [Reading { id: 1, celsius: 21.0, floor: 2 }]);
}
