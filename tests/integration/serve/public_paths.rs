//! The paths of the facade that the tests in `host/api` reach through the inner crates.

/// This test stops compiling if one of the paths is no longer public.
#[test]
fn paths_of_a_host_are_public() {
    #[expect(unused_imports, reason = "the imports are the test")]
    use kailash::{
        EdgeConfig as _, EdgeModel as _, EdgeRuntime as _, Error as _, ErrorKind as _, Kind as _, Map as _,
        Params as _, Registry as _, Result as _, Retry as _, RunId as _, RunStatus as _, Services as _,
        Text as _, Value as _, Workflow as _, WorkflowBuilder as _,
        artifact::{ArtifactHash as _, ArtifactSignature as _},
        bytes::Bytes as _,
        catalog as _,
        exec::{Clock as _, Priority as _, SystemClock as _, Timestamp as _},
        format::{Syntax as _, document_of as _, read as _},
        from_value as _,
        functions::EdgeCache as _,
        host::{
            Host as _, Tls as _,
            artifacts::SigningKey as _,
            audit::Series as _,
            check_files as _,
            config::{Config as _, DeviceKey as _, Layers as _},
            device::{ExecuteOptions as _, HubConnection as _},
            flows::NodePlacement as _,
            functions::{FunctionDeployment as _, FunctionLanguage as _},
            hub::{
                CodeRequest as _, DeviceIdentity as _, DeviceQuery as _, DeviceStatus as _, DraftError as _,
                EventQuery as _, FlowmasonResult as _, Hub as _, NewDevice as _, PipelineAssignment as _,
                PipelineDraft as _, ResultQuery as _, TestRequest as _,
            },
            keys::{Keys as _, Restrictions as _, Scope as _, Scopes as _},
            recovery as _,
            rollouts::RolloutOptions as _,
            runs::{Request as _, SubmitKey as _},
            uplink::{
                DEVICE as _, DeviceRecord as _, HUB as _, LogPosition as _, MAX_MESSAGE_BYTES as _,
                RecordContent as _, RecordKind as _, ResultError as _, RunResult as _, SetAssignment as _,
                SetPhase as _, SetReport as _, SyncRequest as _, UPLOAD_PATH as _, Upload as _,
                UploadReply as _,
            },
        },
        http::Listener as _,
        log::Folder as _,
        model::Model as _,
        node::{
            Body as _, BuildContext as _, Effect as _, Input as _, NodeType as _, Outcome as _, Output as _,
            Outputs as _, Spec as _, Wake as _,
        },
        pipeline::Includes as _,
        register_all as _, services_in as _, value as _,
        workflow::Dialect as _,
    };
}
