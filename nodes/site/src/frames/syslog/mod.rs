//! Parses syslog messages of RFC 5424 and RFC 3164, and those of devices that follow neither.
//!
//! Whatever is not clearly a part of the header stays in the message, so the message is always the unchanged end of the
//! text. This module is synchronous, and a fuzz target includes it.

mod structured_data;
#[cfg(test)]
mod tests;
mod time;

use std::net::IpAddr;

use jiff::ZonedDateTime;
use kailash_core::{Map, Value, value};

use self::time::HeaderTime;

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
    "ntp", "audit", "alert", "clockd", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
];
const SEVERITIES: [&str; 8] = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];

/// Cisco puts up to two counters and the name of the host before the time.
const MAX_FIELDS_BEFORE_TIME: usize = 3;

/// What follows the priority.
#[derive(Default)]
struct SyslogFields<'t> {
    time: Option<String>,
    host: Option<&'t str>,
    app: Option<&'t str>,
    process: Option<&'t str>,
    message_id: Option<&'t str>,
    data: Map,
    message: &'t str,
}

/// Returns the fields of a message that arrived at `now`. Those that it lacks are null.
///
/// A time without a zone is in the zone of `now`.
pub(crate) fn parse(text: &str, now: &ZonedDateTime) -> Value {
    let text = text.trim_end_matches(['\0', '\r', '\n']);
    let (facility, severity, rest) = match priority(text) {
        Some((priority, rest)) => {
            (FACILITIES.get(priority / 8).copied(), Some(SEVERITIES[priority % 8]), rest)
        }
        None => (None, None, text),
    };

    let fields = rfc_5424(rest, now).or_else(|| rfc_3164(rest, now));
    let fields = fields.unwrap_or_else(|| SyslogFields { message: rest, ..SyslogFields::default() });
    value!({
        "facility": facility,
        "severity": severity,
        "time": (fields.time),
        "host": (fields.host),
        "app": (fields.app),
        "process": (fields.process),
        "message_id": (fields.message_id),
        "data": (fields.data),
        "message": (fields.message),
    })
}

/// Reads `<PRIORITY>`, and returns it with the rest.
fn priority(text: &str) -> Option<(usize, &str)> {
    let (digits, rest) =
        text.trim_start_matches('\u{feff}').trim_start().strip_prefix('<')?.split_once('>')?;
    if !is_number(digits) {
        return None;
    }
    Some((digits.parse::<u8>().ok()?.into(), rest))
}

/// Reads `VERSION TIME HOST APP PROCESS ID DATA MESSAGE`.
fn rfc_5424<'t>(text: &'t str, now: &ZonedDateTime) -> Option<SyslogFields<'t>> {
    let mut rest = text;
    let mut header = [""; 6];
    for field in &mut header {
        (*field, rest) = first_word(rest)?;
    }
    let [version, time, host, app, process, message_id] = header;
    if !is_number(version) || version.len() > 3 {
        return None;
    }

    let time = match HeaderTime::read(time) {
        Some((time, "")) => time.to_rfc_3339(now),
        _ if time == "-" && version == "1" => None,
        _ => return None,
    };

    // Data that is missing or malformed is a part of the message.
    let mut data = Map::new();
    let message = match first_word(rest) {
        Some(("-", message)) => message,
        _ => structured_data::read(rest.trim_start_matches(' '), &mut data).map_or(rest, without_separator),
    };

    Some(SyslogFields {
        time,
        host: unless_nil(host),
        app: unless_nil(app),
        process: unless_nil(process),
        message_id: unless_nil(message_id),
        data,
        message: message.strip_prefix('\u{feff}').unwrap_or(message),
    })
}

/// Reads `TIME HOST APP[PROCESS]: MESSAGE`. Senders leave out the host, the app or both.
fn rfc_3164<'t>(text: &'t str, now: &ZonedDateTime) -> Option<SyslogFields<'t>> {
    let mut fields = SyslogFields::default();
    let (time, rest) = match HeaderTime::read(text.trim_start_matches(' ')) {
        Some(found) => found,
        None => cisco_header(text, &mut fields)?,
    };
    fields.time = time.to_rfc_3339(now);

    fields.message = without_separator(rest.strip_prefix(':').unwrap_or(rest));
    if fields.host.is_none()
        && let Some((host, rest)) = host(fields.message)
    {
        fields.host = unless_nil(host);
        fields.message = rest;
    }
    if let Some(tag) = Tag::read(fields.message) {
        fields.app = Some(tag.app);
        fields.process = tag.process;
        fields.message = tag.rest;
    }

    // Programs begin their own lines with such a time, and follow it with a level instead of a host.
    if time.is_like_a_log_line && fields.app.is_none() {
        return None;
    }

    // This standard has no structured data, so the brackets also stay in the message.
    structured_data::read(fields.message, &mut fields.data);
    fields.data.retain(|_, parameters| parameters.as_map().is_some_and(|parameters| !parameters.is_empty()));
    Some(fields)
}

