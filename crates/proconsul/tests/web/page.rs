//! One page in a browser.
use std::{mem, time::Instant};

use proconsul_testkit::{PATIENCE, until_blocking};
use serde_json::{Value, json};

use crate::browser::Browser;

/// Page of a browser. Its errors are kept until [`Page::errors`].
pub(crate) struct Page<'a> {
    browser: &'a mut Browser,
    session: String,
}

/// A tab that a [`Page`] does not control at present.
pub(crate) struct Tab(String);

impl<'a> Page<'a> {
    pub(crate) fn new(browser: &'a mut Browser) -> Self {
        let mut page = Self { browser, session: String::new() };
        page.open_tab();
        page
    }

    /// Continues in a new tab with the same storage, and returns the former tab.
    pub(crate) fn open_tab(&mut self) -> Tab {
        let former = mem::replace(&mut self.session, self.browser.open_tab());
        for domain in ["Page", "Runtime", "Log", "Network"] {
            self.call(&format!("{domain}.enable"), json!({}));
        }
        // The agents under test have self-signed certificates.
        self.call("Security.setIgnoreCertificateErrors", json!({"ignore": true}));
        // Only one window of the shared browser has the focus.
        self.call("Emulation.setFocusEmulationEnabled", json!({"enabled": true}));
        Tab(former)
    }

    /// Continues in the other tab, and leaves the former tab in its place.
    pub(crate) fn swap(&mut self, Tab(other): &mut Tab) {
        mem::swap(&mut self.session, other);
    }

    pub(crate) fn call(&mut self, method: &str, params: Value) -> Value {
        self.browser.call(Some(&self.session), method, params)
    }

    /// Runs `script` in every page opened later, before the page's own scripts.
    pub(crate) fn before_all(&mut self, script: &str) {
        self.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": script}));
    }

    /// Opens an address.
    pub(crate) fn open(&mut self, address: &str) {
        let opened = self.call("Page.navigate", json!({"url": address}));
        assert!(opened["errorText"].is_null(), "{address}: {opened}");
    }

    /// Presses Back, and waits until the former address is open.
    pub(crate) fn go_back(&mut self) {
        let history = self.call("Page.getNavigationHistory", json!({}));
        let current = usize::try_from(history["currentIndex"].as_u64().unwrap()).unwrap();
        let former = &history["entries"][current - 1];
        self.call("Page.navigateToHistoryEntry", json!({"entryId": former["id"]}));
        // A script cannot wait for this, because it would end with its document.
        until_blocking("the browser has gone back", || {
            let tree = self.browser.try_call(Some(&self.session), "Page.getFrameTree", json!({}));
            tree.and_then(|tree| {
                if tree["frameTree"]["frame"]["url"] == former["url"] { Ok(()) } else { Err(tree.to_string()) }
            })
        });
    }

    /// Sets the width of the screen, in pixels.
    pub(crate) fn resize(&mut self, width: u32) {
        let screen = json!({"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600});
        self.call("Emulation.setDeviceMetricsOverride", screen);
    }

    /// Sets the preferred colour scheme: `light` or `dark`.
    pub(crate) fn prefer(&mut self, scheme: &str) {
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call("Emulation.setEmulatedMedia", features);
    }

    /// Evaluates a JavaScript expression.
    pub(crate) fn eval(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let result = self.call("Runtime.evaluate", params);
        assert!(result["exceptionDetails"].is_null(), "{expression}: {}", result["exceptionDetails"]);
        result["result"]["value"].clone()
    }

    /// Waits until an expression is true, and returns its value.
    pub(crate) fn until(&mut self, expression: &str) -> Value {
        let waiting = format!(
            "new Promise((done) => {{
                const start = Date.now();
                const look = () => {{
                    let found = null;
                    try {{ found = ({expression}); }} catch (error) {{ /* not yet */ }}
                    const waited = Date.now() - start;
                    if (found || waited > 10000) done(found || null); else setTimeout(look, 40 + waited / 10);
                }};
                look();
            }})"
        );
        let began = Instant::now();
        loop {
            let found = self.eval(&waiting);
            if !found.is_null() {
                return found;
            }
            assert!(
                began.elapsed() < PATIENCE,
                "never: {expression}\nthe page says: {}",
                self.eval("document.body.innerText")
            );
        }
    }

    /// Errors since the last call: exceptions, violations of the page's content policy, and failed loads.
    pub(crate) fn errors(&mut self) -> Vec<String> {
        let session = self.session.clone();
        let is_bad = |event: &Value| {
            event["sessionId"] == session.as_str()
                && match event["method"].as_str() {
                    Some("Runtime.exceptionThrown") => true,
                    Some("Log.entryAdded") => event["params"]["entry"]["level"] == "error",
                    _ => false,
                }
        };
        self.browser.events(is_bad).iter().map(|event| event["params"].to_string()).collect()
    }

    /// Addresses that the page requested since the last call.
    pub(crate) fn requests(&mut self) -> Vec<String> {
        let is_request = |event: &Value| event["method"] == "Network.requestWillBeSent";
        let address = |event: &Value| event["params"]["request"]["url"].as_str().unwrap_or_default().to_owned();
        self.browser.events(is_request).iter().map(address).collect()
    }
}
