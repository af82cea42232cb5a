//! Builds an e-mail from the inputs of `SendEmail`.

use std::path::Path;

use kailash_core::{Error, ErrorKind, Result, Retry, Value, comparison::display_value, node::Inputs};
use kailash_nodes_kit::{files, media_type, policy::FileAccess};
use lettre::{
    Address, Message,
    message::{
        Attachment, Mailbox, Mailboxes, MultiPart, SinglePart,
        header::{Cc, ContentType, To},
    },
};
use url::Host;

use super::In;

/// What most servers take, before Base64 adds a third.
const MAX_ATTACHED_BYTES: u64 = 25 << 20;

/// Servers take between 100 and a few thousand.
const MAX_RECIPIENTS: usize = 10_000;

fn invalid(message: String) -> Error {
    Error::invalid("email.message", message)
}

pub(super) fn parse_mailbox(text: &str) -> Result<Mailbox> {
    read_mailbox(text.trim()).ok_or_else(|| {
        invalid(format!("{} is not an e-mail address", display_value(&text.into())))
            .with_hint("write `name@domain` or `Name <name@domain>`, and several of them as a list")
    })
}

fn read_mailbox(text: &str) -> Option<Mailbox> {
    if text.contains(char::is_control) {
        return None;
    }
    let mut mailbox = text.parse().ok().or_else(|| with_unquoted_name(text))?;

    // Every server takes the form of a domain in ASCII (RFC 5890), and few take another.
    if !mailbox.email.domain().is_ascii() {
        let domain = Host::parse(mailbox.email.domain()).ok()?.to_string();
        mailbox.email = Address::new(mailbox.email.user(), domain).ok()?;
    }
    Some(mailbox)
}

/// Reads a name with brackets, commas or colons, around which people leave out the quotes that RFC 5322 demands.
fn with_unquoted_name(text: &str) -> Option<Mailbox> {
    let (name, address) = text.strip_suffix('>')?.split_once('<')?;

    // In a list, the earlier addresses would count as a name and get no message.
    if name.contains('@') && name.trim() != address.trim() {
        return None;
    }
    Some(Mailbox::new(Some(name.trim().to_owned()), address.trim().parse().ok()?))
}

/// Returns `None` if there are no addresses.
fn mailboxes(addresses: Option<&Value>) -> Result<Option<Mailboxes>> {
    let Some(addresses) = addresses.filter(|addresses| !addresses.is_null()) else { return Ok(None) };
    let list = addresses.as_list().unwrap_or(std::slice::from_ref(addresses));
    if list.len() > MAX_RECIPIENTS {
        let message = format!("the message has more than {MAX_RECIPIENTS} addresses in one field");
        return Err(Error::new(ErrorKind::Limit, "email.size", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("send several messages"));
    }

    let mut mailboxes = Mailboxes::new();
    for address in list {
        mailboxes.push(match address.as_str() {
            Some(text) => parse_mailbox(text)?,
            None => parse_mailbox(&display_value(address))?,
        });
    }
    Ok(Some(mailboxes).filter(|_| !list.is_empty()))
}

/// A line break in a header could begin another one.
fn one_line(text: &str) -> String {
    text.trim().replace(char::is_control, " ")
}

/// Reads the attached files. Blocks.
pub(super) fn compose(mut inputs: Inputs, from: Mailbox, id: String, access: &FileAccess) -> Result<Message> {
    let mut message =
        Message::builder().from(from).message_id(Some(id)).subject(one_line(&inputs.text(In::SUBJECT)?));

    // Adding one address at a time would parse all earlier ones again.
    if let Some(to) = mailboxes(inputs.get(In::TO))? {
        message = message.mailbox(To::from(to));
    }
    if let Some(cc) = mailboxes(inputs.get(In::CC))? {
        message = message.mailbox(Cc::from(cc));
    }

    let text = SinglePart::plain(inputs.text(In::TEXT)?.to_string());
    let mut room = MAX_ATTACHED_BYTES;
    let attached = inputs.get(In::ATTACHMENTS).and_then(Value::as_list).unwrap_or_default();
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
