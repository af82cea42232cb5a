//! Paginated responses, either collected into a list or exposed as a source that fetches one page per pull.

use std::future::Future;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    node::{Context, Emit, Item, MAIN_PORT, Outputs, Progress, Source},
};

/// A sequence of pages.
pub(super) trait PageStream: Send + 'static {
    /// Fetches the items of the next page. Returns `None` after the last page.
    fn next(&mut self, cx: &Context) -> impl Future<Output = Result<Option<Vec<Value>>>> + Send;

    /// Returns the outputs other than the items on port 0. Called after the last page.
    fn outputs(&self) -> Outputs;
}

/// Fetches all pages. Returns their items as a list on port 0, with the other outputs.
pub(super) async fn collect(mut pages: impl PageStream, cx: &Context) -> Result<Outputs> {
    let mut items = Vec::new();
    while let Some(page) = pages.next(cx).await? {
        items.extend(page);
        cx.check()?;
    }
    let mut outputs = pages.outputs();
    outputs.set(MAIN_PORT, Value::list(items));
    Ok(outputs)
}

/// A source that emits the items of each page on port 0.
pub(super) struct PageSource<P>(pub(super) P);

#[async_trait]
impl<P: PageStream> Source for PageSource<P> {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        let Some(items) = self.0.next(cx).await? else { return Ok(Progress::End) };
        out.emit(MAIN_PORT, Item::all(items)).await?;
        Ok(Progress::More)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        Ok(self.0.outputs())
    }

    fn has_backlog(&self) -> bool {
        true
    }
}

/// Creates the error for a page that the service has already returned.
pub(super) fn repeated_page() -> Error {
    Error::new(ErrorKind::Conflict, "http.pages_repeat", "the service returned the same page again")
        .with_retry(Retry::Never)
}

/// The limits that apply if the config has none. They stop a service whose pages never end.
const DEFAULT_MAX_PAGES: u32 = 1000;
const DEFAULT_MAX_ITEMS: u64 = 100_000;

/// The limits on pages, items and bytes, and the usage so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageBudget {
    /// The limits that the config has.
    max_pages: Option<u32>,
    max_items: Option<u64>,
    /// Pages so far.
    pub(super) pages: u32,
    /// Items so far.
    pub(super) items: u64,
    /// Whether a limit cut off further items.
    pub(super) truncated: bool,
    /// The remaining bytes, if there is a limit.
    pub(super) bytes_left: Option<u64>,
}

impl PageBudget {
    /// Creates an unused budget.
    pub(super) fn new(max_pages: Option<u32>, max_items: Option<u64>, bytes_left: Option<u64>) -> Self {
        Self { max_pages, max_items, pages: 0, items: 0, truncated: false, bytes_left }
    }

    /// Records a page of `bytes` bytes.
    ///
    /// # Errors
    /// Kind `Limit`, code `http.too_large`, if the total size of the pages exceeds the limit.
    pub(super) fn record_bytes(&mut self, bytes: usize) -> Result<()> {
        let Some(left) = &mut self.bytes_left else { return Ok(()) };
        *left = left.checked_sub(bytes as u64).ok_or_else(|| {
            Error::new(ErrorKind::Limit, "http.too_large", "the total size of the pages exceeds the limit")
                .with_retry(Retry::Never)
                .with_hint("connect `data` as a stream, or raise `pagination.max_total_bytes`")
        })?;
        Ok(())
    }

    /// Records a page and truncates `items` to the limit. Returns whether to fetch another page. `has_more` is whether
    /// one exists.
    pub(super) fn record_page(&mut self, items: &mut Vec<Value>, has_more: bool) -> bool {
        self.pages += 1;
        let max_items = self.max_items.unwrap_or(DEFAULT_MAX_ITEMS);
        let remaining = usize::try_from(max_items - self.items).unwrap_or(usize::MAX);
        let is_last_page = self.pages >= self.max_pages.unwrap_or(DEFAULT_MAX_PAGES);
        self.truncated = items.len() > remaining || has_more && (items.len() == remaining || is_last_page);
        items.truncate(remaining);
        self.items += items.len() as u64;
        has_more && !self.truncated
    }

    /// Fails if a limit that the user has not written has cut off items, and the workflow does not read that in `report`.
    pub(super) fn check_truncation(&self, report: &str, cx: &Context) -> Result<()> {
        let is_wanted = if self.items == self.max_items.unwrap_or(DEFAULT_MAX_ITEMS) {
            self.max_items.is_some()
        } else {
            self.max_pages.is_some()
        };
        if !self.truncated || is_wanted || !cx.is_unread(report) {
            return Ok(());
        }

        let message = format!("the pages have not ended after {} items in {} pages", self.items, self.pages);
        Err(Error::new(ErrorKind::Limit, "http.truncated", message)
            .with_retry(Retry::Never)
            .with_hint("set `pagination.max_pages` and `pagination.max_items` to as many as you want"))
    }
}

/// Creates a single page whose only item is output 0 of `fetch`.
pub(super) fn single_page<F, Fut>(fetch: F) -> SinglePage<F>
where
    F: FnOnce(Context) -> Fut + Send + 'static,
    Fut: Future<Output = Result<Outputs>> + Send,
{
    SinglePage { fetch: Some(fetch), outputs: Outputs::default() }
}

/// See [`single_page`].
pub(super) struct SinglePage<F> {
    fetch: Option<F>,
    outputs: Outputs,
}

impl<F, Fut> PageStream for SinglePage<F>
where
    F: FnOnce(Context) -> Fut + Send + 'static,
    Fut: Future<Output = Result<Outputs>> + Send,
{
    async fn next(&mut self, cx: &Context) -> Result<Option<Vec<Value>>> {
        let Some(fetch) = self.fetch.take() else { return Ok(None) };
        self.outputs = fetch(cx.clone()).await?;
        Ok(Some(self.outputs.take(MAIN_PORT).into_iter().collect()))
    }

    fn outputs(&self) -> Outputs {
        self.outputs.clone()
    }
}
