//! Cameras in a flow.

use kailash_core::{WorkflowBuilder, value, workflow::Params};
use kailash_runtime::FlowRuntime;
use kailash_test_support::wait::wait_until;
use tokio::net::TcpListener;

#[tokio::test(flavor = "multi_thread")]
async fn silent_camera_stays_failing_while_the_flow_reconnects() {
    let camera = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("rtsp://{}/door", camera.local_addr().unwrap());
    let mut builder = WorkflowBuilder::new("door");
    builder.add_node("VideoReader", "camera", value!({"url": url, "timeout_s": 0.7}));
    let workflow = builder.build(&kailash_nodes::catalog()).unwrap();
    let runtime = FlowRuntime::new(kailash_nodes::default_services().unwrap());
    let flow = runtime.start(&workflow, &Params::new()).unwrap();
    let control = flow.control();

    let _first = camera.accept().await.unwrap();
    let (mut second, _) = camera.accept().await.unwrap();
    assert!(control.health()[0].is_failing);
    // The node closes this connection when it gives up again, and must not count as recovered before.
    let closed = tokio::spawn(async move { tokio::io::copy(&mut second, &mut tokio::io::sink()).await });
    wait_until("the second attempt ends", || {
        assert!(control.health()[0].is_failing);
        closed.is_finished()
    })
    .await;
    assert_eq!(control.stats()[0].error.as_ref().unwrap().code(), "camera.silent");
    control.stop();
    flow.wait().await.unwrap();
}
