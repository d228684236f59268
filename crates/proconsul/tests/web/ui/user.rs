//! What a user sees and does in the web UI. Every step waits for what it needs.
use serde_json::{Value, json};

use super::agent::{Agent, MANAGEMENT};
use crate::{browser::Browser, page::Page};

/// Expression for the part of the document that takes input.
const ACTIVE: &str = "(document.querySelector('dialog[open]') ?? document.body)";

/// Script that passes the page's requests through the [`Network`] that a test has chosen.
const NETWORK: &str = "{
    const send = fetch;
    window.fetch = async (address, options) => {
        while (window.network === 'HoldsBlockingQueries' && address.includes('index=')) await new Promise((go) => setTimeout(go, 20));
        while (window.network === 'HoldsNodeLookups' && address.includes('/node-services/')) await new Promise((go) => setTimeout(go, 20));
        if (window.network === 'IsSlow') await new Promise((go) => setTimeout(go, 600));
        const isWrite = options.method !== 'GET';
        if (window.network === 'Down') throw new TypeError('down');
        if (isWrite && window.network === 'RepeatsWrites') await send(address, options);
        if (isWrite && window.network === 'FailsAfterAWrite') window.network = 'Down';
        const response = await send(address, options);
        if (window.network === 'Down' || (isWrite && window.network === 'LosesReplies')) throw new TypeError('lost');
        return response;
    };
}";

/// What happens to requests between the page and the agent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Network {
    Works,
    /// Blocking queries are not sent until the network works again.
    HoldsBlockingQueries,
    /// Requests for the services of a node are not sent until the network works again.
    HoldsNodeLookups,
    /// Each request takes more than half a second.
    IsSlow,
    /// Writes arrive, but their replies do not.
    LosesReplies,
    /// Writes arrive twice, as when a browser repeats a request whose connection was closed.
    RepeatsWrites,
    /// A write arrives, and from then on no response does.
    FailsAfterAWrite,
}

pub(super) struct User<'a> {
    pub(super) page: Page<'a>,
    origin: String,
}

impl<'a> User<'a> {
    /// Loads a path, without its first slash, from the agent's HTTPS port if it has one, and otherwise from its HTTP port.
    pub(super) fn open(browser: &'a mut Browser, agent: &Agent, path: &str) -> Self {
        let mut user = Self { page: browser.page(), origin: format!("http://{}/", agent.http) };
        if !agent.https.is_empty() {
            user.origin = format!("https://{}/", agent.https);
        }
        user.page.resize(1400);
        user.page.before_all(NETWORK);
        user.load(path);
        user
    }

    pub(super) fn set_network(&mut self, network: Network) {
        self.page.eval(&format!("window.network = '{network:?}'"));
    }

    /// Clicks a button that submits a form, and waits for this confirmation.
    pub(super) fn submit(&mut self, button: &str, confirmation: &str) {
        self.page.eval(
            "{ const toasts = document.getElementById('toasts');
               window.announced = '';
               new MutationObserver(() => (window.announced += toasts.textContent)).observe(toasts, { childList: true }); }",
        );
        self.click(button);
        self.page.until(&format!("window.announced.includes({})", json!(confirmation)));
    }

    /// Leaves the UI for a document of the HTTP API.
    pub(super) fn leave(&mut self) {
        self.page.open(&format!("{}v1/status/leader", self.origin));
        self.page.until("!document.querySelector('main')");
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
            let forbidden = [MANAGEMENT, "token=", "/internal/ui/services", "/internal/ui/nodes"];
            let is_dump = url.contains("/health/state/any") && !url.contains("filter=Status+%21%3D+%22passing%22");
            assert!(!is_dump, "{url}");
            assert!(url.starts_with(&self.origin) && !forbidden.iter().any(|part| url.contains(part)), "{url}");
        }
    }
}