/// Reads `COUNTER: HOST: COUNTER: TIME`, in which each field before the time is optional.
fn cisco_header<'t>(text: &'t str, fields: &mut SyslogFields<'t>) -> Option<(HeaderTime<'t>, &'t str)> {
    let mut rest = text;
    let mut has_counter = false;
    for _ in 0..MAX_FIELDS_BEFORE_TIME {
        let (word, after_word) = first_word(rest)?;
        rest = after_word;
        match word.strip_suffix(':')? {
            // A counter that is switched off leaves its colon.
            "" => {}
            counter if is_number(counter) => {
                has_counter = true;
                structured_data::add(&mut fields.data, "meta", [("sequenceId", counter.to_owned())]);
            }
            name if fields.host.is_none() && is_host_name(name) => fields.host = Some(name),
            _ => return None,
        }

        if let Some((time, rest)) = HeaderTime::read(rest.trim_start_matches(' ')) {
            let is_cisco = rest.starts_with(": %") || (has_counter && rest.starts_with(':'));
            return if is_cisco { Some((time, rest)) } else { None };
        }
    }
    None
}

/// Reads the host that `text` begins with, and returns it with the rest.
fn host(text: &str) -> Option<(&str, &str)> {
    let (word, rest) = first_word(text)?;
    if word.parse::<IpAddr>().is_err() {
        let is_before_tag = Tag::read(rest).is_some();
        let is_host = match word {
            _ if word.ends_with(':') => false,
            // A single word is more likely a message than a host without one.
            _ if rest.is_empty() => false,
            _ if is_host_name(word) => true,
            // Only a tag shows that a word such as `4711` or `(none)` is a host.
            _ => is_before_tag && !word.contains(['=', '"', '{', '[', '<']),
        };
        if !is_host {
            return None;
        }
    }

    // Some firewalls send an empty tag.
    Some((word, rest.strip_prefix(": ").unwrap_or(rest)))
}

/// The program that has sent a message.
struct Tag<'t> {
    app: &'t str,
    process: Option<&'t str>,
    rest: &'t str,
}

impl<'t> Tag<'t> {
    /// Reads `APP: `, `APP[PROCESS]:` or `APP[NUMBER] `. Without the space, `level:12` or `C:\logs` would lose their start.
    fn read(text: &'t str) -> Option<Self> {
        let text = text.trim_start_matches(' ');
        let is_part_of_name = |symbol: char| symbol.is_alphanumeric() || "-_./%@()+,#$".contains(symbol);
        let (app, rest) = text.split_at(text.find(|symbol| !is_part_of_name(symbol))?);
        if !app.contains(char::is_alphabetic) {
            return None;
        }

        let Some(rest) = rest.strip_prefix('[') else {
            return Some(Self { app, process: None, rest: after_word_end(rest.strip_prefix(':')?)? });
        };
        let (process, rest) = rest.split_once(']')?;
        let rest = match rest.strip_prefix(':') {
            Some(rest) if !process.contains(' ') => without_separator(rest),
            None if is_number(process) => after_word_end(rest)?,
            _ => return None,
        };
        Some(Self { app, process: Some(process).filter(|process| !process.is_empty()), rest })
    }
}

/// Returns the first word of `text`, and what follows the space after it.
fn first_word(text: &str) -> Option<(&str, &str)> {
    match text.trim_start_matches(' ') {
        "" => None,
        text => Some(text.split_once(' ').unwrap_or((text, ""))),
    }
}

/// Removes the one space that separates a message from its header. Further spaces belong to the message.
fn without_separator(text: &str) -> &str {
    text.strip_prefix(' ').unwrap_or(text)
}

/// Returns `text` without its separator, or `None` if it continues the word before it.
fn after_word_end(text: &str) -> Option<&str> {
    if text.is_empty() { Some(text) } else { text.strip_prefix([' ', '\t']) }
}

fn unless_nil(field: &str) -> Option<&str> {
    if field == "-" { None } else { Some(field) }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_host_name(word: &str) -> bool {
    word.starts_with(char::is_alphanumeric)
        && word.contains(char::is_alphabetic)
        && word.chars().all(|symbol| symbol.is_alphanumeric() || "-_.".contains(symbol))
}
