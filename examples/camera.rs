//! A camera, a detector with two replicas, both streams in a browser, and a log of the detections on disk.
//!
//! `cargo run --features vision --example camera [ADDRESS]`, then open <http://127.0.0.1:8090>.

use kailash::{FlowRuntime, Params, System, catalog, services_in, value, workflow::Qos};

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/data/vision");

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let listen = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8090".into());
    let video = format!("{DATA}/bunny_320x180_mjpeg.avi");
    let model = format!("{DATA}/version-RFB-320.onnx");

    let mut system = System::new("camera", catalog());
    let camera = system.node("VideoReader", value!({"file_path": video, "repeat": 0}));
    let detector =
        system.node("ONNXModel", value!({"model_path": model, "task": "ultraface", "min_score": 0.5}));
    let draw = system.node("DrawBoxes", value!({}));
    let gateway = system.node("Gateway", value!({"listen": listen}));
    let log = system.node("JSONLinesLog", value!({"folder": "detections"}));
    system.replicas(&detector, 2, None);

    let raw = system.channel(&gateway, "camera");
    let drawn = system.channel(&gateway, "detections");
    system.link(&camera).to(&raw).qos(Qos::Realtime);
    system.link(&camera).to(&detector).qos(Qos::Realtime);
    system.link(&detector.port("annotated")).to(&draw).qos(Qos::Realtime).to(&drawn).qos(Qos::Realtime);
    system.link(&detector.port("result")).to(&log).qos(Qos::Durable);

    let runtime = FlowRuntime::new(services_in(".")?).in_folder("kailash-flows/camera");
    runtime.start(&system.workflow()?, &Params::new())?.wait().await?;
    Ok(())
}
