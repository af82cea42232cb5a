//! Generates the random requests of clients.

use kailash_cluster::{
    coordination::{
        Consistency, Coordinator,
        state::{Command, Encoded, Expect, Fence, NewEvent},
    },
    testing::linearizability::MapRequest,
};
use kailash_core::{Result, Text, Value};

use super::{ClientPool, HostResponse, PendingRequest, RequestKind, SimClient};
use crate::{
    oracle::{leases::GUARDED_PREFIX, resource::ResourceAccess, writes::WriteId},
    scenario::Mutant,
    world::World,
};

impl ClientPool {
    /// Sends a random request to a random host, if one is running.
    pub(super) fn send_request(
        &mut self,
        client: &mut SimClient,
        world: &mut World,
    ) -> Option<PendingRequest> {
        let up: Vec<usize> = world.serving_hosts();
        let host = world.rng.choose(&up)?;
        match world.rng.below(100) {
            0..30 => self.read(client, host, world),
            30..50 => {
                let key = register(world);
                self.put(client, host, world, key, Expect::Any)
            }
            50..62 => {
                let key = register(world);
                let expect = Expect::Version(client.last_version);
                self.put(client, host, world, key, expect)
            }
            62..66 => {
                let key = register(world);
                let expect = world.rng.choose(&[Expect::Any, Expect::Present]).unwrap_or_default();
                let request = MapRequest::Delete { expect };
                let command = Command::Delete { key: key.clone(), expect, fence: None };
                self.send_write(client, host, world, (key, request, command, None))
            }
            66..68 => {
                let key = register(world);
                self.append(client, host, world, key)
            }
            68..84 => {
                let key = list(world);
                self.append(client, host, world, key)
            }
            84..94 => Self::lease(client, host, world),
            _ => Self::order(client, host, world),
        }
    }

    fn read(&mut self, client: &SimClient, host: usize, world: &mut World) -> Option<PendingRequest> {
        let key = if world.rng.chance(75) { register(world) } else { list(world) };
        let stale = world.scenario.mutant == Some(Mutant::ReadsAreStale);
        let consistency = if stale { Consistency::StaleOk } else { Consistency::Linearizable };
        let task = world.hosts[host].spawn({
            let key = key.clone();
            move |coordinator| async move {
                let read = coordinator.get(&key, consistency).await?;
                Ok(HostResponse::Entry(read.value))
            }
        })?;
        let called = self.stamp();
        let history_index = self.history.call(client.number, key.clone(), MapRequest::Get, called);
        Some(PendingRequest {
            task,
            kind: RequestKind::Map { history_index, key, write_id: None },
            host,
            sent_at: world.now,
        })
    }

    fn put(
        &mut self,
        client: &SimClient,
        host: usize,
        world: &mut World,
        key: Text,
        expect: Expect,
    ) -> Option<PendingRequest> {
        let (write_id, value) = self.next_write();
        let request = MapRequest::Put { value: value.clone(), expect };
        let put = Command::Put { key: key.clone(), value: encoded(&value), expect, ttl: None, fence: None };
        self.send_write(client, host, world, (key, request, put, Some(write_id)))
    }

    fn append(
        &mut self,
        client: &SimClient,
        host: usize,
        world: &mut World,
        key: Text,
    ) -> Option<PendingRequest> {
        let (write_id, value) = self.next_write();
        let request = MapRequest::Append { value: value.clone() };
        let append = Command::Append { key: key.clone(), value: encoded(&value), fence: None };
        self.send_write(client, host, world, (key, request, append, Some(write_id)))
    }

    fn send_write(
        &mut self,
        client: &SimClient,
        host: usize,
        world: &mut World,
        (key, request, command, write_id): (Text, MapRequest, Command, Option<WriteId>),
    ) -> Option<PendingRequest> {
        let task = world.hosts[host].spawn(move |coordinator| propose(coordinator, command))?;
        if let Some(write_id) = write_id {
            world.writes.record_attempt(&key, write_id);
        }
        let called = self.stamp();
        let history_index = self.history.call(client.number, key.clone(), request, called);
        Some(PendingRequest {
            task,
            kind: RequestKind::Map { history_index, key, write_id },
            host,
            sent_at: world.now,
        })
    }

    /// Returns a value that no earlier write has used.
    fn next_write(&mut self) -> (WriteId, Value) {
        self.last_write_id += 1;
        (WriteId(self.last_write_id), Value::from(self.last_write_id))
    }

    /// Acquires a lease, or uses, renews or releases the one that the client holds.
    fn lease(client: &mut SimClient, host: usize, world: &mut World) -> Option<PendingRequest> {
        let Some((lease, token)) = client.held_lease.clone() else {
            let lease = Text::from(format!("l{}", world.rng.below(world.scenario.leases)));
            let holder = Text::from(format!("c{}", client.number));
            let command =
                Command::Acquire { lease: lease.clone(), holder: holder.clone(), ttl: world.scenario.ttl };
            return send(host, world, command, RequestKind::Acquire { lease, holder });
        };
        match world.rng.below(10) {
            0..4 => {
                // The client may pause between checking its lease and using it.
                let at = world.now + if world.rng.chance(50) { 0 } else { world.rng.below(4_000) };
                let holder = Text::from(format!("c{}", client.number));
                world.resource.send(ResourceAccess { at, lease, token, holder });
                None
            }
            4..7 => {
                let fence = Some(Fence { lease: lease.clone(), token });
                let key = format!("{GUARDED_PREFIX}{lease}").into();
                let value = encoded(&Value::from(token.0));
                let put = Command::Put { key, value, expect: Expect::Any, ttl: None, fence };
                send(host, world, put, RequestKind::Guarded)
            }
            7 | 8 => {
                let command = Command::Renew { grants: vec![(lease, token)], ttl: world.scenario.ttl };
                send(host, world, command, RequestKind::Renew { token })
            }
            _ => {
                client.held_lease = None;
                // Half of the clients let the lease expire instead.
                let release = Command::Release { lease, token };
                if world.rng.chance(50) { send(host, world, release, RequestKind::Release) } else { None }
            }
        }
    }

    fn order(client: &mut SimClient, host: usize, world: &mut World) -> Option<PendingRequest> {
        client.events += u64::from(client.events == 0 || world.rng.chance(70));
        let group = Text::from(format!("g{}", world.rng.below(2)));
        let id = Text::from(format!("{}-{}", client.number, client.events));
        let data = encoded(&Value::from(client.events));
        let event = NewEvent { id: Some(id.clone()), after: Vec::new(), data };
        let command = Command::Order { group: group.clone(), events: vec![event] };
        send(host, world, command, RequestKind::Order { group, id })
    }
}

fn send(host: usize, world: &World, command: Command, kind: RequestKind) -> Option<PendingRequest> {
    let task = world.hosts[host].spawn(move |coordinator| propose(coordinator, command))?;
    Some(PendingRequest { task, kind, host, sent_at: world.now })
}

/// Proposes `command` and wraps the result.
async fn propose(coordinator: Coordinator, command: Command) -> Result<HostResponse> {
    coordinator.propose(command).await.map(HostResponse::Applied)
}

fn register(world: &mut World) -> Text {
    format!("r{}", world.rng.below(world.scenario.registers)).into()
}

fn list(world: &mut World) -> Text {
    format!("list{}", world.rng.below(world.scenario.lists)).into()
}

pub(crate) fn encoded(value: &Value) -> Encoded {
    Encoded::of(value).expect("the value is flat")
}
