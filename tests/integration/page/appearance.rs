//! Tests of appearance and accessibility: light and dark, desktop and phone, and keyboard navigation.

use serde_json::{Value, json};

use crate::page::{
    browser::Browser,
    execute,
    host::start_host,
    open_workflow, press_execute,
    workflows::{APPROVAL, ORDERS, REPORT, SEARCH},
};

/// A script that finds text with too little contrast (WCAG 2.2, 1.4.3) and content that is wider than the viewport.
const FIND_LAYOUT_FAULTS: &str = r"(() => {
    const channels = (color) => color.match(/[\d.]+/g).map(Number);
    const luminance = ([r, g, b]) => [r, g, b].map((v) => v / 255).map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4))
        .reduce((sum, v, at) => sum + v * [0.2126, 0.7152, 0.0722][at], 0);
    const canvas = document.createElement('canvas').getContext('2d', { willReadFrequently: true });
    const flat = (color) => { canvas.clearRect(0, 0, 1, 1); canvas.fillStyle = color; canvas.fillRect(0, 0, 1, 1); return [...canvas.getImageData(0, 0, 1, 1).data]; };
    const background = (element) => { for (let at = element; at; at = at.parentElement) { const color = flat(getComputedStyle(at).backgroundColor); if (color[3] === 255) return color; } return [255, 255, 255]; };
    const faults = [];
    for (const element of document.querySelectorAll('body *')) {
        const own = [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim());
        if (!own || !element.checkVisibility() || element.closest('.away, .skip')) continue;
        const [a, b] = [luminance(flat(getComputedStyle(element).color)), luminance(background(element))];
        const contrast = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
        if (contrast < 4.5) faults.push(`${contrast.toFixed(2)} ${element.outerHTML.slice(0, 80)}`);
    }
    for (const track of document.querySelectorAll('.track')) {
        if (track.getBoundingClientRect().width < innerWidth / 3) faults.push('a narrow track');
    }
    const rows = [...document.querySelectorAll('.timeline li, .runs tr, .happening li, .fields, .tiles, .cards, .pair, .cells, .alarms li, .range')];
    for (const row of rows.filter((row) => row.checkVisibility())) {
        const boxes = [...row.children].map((cell) => cell.getBoundingClientRect()).filter((box) => box.width > 1);
        const meet = (a, b) => a.left < b.right - 1 && b.left < a.right - 1 && a.top < b.bottom - 1 && b.top < a.bottom - 1;
        if (boxes.some((a, at) => boxes.slice(at + 1).some((b) => meet(a, b)))) faults.push(`overlap ${row.outerHTML.slice(0, 80)}`);
        if (boxes.some((box) => box.right > innerWidth + 1 && !row.closest('.picture'))) faults.push(`beyond the edge ${row.outerHTML.slice(0, 80)}`);
    }
    if (document.documentElement.scrollWidth > innerWidth) faults.push(`${document.documentElement.scrollWidth} wide`);
    return faults;
})()";

/// Checks the open view on a dark phone and a light desktop, and saves a screenshot of each.
pub(crate) fn assert_readable(browser: &mut Browser, view: &str) {
    assert_readable_on(browser, view, &[("phone", 360, 740, true), ("desk", 1200, 900, false)]);
}

/// Checks the open view on each device, given by its name, its width, its height and whether it is dark.
pub(crate) fn assert_readable_on(browser: &mut Browser, view: &str, devices: &[(&str, u32, u32, bool)]) {
    for &(device, width, height, dark) in devices {
        browser.set_viewport(width, height);
        browser.set_dark_mode(dark);
        browser.screenshot(&format!("{device}-{}-{view}", if dark { "dark" } else { "light" }));
        assert_eq!(browser.js(FIND_LAYOUT_FAULTS), json!([]), "{device} {view}");
    }
    assert_eq!(browser.js("document.images.length"), 0, "{view}");
}

