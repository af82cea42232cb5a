//! Tests of live video, in the view of a flow and in the page of a gateway.

use kailash_test_support::free_address;
use serde_json::json;

use crate::{
    cli::gateway::add_array_source,
    page::{appearance::assert_readable, browser::Browser, host::start_host},
};

const VIDEO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/data/vision/bunny_320x180_mjpeg.avi");

/// Resolves when the canvas of `yard` has shown two different pictures.
const PICTURE_MOVES: &str = "(async () => {
    const seen = new Set();
    const canvas = document.querySelector('[data-video=\"yard.frames\"] canvas');
    const blank = Object.assign(document.createElement('canvas'), { width: 320, height: 180 }).toDataURL();
    while (seen.add(blank).add(canvas.toDataURL()).size < 3) await new Promise((done) => setTimeout(done, 50));
})()";

fn wait_for_part(browser: &mut Browser, video: &str, part: &str, pattern: &str) {
    let element = format!("document.querySelector('[data-video=\"{video}\"] {part}')");
    browser.wait_until(&format!("{element}.checkVisibility() && /{pattern}/.test({element}.innerText)"));
}

#[test]
fn video_plays_with_a_key_and_says_why_it_stands_still() {
    let gateway = free_address();
    // `hall` shows one frame in a hundred seconds, and nothing listens at the address of `door`.
    let mut document = json!({"format": "2.0", "name": "site", "links": "realtime", "nodes": {
        "yard": {"type": "VideoReader", "config": {"file_path": VIDEO, "repeat": 0, "fps": 10}},
        "hall": {"type": "VideoReader", "config": {"file_path": VIDEO, "fps": 0.01}},
        "door": {"type": "MJPEGCamera", "config": {"url": format!("http://{}/", free_address())}},
        "show": {
            "type": "Gateway",
            "from": {"yard": "yard.frames", "hall": "hall.frames", "door": "door.frames"},
            "config": {"listen": gateway, "streams": ["yard", "hall", "door"]},
        },
    }});
    add_array_source(&mut document["nodes"]);
    let mut host = start_host(&[], &[]);
    std::fs::write(host.folder.path("site.json"), document.to_string()).unwrap();
    host.ok("flow deploy site.json");
    let key = host.add_key("page", "read,manage");
    let mut browser = Browser::start();

    browser.open(&format!("http://{gateway}/dashboard"));
    browser.wait_until("document.querySelector('img[alt=yard]').naturalWidth === 320");
    browser.wait_until("document.querySelector('img[alt=hall] + figcaption').innerText === 'No signal'");
    browser.screenshot("gateway");

    // Without a node in the link, the page selects the failing `door`, whose tap a stopped flow refuses.
    browser.open(&host.url_of("#/flows/site?node=none"));
    browser.enter("#key-input", &key);
    browser.press("Enter", 13);
    wait_for_part(&mut browser, "yard.frames", ".figures", r"^[\d.]+\/s · .* old$");
    // The first requests had no key.
    browser.take_errors();
    browser.js(PICTURE_MOVES);
    wait_for_part(&mut browser, "yard.frames", "code", r#"^{"frame":\d+}$"#);
    wait_for_part(&mut browser, "hall.frames", ".signal", "^No signal$");
    wait_for_part(&mut browser, "door.frames", ".signal", "^door fails: ");
    browser.wait_until("document.querySelector('[data-video=\"pixels.data\"] canvas').width === 2");
    assert_readable(&mut browser, "video");

    browser.confirm("[aria-label='Stop site']");
    wait_for_part(&mut browser, "yard.frames", ".signal", "The flow has stopped");
    browser.click("[aria-label='Start site']");
    browser.wait_until("document.querySelector('[data-video=\"yard.frames\"] .signal').hidden");
    assert_eq!(browser.take_errors(), [""; 0]);
    host.kill_and_wait();
    wait_for_part(&mut browser, "yard.frames", ".signal", "host");
}
