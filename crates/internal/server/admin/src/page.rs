//! The live page, in one self-contained file: a browser loads no other style, script or picture for it.
//!
//! Text that a peer chose reaches it only as JSON by way of `/events`, and its script writes that as text, never as markup.
use uuid::Uuid;

const HTML: &str = include_str!("page/page.html");
// The web UI serves `base.css` and `tables.js` too, by links in `crates/internal/agent/http/ui/assets`.
const STYLE: &str = concat!(include_str!("page/base.css"), include_str!("page/page.css"));
const SCRIPT: &str = concat!(include_str!("page/tables.js"), include_str!("page/page.js"));

/// Placeholder of the nonce in the page.
const NONCE: &str = "@nonce@";

/// The page of a listener.
#[derive(Clone, Debug)]
pub struct Page {
    html: String,
}

impl Page {
    /// Makes the page with `diagram`, an SVG element that must be trusted: it is not escaped. Its text elements with ids `live-<label>`
    /// show the number of connections on that route.
    pub fn new(diagram: &str) -> Self {
        // An XML declaration before `<svg` belongs to a standalone file.
        let diagram = diagram.find("<svg").map_or("", |start| &diagram[start..]);
        let diagram = diagram.replace("<style>", &format!("<style nonce=\"{NONCE}\">"));
        let html = HTML.replace("@style@", STYLE).replace("@script@", SCRIPT).replace("@diagram@", &diagram);
        Self { html }
    }

    /// Returns the page with a new nonce, and the content security policy for this copy.
    pub(crate) fn render(&self) -> (String, String) {
        let nonce = Uuid::new_v4().simple().to_string();
        let policy = format!(
            "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; img-src data:; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        );
        (self.html.replace(NONCE, &nonce), policy)
    }
}
