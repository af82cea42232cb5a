//! The shop's own code: its pool of database connections, and the functions that its workflows call.

use std::time::Duration;

use kailash::{Saga, exec::FencingToken, node::Context, prelude::*};
use sqlx::{SqlitePool, query, query_scalar, sqlite::SqliteConnectOptions};

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS prices (product TEXT PRIMARY KEY, cents INTEGER);
    CREATE TABLE IF NOT EXISTS quotes (cents INTEGER, at INTEGER DEFAULT (unixepoch()));
    CREATE TABLE IF NOT EXISTS holds (id TEXT PRIMARY KEY, cents INTEGER, state TEXT);
    CREATE TABLE IF NOT EXISTS sweeps (member TEXT, token INTEGER);
    CREATE TABLE IF NOT EXISTS counts (count INTEGER, member TEXT);
    INSERT OR IGNORE INTO prices VALUES ('valve', 1250), ('pump', 48000);";

#[kailash::data]
pub(crate) struct Order {
    product: String,
    count: u32,
}

#[kailash::data]
pub(crate) struct Approval {
    approver: String,
}

#[kailash::data]
struct Price {
    cents: u32,
    process: String,
}

#[kailash::data]
struct Hold {
    id: String,
    cents: u32,
}

/// The results of the two steps with these names.
#[kailash::data]
struct Bill {
    hold: Hold,
    approval: Approval,
}

/// A handle to the database that all processes share.
#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) process: String,
    pool: SqlitePool,
}

impl Shop {
    pub(crate) async fn open(process: &str) -> anyhow::Result<Self> {
        std::fs::create_dir_all("kailash-data")?;
        let file = SqliteConnectOptions::new().filename("kailash-data/shop.db").create_if_missing(true);
        let pool = SqlitePool::connect_with(file.busy_timeout(Duration::from_secs(60))).await?;
        sqlx::raw_sql(TABLES).execute(&pool).await?;
        Ok(Self { process: process.to_owned(), pool })
    }

    /// Returns the built-in node types, and those that `quote.json` and `counter.json` name.
    pub(crate) fn node_types(&self) -> Result<Registry> {
        let mut registry = catalog();

        let shop = self.clone();
        let pool = self.pool.clone();
        let connect = async move || -> NodeResult<()> { Ok(pool.acquire().await.map(drop)?) };
        registry.function("Price", async move |order| shop.price(order).await)?.idempotent().warmup(connect);

        let shop = self.clone();
        registry.function("SaveQuote", async move |price| shop.save_quote(price).await)?;

        let member = self.process.clone();
        registry.stateful_function("Count", 0, move |count: &mut u32, _tick: Value| {
            *count += 1;
            (*count, member.clone())
        })?;

        let shop = self.clone();
        registry.function("SaveCount", async move |counted| shop.save_count(counted).await)?;
        Ok(registry)
    }

    /// Returns the saga that holds the goods, waits for an approval, and bills. Without one, it frees the goods.
    pub(crate) fn booking(&self) -> Result<Workflow> {
        let [holding, freeing, billing] = [(); 3].map(|()| self.clone());
        let hold = async move |order, cx| holding.hold(order, cx).await;
        let free = async move |hold: Hold| freeing.set_state(&hold, "freed").await;

        let saga = Saga::new("booking")
            .step("hold", hold, free)
            .wait_for("approval", Duration::from_secs(3600))
            .action("bill", async move |bill| billing.bill(bill).await);
        Ok(saga.build()?)
    }

    async fn price(&self, order: Order) -> NodeResult<Price> {
        let lookup = query_scalar("SELECT cents FROM prices WHERE product = ?").bind(&order.product);
        let each: Option<u32> = lookup.fetch_optional(&self.pool).await?;
        let each = each.ok_or_else(|| Error::reject(format!("the shop has no `{}`", order.product)))?;

        let cents = each.checked_mul(order.count).ok_or_else(|| Error::reject("the order is too large"))?;
        Ok(Price { cents, process: self.process.clone() })
    }

    async fn save_quote(&self, price: Price) -> NodeResult<()> {
        query("INSERT INTO quotes (cents) VALUES (?)").bind(price.cents).execute(&self.pool).await?;
        Ok(())
    }

    async fn hold(&self, order: Order, cx: Context) -> NodeResult<Hold> {
        let hold = Hold { id: cx.idempotency_key(), cents: self.price(order).await?.cents };
        query("INSERT INTO holds VALUES (?, ?, 'held')")
            .bind(&hold.id)
            .bind(hold.cents)
            .execute(&self.pool)
            .await?;
        Ok(hold)
    }

    async fn bill(&self, Bill { hold, approval }: Bill) -> NodeResult<String> {
        self.set_state(&hold, "billed").await?;
        Ok(format!("{} cents, approved by {}", hold.cents, approval.approver))
    }

    async fn set_state(&self, hold: &Hold, state: &str) -> NodeResult<()> {
        query("UPDATE holds SET state = ? WHERE id = ?")
            .bind(state)
            .bind(&hold.id)
            .execute(&self.pool)
            .await?;
        Ok(())
    }

    async fn save_count(&self, (count, member): (u32, String)) -> NodeResult<()> {
        query("INSERT INTO counts VALUES (?, ?)").bind(count).bind(member).execute(&self.pool).await?;
        Ok(())
    }

    /// Deletes the quotes that are older than a day, and notes which leader has done that.
    pub(crate) async fn sweep(&self, token: FencingToken) -> anyhow::Result<()> {
        let token = i64::try_from(token.0)?;
        query("DELETE FROM quotes WHERE at < unixepoch() - 86400").execute(&self.pool).await?;
        query("INSERT INTO sweeps VALUES (?, ?)").bind(&self.process).bind(token).execute(&self.pool).await?;
        Ok(())
    }
}
