//! The conformance suite that every implementation of [`Runtime`] must pass.
//!
//! A check is an async function that takes a runtime factory. It panics with the rule that was broken. Tests expand the
//! suite with [`runtime_conformance!`](crate::runtime_conformance), which turns each check into a separate test:
//!
//! ```
//! mod local {
//!     kailash_runtime::runtime_conformance!(kailash_runtime::LocalRuntime::with_settings);
//! }
//! # fn main() {}
//! ```
#![expect(
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a check panics with the rule that was broken and prints its times"
)]
#![expect(clippy::missing_panics_doc, reason = "a check panics with the rule that was broken")]

mod branches;
mod cancel;
mod caught_failures;
mod concurrency;
mod cycles;
mod cycles_nested;
mod events;
mod failures;
mod foreach;
mod harness;
mod limits;
mod memory;
mod node;
mod panics;
mod parameters;
mod probes;
mod resumed;
mod retries;
mod samples;
mod scopes;
mod size;
mod stream_ends;
mod stream_faults;
mod streams;
mod suspended_runs;
mod suspension;
mod threads;
mod values;
mod warming;

use std::{sync::Arc, time::Duration};

pub use harness::{Harness, TestWorkflow, registry};
use kailash_core::{Services, node::BoxFuture};
pub use node::{FLAVOURS, Flavour, TestNode, one, only};
pub use probes::{Counter, Gate, Gauge};
pub use samples::{assert_unchanged, json_samples, value_samples};
pub use streams::count_to;

#[cfg(feature = "redis")]
pub use crate::distributed::override_format;
use crate::{Runtime, Settings};

/// Creates the runtime under test.
pub type RuntimeFactory = Arc<dyn Fn(Services, Settings) -> Arc<dyn Runtime> + Send + Sync>;

/// A check, which panics if a rule is broken.
pub type ConformanceCheck = fn(RuntimeFactory) -> BoxFuture<'static, ()>;

/// The timeout of one check. It is far above what any check needs, so only a run that never ends exceeds it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a check on a new executor.
pub fn run_check(check: ConformanceCheck, make: RuntimeFactory) {
    let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let executor = executor.expect("an executor for the check");
    let result =
        executor.block_on(async { tokio::time::timeout(CHECK_TIMEOUT, tokio::spawn(check(make))).await });
    executor.shutdown_background();
    match result {
        Ok(Ok(())) => {}
        Ok(Err(panic)) => std::panic::resume_unwind(panic.into_panic()),
        Err(_) => panic!("the check ends within {CHECK_TIMEOUT:?}"),
    }
}

/// Lists each check once, and generates both a function that returns the checks and a macro that turns them into tests.
macro_rules! suite {
    ($dollar:tt $checks:ident $conformance:ident $($module:ident { $($check:ident),* $(,)? })*) => {
        /// Returns every check with its name.
        #[must_use]
        pub fn $checks() -> Vec<(&'static str, ConformanceCheck)> {
            vec![$($((stringify!($check), |make| Box::pin($module::$check(make)))),*),*]
        }

        /// Generates a test for each check. The argument is a fallible function that builds a runtime from services and
        /// settings.
        #[macro_export]
        macro_rules! $conformance {
            ($dollar make:expr) => {
                $($(
                    #[test]
                    fn $check() {
                        $crate::testing::run_named(stringify!($check), $dollar make);
                    }
                )*)*
            };
        }
    };
}

/// Wraps `make` in a runtime factory, which panics if `make` rejects the settings of a check.
pub fn runtime_factory<R: Runtime + 'static>(
    make: impl Fn(Services, Settings) -> kailash_core::Result<R> + Send + Sync + 'static,
) -> RuntimeFactory {
    Arc::new(move |services, settings| {
        Arc::new(make(services, settings).expect("the settings of the check are valid"))
    })
}

/// Runs the check called `name` on runtimes that `make` creates.
pub fn run_named<R: Runtime + 'static>(
    name: &str,
    make: impl Fn(Services, Settings) -> kailash_core::Result<R> + Send + Sync + 'static,
) {
    let check = checks()
        .into_iter()
        .chain(shared_memory_checks())
        .chain(journal_checks())
        .find(|(candidate, _)| *candidate == name)
        .expect("the check is in the suite")
        .1;
    run_check(check, runtime_factory(make));
}

