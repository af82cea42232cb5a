//! Tests the framings with examples, and fuzzes them.

use kailash_core::{Value, from_value, value};
use proptest::prelude::*;

use super::*;

const MAX_BYTES: usize = 12;

fn framing(config: &Value) -> Framing {
    from_value(config).unwrap()
}

/// Returns the bytes that the characters of `text` stand for.
fn latin(text: &str) -> Vec<u8> {
    text.chars().map(|symbol| u8::try_from(symbol).unwrap()).collect()
}

/// Returns the frames of `bytes`, which arrive in `pieces`. A damaged frame becomes its code.
fn split(framing: &Framing, bytes: &[u8], pieces: usize) -> Vec<Result<Vec<u8>, String>> {
    let mut splitter = FrameSplitter::new(framing.clone(), MAX_BYTES);
    let mut frames = Vec::new();
    for piece in bytes.chunks(pieces) {
        splitter.push(piece);
        frames.extend(std::iter::from_fn(|| splitter.next_frame()));
        assert!(splitter.pending().len() <= 4 * MAX_BYTES);
    }
    frames.extend(splitter.end_frame(FrameEnd::Silence));

    let describe = |frame: Frame| match frame.damage {
        Some(error) => Err(error.code().to_owned()),
        None => Ok(frame.content.to_vec()),
    };
    frames.into_iter().map(describe).collect()
}

fn assert_frames(config: &Value, bytes: &str, expected: &str) {
    for pieces in [1, 3, 100] {
        let frames = split(&framing(config), &latin(bytes), pieces).into_iter();
        let frames: Vec<_> = frames
            .map(|frame| frame.map_or_else(|code| code, |text| String::from_utf8(text).unwrap()))
            .collect();
        assert_eq!(frames.join(" "), expected, "{config:?} in pieces of {pieces}");
    }
}

#[test]
fn frames_are_found_and_a_damaged_one_costs_no_other() {
    let long = "x".repeat(40);
    for (config, bytes, expected) in [
        (value!("lines"), format!("a\r\n\nb\r{long}\nc\n12."), "a b frame.size c frame.incomplete"),
        (value!({"delimiter": "\x03\r"}), format!("a\x03b\x03\r{long}\x03\rc\x03\r"), "a\x03b frame.size c"),
        (value!({"length": 2}), "abcde".into(), "ab cd frame.incomplete"),
        (
            value!({"length_prefix": 2}),
            format!("\0\x01a\0\x28{long}\0\x02bc\0"),
            "a frame.size bc frame.incomplete",
        ),
        (value!("syslog"), "6 <1>a\nb<2>c\n<3>d\u{0}7_e\n<4>f".into(), "<1>a\nb <2>c <3>d 7_e <4>f"),
        (value!("syslog"), "9 <1>a".into(), "frame.incomplete"),
    ] {
        assert_frames(&config, &bytes, expected);
    }
}

#[test]
fn start_mark_drops_the_rest_of_a_missed_frame_and_ends_an_unfinished_one() {
    let marked = value!({"start": "\x02", "delimiter": "\x03"});
    assert_frames(&marked, "2.5\x03\x02112.5\x03\r\n\x0211\x02113\x03", "112.5 frame.incomplete 113");
    assert_frames(&marked, &format!("\x02{}\x03\x02a\x03", "x".repeat(40)), "frame.size a");

    // The byte after each delimiter is a checksum that the config does not name.
    assert_frames(&marked, "\x02a\x03\x02\x02b\x03\x03\x02c\x03x", "a b c");

    assert_frames(&value!({"start": "ST,"}), ",2.5\r\nST,112.5\r\n", "112.5");
}

#[test]
fn bytes_between_frames_are_counted_unless_they_are_white_space() {
    let mut splitter = FrameSplitter::new(framing(&value!({"start": "<", "delimiter": ">"})), MAX_BYTES);
    splitter.push(b"2.5>\r\n<a>\r\n");
    while splitter.next_frame().is_some() {}
    assert_eq!(splitter.take_stray_bytes(), 4);
}

#[test]
fn checksum_is_checked_and_may_equal_a_mark() {
    let unmarked = value!({"delimiter": "\x03", "checksum": "xor"});
    assert_frames(&unmarked, "aa\x03\x03a\x03?b\x03a", "aa frame.checksum b");

    let marked = value!({"start": "\x02", "delimiter": "\x03", "checksum": "xor"});
    assert_frames(&marked, "\x0201\x03\x02\x02aa\x03\x03", "01 aa");

    // The first frame has lost its checksum.
    assert_frames(&marked, "\x02a\x03\x02b\x03a", "frame.checksum b");
}

#[test]
fn counted_frame_is_found_behind_a_byte_that_looks_like_its_start_mark() {
    let config = value!({"start": "\u{aa}", "length": 2, "checksum": "sum"});
    assert_frames(&config, "\u{aa}x\u{aa}12c\u{aa}13d", "frame.checksum 12 13");
}

