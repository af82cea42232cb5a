//! Tests that untrusted text is never rendered as markup and that the content security policy is enforced.

use serde_json::json;

use crate::page::{
    browser::Browser,
    execute,
    host::start_host,
    open_workflow, press_execute,
    workflows::{APPROVAL, HOSTILE, HOSTILE_FAILURE},
};

#[test]
fn hostile_text_is_shown_as_text() {
    let host = start_host(&[HOSTILE, HOSTILE_FAILURE, APPROVAL], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "hostile");
    browser.screenshot("hostile-workflow");
    execute(
        &mut browser,
        "hostile",
        r#"{ '<img src=x onerror=hacked=1>': { item: { '<b onclick=hacked=1>': '<script>hacked=1</script><svg onload=hacked=1>' } } }"#,
    );
    browser.open(&host.url_of("#/runs"));
    browser.click(".runs a");
    browser.wait_for_text("<script>hacked=1</script><svg onload=hacked=1>");
    browser.wait_for_text("<b onclick=hacked=1>: ");
    assert!(browser.text(".timeline").contains("<img src=x onerror=hacked=1>"));
    browser.screenshot("hostile-run");
    open_workflow(&mut browser, &host, "hostile-failure");
    press_execute(&mut browser, "failed");
    browser.wait_for_text("<b onclick=hacked=1>: No such file");
    browser.click("nav a[href='#/events']");
    browser.wait_until(
        "document.querySelector('.happening')?.innerText.includes('</title><script>hacked=1</script>')",
    );
    // Signal values and URLs are untrusted too.
    open_workflow(&mut browser, &host, "approval");
    press_execute(&mut browser, "suspended");
    browser.enter("#value", "\"<img src=x onerror=hacked=1>\"");
    browser.click("form.pair button");
    browser.wait_for_text("approved by <img src=x onerror=hacked=1>");
    browser.open(&host.url_of("#/workflows/%3Cimg%20src%3Dx%20onerror%3Dhacked%3D1%3E"));
    browser.wait_for_text("there is no workflow");
    assert_eq!(browser.js("typeof hacked"), "undefined");
    assert_eq!(browser.js("document.querySelectorAll('main img, main script, main b').length"), 0);
    let log = browser.take_errors();
    assert!(log.iter().all(|line| line.contains("status of 4")), "{log:?}");
}

#[test]
fn security_policy_blocks_injection_and_reports_violations() {
    let host = start_host(&[APPROVAL], &[]);
    let mut browser = Browser::start();
    open_workflow(&mut browser, &host, "approval");
    assert_eq!(browser.take_errors(), [""; 0], "neither the page nor its diagram violates the policy");
    let headers = browser.js("fetch('/').then((r) => Object.fromEntries(r.headers))");
    let policy = headers["content-security-policy"].as_str().unwrap();
    for part in ["default-src 'none'", "connect-src 'self'", "frame-ancestors 'none'", "base-uri 'none'"] {
        assert!(policy.contains(part), "{policy}");
    }
    assert!(!policy.contains("unsafe") && !policy.contains('*'), "{policy}");
    assert_eq!(
        (&headers["x-content-type-options"], &headers["referrer-policy"]),
        (&json!("nosniff"), &json!("no-referrer"))
    );
    let diagram =
        browser.js("fetch('/workflows/approval/graph?version=1').then((r) => Object.fromEntries(r.headers))");
    assert_eq!(diagram["content-type"], "image/svg+xml");
    assert!(diagram["content-security-policy"].as_str().unwrap().contains("sandbox"));
    assert_eq!(
        browser.js("fetch('/page/../health').then((r) => r.status)"),
        200,
        "the browser normalizes paths"
    );
    assert_eq!(browser.js("fetch('/page/nothing.js').then((r) => r.status)"), 404);
    browser.take_errors();
    // Each of these would succeed on a page without the policy.
    browser.js("(() => {
            const script = document.createElement('script');
            try { script.text = 'hacked = 1'; } catch { script.append('hacked = 1'); }
            try { document.body.append(script); } catch { /* rejected before it is inserted */ }
        })()");
    assert_eq!(browser.js("try { document.body.innerHTML = '<p>'; 'taken' } catch { 'refused' }"), "refused");
    let other = start_host(&[], &[]);
    let cross_origin_fetch =
        format!("fetch('{}').then(() => 'answered', () => 'refused')", other.url_of("health"));
    assert_eq!(browser.js(&cross_origin_fetch), "refused");
    assert_eq!(browser.js("typeof hacked"), "undefined");
    let log = browser.take_errors();
    assert!(
        log.iter()
            .any(|line| line.contains("Content Security Policy") || line.contains("ContentSecurityPolicy")),
        "{log:?}"
    );
}
