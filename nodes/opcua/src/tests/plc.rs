//! A server without security that sends the bytes that a test gives it, valid or not.

use std::{
    collections::{BTreeMap, HashMap},
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard,
        mpsc::{Receiver, RecvTimeoutError, channel},
    },
    thread,
    time::Duration,
};

use kailash_core::{Map, Services, Value, locks::MutexExt, testing::NodeTest, value};
use opcua_core::{Message, RequestMessage};
use opcua_crypto::SecurityPolicy;
use opcua_types::{self as ua, BinaryDecodable, BinaryEncodable, NodeId, ObjectId, StatusCode, Variant};

use super::{services, try_node_with};
use crate::wire::{Decoder, PLAIN_CONTEXT};

const PUBLISHING_INTERVAL: Duration = Duration::from_millis(5);

pub(super) fn encoded(value: &impl BinaryEncodable) -> Vec<u8> {
    value.encode_to_vec(&PLAIN_CONTEXT.context())
}

pub(super) fn variant(value: impl Into<Variant>) -> Vec<u8> {
    encoded(&value.into())
}

fn counted(elements: &[Vec<u8>]) -> Vec<u8> {
    [encoded(&(elements.len() as u32)), elements.concat()].concat()
}

/// What happens instead of a response.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    Status(StatusCode),
    Close,
    Silence,
}

type ReadCheck = Box<dyn Fn(&[String]) -> Option<Fault> + Send>;

#[derive(Default)]
pub(super) struct PlcState {
    /// Encoded variants, by the name of their variable in the namespace 1.
    pub(super) values: BTreeMap<String, Vec<u8>>,
    pub(super) data_types: HashMap<String, NodeId>,
    pub(super) supertypes: HashMap<NodeId, NodeId>,
    pub(super) certificate: Vec<u8>,
    /// Gets the names of each read of variables.
    pub(super) check_read: Option<ReadCheck>,
    pub(super) browse_fault: Option<Fault>,
    /// The encoded list of namespaces, in place of the usual one.
    pub(super) namespaces: Option<Vec<u8>>,
    pub(super) max_items: Option<usize>,
    pub(super) max_subscriptions: Option<usize>,
    pub(super) write_status: StatusCode,
    pub(super) writes: Vec<Variant>,
    pub(super) failed_reads: usize,
    pub(super) sessions: usize,
    pub(super) closed_sessions: usize,
    pub(super) subscriptions: BTreeMap<u32, PlcSubscription>,
    last_subscription: u32,
    last_published: u32,
}

#[derive(Default)]
pub(super) struct PlcSubscription {
    /// The name and the last reported value, by client handle.
    items: BTreeMap<u32, (String, Vec<u8>)>,
    pub(super) is_paused: bool,
}

pub(super) struct Plc {
    address: String,
    state: Arc<Mutex<PlcState>>,
    services: Services,
}

impl Plc {
    pub(super) fn start<N: ToString>(values: impl IntoIterator<Item = (N, Vec<u8>)>) -> Self {
        let values = values.into_iter().map(|(name, value)| (name.to_string(), value)).collect();
        let state = Arc::new(Mutex::new(PlcState { values, ..PlcState::default() }));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let plc = Self { address: listener.local_addr().unwrap().to_string(), state, services: services() };

        let state = Arc::clone(&plc.state);
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                thread::spawn(move || serve(connection, &state));
            }
        });
        plc
    }

    pub(super) fn state(&self) -> MutexGuard<'_, PlcState> {
        self.state.locked()
    }

    pub(super) fn set(&self, name: &str, value: Vec<u8>) {
        self.state().values.insert(name.to_owned(), value);
    }

    /// Returns a node for all variables. The nodes of one server share their services.
    pub(super) fn node(&self, type_name: &str, options: Value) -> NodeTest {
        let mut config = value!({"address": (self.address.as_str()), "security": "none"}).into_map().unwrap();
        if type_name != "OPCUABrowse" {
            let names = self.state().values.keys().cloned().collect::<Vec<_>>();
            let ids = names.iter().map(|name| (name.as_str().into(), format!("ns=1;s={name}").into()));
            config.insert("variables", ids.collect::<Map>());
        }
        config.extend(options.into_map().unwrap());
        try_node_with(&self.services, type_name, config.into()).unwrap()
    }
}

