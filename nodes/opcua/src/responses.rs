//! Decodes the responses of a server.
//!
//! Those with values or names go through the [`Decoder`], so that one odd text cannot spoil them. async-opcua decodes
//! the others.

use std::io::{self, Read};

use opcua_core::{Message, ResponseMessage};
use opcua_types::{
    ApplicationDescription, BrowseNextResponse, BrowseResponse, BrowseResult, ByteString, Context,
    CreateSessionResponse, DiagnosticInfo, EndpointDescription, GetEndpointsResponse, MessageSecurityMode,
    NodeClass, NotificationMessage, ObjectId, PublishResponse, ReadResponse, ReferenceDescription,
    ResponseHeader, ServiceFault, SignatureData, UserTokenPolicy, UserTokenType,
};

use crate::{
    chain::server_certificate,
    wire::{Decoded, Decoder, Sample},
};

const MAX_STACK_BYTES: usize = 512 << 10;
/// The end of a header without diagnostics, strings and an additional header.
const EMPTY_HEADER_END: [u8; 8] = [0; 8];
const MISPLACED_END: &str = "it has bytes after its last value";

pub(crate) fn decode_response(body: &[u8], context: &Context<'_>) -> Decoded<ResponseMessage> {
    let mut body = Decoder::new(body);
    let kind = body.node_id()?.as_object_id().map_err(|_| "it is of an unknown kind")?;
    let header_start: [u8; 16] = Decoder::new(body.rest).fixed()?;
    let response_header = header(&mut body)?;
    if response_header.service_result.is_bad() {
        return Ok(ServiceFault { response_header }.into());
    }

    Ok(match kind {
        ObjectId::ReadResponse_Encoding_DefaultBinary => read_response(response_header, &mut body)?.into(),
        ObjectId::PublishResponse_Encoding_DefaultBinary => {
            publish_response(response_header, &mut body)?.into()
        }
        ObjectId::BrowseResponse_Encoding_DefaultBinary => {
            BrowseResponse { response_header, results: Some(body.list(page)?), diagnostic_infos: None }.into()
        }
        ObjectId::BrowseNextResponse_Encoding_DefaultBinary => {
            BrowseNextResponse { response_header, results: Some(body.list(page)?), diagnostic_infos: None }
                .into()
        }
        ObjectId::GetEndpointsResponse_Encoding_DefaultBinary => {
            GetEndpointsResponse { response_header, endpoints: Some(body.list(endpoint)?) }.into()
        }
        ObjectId::CreateSessionResponse_Encoding_DefaultBinary => {
            created_session(response_header, &mut body)?.into()
        }
        _ => {
            let bytes = header_start.as_slice().chain(EMPTY_HEADER_END.as_slice()).chain(body.rest);
            let mut reader = ShallowReader { bytes, stack_start: stack_position() };
            ResponseMessage::decode_by_object_id(&mut reader, kind, context)
                .map_err(|_| "it does not follow the binary encoding")?
        }
    })
}

fn header(body: &mut Decoder<'_>) -> Decoded<ResponseHeader> {
    let header = ResponseHeader {
        timestamp: body.time()?,
        request_handle: body.u32()?,
        service_result: body.status()?,
        ..ResponseHeader::default()
    };
    body.skip_diagnostics()?;
    body.list(|strings| strings.bytes().map(drop))?;
    body.extension_object()?;
    Ok(header)
}

/// The flaw of each value takes the place of its diagnostics, where [`samples`] finds it.
fn read_response(response_header: ResponseHeader, body: &mut Decoder<'_>) -> Decoded<ReadResponse> {
    let samples = body.list(Decoder::sample)?;
    check_end(body, samples.len())?;

    let mut results = Vec::with_capacity(samples.len());
    let mut flaws = Vec::with_capacity(samples.len());
    for Sample { data, flaw } in samples {
        results.push(data);
        flaws.push(DiagnosticInfo { additional_info: flaw.map(Into::into), ..DiagnosticInfo::default() });
    }
    Ok(ReadResponse { response_header, results: Some(results), diagnostic_infos: Some(flaws) })
}

pub(crate) fn samples(response: ReadResponse) -> Vec<Sample> {
    let flaws = response.diagnostic_infos.into_iter().flatten();
    let pairs = response.results.into_iter().flatten().zip(flaws);
    pairs
        .map(|(data, info)| Sample { data, flaw: info.additional_info.map(|text| text.as_ref().into()) })
        .collect()
}

/// Returns the client handle and the sample of each change in the body of a `DataChangeNotification`.
pub(crate) fn changes(body: &[u8]) -> Decoded<Vec<(u32, Sample)>> {
    let mut body = Decoder::new(body);
    let changes = body.list(|change| Ok((change.u32()?, change.sample()?)))?;
    check_end(&mut body, changes.len())?;
    Ok(changes)
}