/// Gives the monitor the sample 3 of `metric`, as the host itself does only every 15 s.
pub(crate) fn record_sample(browser: &mut Browser, metric: &str, tags: &Value) {
    let config = json!({"operation": "record_metric", "metric_type": metric, "value": 3, "tags": tags});
    let nodes = json!({"record": {"type": "EdgeMonitoring", "config": config}});
    let body = json!({"format": "1.0", "name": "sample", "nodes": nodes}).to_string();
    let post = json!({"method": "POST", "headers": {"content-type": "application/json"}, "body": body});
    assert_eq!(browser.js(&format!("fetch('/workflows', {post}).then(({{ status }}) => status)")), 201);
    execute(browser, "sample", "{}");
}

/// Waits until the open view plots the series `name`.
pub(crate) fn wait_for_plot(browser: &mut Browser, name: &str) {
    browser.wait_until(&format!("document.querySelector('.chart .legend').innerText.startsWith('{name} ')"));
    let path = browser.js("document.querySelector('.chart .plot path').getAttribute('d')");
    assert!(path.as_str().is_some_and(|path| path.starts_with('M') && !path.contains("NaN")), "{path}");
}

#[test]
fn every_page_is_readable_in_both_themes_on_desktop_and_phone() {
    let host = start_host(&[REPORT, APPROVAL, ORDERS, SEARCH], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "approval");
    press_execute(&mut browser, "suspended");
    let suspended = browser.js("location.hash").as_str().unwrap().to_owned();
    open_workflow(&mut browser, &host, "import-orders");
    press_execute(&mut browser, "failed");
    let failed = browser.js("location.hash").as_str().unwrap().to_owned();
    open_workflow(&mut browser, &host, "daily-report");
    press_execute(&mut browser, "completed");
    let run = browser.js("location.hash").as_str().unwrap().to_owned();
    execute(&mut browser, "threshold-search", "{}");
    let pages = [
        ("home", "#/", ".runs tbody tr"),
        ("workflows", "#/workflows", ".card"),
        ("workflow", "#/workflows/daily-report", ".node"),
        ("run", &run, ".tree"),
        ("waits", &suspended, ".notice form"),
        ("failed", &failed, ".problem"),
        ("runs", "#/runs", ".runs tbody tr"),
        ("events", "#/events", ".happening time"),
    ];
    for (device, width, height) in [("desk", 1200, 900), ("phone", 360, 740)] {
        browser.set_viewport(width, height);
        for dark in [false, true] {
            browser.set_dark_mode(dark);
            for (name, fragment, selector) in pages {
                browser.js(&format!("location.hash = {}", json!(fragment)));
                browser.wait_until(&format!("document.querySelector('{selector}')"));
                let scheme = if dark { "dark" } else { "light" };
                browser.screenshot(&format!("{device}-{scheme}-{name}"));
                assert_eq!(browser.js(FIND_LAYOUT_FAULTS), json!([]), "{device} {scheme} {name}");
            }
            let background = browser.js("getComputedStyle(document.body).backgroundColor");
            assert_eq!(background == "rgb(14, 19, 24)", dark, "{background}");
        }
    }
    assert_eq!(browser.take_errors(), [""; 0]);
}

#[test]
fn workflow_can_be_executed_with_the_keyboard_alone() {
    let host = start_host(&[SEARCH], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/workflows"));
    browser.wait_until("document.querySelector('.card')");
    browser.press("Tab", 9);
    assert_eq!(browser.js("document.activeElement.id"), "skip");
    browser.press("Enter", 13);
    assert_eq!(browser.js("document.activeElement.id"), "main");
    browser.press("Tab", 9);
    assert_eq!(browser.js("document.activeElement.className"), "card");
    let outline = browser.js("getComputedStyle(document.activeElement).outlineStyle");
    assert_eq!(outline, "solid", "the focus is visible");
    browser.press("Enter", 13);
    browser.wait_until("document.querySelector('.node')");
    assert_eq!(browser.js("document.activeElement.tagName"), "H1", "a screen reader announces the new page");
    browser.wait_until("document.activeElement.innerText === 'threshold-search'");
    for _ in 0..40 {
        browser.press("Tab", 9);
        if browser.js("document.activeElement.innerText") == "Execute" {
            break;
        }
    }
    browser.press("Enter", 13);
    browser.wait_until("document.querySelector('#status').innerText === 'completed'");
    assert_eq!(browser.take_errors(), [""; 0]);
}