// Guarantees of runtimes that execute all nodes in the process of the driver.
suite! {
    $ shared_memory_checks shared_memory_conformance
    memory {
        consumed_outputs_are_dropped_when_only_leaves_are_retained,
        payload_passes_through_a_hundred_nodes_without_a_copy,
    }
    warming {
        warming_opens_the_resources_of_bodies_and_a_run_does_not,
    }
}

// Guarantees of runtimes whose caller decides whether there is a journal, and resumes its runs. A host does both by
// itself, and its journal holds each value until that is written.
suite! {
    $ journal_checks journal_conformance
    memory {
        output_with_several_readers_lives_until_the_last,
        last_reader_of_a_list_may_change_it_in_place,
    }
    resumed {
        every_value_survives_a_task_and_the_journal,
        now_is_the_journaled_start_of_the_run,
        memory_of_another_process_is_restored,
        failed_stream_node_is_named_after_a_restart,
        time_limit_ends_a_wait_across_a_restart,
    }
    suspended_runs {
        suspended_run_resumes_where_it_stopped,
        suspended_run_wakes_for_a_timer_that_expired_meanwhile,
        workflow_timeout_ends_a_suspended_run,
        signal_sent_before_suspension_is_not_lost,
        unawaited_signal_is_stored_without_resuming_the_run,
        run_with_a_full_signal_buffer_accepts_the_awaited_signal,
        event_numbers_continue_after_suspension,
        event_numbers_are_not_reused_after_an_interruption,
        suspend_finishes_running_nodes_and_the_run_resumes_later,
        run_without_a_journal_cannot_be_suspended,
        run_is_recorded_before_admission_and_holds_its_permit_to_the_end,
        run_cancelled_before_admission_runs_nothing,
        results_are_recalled_from_the_journal,
    }
}