/// A value of a wrong length shifts those after it, which may still look valid. Only the end shows that.
fn check_end(body: &mut Decoder<'_>, value_count: usize) -> Decoded<()> {
    body.list(Decoder::skip_diagnostics)?;
    if value_count > 1 && !body.rest.is_empty() { Err(MISPLACED_END) } else { Ok(()) }
}

/// Leaves the notifications undecoded, so that a fault in one concerns only its subscription.
fn publish_response(response_header: ResponseHeader, body: &mut Decoder<'_>) -> Decoded<PublishResponse> {
    Ok(PublishResponse {
        response_header,
        subscription_id: body.u32()?,
        available_sequence_numbers: Some(body.list(Decoder::u32)?),
        more_notifications: body.boolean()?,
        notification_message: NotificationMessage {
            sequence_number: body.u32()?,
            publish_time: body.time()?,
            notification_data: Some(body.list(Decoder::extension_object)?),
        },
        results: None,
        diagnostic_infos: None,
    })
}

fn page(body: &mut Decoder<'_>) -> Decoded<BrowseResult> {
    Ok(BrowseResult {
        status_code: body.status()?,
        continuation_point: body.byte_string()?,
        references: Some(body.list(reference)?),
    })
}

fn reference(body: &mut Decoder<'_>) -> Decoded<ReferenceDescription> {
    Ok(ReferenceDescription {
        reference_type_id: body.node_id()?,
        is_forward: body.boolean()?,
        node_id: body.expanded_node_id()?,
        browse_name: body.qualified_name()?,
        display_name: body.localized_text()?,
        node_class: NodeClass::try_from(body.i32()?).unwrap_or(NodeClass::Unspecified),
        type_definition: body.expanded_node_id()?,
    })
}

fn endpoint(body: &mut Decoder<'_>) -> Decoded<EndpointDescription> {
    Ok(EndpointDescription {
        endpoint_url: body.text()?,
        server: application(body)?,
        server_certificate: body.byte_string()?,
        security_mode: MessageSecurityMode::try_from(body.i32()?).unwrap_or(MessageSecurityMode::Invalid),
        security_policy_uri: body.text()?,
        user_identity_tokens: Some(body.list(login)?.into_iter().flatten().collect()),
        transport_profile_uri: body.text()?,
        security_level: body.u8()?,
    })
}

fn application(body: &mut Decoder<'_>) -> Decoded<ApplicationDescription> {
    Ok(ApplicationDescription {
        application_uri: body.text()?,
        product_uri: body.text()?,
        application_name: body.localized_text()?,
        application_type: body.i32()?.try_into().unwrap_or_default(),
        gateway_server_uri: body.text()?,
        discovery_profile_uri: body.text()?,
        discovery_urls: Some(body.list(Decoder::text)?),
    })
}

/// Returns `None` for an unknown kind of login.
fn login(body: &mut Decoder<'_>) -> Decoded<Option<UserTokenPolicy>> {
    let policy_id = body.text()?;
    let token_type = UserTokenType::try_from(body.i32()?);
    let issued_token_type = body.text()?;
    let issuer_endpoint_url = body.text()?;
    let security_policy_uri = body.text()?;
    let Ok(token_type) = token_type else { return Ok(None) };
    Ok(Some(UserTokenPolicy {
        policy_id,
        token_type,
        issued_token_type,
        issuer_endpoint_url,
        security_policy_uri,
    }))
}

/// async-opcua fails on a chain, and on a certificate that it cannot parse, even if the session needs none. It gets the
/// server's own certificate or none. On a secure channel, it then compares that with the trusted one.
fn created_session(
    response_header: ResponseHeader,
    body: &mut Decoder<'_>,
) -> Decoded<CreateSessionResponse> {
    Ok(CreateSessionResponse {
        response_header,
        session_id: body.node_id()?,
        authentication_token: body.node_id()?,
        revised_session_timeout: f64::from_le_bytes(body.fixed()?),
        server_nonce: body.byte_string()?,
        server_certificate: match server_certificate(body.bytes()?.unwrap_or_default()) {
            Some(certificate) => certificate.as_byte_string(),
            None => ByteString::null(),
        },
        server_endpoints: Some(body.list(endpoint)?),
        server_software_certificates: {
            body.list(|signed| signed.bytes().and_then(|_| signed.bytes()).map(drop))?;
            None
        },
        server_signature: SignatureData { algorithm: body.text()?, signature: body.byte_string()? },
        max_request_message_size: body.u32()?,
    })
}

/// Fails when its caller has used too much of the stack, which async-opcua would overflow on deeply nested
/// diagnostics. Each of their levels reads at least a byte.
struct ShallowReader<R> {
    bytes: R,
    stack_start: usize,
}

impl<R: Read> Read for ShallowReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if stack_position().abs_diff(self.stack_start) > MAX_STACK_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.bytes.read(buffer)
    }
}

fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}
