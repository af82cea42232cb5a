//! Tests of the menu: its groups, and the tabs that only some hosts show.

use serde_json::json;

use crate::page::{browser::Browser, host::start_host, workflows::REPORT};

/// Waits until the page has asked the host what it uses, and returns each shown heading with its tabs.
pub(crate) fn shown_menu(browser: &mut Browser) -> Vec<String> {
    browser.wait_until("document.querySelector('nav').dataset.checked");
    let groups = browser.js(
        "[...document.querySelectorAll('nav [role=group]')].filter((group) => group.checkVisibility()).map((group) => {
            const [heading, ...tabs] = [...group.children].filter((child) => child.checkVisibility());
            return `${heading.textContent}: ${tabs.map((tab) => tab.textContent).join(', ')}`;
        })",
    );
    serde_json::from_value(groups).unwrap()
}

#[test]
fn menu_shows_only_what_the_host_uses() {
    const ALWAYS: &str = "Host: Overview, Alerts, Dead letters, Events";
    let host = start_host(&[REPORT], &[]);
    let mut browser = Browser::start();
    browser.open(&host.url_of(""));
    assert_eq!(shown_menu(&mut browser), [ALWAYS, "Work: Workflows, Runs, Flows"]);

    let schedule = json!({"workflow": "daily-report", "cron": "0 6 1 1 *"}).to_string();
    let put = json!({"method": "PUT", "headers": {"content-type": "application/json"}, "body": schedule});
    assert_eq!(browser.js(&format!("fetch('/schedules/yearly', {put}).then(({{ status }}) => status)")), 201);
    browser.reload();
    assert_eq!(shown_menu(&mut browser), [ALWAYS, "Work: Workflows, Runs, Flows, Schedules"]);

    // The view of a hidden tab opens by its address.
    browser.open(&host.url_of("#/panels"));
    browser.wait_for_text("No panel is running");
    assert_eq!(shown_menu(&mut browser)[2], "Plant: Panels");
    assert_eq!(browser.text("nav [aria-current]"), "Panels");
    assert_eq!(browser.take_errors(), [""; 0]);
}