suite! {
    $ checks runtime_conformance
    values {
        diamond_returns_the_results_of_each_node,
        input_precedence_is_connection_parameter_config_default,
        dot_path_selects_from_maps_and_lists,
        missing_path_fails_the_consuming_node,
        missing_path_into_a_cycle_fails_the_consuming_node,
        value_of_the_wrong_kind_fails_its_node,
        connections_with_a_value_are_joined,
        more_outputs_than_declared_are_an_internal_error,
        node_error_arrives_unchanged,
    }
    parameters {
        missing_inputs_are_all_reported_before_anything_runs,
        required_input_fed_only_by_a_back_edge_is_missing,
        unknown_parameters_are_all_rejected,
        value_for_a_static_parameter_is_rejected,
        parameter_of_the_wrong_kind_is_rejected,
        flat_parameter_reaches_every_node_that_declares_it,
        node_with_open_inputs_accepts_any_parameter_name,
        document_parameters_are_validated_and_can_be_overridden,
        missing_service_is_rejected_by_name,
        check_rejects_what_a_run_would_and_runs_nothing,
    }
    branches {
        untaken_branch_is_skipped_with_its_dependents,
        join_of_both_branches_runs,
        required_input_on_an_untaken_branch_skips_its_node,
        input_on_an_untaken_branch_falls_back_to_its_config,
        open_input_on_an_untaken_branch_is_null,
        node_fed_only_by_untaken_branches_is_skipped_despite_its_config,
    }
    cycles {
        cycle_stops_when_it_converges,
        cycle_stops_at_max_iterations,
        value_that_grows_deeper_each_iteration_fails_the_cycle,
        cycle_stops_when_its_condition_no_longer_holds,
        cycle_stops_when_its_back_edge_has_no_value,
        cycle_stops_when_its_switch_takes_another_branch,
        cycle_runs_with_an_optional_input_on_an_untaken_branch,
        cycle_on_an_untaken_branch_is_skipped,
        conditions_see_the_outputs_of_every_node_of_the_cycle,
        two_connections_with_one_id_close_one_cycle,
        outside_value_is_available_in_every_iteration,
        back_edge_overrides_the_entry_edge,
        open_input_on_a_back_edge_is_absent_in_the_first_iteration,
        iterations_have_distinct_unit_ids_and_keys,
        failure_in_a_cycle_names_node_and_iteration_and_retains_its_results,
        condition_that_cannot_be_evaluated_fails_the_run,
        cycle_connection_that_closes_no_cycle_is_a_forward_edge,
    }
    cycles_nested {
        inner_cycle_runs_fully_in_each_outer_iteration,
        inner_cycle_receives_values_from_outside_both_cycles,
        iteration_counts_of_three_nested_cycles_multiply,
        two_cycles_through_the_same_nodes_iterate_together,
    }
    scopes {
        nested_workflow_receives_inputs_and_returns_outputs,
        all_results_of_a_nested_workflow_are_a_map,
        unconnected_optional_input_leaves_the_inner_config,
        unconnected_open_inner_input_is_absent,
        untaken_inner_branch_is_untaken_outside_too,
        cycle_inside_a_nested_workflow_receives_inputs,
        nested_workflow_in_a_cycle_runs_in_each_iteration,
        inner_failure_fails_the_nested_workflow_and_names_the_path,
        missing_path_in_an_inner_output_fails_the_nested_workflow,
        pipeline_inside_a_nested_workflow_receives_inputs,
        options_that_a_nested_workflow_cannot_honour_are_rejected,
        excessive_nesting_is_rejected_with_a_clear_issue,
    }
    foreach {
        results_are_in_the_order_of_the_items,
        items_in_flight_stay_within_the_limit,
        empty_list_returns_an_empty_list,
        failed_item_fails_the_node_once_under_every_policy,
        failed_item_is_null_if_the_node_is_configured_so,
        item_whose_output_lacks_the_path_fails,
        failure_deep_inside_an_item_fails_that_item,
        ten_thousand_items_complete,
        ten_thousand_failed_items_become_null,
        non_list_input_fails_the_node,
        shared_inputs_are_the_same_for_every_item,
    }
    caught_failures {
        inner_failure_is_returned_as_a_value,
        error_output_is_an_untaken_branch_without_a_failure,
        independent_inner_nodes_finish_before_the_failure_is_returned,
        first_failure_by_unit_id_is_returned,
        failure_at_any_depth_is_caught,
        innermost_handler_catches_a_failure,
        missing_path_in_an_inner_output_is_caught,
        node_is_retried_before_its_failure_is_caught,
        failure_outside_the_nested_workflow_fails_the_run,
        cancellation_is_not_caught,
    }
    failures {
        fail_fast_cancels_running_nodes_and_starts_no_more,
        skip_dependents_skips_the_dependents_and_runs_the_rest,
        continue_runs_nodes_that_do_not_need_the_failed_node,
        continue_runs_a_cycle_after_a_failed_node,
        failing_leaf_fails_the_run,
        every_failure_is_reported,
        workflow_policy_overrides_the_settings,
        consumed_values_are_dropped_on_failure_too,
    }
    panics {
        panic_fails_its_node_in_every_kind_of_body,
        panic_before_the_future_exists_fails_its_node,
        panic_in_blocking_code_fails_its_node,
        blocking_code_returns_its_result,
        panic_does_not_affect_other_runs,
        panicking_hook_does_not_affect_the_run,
    }
    retries {
        node_is_retried_until_it_succeeds,
        retries_stop_at_max_attempts,
        permanent_failure_is_not_retried,
        backoff_delays_are_honoured,
        retry_after_of_an_error_is_honoured,
        each_retry_emits_an_event,
        breaker_opens_across_runs_and_closes_after_a_trial,
        breaker_that_opens_between_attempts_does_not_hide_the_failure,
    }
    limits {
        async_node_past_its_limit_is_cancelled,
        busy_compute_node_past_its_limit_is_abandoned,
        busy_inline_node_past_its_limit_is_abandoned,
        busy_stream_adapted_node_does_not_delay_the_run_timeout,
        node_timeout_fires_while_other_nodes_are_always_ready,
        node_within_its_limit_completes,
        limit_applies_to_each_attempt,
        waiting_for_a_thread_does_not_count_against_the_limit,
        stuck_threads_are_counted_up_to_a_cap_and_down_again,
        run_returns_at_its_limit,
        run_of_tiny_nodes_returns_at_its_limit,
        workflow_timeout_applies_too,
    }
    cancel {
        cancelled_run_returns_at_once_and_drops_its_bodies,
        cancelled_run_of_tiny_nodes_returns,
        body_that_polls_sees_the_cancellation,
        running_compute_node_is_cancelled_when_its_run_fails,
        run_stops_when_its_future_is_dropped,
        run_continues_when_its_handle_is_dropped,
        run_cancelled_before_it_starts_runs_nothing,
    }
    concurrency {
        endless_compute_run_does_not_starve_another_run,
        independent_async_nodes_run_at_the_same_time,
        async_nodes_in_flight_stay_within_the_limit,
        limits_of_zero_are_rejected,
        one_plan_serves_a_hundred_runs_at_a_time,
        every_node_runs_once_in_a_wide_and_deep_workflow,
    }
    events {
        every_node_emits_its_events_once_and_in_order,
        scope_starts_before_and_ends_after_its_inner_nodes,
        stream_failure_is_reported_for_the_failed_node,
        hooks_receive_every_event_with_or_without_a_listener,
        no_event_is_emitted_after_the_run_ends,
        slow_listener_misses_events_and_does_not_slow_the_run,
        progress_names_its_node,
    }
    memory {
        all_outputs_are_retained_by_default_and_dropped_with_the_results,
    }
    streams {
        items_flow_through_stream_adapted_bodies_to_a_sink,
        source_feeds_two_sinks,
        two_sources_feed_separate_inputs_of_one_stage,
        branches_of_a_stream_join_again,
        slow_consumer_applies_backpressure_to_its_producer,
        pipeline_waits_for_its_whole_inputs,
        pipeline_on_an_untaken_branch_is_skipped,
        pipeline_in_a_cycle_runs_in_each_iteration,
        pipeline_nodes_have_distinct_ids,
        stage_with_open_inputs_accepts_any_parameter_name,
        source_without_stream_connections_is_rejected,
    }
    stream_ends {
        last_node_of_a_stream_returns_a_list,
        empty_stream_ends_in_an_empty_list,
        plain_connection_next_to_a_stream_receives_the_whole_list,
        every_output_of_a_per_item_body_streams,
        stream_runs_with_an_optional_input_on_an_untaken_branch,
        skipped_stream_node_does_not_skip_its_siblings,
        invalid_input_of_a_stream_node_names_that_node,
    }
    stream_faults {
        failed_consumer_stops_its_producer_and_is_named,
        failed_source_is_named,
        stream_of_a_failed_producer_does_not_end,
        panic_in_a_stage_fails_its_node,
        failed_stream_adapted_body_is_named,
        stream_can_be_cancelled_midway,
        stream_ends_at_the_time_limit_of_its_run,
        stream_that_bypasses_a_non_streaming_node_is_rejected,
        plain_and_stream_connections_between_the_same_nodes_are_rejected,
        stream_into_a_cycle_is_rejected,
        stream_adapted_body_accepts_only_one_stream,
        node_that_cannot_stream_is_rejected,
        options_that_a_stage_cannot_honour_are_rejected,
    }
    suspension {
        node_not_declared_as_suspending_cannot_suspend,
        node_is_woken_by_time,
        node_that_waits_past_its_limit_fails_its_attempt,
        node_is_woken_by_a_signal_with_its_inputs_and_value,
        early_signal_is_buffered,
        other_nodes_run_while_a_node_waits,
        waiting_run_can_be_cancelled_or_time_out,
        many_items_wait_at_once,
        signal_buffer_is_bounded,
    }
    threads {
        blocking_execution_works_outside_any_executor,
        blocking_execution_works_inside_executors_of_both_kinds,
        async_execution_works_on_an_executor_with_one_thread,
        async_execution_without_an_executor_is_a_clear_error,
    }
    size {
        chain_of_a_hundred_thousand_nodes_runs_and_is_dropped,
        chain_of_a_hundred_thousand_nodes_is_skipped,
        fan_out_and_fan_in_of_ten_thousand_nodes_complete,
        cycle_of_ten_thousand_nodes_iterates,
        cycle_of_a_hundred_thousand_iterations_ends,
        deeply_nested_cycles_are_rejected,
    }
}
