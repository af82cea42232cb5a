//! Executes the operations of `EdgeMigration` on the orchestrator of the host.

use kailash_core::{Error, ErrorKind, Result, Retry, Text, Value, node::Context};
use kailash_edge::orchestration::{
    Migration, MigrationCommand, MigrationControl, MigrationPhase, MigrationRequest, MigrationStrategy,
    Orchestration, Orchestrator, Workload,
};

use super::{metrics::metrics, reports::MigrationReport};
use crate::edge::{
    operation_inputs::{InputErrorCodes, OperationInputs},
    operation_set::OperationSet,
    outputs::{OperationOutputs, coded_failure, success, with_refusal},
};

pub(super) const OPERATIONS: OperationSet = OperationSet {
    names: "plan_migration execute_migration get_progress pause_migration resume_migration rollback_migration \
            get_active_migrations get_history get_metrics start_migrator stop_migrator",
    service: "orchestration",
    codes: &InputErrorCodes::new("migration.operation", "migration.input"),
};

/// An operation with its validated inputs.
enum MigrationOperation<'a> {
    Plan(Box<MigrationRequest>),
    Execute { id: &'a str },
    Progress { id: &'a str },
    Pause { id: &'a str },
    Resume { id: &'a str },
    Rollback { id: &'a str },
    List { has_ended: bool },
    Metrics,
    SetMigrator { is_active: bool },
}

impl<'a> MigrationOperation<'a> {
    fn parse(inputs: &'a OperationInputs) -> Result<Self> {
        let id = || inputs.required_text("migration_id", "use the `migration_id` of the plan");
        Ok(match inputs.operation.as_str() {
            "plan_migration" => Self::Plan(Box::new(request(inputs)?)),
            "execute_migration" => Self::Execute { id: id()? },
            "get_progress" => Self::Progress { id: id()? },
            "pause_migration" => Self::Pause { id: id()? },
            "resume_migration" => Self::Resume { id: id()? },
            "rollback_migration" => Self::Rollback { id: id()? },
            "get_active_migrations" => Self::List { has_ended: false },
            "get_history" => Self::List { has_ended: true },
            "get_metrics" => Self::Metrics,
            other => Self::SetMigrator { is_active: other == "start_migrator" },
        })
    }
}

/// Executes the operation that the inputs select. What the cluster refuses is reported in the outputs.
///
/// # Errors
/// Fails on permanent errors, such as invalid inputs.
pub(super) async fn run(
    orchestration: Orchestration,
    inputs: OperationInputs,
    cx: Context,
) -> Result<OperationOutputs> {
    let operation = MigrationOperation::parse(&inputs)?;
    let result = match orchestration.orchestrator() {
        Ok(orchestrator) => {
            Migrator { orchestrator: &*orchestrator, inputs: &inputs, cx: &cx }.run(operation).await
        }
        Err(error) => Err(error),
    };
    let mut outputs = with_refusal(result)?;
    if inputs.form.is_sdk() {
        outputs.retain(|(name, _)| *name != "migration_id");
    }
    Ok(outputs)
}

fn request(inputs: &OperationInputs) -> Result<MigrationRequest> {
    if inputs.get("workloads").is_none() {
        return Err(inputs.missing_input("workloads", "list names such as FLOW/NODE or data:NAME"));
    }
    let workloads: Result<Vec<Workload>> = inputs.names("workloads")?.into_iter().map(str::parse).collect();
    let workloads = workloads.map_err(|error| error.at("workloads"))?;
    let host = |name| Text::from(inputs.text(name).unwrap_or_default());
    let mut request = MigrationRequest::new(host("source_edge"), host("target_edge"), workloads);
    request.strategy = strategy(inputs)?;
    request.constraints = inputs.get("constraints").and_then(Value::as_map).cloned().unwrap_or_default();
    if let Some(priority) = inputs.get("priority") {
        request.priority =
            priority.as_u64().and_then(|priority| priority.try_into().ok()).ok_or_else(|| {
                Error::invalid(
                    "migration.request",
                    format!("the priority must be from 1 to 10, not {priority:?}"),
                )
            })?;
    }
    let transfer = &mut request.transfer;
    transfer.bandwidth_limit_mbps = inputs.finite_number("bandwidth_limit_mbps")?;
    transfer.enable_compression = inputs.is_enabled("enable_compression");
    transfer.sync_batch_size = inputs.integer("sync_batch_size")?;
    transfer.checkpoint_interval = inputs.integer("checkpoint_interval")?;
    request.validate()?;
    Ok(request)
}

fn strategy(inputs: &OperationInputs) -> Result<MigrationStrategy> {
    let Some(name) = inputs.text("strategy") else { return Ok(MigrationStrategy::default()) };
    MigrationStrategy::ALL.into_iter().find(|strategy| strategy.as_str() == name).ok_or_else(|| {
        let names = MigrationStrategy::ALL.map(MigrationStrategy::as_str).join(" ");
        Error::invalid("migration.input", format!("unknown strategy `{name}`"))
            .at("strategy")
            .with_hint(format!("one of: {names}"))
    })
}

/// The orchestrator, with the inputs and the context of one execution of the node.
struct Migrator<'a> {
    orchestrator: &'a dyn Orchestrator,
    inputs: &'a OperationInputs,
    cx: &'a Context,
}

impl Migrator<'_> {
    async fn run(&self, operation: MigrationOperation<'_>) -> Result<OperationOutputs> {
        match operation {
            MigrationOperation::Plan(request) => {
                let migration = self.orchestrator.plan(*request).await?;
                let mut outputs = outputs_of(&migration, "plan", self.report(&migration).plan());
                outputs.push(("estimated_duration", migration.estimated_duration_s.into()));
                Ok(outputs)
            }
            MigrationOperation::Execute { id } => self.execute(id).await,
            MigrationOperation::Progress { id } => {
                let progress = self.orchestrator.progress(id).await?;
                let report = self
                    .report(&progress.migration)
                    .progress(progress.percent(), progress.waits_for.as_ref());
                Ok(outputs_of(&progress.migration, "progress", report))
            }
            MigrationOperation::Pause { id } => {
                let migration = self.orchestrator.command(id, MigrationCommand::Pause).await?;
                Ok(outputs_of(&migration, "result", self.report(&migration).pause_result()))
            }
            MigrationOperation::Resume { id } => {
                let migration = self.orchestrator.command(id, MigrationCommand::Resume).await?;
                Ok(outputs_of(&migration, "result", self.report(&migration).resume_result()))
            }
            MigrationOperation::Rollback { id } => self.roll_back(id).await,
            MigrationOperation::List { has_ended } => self.list(has_ended).await,
            MigrationOperation::Metrics => {
                let view = self.orchestrator.view(false).await?;
                Ok(success([("metrics", metrics(&view, self.inputs.form))]))
            }
            MigrationOperation::SetMigrator { is_active } => {
                self.orchestrator.set_migrator(is_active).await?;
                Ok(success([("migrator_active", is_active.into())]))
            }
        }
    }

    async fn execute(&self, id: &str) -> Result<OperationOutputs> {
        self.check_bandwidth_limit(id).await?;
        let migration = self.apply(id, MigrationCommand::Execute).await?;
        let mut outputs = outputs_of(&migration, "result", self.report(&migration).execute_result());
        if self.inputs.is_enabled("wait") && migration.phase != MigrationPhase::Completed {
            outputs.extend(coded_failure(&why_unfinished(&migration)));
        }
        Ok(outputs)
    }

    async fn roll_back(&self, id: &str) -> Result<OperationOutputs> {
        let checkpoint = self.inputs.text("checkpoint_id");
        let migration =
            self.apply(id, MigrationCommand::Rollback { checkpoint: checkpoint.map(Text::from) }).await?;
        let mut outputs =
            outputs_of(&migration, "result", self.report(&migration).rollback_result(checkpoint));
        if self.inputs.is_enabled("wait") && !migration.is_rolled_back {
            outputs.extend(coded_failure(&why_unfinished(&migration)));
        }
        Ok(outputs)
    }

    /// Applies a command, and waits for its effect unless `wait` is false. Cancelling the run only drops the wait.
    async fn apply(&self, id: &str, command: MigrationCommand) -> Result<Migration> {
        let migration = self.orchestrator.command(id, command).await?;
        if self.inputs.is_enabled("wait") { self.orchestrator.wait(id).await } else { Ok(migration) }
    }

    /// Rejects a limit that the plan does not have. Ignoring it would saturate a link that the user wants to protect.
    async fn check_bandwidth_limit(&self, id: &str) -> Result<()> {
        let Some(limit) = self.inputs.finite_number("bandwidth_limit_mbps")? else { return Ok(()) };
        if self.orchestrator.progress(id).await?.migration.request.transfer.bandwidth_limit_mbps
            == Some(limit)
        {
            return Ok(());
        }
        let message = format!("migration {id} was not planned with a limit of {limit} Mbit/s");
        Err(Error::invalid("migration.input", message)
            .at("bandwidth_limit_mbps")
            .with_hint("set the limit in the node that runs plan_migration"))
    }

    async fn list(&self, has_ended: bool) -> Result<OperationOutputs> {
        let view = self.orchestrator.view(false).await?;
        // The SDK's history has no key that could mark a migration as failed.
        let is_listed = |migration: &&Migration| {
            migration.has_ended() == has_ended
                && !(self.inputs.form.is_sdk() && migration.phase == MigrationPhase::Failed)
        };
        let mut listed: Vec<_> =
            view.migrations.values().map(|stored| &*stored.value).filter(is_listed).collect();
        listed.sort_by_key(|migration| migration.created_at);
        let migrations = listed.iter().map(|migration| self.report(migration).list_entry()).collect();
        Ok(success([("migrations", migrations), ("count", listed.len().into())]))
    }

    fn report<'m>(&self, migration: &'m Migration) -> MigrationReport<'m> {
        MigrationReport { migration, form: self.inputs.form, now: self.cx.clock().now() }
    }
}

fn outputs_of(migration: &Migration, output: &'static str, report: Value) -> OperationOutputs {
    success([("migration_id", migration.id.clone().into()), (output, report)])
}

/// Returns why a migration has not reached the end that the node has waited for.
fn why_unfinished(migration: &Migration) -> Error {
    if let Some(failure) = migration.failure.clone().filter(|_| migration.has_ended()) {
        return failure.into();
    }
    let (reason, way_out) = match migration.control {
        MigrationControl::Pause => ("it is paused", "resume_migration"),
        _ => ("the migrator is stopped", "start_migrator"),
    };
    let phase = migration.phase.as_str();
    Error::new(
        ErrorKind::Conflict,
        "migration.held",
        format!("migration {} waits in `{phase}`: {reason}", migration.id),
    )
    .with_retry(Retry::Never)
    .with_hint(format!("run {way_out}, and repeat this operation to wait for the end"))
}
