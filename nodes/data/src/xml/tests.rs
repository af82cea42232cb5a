//! Tests `XMLParser` with the documents of devices, and with damaged ones.

use kailash_core::{Result, Services, Value, testing::NodeTest, value};
use proptest::prelude::*;

use super::XmlParser;
use crate::encoding::Encoding;

fn parser(config: Value) -> NodeTest {
    NodeTest::new::<XmlParser>(config, &Services::default()).unwrap()
}

async fn parse(node: &NodeTest, xml: impl Into<Value>) -> Result<Value> {
    Ok(node.run(value!({"xml": (xml.into())})).await?.remove("data").unwrap())
}

#[tokio::test]
async fn elements_become_texts_and_maps() {
    for (xml, expected) in [
        ("<a/>", value!("")),
        ("<a>\n  007\n</a>\r\n\0", value!("007")),
        ("<a unit='°C'>21</a>", value!({"@unit": "°C", "#text": "21"})),
        ("<a b='1'><b>2</b></a>", value!({"@b": "1", "b": "2"})),
        ("<a>x &lt; &#176;&#x20AC; &amp;amp;&#32;</a>", value!("x < °€ &amp; ")),
        ("<a b='&quot;x&#10;\ny&amp;lt;'/>", value!({"@b": "\"x\n y&lt;"})),
        ("<a>\n <![CDATA[ <b>&x; ]]>\n</a>", value!(" <b>&x; ")),
        ("<a>1\r\n<!-- no -->2<?no?></a>", value!("1\n2")),
        ("<a>Door <b>7</b> is open</a>", value!({"b": "7", "#text": "Door 7 is open"})),
        ("<a xmlns:i='urn:i'><b i:nil='true'/><c i:nil='false'/></a>", value!({"b": null, "c": ""})),
        ("\u{feff}\n<?xml version='1.0' encoding='ISO-8859-1'?><a>ü</a>", value!("ü")),
        ("<!DOCTYPE a SYSTEM 'a.dtd' [<!ENTITY e '>'><!ATTLIST a b CDATA 'c'>]><a>1</a>", value!("1")),
    ] {
        assert_eq!(parse(&parser(value!({})), xml).await.unwrap(), value!({"a": expected}), "{xml}");
    }
}

#[tokio::test]
async fn listed_element_has_one_shape_for_any_number() {
    let node = parser(value!({"lists": ["ChannelList/Channel"], "attributes": false}));
    for count in 0..3 {
        let channels = "<Channel version=\"2.0\"><id>1</id></Channel>".repeat(count);
        let xml = format!("<ChannelList version=\"2.0\" xmlns=\"urn:camera\">\n{channels}</ChannelList>");
        let expected = Value::list(vec![value!({"id": "1"}); count]);
        assert_eq!(parse(&node, xml).await.unwrap(), value!({"ChannelList": {"Channel": expected}}));
    }
    assert!(node.warnings().is_empty());
}

#[tokio::test]
async fn repeated_element_that_is_not_listed_warns() {
    let node = parser(value!({}));
    let data = parse(&node, "<a><b>1</b><c/><b>2</b></a>").await.unwrap();
    assert_eq!(data, value!({"a": {"b": ["1", "2"], "c": ""}}));
    assert!(node.warnings()[0].1.hint().unwrap().contains("`a/b`"));
}

#[tokio::test]
async fn prefixes_of_a_soap_envelope_are_dropped_unless_they_are_wanted() {
    let xml = "<s:Envelope xmlns:s='urn:s'><s:Body><m:Kg xmlns:m='urn:m'>12</m:Kg></s:Body></s:Envelope>";
    assert_eq!(parse(&parser(value!({})), xml).await.unwrap(), value!({"Envelope": {"Body": {"Kg": "12"}}}));
    assert_eq!(
        parse(&parser(value!({"prefixes": true})), xml).await.unwrap(),
        value!({"s:Envelope": {"s:Body": {"m:Kg": "12"}}})
    );
}

#[tokio::test]
async fn rows_of_mtconnect_get_their_name_and_their_device() {
    let xml = r#"<MTConnectStreams><Header nextSequence="9"/><Streams>
        <DeviceStream name="mill"><ComponentStream>
          <Samples><Load dataItemId="l">41</Load></Samples><Condition><Normal dataItemId="c" type="LOAD"/></Condition>
        </ComponentStream></DeviceStream>
        <DeviceStream><ComponentStream><Events><Mode>AUTO</Mode></Events></ComponentStream></DeviceStream>
        </Streams></MTConnectStreams>"#;
    let node = parser(value!({
        "rows": "ComponentStream/*/*",
        "name_field": "element",
        "keep": {"device": "DeviceStream/@name"},
        "attribute_prefix": "",
        "text_field": "value",
    }));
    let expected = value!([
        {"dataItemId": "l", "value": "41", "element": "Load", "device": "mill"},
        {"dataItemId": "c", "type": "LOAD", "element": "Normal", "device": "mill"},
        {"value": "AUTO", "element": "Mode", "device": null},
    ]);
    assert_eq!(parse(&node, xml).await.unwrap(), expected);
    assert!(node.warnings().is_empty());

    assert_eq!(parse(&node, "<MTConnectError/>").await.unwrap(), value!([]));
    assert_eq!(node.warnings()[0].1.code(), "xml.no_rows");
}

#[tokio::test]
async fn bare_ampersand_in_a_text_stands_for_itself() {
    for text in ["R & D", "/picture?channel=1&size=2&at=3", "&"] {
        let data = parse(&parser(value!({})), format!("<a>{text}</a>")).await.unwrap();
        assert_eq!(data, value!({"a": text}));
    }
}

