//! Builds an e-mail from the inputs of `SendEmail`.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Result, Retry, Value, comparison::display_value, node::Inputs};
use kailash_nodes_kit::{files, media_type, policy::FileAccess};
use lettre::{
    Message,
    message::{Attachment, Mailbox, MultiPart, SinglePart, header::ContentType},
};

/// What most servers take, before Base64 adds a third.
const MAX_ATTACHED_BYTES: u64 = 25 << 20;

const TO: usize = 0;
const SUBJECT: usize = 1;
const TEXT: usize = 2;
const CC: usize = 3;
const ATTACHMENTS: usize = 4;

fn invalid(message: String) -> Error {
    Error::invalid("email.message", message)
}

pub(super) fn parse_mailbox(text: &str) -> Result<Mailbox> {
    text.parse().ok().filter(|_| !text.trim().contains(char::is_control)).ok_or_else(|| {
        invalid(format!("{} is not an e-mail address", display_value(&text.into())))
            .with_hint("write `name@domain` or `Name <name@domain>`, and several of them as a list")
    })
}

fn mailboxes(addresses: Option<&Value>) -> Result<Vec<Mailbox>> {
    let addresses = addresses.filter(|addresses| !addresses.is_null());
    let list = addresses
        .into_iter()
        .flat_map(|addresses| addresses.as_list().unwrap_or(std::slice::from_ref(addresses)));
    list.map(|address| address.as_str().map_or_else(|| parse_mailbox(&display_value(address)), parse_mailbox))
        .collect()
}

/// A line break in a header could begin another one.
fn one_line(text: &str) -> String {
    text.trim().replace(char::is_control, " ")
}

/// Reads the attached files. Blocks.
pub(super) fn compose(mut inputs: Inputs, from: Mailbox, id: String, access: &FileAccess) -> Result<Message> {
    let message =
        Message::builder().from(from).message_id(Some(id)).subject(one_line(&inputs.text(SUBJECT)?));
    let message = mailboxes(inputs.get(TO))?.into_iter().fold(message, |message, to| message.to(to));
    let message = mailboxes(inputs.get(CC))?.into_iter().fold(message, |message, cc| message.cc(cc));
    let text = SinglePart::plain(inputs.text(TEXT)?.to_string());
    let mut room = MAX_ATTACHED_BYTES;
    let attached = inputs.get(ATTACHMENTS).and_then(Value::as_list).unwrap_or_default();
    let attached: Vec<_> =
        attached.iter().map(|file| attachment(file, access, &mut room)).collect::<Result<_>>()?;
    let built = match attached.is_empty() {
        true => message.singlepart(text),
        false => message
            .multipart(attached.into_iter().fold(MultiPart::mixed().singlepart(text), MultiPart::singlepart)),
    };
    built.map_err(|error| invalid(format!("the message is incomplete: {error}")))
}

fn attachment(file: &Value, access: &FileAccess, room: &mut u64) -> Result<SinglePart> {
    let too_large = || {
        Error::new(
            ErrorKind::Limit,
            "email.size",
            format!("the attachments have more than {MAX_ATTACHED_BYTES} bytes"),
        )
        .with_retry(Retry::Never)
        .with_fixed_limit("send a link to the files")
    };
    let (name, content) = match (file, file.get("name").and_then(Value::as_str), file.get("content")) {
        (Value::Str(path), ..) => {
            let content = files::read(&access.readable(path)?, *room);
            let content = content
                .map_err(|error| if error.code() == "file.too_large" { too_large() } else { error })?;
            (path.rsplit('/').next().unwrap_or(path), content)
        }
        (_, Some(name), Some(Value::Str(text))) => (name, text.as_bytes().to_vec()),
        (_, Some(name), Some(Value::Bytes(bytes))) => (name, bytes.to_vec()),
        _ => {
            return Err(invalid("an attachment must be a path, or a map of `name` and `content`".to_owned()));
        }
    };
    *room = room.checked_sub(content.len() as u64).ok_or_else(too_large)?;
    let kind = media_type::from_path(Path::new(name)).unwrap_or("application/octet-stream");
    let kind = ContentType::parse(kind).map_err(|error| Error::internal(error.to_string()))?;
    Ok(Attachment::new(one_line(name)).body(content, kind))
}
