//! Asks a server for its endpoints, and chooses the one that fits the config.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use futures_util::FutureExt;
use kailash_core::Result;
use opcua_client::{ClientConfig, SessionBuilder, transport::TransportPollResult};
use opcua_core::ResponseMessage;
use opcua_crypto::{CertificateStore, SecurityPolicy};
use opcua_types::{
    EndpointDescription, Error as UaError, GetEndpointsRequest, MessageSecurityMode, RequestHeader,
    StatusCode, UserTokenPolicy, UserTokenType,
};

use crate::{
    chain::server_certificate,
    config::{Security, Server},
    faults,
    transport::OpenConnection,
};

/// The best first. The last depends on SHA-1, and anyone on the network could make it the only offer, so a config must
/// allow it. Basic128Rsa15 also has a broken encryption.
const POLICIES: [SecurityPolicy; 4] = [
    SecurityPolicy::Aes256Sha256RsaPss,
    SecurityPolicy::Aes128Sha256RsaOaep,
    SecurityPolicy::Basic256Sha256,
    SecurityPolicy::Basic256,
];

/// Returns a store without certificates.
pub(crate) fn empty_store() -> CertificateStore {
    CertificateStore::new(Path::new("/dev/null"))
}

pub(crate) async fn discover(server: &Server, client: &ClientConfig) -> Result<EndpointDescription> {
    let connection = OpenConnection::to(server, None).await?;
    let offered = request_endpoints(server, client, &connection).await.map_err(|error| {
        let problem = faults::describe(&error, connection.closure.get());
        server
            .unavailable("opcua.failed", format!("does not list its endpoints, and {problem}"))
            .with_hint("check that `address` is that of an OPC UA server")
    })?;
    choose(server, &offered)
}

async fn request_endpoints(
    server: &Server,
    client: &ClientConfig,
    connection: &OpenConnection,
) -> Result<Vec<EndpointDescription>, UaError> {
    let url = server.address.url.as_str();
    let builder = SessionBuilder::new(client).connect_to_endpoint_directly(url)?;
    let channel = builder.build_channel(Arc::new(empty_store().into()))?;
    let mut transport = channel.connect_no_retry(connection).await?;
    let request = GetEndpointsRequest {
        request_header: RequestHeader::dummy(),
        endpoint_url: url.into(),
        ..GetEndpointsRequest::default()
    };
    let exchange = async {
        let response = channel.send(request, server.timeout).await;
        channel.close_channel().await;
        response
    };
    // Without the box, the compiler cannot prove that the future is `Send`.
    let until_closed =
        async { while !matches!(transport.poll().boxed().await, TransportPollResult::Closed(_)) {} };
    match tokio::join!(exchange, until_closed).0? {
        ResponseMessage::GetEndpoints(response) => Ok(response.endpoints.unwrap_or_default()),
        ResponseMessage::ServiceFault(fault) => {
            Err(UaError::new(fault.response_header.service_result, "a fault"))
        }
        _ => Err(UaError::new(StatusCode::BadUnknownResponse, "no endpoints")),
    }
}

pub(crate) fn choose(server: &Server, offered: &[EndpointDescription]) -> Result<EndpointDescription> {
    let (mode, policies) = match server.security {
        Security::Encrypt => (MessageSecurityMode::SignAndEncrypt, &POLICIES[..]),
        Security::Sign => (MessageSecurityMode::Sign, &POLICIES[..]),
        Security::None => (MessageSecurityMode::None, &[SecurityPolicy::None][..]),
    };
    let with_policy = |policy: SecurityPolicy| {
        offered.iter().filter(move |endpoint| {
            endpoint.security_mode == mode && endpoint.security_policy_uri.as_ref() == policy.to_uri()
        })
    };
    let mut secure: Vec<_> = policies.iter().copied().flat_map(with_policy).collect();
    let has_mode = !secure.is_empty();
    if !server.allows_basic256 {
        secure.retain(|endpoint| endpoint.security_policy_uri.as_ref() != SecurityPolicy::Basic256.to_uri());
    }
    if secure.is_empty() {
        let offers: BTreeSet<String> = offered.iter().map(describe).collect();
        let problem = format!("lacks that security, and offers: {}", Vec::from_iter(offers).join(", "));
        let hint = if has_mode {
            "enable a newer policy on the machine, or set `allow_basic256: true`, or `--allow-basic256` of the probe"
        } else {
            "choose one with `security`, or with `--security` of the probe"
        };
        return Err(server.unavailable("opcua.security", problem).with_hint(hint));
    }

    let token = if server.login.is_some() { UserTokenType::UserName } else { UserTokenType::Anonymous };
    let logins = secure.into_iter().flat_map(|endpoint| {
        let logins = endpoint.user_identity_tokens.iter().flatten();
        logins.filter(|login| login.token_type == token).map(move |login| (endpoint, login))
    });
    let logins: Vec<_> = logins.collect();
    let usable =
        logins.iter().find(|(endpoint, login)| server.login.is_none() || hides_password(endpoint, login));
    let (code, problem, hint) = match (usable, &server.login) {
        (Some(&(endpoint, login)), _) => {
            // async-opcua takes the first of a type.
            return Ok(EndpointDescription {
                user_identity_tokens: Some(vec![login.clone()]),
                ..endpoint.clone()
            });
        }
        (None, None) => ("opcua.login", "takes no anonymous session", "set `username` and `password`"),
        (None, Some(_)) if logins.is_empty() => (
            "opcua.login",
            "takes no password with this `security`",
            "remove `username`, or change `security`",
        ),
        (None, Some(_)) => {
            ("opcua.security", "would get the password unprotected", "use `security: encrypt`")
        }
    };
    Err(server.unavailable(code, problem).with_hint(hint))
}

fn hides_password(endpoint: &EndpointDescription, login: &UserTokenPolicy) -> bool {
    let uri = match login.security_policy_uri.as_ref() {
        "" => endpoint.security_policy_uri.as_ref(),
        own => own,
    };
    match (endpoint.security_mode, SecurityPolicy::from_uri(uri)) {
        (_, SecurityPolicy::Unknown) => false,
        (MessageSecurityMode::SignAndEncrypt, _) => true,
        (_, SecurityPolicy::None) | (MessageSecurityMode::Sign, SecurityPolicy::Basic128Rsa15) => false,
        (MessageSecurityMode::Sign, _) => true,
        _ => server_certificate(endpoint.server_certificate.as_ref()).is_some(),
    }
}

fn describe(endpoint: &EndpointDescription) -> String {
    let policy = SecurityPolicy::from_uri(endpoint.security_policy_uri.as_ref());
    match endpoint.security_mode {
        MessageSecurityMode::None => "`none`".to_owned(),
        _ if policy == SecurityPolicy::Basic256 => "the deprecated policy Basic256".to_owned(),
        MessageSecurityMode::Sign if POLICIES.contains(&policy) => "`sign`".to_owned(),
        MessageSecurityMode::SignAndEncrypt if POLICIES.contains(&policy) => "`encrypt`".to_owned(),
        _ => {
            let name = endpoint.security_policy_uri.as_ref().rsplit('#').next().unwrap_or_default();
            format!("the unsupported policy {}", name.escape_debug())
        }
    }
}
