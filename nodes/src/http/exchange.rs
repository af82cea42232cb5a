//! A request of a node with what proves who sends it: the header is found, and a token that has ended is replaced.

use kailash_core::{Error, ErrorKind, Result, node::Context};
use reqwest::{
    StatusCode, Url,
    header::{HeaderName, HeaderValue},
};

use super::{
    Auth, HttpClient, OAuthTokens,
    confined::Client,
    error::shown,
    message::Message,
    response::Answer,
    send::{Sending, leave_origin},
};

/// A header that nobody else may see.
pub(super) type Secret = (HeaderName, HeaderValue);

/// What a body needs for its requests.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) client: HttpClient,
    pub(super) tokens: OAuthTokens,
    pub(super) auth: Option<Auth>,
    /// The address in the config. The secret of `auth` goes only to its origin.
    pub(super) home: Option<Url>,
    /// Whether requests are logged.
    pub(super) log: bool,
    pub(super) sending: Sending,
}

impl Exchange {
    /// Sends `message` and gives the answer, whatever its status.
    ///
    /// # Errors
    /// What the last attempt failed with; a secret or a token that is not to be had.
    pub(super) async fn send(&self, message: Message, cx: &Context) -> Result<Answer> {
        if !self.log {
            return self.send_quietly(message, cx).await;
        }
        let (method, place) = (message.method.clone(), shown(&message.url));
        let answer = self.send_quietly(message, cx).await;
        match &answer {
            Ok(answer) => {
                let (status, took) = (answer.status.as_u16(), answer.took);
                tracing::info!(unit = %cx.unit(), %method, url = place, status, ?took, "an HTTP request");
            }
            Err(error) => {
                tracing::info!(unit = %cx.unit(), %method, url = place, error = error.code(), "an HTTP request failed");
            }
        }
        answer
    }

    async fn send_quietly(&self, mut message: Message, cx: &Context) -> Result<Answer> {
        let client = self.client.get(cx).await?;
        if self.sending.within.as_ref().is_some_and(|origins| !origins.is_home(&message.url)) {
            leave_origin(&mut message.headers);
            return self.sending.send(&client, message, None, cx).await;
        }
        let secret = match message.secret.take() {
            Some(secret) => Some(secret),
            None => self.secret(&client, &message.url, cx).await?,
        };
        let answer = self.sending.send(&client, message.clone(), secret.clone(), cx).await?;
        let is_home = answer.url.origin() == message.url.origin();
        // A request that was refused was not carried out, so that it may be sent again whatever it does. One that was
        // redirected may have been.
        let may_repeat = is_home && (message.harmless || !answer.redirected);
        if answer.status != StatusCode::UNAUTHORIZED || !may_repeat || !self.renew(secret.as_ref()).await {
            return Ok(answer);
        }
        let secret = self.secret(&client, &message.url, cx).await?;
        self.sending.send(&client, message, secret, cx).await
    }

    /// Gives up the token `refused`; false if there is no other one to be had.
    pub(super) async fn renew(&self, refused: Option<&Secret>) -> bool {
        let (Some(Auth::OAuth2(grant)), Some((_, token))) = (&self.auth, refused) else { return false };
        self.tokens.forget(grant, token).await;
        true
    }

    /// The header that proves who sends a request to `url`.
    ///
    /// # Errors
    /// Kind `Denied`, code `http.auth.origin`, if the config does not name the origin of `url`.
    pub(super) async fn secret(&self, client: &Client, url: &Url, cx: &Context) -> Result<Option<Secret>> {
        if self.auth.is_some() && self.home.as_ref().is_none_or(|home| home.origin() != url.origin()) {
            return Err(foreign(self.home.as_ref(), url));
        }
        match &self.auth {
            None => Ok(None),
            Some(Auth::OAuth2(grant)) => self.tokens.header(grant, client, &self.sending, cx).await.map(Some),
            Some(auth) => auth.header(cx).await,
        }
    }
}

fn foreign(home: Option<&Url>, url: &Url) -> Error {
    let origin = |url: &Url| url.origin().ascii_serialization();
    let reason = home.map_or_else(
        || "the config names no address".to_owned(),
        |home| format!("it is bound to {}", origin(home)),
    );
    Error::new(
        ErrorKind::Denied,
        "http.auth.origin",
        format!("the secret of `auth` is not sent to {}: {reason}", origin(url)),
    )
    .with_hint("give the address in the node's config; a run can then change its path and query")
}
