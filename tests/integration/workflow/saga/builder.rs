//! Sagas that are written in Rust, over the structs of a program.

use kailash::{
    NodeResult, Params, Result, Saga, SagaAction, Value, Workflow, WorkflowBuilder, format::write, value,
    workflow::Dialect,
};

use super::desk::{Desk, HOUR, unfinished};

#[kailash::data]
struct Order {
    guest: String,
    nights: u32,
}

#[kailash::data]
#[derive(Debug, PartialEq)]
struct Hold {
    room: String,
}

#[kailash::data]
struct Approval {
    rate: u32,
}

#[kailash::data]
struct Bill {
    nights: u32,
    approve: Approval,
}

#[kailash::data]
#[derive(Debug, PartialEq)]
struct Booking {
    hold: Hold,
    bill: u32,
}

fn booking(desk: &Desk) -> Result<Workflow> {
    let hold = |order: Order| Hold { room: format!("room of {}", order.guest) };
    let desk = desk.clone();
    let free = async move |hold: Hold| desk.call(&format!("free {}", hold.room)).await;
    let bill = async |bill: Bill| -> NodeResult<u32> {
        bill.nights.checked_mul(bill.approve.rate).ok_or_else(|| "too expensive".into())
    };
    let credit = async |_cents: u32| {};
    Ok(Saga::new("booking")
        .step("hold", hold, free)
        .wait_for("approve", HOUR)
        .step("bill", bill, credit)
        .build()?)
}

fn order() -> Params {
    Params::from_inputs(Order { guest: "Ada".into(), nights: 2 })
}

#[tokio::test]
async fn functions_receive_inputs_results_and_signals_as_structs() -> Result<()> {
    let run = kailash::runtime()?.start(&booking(&Desk::default())?, order())?;
    run.control().signal("approve", Approval { rate: 90 }).await?;

    let booked: Booking = run.await?.0.read_outputs()?;
    assert_eq!(booked, Booking { hold: Hold { room: "room of Ada".into() }, bill: 180 });
    Ok(())
}

#[tokio::test]
async fn compensation_receives_the_result_of_its_action() -> Result<()> {
    let desk = Desk::default();
    let run = kailash::runtime()?.start(&booking(&desk)?, order())?;
    run.control().signal("approve", &Approval { rate: u32::MAX }).await?;

    assert_eq!(unfinished(run).await.error.code(), "saga.failed");
    assert_eq!(desk.calls(), ["free room of Ada"]);
    Ok(())
}

#[test]
fn workflow_is_a_document_that_builds_again_with_its_types() -> Result<()> {
    let workflow = booking(&Desk::default())?;
    let written = write(workflow.document(), Dialect::Own)?;
    let steps = &workflow.document().nodes[0].config.get("steps").expect("the steps");
    assert_eq!(steps[0]["compensation"]["type"], value!("booking.hold.undo"));
    assert_eq!(
        steps[2]["action"]["inputs"],
        value!({"approve": "approve.signal_data", "nights": "inputs.nights"})
    );

    let mut registry = kailash::catalog();
    registry.add_types_of(&workflow);
    let rebuilt = WorkflowBuilder::from(kailash::format::document_of(&written)?).build(&registry)?;
    assert_eq!(rebuilt.document(), workflow.document());
    Ok(())
}

#[test]
fn missing_input_refuses_the_run_before_any_step() -> Result<()> {
    let outcome = kailash::runtime()?.execute(&booking(&Desk::default())?, Params::new().at("guest", "Ada"));

    let refusal = outcome.expect_err("an input is missing");
    assert!(refusal.run().is_none(), "{refusal}");
    assert!(refusal.to_string().contains("nights"), "{refusal}");
    Ok(())
}

#[test]
fn step_with_the_name_of_an_input_is_rejected() {
    let saga = Saga::new("booking").action("guest", |order: Order| order.guest);

    assert_eq!(saga.build().expect_err("the name is ambiguous").0[0].code, "saga.origin");
}

#[test]
fn registered_type_is_an_action() -> Result<()> {
    let greet = SagaAction::node("Template", value!({"template": "hello {{ name }}"})).input("name", "guest");
    let saga =
        Saga::new("greeting").action("greet", greet).action("shout", |text: String| text.to_uppercase());

    let (results, _) = kailash::runtime()?.execute(&saga.build()?, Params::new().at("guest", "Ada"))?;
    assert_eq!(results.read::<Value>("shout")?, value!("HELLO ADA"));
    Ok(())
}