/// Returns the frames of `connection`.
fn frames(mut connection: TcpStream) -> Receiver<Vec<u8>> {
    let (sender, frames) = channel();
    thread::spawn(move || {
        loop {
            let mut frame = vec![0; 8];
            connection.read_exact(&mut frame).ok()?;
            frame.resize(Decoder::new(&frame[4..]).u32().unwrap() as usize, 0);
            connection.read_exact(&mut frame[8..]).ok()?;
            if sender.send(frame).is_err() {
                return Some(());
            }
        }
    });
    frames
}

fn serve(mut connection: TcpStream, state: &Mutex<PlcState>) -> Option<()> {
    connection.set_nodelay(true).unwrap();
    let frames = frames(connection.try_clone().unwrap());
    frames.recv().ok()?;
    let sizes = [28_u32, 0, 65_535, 65_535, 0, 0].map(u32::to_le_bytes).concat();
    connection.write_all(&[b"ACKF", &sizes[..]].concat()).ok()?;

    let mut sequence = 0_u32;
    let mut publish = None;
    loop {
        let frame = match frames.recv_timeout(PUBLISHING_INTERVAL) {
            Ok(frame) if frame.starts_with(b"CLO") => {
                return connection.shutdown(std::net::Shutdown::Both).ok();
            }
            Ok(frame) => Some(frame),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return None,
        };
        let (header, request_id, request) = match frame.map(|frame| parse(&frame)) {
            Some(parsed @ (_, _, RequestMessage::Publish(_))) => {
                publish = Some(parsed);
                continue;
            }
            Some(parsed) => parsed,
            None if publish.is_some() => publish.take()?,
            None => continue,
        };

        let answer = state.locked().answer(&request);
        let (kind, status, body) = match answer {
            // The id of a response is three more than that of its request.
            Ok(body) => (NodeId::new(0, request.type_id().as_u32()? + 3), StatusCode::Good, body),
            Err(Fault::Status(status)) => {
                (ObjectId::ServiceFault_Encoding_DefaultBinary.into(), status, Vec::new())
            }
            Err(Fault::Close) => return connection.shutdown(std::net::Shutdown::Both).ok(),
            Err(Fault::Silence) => continue,
        };
        sequence += 1;
        let response_header = ua::ResponseHeader { service_result: status, ..Default::default() };
        let mut frame = [
            header,
            encoded(&sequence),
            encoded(&request_id),
            encoded(&kind),
            encoded(&response_header),
            body,
        ]
        .concat();
        let size = encoded(&(frame.len() as u32));
        frame[4..8].copy_from_slice(&size);
        frame[8..12].copy_from_slice(&encoded(&1_u32));
        connection.write_all(&frame).ok()?;
    }
}

/// Returns the headers of a frame, which also fit its response, the id of its request, and the request.
fn parse(frame: &[u8]) -> (Vec<u8>, u32, RequestMessage) {
    let mut content = Decoder::new(&frame[12..]);
    if frame.starts_with(b"OPN") {
        for _ in 0..3 {
            content.bytes().unwrap();
        }
    } else {
        content.u32().unwrap();
    }
    let header = frame[..frame.len() - content.rest.len()].to_vec();

    content.u32().unwrap();
    let request_id = content.u32().unwrap();
    let context = PLAIN_CONTEXT.context();
    let kind = NodeId::decode(&mut content.rest, &context).unwrap().as_object_id().unwrap();
    (header, request_id, RequestMessage::decode_by_object_id(&mut content.rest, kind, &context).unwrap())
}

/// Returns a response of async-opcua without its header.
fn body(response: &impl BinaryEncodable) -> Vec<u8> {
    encoded(response)[encoded(&ua::ResponseHeader::default()).len()..].to_vec()
}

