//! Tests the framings with examples, and fuzzes them.

use proptest::prelude::*;

use super::*;

const MAX_BYTES: usize = 12;

/// Returns the frames of `bytes`, which arrive in `pieces`. A damaged frame becomes its code.
fn split(framing: &Framing, bytes: &[u8], pieces: usize) -> Vec<Result<Vec<u8>, String>> {
    let mut splitter = FrameSplitter::new(framing.clone(), MAX_BYTES);
    let mut frames = Vec::new();
    for piece in bytes.chunks(pieces) {
        splitter.buffer.extend_from_slice(piece);
        frames.extend(std::iter::from_fn(|| splitter.next_frame()));
        assert!(splitter.buffer.len() <= 2 * MAX_BYTES);
    }
    frames.extend(splitter.end_frame(FrameEnd::Silence));
    let describe =
        |frame: Frame| frame.damage.map_or(Ok(frame.content.to_vec()), |error| Err(error.code().to_owned()));
    frames.into_iter().map(describe).collect()
}

#[test]
fn frames_are_found_and_a_damaged_one_costs_no_other() {
    let long = "x".repeat(40);
    for (framing, bytes, expected) in [
        (Framing::Lines, format!("a\r\n\nb\r{long}\nc\n12."), "a b frame.size c frame.incomplete"),
        (
            Framing::Delimiter("\u{3}\r".into()),
            format!("a\u{3}b\u{3}\r{long}\u{3}\rc\u{3}\r"),
            "a\u{3}b frame.size c",
        ),
        (Framing::Length(2), "abcde".into(), "ab cd frame.incomplete"),
        (
            Framing::LengthPrefix(2),
            format!("\0\u{1}a\0\u{28}{long}\0\u{2}bc\0"),
            "a frame.size bc frame.incomplete",
        ),
        (Framing::Syslog, "6 <1>a\nb<2>c\n<3>d\u{0}7_e\n<4>f".into(), "<1>a\nb <2>c <3>d 7_e <4>f"),
        (Framing::Syslog, "9 <1>a".into(), "frame.incomplete"),
    ] {
        for pieces in [1, 3, 100] {
            let frames = split(&framing, bytes.as_bytes(), pieces).into_iter();
            let frames: Vec<_> = frames
                .map(|frame| frame.map_or_else(|code| code, |text| String::from_utf8(text).unwrap()))
                .collect();
            assert_eq!(frames.join(" "), expected, "{framing:?} in pieces of {pieces}");
        }
    }
}

fn framings() -> impl Strategy<Value = Framing> {
    prop_oneof![
        Just(Framing::Lines),
        Just(Framing::Syslog),
        "[ab]{1,3}".prop_map(Framing::Delimiter),
        (1..4_usize).prop_map(Framing::Length),
        prop::sample::select(&[1, 2, 4][..]).prop_map(Framing::LengthPrefix),
    ]
}

fn bytes(max: usize) -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(
        prop_oneof![9 => prop::sample::select(&b"\0\x01\x02ab<19 \r\n"[..]), 1 => any::<u8>()],
        1..max,
    )
}

proptest! {
    #[test]
    fn intact_frames_of_any_bytes_do_not_depend_on_how_they_arrive(framing in framings(), bytes in bytes(120), pieces in 1..30_usize) {
        let intact = |pieces| split(&framing, &bytes, pieces).into_iter().flatten().collect::<Vec<_>>();
        prop_assert_eq!(intact(pieces), intact(120));
    }

    #[test]
    fn message_is_refused_or_arrives_as_one_frame(framing in framings(), messages in prop::collection::vec(bytes(6), 1..5)) {
        let messages = messages.into_iter().map(|message| if framing == Framing::Syslog { [b"<", &message[..]].concat() } else { message });
        let (sent, frames): (Vec<_>, Vec<_>) = messages.filter_map(|message| Some((Ok(message.clone()), framing.wrap(&message).ok()?))).unzip();
        prop_assert_eq!(split(&framing, &frames.concat(), 1), sent);
    }
}
