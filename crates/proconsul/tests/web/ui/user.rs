//! What a user sees and does in the web UI. Every step waits for what it needs.
use serde_json::{Value, json};

use super::agent::{Agent, MANAGEMENT};
use crate::{browser::Browser, page::Page};

/// Expression for the part of the document that takes input.
const ACTIVE: &str = "(document.querySelector('dialog[open]') ?? document.body)";

pub(super) struct User<'a> {
    pub(super) page: Page<'a>,
    origin: String,
}

impl<'a> User<'a> {
    /// Loads a path of the agent's HTTP port, without its first slash.
    pub(super) fn open(browser: &'a mut Browser, agent: &Agent, path: &str) -> Self {
        let mut user = Self { page: browser.page(), origin: format!("http://{}/", agent.http) };
        user.page.resize(1400);
        user.load(path);
        user
    }

    /// Loads a document, as a bookmark does.
    pub(super) fn load(&mut self, path: &str) {
        self.page.eval("window.isOld = true");
        self.page.open(&format!("{}{path}", self.origin));
        self.page.until("!window.isOld && document.querySelector('main :is(h1, h2)')");
    }

    /// Follows a link to a page of `dc1`, and waits until the page has its data.
    pub(super) fn visit(&mut self, path: &str) {
        self.page.eval(&format!(
            "document.querySelector('.page').remove();
            {{ const link = document.body.appendChild(document.createElement('a')); link.href = {}; link.click(); link.remove(); }}",
            json!(format!("/ui/dc1/{path}"))
        ));
        self.page.until("document.querySelector('main :is(h1, h2)') && !document.querySelector('.loading')");
    }

    /// Waits until the document shows this text. Any run of white space counts as one space.
    pub(super) fn see(&mut self, text: &str) {
        self.page.until(&format!("document.body.innerText.replace(/\\s+/g, ' ').includes({})", json!(text)));
    }

    pub(super) fn see_no(&mut self, text: &str) {
        self.page.until(&format!("!document.querySelector('main').innerText.includes({})", json!(text)));
    }

    /// Clicks the visible link, button or label with this text.
    pub(super) fn click(&mut self, text: &str) {
        self.page.until(&format!(
            "[...{ACTIVE}.querySelectorAll('a, button, label')]
                .find((it) => it.checkVisibility() && it.innerText.trim() === {} && it.ariaBusy !== 'true')?.dispatchEvent(
                    new MouseEvent('click', {{ bubbles: true, cancelable: true }})) !== undefined",
            json!(text)
        ));
    }

    /// Types into the field with this name.
    pub(super) fn fill(&mut self, name: &str, text: &str) {
        self.fill_in(&format!("[name={name}]"), text);
    }

    pub(super) fn fill_in(&mut self, selector: &str, text: &str) {
        let field = format!("{ACTIVE}.querySelector({})", json!(selector));
        self.page.until(&format!("{field}.checkVisibility()"));
        self.page.eval(&format!(
            "{field}.value = {}; for (const name of ['input', 'change']) {field}?.dispatchEvent(new Event(name, {{ bubbles: true }}))",
            json!(text)
        ));
    }

    /// Waits until the field with this name has this value.
    pub(super) fn see_value(&mut self, name: &str, text: &str) {
        self.page.until(&format!("document.querySelector('[name={name}]').value === {}", json!(text)));
    }

    pub(super) fn log_in(&mut self, token: &str) {
        self.click("Log in");
        self.fill("token", token);
        self.click("Log in");
        self.see("Log out");
        self.page.until("!document.querySelector('dialog') && document.querySelector('main h1')");
    }

    pub(super) fn address(&mut self) -> Value {
        self.page.eval("location.pathname + location.search")
    }

    /// Checks that no script has failed, and that no request so far left the agent, had a token in its address, or dumped the catalog.
    pub(super) fn check_requests_and_errors(&mut self) {
        // The browser also logs each status 403 and 404, which pages expect.
        let errors: Vec<_> =
            self.page.errors().into_iter().filter(|it| !it.contains(r#""source":"network""#)).collect();
        assert_eq!(errors, Vec::<String>::new());
        let requests = self.page.requests();
        assert!(requests.iter().any(|url| url.contains("/v1/")), "{requests:?}");
        for url in requests {
            let forbidden = [MANAGEMENT, "token=", "/internal/ui/services", "/internal/ui/nodes", "/health/state/any"];
            assert!(url.starts_with(&self.origin) && !forbidden.iter().any(|part| url.contains(part)), "{url}");
        }
    }
}
