//! Layout and accessibility of the page: width, contrast, and names of elements.
use std::io::Write as _;

use serde_json::json;

use crate::{browser::Browser, server::Server};

/// Script that lists elements whose text has too little contrast to its background (below 4.5 to 1, the bound of WCAG AA).
pub(crate) const LOW_CONTRAST: &str = "(() => {
    const parse = (colour) => (colour.match(/[\\d.]+/g) || []).map(Number);
    const light = (colour) => {
        const [r, g, b] = colour.slice(0, 3).map((c) => (c /= 255) <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4);
        return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const behind = (node) => {
        for (; node; node = node.parentElement) {
            const colour = parse(getComputedStyle(node).backgroundColor);
            if (colour.length === 3 || colour[3] === 1) return colour;
        }
        return [255, 255, 255];
    };
    const bad = [];
    for (const node of document.querySelectorAll('body *')) {
        const own = [...node.childNodes].some((child) => child.nodeType === 3 && child.textContent.trim());
        if (!own || !node.offsetParent) continue;
        const [one, other] = [light(parse(getComputedStyle(node).color)), light(behind(node))].sort((a, b) => b - a);
        const ratio = (one + 0.05) / (other + 0.05);
        if (ratio < 4.5) bad.push(node.tagName + '#' + node.id + '.' + node.className + ' ' + ratio.toFixed(2));
    }
    return bad;
})()";

/// Script that lists elements wider than the page, except inside scrollable ones.
pub(crate) const OVERFLOWING: &str = "(() => {
    const width = document.documentElement.clientWidth;
    const out = [...document.querySelectorAll('body *')].filter((node) =>
        !node.closest('.scroll > *') && node.getBoundingClientRect().right > width + 1);
    return document.documentElement.scrollWidth > width ? out.map((node) => node.tagName + '#' + node.id).concat('page') : [];
})()";

/// Script that lists the tables that must be scrolled sideways.
pub(crate) const CUT_OFF: &str = "[...document.querySelectorAll('.scroll > table')]
    .filter((it) => it.offsetWidth > it.parentElement.clientWidth + 1).map((it) => it.id)";

#[test]
#[ignore = "needs Chromium"]
fn the_page_fits_and_can_be_read_at_every_width_light_and_dark() {
    let mut browser = Browser::start();
    let server = Server::clustered(&[]);
    let mut page = browser.page();
    page.open(&server.page);
    page.until("document.getElementById('link-text').innerText === 'live'");
    page.until("document.querySelector('#routes tbody tr')");
    for scheme in ["light", "dark"] {
        page.prefer(scheme);
        for width in [320, 400, 900, 1600] {
            page.resize(width);
            assert_eq!(page.eval(OVERFLOWING), json!([]), "{scheme} {width}");
            assert_eq!(page.eval(LOW_CONTRAST), json!([]), "{scheme} {width}");
        }
    }
    for width in [900, 1024, 1280, 1600] {
        page.resize(width);
        assert_eq!(page.eval(CUT_OFF), json!([]), "{width}");
    }
    assert_ne!(page.eval("getComputedStyle(document.body).backgroundColor"), "rgb(255, 255, 255)", "dark is dark");
    assert_eq!(page.errors(), Vec::<String>::new());
}

#[test]
#[ignore = "needs Chromium"]
fn everything_that_can_be_used_has_a_name() {
    let mut browser = Browser::start();
    let server = Server::start();
    let mut peer = std::net::TcpStream::connect(&server.rpc).expect("it listens");
    // Without a first byte, the server would close the connection before a busy browser has shown it.
    peer.write_all(&[0]).expect("it takes the first byte");
    let mut page = browser.page();
    page.open(&server.page);
    page.until("document.querySelector('#conns button')");
    for dialog in [false, true] {
        if dialog {
            page.eval("document.querySelector('#conns button').click()");
        }
        let tree = page.call("Accessibility.getFullAXTree", json!({}));
        let nodes = tree["nodes"].as_array().expect("nodes");
        let used = ["button", "textbox", "link", "region", "dialog"];
        let mut seen = 0;
        for node in nodes.iter().filter(|node| node["ignored"] == false) {
            let role = node["role"]["value"].as_str().unwrap_or_default();
            if used.contains(&role) {
                seen += 1;
                assert!(node["name"]["value"].as_str().is_some_and(|name| !name.trim().is_empty()), "{node}");
            }
        }
        assert!(seen > 2, "{seen} things");
    }
    assert_eq!(page.eval("document.activeElement.id"), "token", "the field is where one types");
    assert_eq!(page.eval("document.documentElement.lang"), "en");
}
