//! The body of a node that writes values to the points of a machine.

use std::sync::Arc;

use kailash_core::{
    Map, Result, nearest,
    node::{Body, Context, Inputs, Outputs},
};

use crate::{
    machine::{Machine, MachineClient, Point, ReadFailure},
    machine_write::{WriteDeadline, WritePolicy, named_values},
};

pub(crate) struct PointWriter<M> {
    pub(crate) machine: M,
    pub(crate) policy: WritePolicy,
    /// Whether a flow checks the machine by reading its first point, and not only by connecting.
    pub(crate) checks_by_reading: bool,
}

impl<M: Machine> PointWriter<M> {
    /// Returns a body that takes the map at the input `values`, and returns the number of confirmed values.
    pub(crate) fn into_body(self, values: usize) -> Body {
        let writer = Arc::new(self);
        let checked = Arc::clone(&writer);
        let body = checked.policy.body(move |mut inputs: Inputs, cx: Context| {
            let writer = Arc::clone(&writer);
            async move { Ok(Outputs::one(writer.write(inputs.map(values)?, &cx).await?).into()) }
        });
        body.with_peer_check(move |cx| {
            let writer = Arc::clone(&checked);
            async move { writer.check(&cx).await }
        })
    }

    async fn check(&self, cx: &Context) -> Result<()> {
        let (mut client, points) = self.machine.open(cx).await?;
        let result = if self.checks_by_reading {
            match client.read(&points[..1]).await {
                Err(ReadFailure::Unreachable(cause) | ReadFailure::Unanswered(cause)) => Err(cause),
                // A machine that refuses the read has answered too.
                _ => Ok(()),
            }
        } else {
            client.check_connection().await
        };
        client.keep_open(cx);
        result
    }

    async fn write(&self, values: Map, cx: &Context) -> Result<usize> {
        let deadline = self.policy.deadline(cx);
        let (client, points) = self.machine.open(cx).await?;
        let values = named_values(values, points.iter().any(|point| point.name() == "value"));
        let result = self.write_all(&client, &points, &values, deadline).await;
        client.keep_open(cx);
        result.map(|()| values.len())
    }

    async fn write_all(
        &self,
        client: &M::Client,
        points: &[M::Point],
        values: &Map,
        mut deadline: WriteDeadline,
    ) -> Result<()> {
        // No value is written unless all are valid.
        let mut writes = Vec::with_capacity(values.len());
        for (name, value) in values {
            let point = find(points, name)?;
            writes.push((point, client.prepare(point, value).await?));
        }

        for (done, (point, write)) in writes.into_iter().enumerate() {
            if let Err(failure) = client.write(point, write, deadline).await {
                return Err(self.policy.interrupted(values, done, failure.cause, failure.is_in_doubt));
            }
            // An item that has begun is completed, because a part of it may be worse than a late whole.
            deadline = WriteDeadline::NONE;
        }
        Ok(())
    }
}

fn find<'p, P: Point>(points: &'p [P], name: &str) -> Result<&'p P> {
    if let Some(point) = points.iter().find(|point| point.name() == name) {
        return Ok(point);
    }

    let hint = match nearest(name, points.iter().map(|point| point.name().as_str())) {
        Some(similar) => format!("did you mean `{similar}`?"),
        None => format!("list it in `{}s`", P::NOUN),
    };
    Err(P::unwritable(name, &format!("no {} has that name", P::NOUN)).with_hint(hint))
}
