//! A mock server with one responder for all requests.

use wiremock::{Mock, MockServer, Respond, matchers::any};

/// Starts a server that handles every request with `responder`.
pub(in crate::http) async fn start_mock(responder: impl Respond + 'static) -> MockServer {
    let server = MockServer::start().await;
    Mock::given(any()).respond_with(responder).mount(&server).await;
    server
}
