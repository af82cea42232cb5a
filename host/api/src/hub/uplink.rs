//! Handlers for the [protocol](kailash_host_devices::uplink) of Kailash's devices.

use axum::{
    Extension,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::Error;
use kailash_host_base::audit::Series;
use kailash_host_devices::{
    hub::DeviceIdentity,
    uplink::{
        CHUNK_PATH, ChunkRequest, DeviceCredentials, ENROL_PATH, Enrolment, HEALTH_PATH, MAX_MESSAGE_BYTES,
        MEDIA_TYPE, RELEASE_PATH, REQUESTS_PATH, ReleaseRequest, RequestPoll, SYNC_PATH, SyncRequest,
        UPLOAD_PATH, Upload, decode, encode,
    },
};
use kailash_runtime::task;
use serde_json::{Value as Json, json};

use super::{
    HostHub,
    gate::{audit_entry, device_problem},
    on_hub,
    requests::store_answer,
};
use crate::{
    access::DeviceCredential, body::RequestBody, connections::ClientConnection, device_gate::off_executor,
    openapi::Operation, problem::Problem, route::Route, run_response::json_response, state::App, system,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(HEALTH_PATH, health).for_devices(DeviceCredential::OptionalKey).describe(|api| {
            api.named("getHubHealth", "Check the link to the hub, and the key if one is sent")
                .with(on_hub)
                .returns::<system::HealthResponse>(200, "The hub is up.")
        }),
        Route::post(ENROL_PATH, enrol).for_devices(DeviceCredential::EnrolmentCode).describe(|api| {
            api.named("enrolDevice", "Exchange a one-time code for a key")
                .with(on_hub)
                .body::<Enrolment>()
                .returns::<DeviceCredentials>(200, "The device is enrolled.")
                .error(401, "The code is unknown, used or expired.")
                .error(413, "The request body is larger than 1 KiB.")
        }),
        Route::post(UPLOAD_PATH, upload).for_devices(DeviceCredential::Key).describe(|api| {
            api.named("uploadRecords", "Upload a batch of records").with(message_request).returns_as(
                200,
                "The hub's position.",
                MEDIA_TYPE,
                message_schema(),
            )
        }),
        Route::post(SYNC_PATH, sync).for_devices(DeviceCredential::Key).describe(|api| {
            api.named("syncEntries", "Exchange changes of entries").with(message_request).returns_as(
                200,
                "The hub's changes.",
                MEDIA_TYPE,
                message_schema(),
            )
        }),
        Route::post(RELEASE_PATH, release).for_devices(DeviceCredential::Key).describe(|api| {
            api.named("fetchRelease", "Fetch an assigned version of a set").with(assigned_content)
        }),
        Route::post(CHUNK_PATH, chunk).for_devices(DeviceCredential::Key).describe(|api| {
            api.named("fetchChunk", "Fetch a part of an artifact of such a version").with(assigned_content)
        }),
        Route::post(REQUESTS_PATH, requests).for_devices(DeviceCredential::Key).describe(|api| {
            api.named("fetchRequest", "Answer the request of an operator, and fetch the next")
                .with(message_request)
                .returns_as(200, "The next request, if there is one.", MEDIA_TYPE, message_schema())
        }),
    ]
}

fn assigned_content(api: Operation) -> Operation {
    api.with(message_request)
        .returns_as(200, "The content.", MEDIA_TYPE, message_schema())
        .error(409, "The hub does not assign it to this device.")
}

fn message_request(api: Operation) -> Operation {
    api.with(on_hub)
        .description("The messages are those of the Rust module `kailash::host::uplink`.")
        .body_as(MEDIA_TYPE, message_schema())
        .error(413, "The message is larger than 16 MiB, before or after decompression.")
}

fn message_schema() -> Json {
    json!({ "type": "string", "format": "binary" })
}

/// The body of an enrolment is read before any secret is checked.
const MAX_ENROLMENT_BYTES: usize = 1024;

/// Needs no key, but one that is sent must be valid.
async fn health(
    HostHub(hub): HostHub,
    device: Option<Extension<DeviceIdentity>>,
) -> Result<Response, Problem> {
    if let Some(Extension(device)) = device {
        hub.note_contact(&device);
    }
    system::health().await
}

async fn enrol(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(connection): Extension<ClientConnection>,
    request: Request,
) -> Result<Response, Problem> {
    let Enrolment { code } = RequestBody::read(request, &app, Some(MAX_ENROLMENT_BYTES)).await?.json()?;
    let address = connection.address();
    // In a task of its own, an enrolment is audited even if the device disconnects.
    let enrolment = task::spawn(async move {
        let credentials = hub.enrol(&code).await?;
        let entry =
            audit_entry(&Method::POST, ENROL_PATH, Some(&credentials.device), address, StatusCode::OK);
        app.0.host.audit.record(Series::Changes, &entry);
        app.0.host.audit.flush(Series::Changes).await;
        Ok::<_, Error>(credentials)
    });
    let enrolled = enrolment.await.map_err(|error| Error::internal(format!("cannot enrol: {error}")))?;
    json_response(StatusCode::OK, &enrolled.map_err(device_problem)?)
}

async fn upload(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    request: Request,
) -> Result<Response, Problem> {
    // With the lower `http.max_body_bytes`, one large record would block the device's outbox for ever.
    let body = RequestBody::read(request, &app, Some(MAX_MESSAGE_BYTES)).await?;
    let (upload, _permit) = app.0.guard.devices.decode(body.bytes, decode::<Upload>).await?;
    let reply = hub.upload(&device, upload).await.map_err(device_problem)?;
    Ok(message_response(if reply.rejected.is_empty() {
        encode(&reply)?
    } else {
        off_executor(move || encode(&reply)).await??
    }))
}

async fn sync(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    request: Request,
) -> Result<Response, Problem> {
    let body = RequestBody::read(request, &app, Some(MAX_MESSAGE_BYTES)).await?;
    let (step, _permit) = app.0.guard.devices.decode(body.bytes, decode::<SyncRequest>).await?;
    let reply = hub.sync(&device, step).await.map_err(device_problem)?;
    Ok(message_response(off_executor(move || encode(&reply)).await??))
}

async fn release(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let (request, _permit) = app.0.guard.devices.decode(body.bytes, decode::<ReleaseRequest>).await?;
    let reply = hub.assigned_release(&device, request).await.map_err(device_problem)?;
    Ok(message_response(off_executor(move || encode(&reply)).await??))
}

async fn chunk(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let (request, _permit) = app.0.guard.devices.decode(body.bytes, decode::<ChunkRequest>).await?;
    let reply =
        hub.assigned_chunk(&device, request, app.0.host.artifacts.store()?).await.map_err(device_problem)?;
    Ok(message_response(off_executor(move || encode(&reply)).await??))
}

async fn requests(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    request: Request,
) -> Result<Response, Problem> {
    let body = RequestBody::read(request, &app, Some(MAX_MESSAGE_BYTES)).await?;
    let (poll, _permit) = app.0.guard.devices.decode(body.bytes, decode::<RequestPoll>).await?;
    if let Some(answer) = poll.answer {
        store_answer(&app.0.host, &device, answer).await?;
    }

    let offer = hub.requests().offer(&device, poll.process).boxed().await?;
    Ok(message_response(encode(&offer)?))
}

fn message_response(message: impl IntoResponse) -> Response {
    ([(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE))], message).into_response()
}