#[tokio::test]
async fn list_of_documents_gives_each_document_or_all_rows() {
    let documents = value!(["<a><b n='1'/></a>", "<a><c><b n='2'/></c></a>"]);
    let expected = value!([{"a": {"b": {"@n": "1"}}}, {"a": {"c": {"b": {"@n": "2"}}}}]);
    assert_eq!(parse(&parser(value!({})), documents.clone()).await.unwrap(), expected);
    for (rows, expected) in [("b", value!([{"@n": "1"}, {"@n": "2"}])), ("/*/b", value!([{"@n": "1"}]))] {
        assert_eq!(parse(&parser(value!({"rows": rows})), documents.clone()).await.unwrap(), expected);
    }

    let error = parse(&parser(value!({})), value!(["<a/>", "<a>"])).await.unwrap_err();
    assert_eq!(error.place(), Some("item 1 line 1 column 4"));
}

#[tokio::test]
async fn bytes_are_decoded_by_their_mark_or_their_declaration() {
    for (actual, declared, configured) in [
        ("utf-8", "UTF-8", None),
        ("utf-8", "utf-16", None),
        ("utf-8-sig", "ISO-8859-1", None),
        ("utf-16", "UTF-16", None),
        ("utf-16le", "UTF-16", None),
        ("utf-16be", "UTF-8", None),
        ("latin-1", "ISO-8859-1", None),
        ("gbk", "GB2312", None),
        ("latin-1", "UTF-8", Some("latin-1")),
    ] {
        let encoding: Encoding = actual.parse().unwrap();
        let xml = format!("<?xml version=\"1.0\" encoding=\"{declared}\"?><a>Tür</a>");
        let bytes = Value::bytes([encoding.bom(), &encoding.encode(&xml).unwrap()].concat());
        let data = parse(&parser(value!({"encoding": configured})), bytes).await.unwrap();
        assert_eq!(data, value!({"a": "Tür"}), "{actual} {declared}");
    }
}

#[tokio::test]
async fn invalid_document_is_refused_with_its_line_and_column() {
    let deep = "<a>".repeat(61);
    let cases: [(&[u8], &str, &str); 16] = [
        (b"", "xml.syntax", "line 1 column 1"),
        (b"{\"a\": 1}", "xml.syntax", "line 1 column 1"),
        (b"<a>\r\n <b></a>", "xml.syntax", "line 2 column 5"),
        (b"<a>\n<b>1</b>", "xml.syntax", "line 2 column 9"),
        (b"<a/>\n<a/>", "xml.syntax", "line 2 column 1"),
        (b"<a>1 <= 2</a>", "xml.syntax", "line 1 column 6"),
        (b"<a b='R & D'/>", "xml.syntax", "line 1 column 1"),
        (b"<a b='1' b='2'/>", "xml.syntax", "line 1 column 1"),
        (b"<a b=1/>", "xml.syntax", "line 1 column 1"),
        (b"<a>&#xD800;</a>", "xml.syntax", "line 1 column 4"),
        (b"<a>\0</a>", "xml.syntax", "line 1 column 4"),
        (b"<!DOCTYPE a [<!ENTITY e 'x'>]>\n<a>&e;</a>", "xml.entity", "line 2 column 4"),
        (b"<!DOCTYPE a [<!ENTITY e SYSTEM 'e.txt'>]>\n<a b='&e;'/>", "xml.entity", "line 2 column 1"),
        (b"<a>\nT\xfcr</a>", "text.encoding", "line 2 column 2"),
        (b"<?xml version='1.0' encoding='none'?><a/>", "text.encoding", "line 1"),
        (deep.as_bytes(), "xml.depth", "line 1 column 181"),
    ];
    for (xml, code, place) in cases {
        let error = parse(&parser(value!({})), Value::bytes(xml.to_vec())).await.unwrap_err();
        assert_eq!(error.code(), code, "{}", xml.escape_ascii());
        assert_eq!(error.place(), Some(place), "{}", xml.escape_ascii());
    }
}

#[tokio::test]
async fn input_that_does_not_fit_the_settings_is_refused() {
    for (config, xml, code) in [
        (value!({"max_bytes": 3}), value!("<a/>"), "xml.too_large"),
        (value!({"attribute_prefix": ""}), value!("<a b='1'><b/></a>"), "xml.field"),
        (value!({}), value!({"content": "<a/>"}), "input.kind"),
    ] {
        assert_eq!(parse(&parser(config), xml).await.unwrap_err().code(), code);
    }
}

#[test]
fn invalid_settings_are_refused() {
    for config in [
        value!({"rows": "//a"}),
        value!({"rows": "a[1]"}),
        value!({"lists": ["s:Body"]}),
        value!({"name_field": "name"}),
        value!({"rows": "a", "keep": {"b": "c"}}),
        value!({"encoding": "none"}),
    ] {
        assert!(NodeTest::new::<XmlParser>(config.clone(), &Services::default()).is_err(), "{config:?}");
    }
}

proptest! {
    #[test]
    fn any_sequence_of_markup_gives_a_value_or_an_error_with_a_place(
        pieces in prop::collection::vec(
            prop::sample::select(&["<a>", "</a>", "<b c='ü'/>", "<", ">", "&", "&#9;", " ", "ü", "<![CDATA[", "]]>", "<!DOCTYPE ", "[", "<!--", "-->", "<?", "'"][..]),
            0..12,
        ),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let result = runtime.block_on(parse(&parser(value!({})), pieces.concat()));
        prop_assert!(result.err().is_none_or(|error| error.place().is_some()));
    }
}