#[test]
fn frames_of_common_protocols_are_written_and_read() {
    let nmea = value!({
        "start": "$", "delimiter": "*", "checksum": "xor", "checksum_covers": "message", "checksum_hex": true,
        "trailer": "\r\n",
    });
    let line_with_digits = value!({"start": ":", "checksum": "negative_sum", "checksum_hex": true});
    for (config, message, frame) in [
        (nmea, "PMTK000", "$PMTK000*32\r\n"),
        (line_with_digits, "12", ":129D\n"),
        (value!({"start": "\x02", "delimiter": "\x03", "checksum": "xor"}), "A", "\x02A\x03B"),
        (
            value!({"start": "\x02", "length": 1, "checksum": "sum", "checksum_covers": "frame"}),
            "A",
            "\x02AC",
        ),
        (value!({"length_prefix": 1, "checksum": "sum", "trailer": "!"}), "A", "\x01AB!"),
        (value!({"delimiter": ";", "checksum": "sum", "checksum_before_delimiter": true}), "A", "AA;"),
        // These are the check values that catalogues of CRCs give.
        (value!({"pause": 1, "checksum": "crc16_modbus"}), "123456789", "123456789\x37\x4b"),
        (value!({"length": 9, "checksum": "crc16_xmodem"}), "123456789", "123456789\x31\u{c3}"),
        (value!({"checksum": "crc16_ccitt", "checksum_hex": true}), "123456789", "12345678929B1\n"),
    ] {
        assert_eq!(framing(&config).wrap(message.as_bytes()).unwrap(), latin(frame), "{config:?}");
        assert_frames(&config, frame, message);
    }
}

#[test]
fn hexadecimal_checksum_may_be_in_lower_case() {
    assert_frames(&value!({"checksum": "sum", "checksum_hex": true}), "z7a\r\n7\r\n", "z frame.incomplete");
}

#[test]
fn framing_that_cannot_work_is_refused_with_its_reason() {
    for (config, reason) in [
        (value!("line"), "`lines` or `syslog`"),
        (value!({"delimter": ";"}), "delimter"),
        (value!({"delimiter": ";", "length": 2}), "only one of"),
        (value!({"start": "€"}), "none beyond U+00FF"),
        (value!({"start": "~", "delimiter": "~"}), "leave it out"),
        (value!({"checksum_hex": true}), "need `checksum`"),
        (value!({"trailer": "!"}), "`trailer` needs"),
        (value!({"length_prefix": 3}), "1, 2 or 4"),
    ] {
        let error = from_value::<Framing>(&config).unwrap_err();
        assert!(error.message().contains(reason), "{error}");
    }
}

fn framings() -> impl Strategy<Value = Framing> {
    let boundaries = prop_oneof![
        Just(value!({})),
        "[ab]{1,3}".prop_map(|delimiter| value!({"delimiter": delimiter})),
        (1..4_usize).prop_map(|length| value!({"length": length})),
        prop::sample::select(&[1, 2, 4][..]).prop_map(|size| value!({"length_prefix": size})),
    ];
    let checksums = prop_oneof![
        Just(value!({})),
        any::<bool>().prop_map(|is_hex| value!({"checksum": "xor", "checksum_hex": is_hex})),
        Just(value!({"checksum": "crc16_modbus", "checksum_before_delimiter": true, "trailer": "\r"})),
    ];
    let parts = (boundaries, checksums, prop::option::of("[a<]{1,2}"));
    let composed = parts.prop_filter_map("the parts must fit together", |(boundary, checksum, start)| {
        let mut config = boundary.into_map().unwrap();
        config.extend(checksum.into_map().unwrap());
        config.insert("start", start);
        from_value(&config.into()).ok()
    });
    prop_oneof![1 => Just(Framing::syslog()), 7 => composed]
}

fn bytes(max: usize) -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(
        prop_oneof![9 => prop::sample::select(&b"\0\x01\x02ab<19 \r\n"[..]), 1 => any::<u8>()],
        1..max,
    )
}

proptest! {
    #[test]
    fn frames_of_any_bytes_do_not_depend_on_how_they_arrive(framing in framings(), bytes in bytes(120), pieces in 1..30_usize) {
        prop_assert_eq!(split(&framing, &bytes, pieces), split(&framing, &bytes, 120));
    }

    #[test]
    fn message_is_refused_or_arrives_as_one_frame(framing in framings(), messages in prop::collection::vec(bytes(6), 1..5)) {
        let messages = messages.into_iter().map(|message| if framing == Framing::syslog() { [b"<", &message[..]].concat() } else { message });
        let (sent, frames): (Vec<_>, Vec<_>) = messages.filter_map(|message| Some((Ok(message.clone()), framing.wrap(&message).ok()?))).unzip();
        prop_assert_eq!(split(&framing, &frames.concat(), 1), sent);
    }
}
