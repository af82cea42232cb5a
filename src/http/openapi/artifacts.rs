//! OpenAPI operations and schemas for artifacts.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, list_of, nullable, object, reference},
    schemas::count,
};
use crate::{host::keys::Scope, http::artifacts::PAGE_LIMITS};

const PRECONDITION: &str = "`If-Match` or `If-None-Match` does not hold.";

fn hex(digits: usize, description: &str) -> Json {
    json!({
        "type": "string", "pattern": format!("^[0-9a-fA-F]{{{digits}}}$"), "minLength": digits, "maxLength": digits,
        "description": description,
    })
}

fn hash() -> Json {
    hex(64, "The BLAKE3 hash of the content.")
}

fn signer() -> Json {
    hex(64, "The Ed25519 public key of the signer.")
}

fn signature() -> Json {
    hex(
        128,
        "The signature of `kailash artifact 1`, a zero byte, the 32 bytes of the hash, and the length as 8 bytes in network order.",
    )
}

fn in_header(name: &str, description: &str, schema: &Json) -> Json {
    json!({ "name": name, "in": "header", "description": description, "schema": schema })
}

fn text_header(description: &str) -> Json {
    json!({ "description": description, "schema": { "type": "string" } })
}

pub(super) fn paths() -> Json {
    let operation = |scope, id, summary| OperationBuilder::new(scope, id, "artifacts", summary);
    let in_route = || in_path("hash", "The hash of the artifact.", &hash());
    let binary =
        || json!({ "application/octet-stream": { "schema": { "type": "string", "format": "binary" } } });
    let text = json!({ "type": "string" });
    let limit =
        json!({ "type": "integer", "minimum": 1, "maximum": PAGE_LIMITS.1, "default": PAGE_LIMITS.0 });
    let list =
        operation(Scope::Read, "listArtifacts", "List the artifacts by hash, and the unfinished uploads")
            .parameters([
                in_query("after", "`next` of the previous page.", &hash()),
                in_query("limit", "The maximum number of artifacts.", &limit),
            ])
            .response(200, "A page of artifacts.", json_content("Artifacts"));
    let get = operation(Scope::Read, "getArtifact", "Download an artifact, or a range of it")
        .description("The host does not check the content while it sends it: compare its hash.")
        .parameters([
            in_route(),
            in_header("Range", "One range, such as `bytes=1024-`. Other values are ignored.", &text),
            in_header("If-Range", "`Range` applies only if this is the entity tag.", &text),
        ])
        .response(200, "The content, as an attachment.", binary())
        .response(206, "The range.", binary())
        .header(206, "Content-Range", true, text_header("`bytes FIRST-LAST/LENGTH`"))
        .empty_response(304, "`If-None-Match` lists the artifact.")
        .error_response(404, "There is no such artifact.")
        .error_response(412, PRECONDITION)
        .error_response(416, "The range is outside the content.")
        .header(416, "Content-Range", true, text_header("`bytes */LENGTH`"));
    let get = [200, 206].into_iter().fold(get, |get, status| {
        get.header(status, "ETag", true, text_header("The hash in double quotes."))
            .header(status, "Kailash-Signer", false, json!({ "schema": signer() }))
            .header(status, "Kailash-Signature", false, json!({ "schema": signature() }))
    });
    let content_range =
        json!({ "type": "string", "pattern": "^[Bb][Yy][Tt][Ee][Ss] ([0-9]+-[0-9]+|\\*)/[0-9]+$" });
    let put = operation(Scope::Manage, "putArtifact", "Upload an artifact, or resume its upload")
        .description("The host keeps the bytes of an interrupted upload, also across a restart. A body that starts at byte 0 replaces them. The signature is checked before any byte is stored, so each request of an upload carries it. An unacceptable one returns 403.")
        .parameters([
            in_route(),
            in_header("Content-Range", "`bytes FIRST-LAST/LENGTH` for a range, or `bytes */LENGTH` without a body to ask for the offset. Without it, the body is the whole content.", &content_range),
            in_header("Kailash-Signer", "One of `artifacts.trusted_keys`.", &signer()),
            in_header("Kailash-Signature", "The signature by that key.", &signature()),
        ])
        .optional_body(binary())
        .response(200, "The host already has the artifact, and has stored the signature.", json_content("Artifact"))
        .response(201, "The artifact is checked and stored.", json_content("Artifact"))
        .header(201, "Location", true, text_header("The path of the artifact."))
        .response(202, "The upload is not complete: continue at `offset`.", json_content("ArtifactUpload"))
        .error_response(408, "The body stalled for `http.body_timeout_s`.")
        .error_response_with(409, "The range does not start at `offset`, or another upload of the artifact is running.", "ArtifactConflict")
        .error_response(411, "The request has neither `Content-Length` nor `Content-Range`.")
        .error_response(412, PRECONDITION)
        .error_response(413, "The artifact is larger than `artifacts.max_mb`.")
        .error_response(422, "The hash or the range is invalid, or the content has another hash or length.");
    let mut put = Json::from(put);
    if let Some(responses) = put["responses"].as_object_mut() {
        // The body may have any media type.
        responses.retain(|status, _| status != "415");
    }
    let delete = operation(Scope::Manage, "deleteArtifact", "Delete an artifact, or its unfinished upload")
        .parameters([in_route()])
        .empty_response(204, "It is deleted.")
        .error_response(404, "There is no such artifact or upload.")
        .error_response(409, "The upload is running, or a function has the artifact as its code.")
        .error_response(412, PRECONDITION);
    json!({
        "/artifacts": { "get": Json::from(list) },
        "/artifacts/{hash}": { "get": Json::from(get), "put": put, "delete": Json::from(delete) },
    })
}

pub(super) fn schemas() -> Json {
    let len = || count("The length in bytes.");
    let offset = || count("The number of bytes that the host has.");
    let signed = object("The latest signature.", &json!({ "key": signer(), "signature": signature() }), &[]);
    let mut conflict = super::schemas::schemas()["Problem"].take();
    conflict["properties"]["offset"] = offset();
    json!({
        "Artifact": object("A stored file.", &json!({ "hash": hash(), "len": len(), "signature": nullable(signed) }), &[]),
        "ArtifactUpload": object("An unfinished upload.", &json!({ "hash": hash(), "len": len(), "offset": offset() }), &[]),
        "ArtifactConflict": conflict,
        "Artifacts": object("", &json!({
            "artifacts": list_of("Ordered by hash.", &reference("Artifact")),
            "next": nullable(hex(64, "The value of `after` for the next page, if there may be one.")),
            "uploads": list_of("All unfinished uploads, on every page.", &reference("ArtifactUpload")),
        }), &[]),
    })
}
