//! Tests of the live event view, including reconnection after a host restart.

use crate::page::{
    browser::Browser,
    execute,
    host::start_host,
    workflows::{REPORT, SEARCH},
};

#[test]
fn events_are_shown_and_the_page_reconnects() {
    let mut host = start_host(&[REPORT, SEARCH], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/events"));
    browser.wait_until("document.querySelector('#stream').innerText === 'live'");
    browser.wait_for_text("No matching events since this page was opened.");
    execute(&mut browser, "threshold-search", "{}");
    browser.wait_until("document.querySelector('.happening').innerText.includes('run.finished')");
    let text = browser.text(".happening");
    assert!(
        text.contains("run.started") && text.contains("judge#20") && text.contains("threshold-search"),
        "{text}"
    );
    browser.screenshot("events");
    browser.enter("#wanted", "cycle.turned");
    browser.wait_until("!document.querySelector('.happening').innerText.includes('node.started')");
    assert!(browser.text(".happening").contains("iteration 20"));
    // While the view is paused, its content does not change.
    browser.js("document.querySelector('#wanted').value = ''");
    browser.click(".filters button");
    let before = browser.text(".happening");
    execute(&mut browser, "daily-report", "{}");
    browser.wait_until("document.querySelector('#stream').innerText === 'live'");
    assert_eq!(browser.text(".happening"), before);
    browser.click(".filters button");
    browser.wait_until("document.querySelector('.happening').innerText.includes('daily-report')");
    assert_eq!(browser.take_errors(), [""; 0]);

    host.kill_and_wait();
    browser.wait_until("/reconnecting|connecting/.test(document.querySelector('#stream').innerText)");
    browser.wait_until("document.querySelector('#standing').innerText.includes('unreachable')");
    browser.screenshot("unreachable");
    host.restart();
    browser.wait_until("document.querySelector('#stream').innerText === 'live'");
    browser.wait_for_text("the connection was lost: events may be missing");
    execute(&mut browser, "threshold-search", "{}");
    browser.wait_until("document.querySelectorAll('.happening li').length > 40");
    browser.wait_until("document.querySelector('#standing').innerText.includes('ready')");
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("net::ERR_")), "{log:?}");
}

#[test]
fn dropped_events_are_reported() {
    let host = start_host(&[SEARCH], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of("#/events"));
    browser.wait_until("document.querySelector('#stream').innerText === 'live'");
    browser.wait_for_text("No matching events");
    // The host sends `lagged` only when a reader is thousands of events behind, so the test fakes that response.
    browser.js(
        "(async () => {
            const real = window.fetch;
            window.fetch = async (path, options) => {
                if (path !== '/events') return real(path, options);
                window.fetch = real;
                const text = 'event: lagged\\ndata: {\"missed\":4711}\\n\\n';
                return new Response(new Blob([text]).stream(), { headers: { 'content-type': 'text/event-stream' } });
            };
        })()",
    );
    drop(host);
    browser.wait_for_text("4711 events were missed: this page fell behind");
}