/// Returns the results of a response, which has no diagnostics.
fn results(elements: &[Vec<u8>]) -> Vec<u8> {
    [counted(elements), counted(&[])].concat()
}

fn name_of(id: &NodeId) -> Option<String> {
    id.to_string().strip_prefix("ns=1;s=").map(String::from)
}

impl PlcState {
    fn answer(&mut self, request: &RequestMessage) -> Result<Vec<u8>, Fault> {
        Ok(match request {
            RequestMessage::OpenSecureChannel(_) => {
                let security_token = ua::ChannelSecurityToken {
                    channel_id: 1,
                    token_id: 1,
                    revised_lifetime: u32::MAX,
                    ..Default::default()
                };
                body(&ua::OpenSecureChannelResponse { security_token, ..Default::default() })
            }
            RequestMessage::GetEndpoints(_) => counted(&[encoded(&ua::EndpointDescription {
                server_certificate: self.certificate.clone().into(),
                security_mode: ua::MessageSecurityMode::None,
                security_policy_uri: SecurityPolicy::None.to_uri().into(),
                user_identity_tokens: Some(vec![ua::UserTokenPolicy::anonymous()]),
                ..Default::default()
            })]),
            RequestMessage::CreateSession(_) => {
                self.sessions += 1;
                let server_certificate = self.certificate.clone().into();
                body(&ua::CreateSessionResponse { server_certificate, ..Default::default() })
            }
            RequestMessage::ActivateSession(_) => body(&ua::ActivateSessionResponse::default()),
            RequestMessage::CloseSession(_) => {
                self.closed_sessions += 1;
                Vec::new()
            }
            RequestMessage::Read(read) => self.read(read.nodes_to_read.as_ref().unwrap())?,
            RequestMessage::Write(write) => {
                if self.write_status.is_good() {
                    self.writes.extend(
                        write.nodes_to_write.iter().flatten().filter_map(|one| one.value.value.clone()),
                    );
                }
                results(&[encoded(&self.write_status)])
            }
            RequestMessage::Browse(browse) => {
                if let Some(fault) = self.browse_fault {
                    return Err(fault);
                }
                self.browse(&browse.nodes_to_browse.as_ref().unwrap()[0].node_id)
            }
            _ => return self.answer_for_subscription(request),
        })
    }

    fn read(&mut self, attributes: &[ua::ReadValueId]) -> Result<Vec<u8>, Fault> {
        let names: Vec<_> = attributes.iter().filter_map(|attribute| name_of(&attribute.node_id)).collect();
        if let Some(fault) = self.check_read.as_ref().and_then(|check| check(&names)) {
            self.failed_reads += 1;
            return Err(fault);
        }

        let values = attributes.iter().map(|attribute| {
            let value = match (name_of(&attribute.node_id), ua::AttributeId::from_u32(attribute.attribute_id))
            {
                (None, Ok(ua::AttributeId::Value)) if self.namespaces.is_some() => self.namespaces.clone(),
                // The second namespace is not UTF-8.
                (None, Ok(ua::AttributeId::Value)) => {
                    Some(b"\x8c\x02\0\0\0\x01\0\0\0a\x01\0\0\0\xfc".to_vec())
                }
                (Some(name), Ok(ua::AttributeId::Value)) => self.values.get(&name).cloned(),
                (Some(name), Ok(ua::AttributeId::DataType)) => Some(variant(
                    self.data_types.get(&name).cloned().unwrap_or(ua::DataTypeId::BaseDataType.into()),
                )),
                _ => None,
            };
            match value {
                Some(value) => [vec![1], value].concat(),
                None => [vec![2], encoded(&StatusCode::BadAttributeIdInvalid)].concat(),
            }
        });
        Ok(results(&values.collect::<Vec<_>>()))
    }

    fn browse(&self, node: &NodeId) -> Vec<u8> {
        let mut targets: Vec<_> = self.supertypes.get(node).cloned().into_iter().collect();
        if *node == ObjectId::ObjectsFolder {
            targets.extend(self.values.keys().map(|name| NodeId::new(1, name.clone())));
        }
        let references = targets.into_iter().map(|id| ua::ReferenceDescription {
            browse_name: name_of(&id).unwrap_or_default().as_str().into(),
            node_id: id.into(),
            node_class: ua::NodeClass::Variable,
            ..Default::default()
        });
        results(&[encoded(&ua::BrowseResult {
            references: Some(references.collect()),
            ..Default::default()
        })])
    }

    fn answer_for_subscription(&mut self, request: &RequestMessage) -> Result<Vec<u8>, Fault> {
        match request {
            RequestMessage::CreateSubscription(_)
                if self.max_subscriptions == Some(self.subscriptions.len()) =>
            {
                return Err(Fault::Status(StatusCode::BadTooManySubscriptions));
            }
            RequestMessage::CreateSubscription(_) => {
                self.last_subscription += 1;
                let subscription_id = self.last_subscription;
                self.subscriptions.insert(subscription_id, PlcSubscription::default());
                return Ok(body(&ua::CreateSubscriptionResponse { subscription_id, ..Default::default() }));
            }
            RequestMessage::CreateMonitoredItems(create) => return Ok(self.monitor(create)),
            RequestMessage::Publish(_) => return self.publish(),
            RequestMessage::DeleteMonitoredItems(delete) => {
                let items = &mut self.subscriptions.get_mut(&delete.subscription_id).unwrap().items;
                items.retain(|id, _| !delete.monitored_item_ids.as_ref().unwrap().contains(id));
            }
            RequestMessage::DeleteSubscriptions(delete) => {
                self.subscriptions.remove(&delete.subscription_ids.as_ref().unwrap()[0]);
            }
            RequestMessage::SetPublishingMode(mode) => {
                let id = mode.subscription_ids.as_ref().unwrap()[0];
                self.subscriptions.get_mut(&id).unwrap().is_paused = !mode.publishing_enabled;
            }
            _ => return Err(Fault::Status(StatusCode::BadServiceUnsupported)),
        }
        Ok(results(&[encoded(&StatusCode::Good)]))
    }

    fn monitor(&mut self, create: &ua::CreateMonitoredItemsRequest) -> Vec<u8> {
        let items = &mut self.subscriptions.get_mut(&create.subscription_id).unwrap().items;
        let mut created = Vec::new();
        for item in create.items_to_create.iter().flatten() {
            let monitored_item_id = item.requested_parameters.client_handle;
            let mut status_code = StatusCode::BadTooManyMonitoredItems;
            if self.max_items != Some(items.len()) {
                items
                    .insert(monitored_item_id, (name_of(&item.item_to_monitor.node_id).unwrap(), Vec::new()));
                status_code = StatusCode::Good;
            }
            created.push(encoded(&ua::MonitoredItemCreateResult {
                status_code,
                monitored_item_id,
                ..Default::default()
            }));
        }
        results(&created)
    }

    /// Answers for each subscription in turn.
    fn publish(&mut self) -> Result<Vec<u8>, Fault> {
        let mut ids = self.subscriptions.range(self.last_published + 1..).chain(&self.subscriptions);
        self.last_published = *ids.next().ok_or(Fault::Status(StatusCode::BadNoSubscription))?.0;
        let subscription = self.subscriptions.get_mut(&self.last_published).unwrap();

        let mut changes = Vec::new();
        for (handle, (name, reported)) in &mut subscription.items {
            if !subscription.is_paused && *reported != self.values[name] {
                reported.clone_from(&self.values[name]);
                changes.push([encoded(handle), vec![1], reported.clone()].concat());
            }
        }
        let mut notifications = Vec::new();
        if !changes.is_empty() {
            let encoding = ObjectId::DataChangeNotification_Encoding_DefaultBinary.into();
            notifications
                .push(ua::ExtensionObject::new(ua::ByteStringBody::new(results(&changes).into(), encoding)));
        }
        Ok(body(&ua::PublishResponse {
            subscription_id: self.last_published,
            notification_message: ua::NotificationMessage {
                notification_data: Some(notifications),
                ..Default::default()
            },
            ..Default::default()
        }))
    }
}
