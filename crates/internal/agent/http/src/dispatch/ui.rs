//! Serves the web UI: the built-in files, or the files of `ui_config.dir`.
//!
//! The files are public, because all data of the UI comes from the HTTP API. A path that is no file gets `index.html`, whose script
//! chooses the page.
mod built_in; // the files in the binary
mod directory; // the files of `ui_config.dir`

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method};

use super::url::escape_html;
use crate::{Settings, prelude::*};

const INDEX: &str = "index.html";

const ROBOTS_PATH: &str = "/robots.txt";

/// Headers of the built-in files. The policy allows no inline script or style, no other origin, and no markup made from strings.
const SECURITY_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Returns true if the UI is on and responds to this decoded path. The paths of the HTTP API never belong to the UI, even if its
/// content path is `/`.
pub(super) fn has_path(settings: &Settings, path: &str) -> bool {
    let content_path = settings.ui_content_path.as_str();
    let is_entrance = ["/", ROBOTS_PATH, content_path.trim_end_matches('/')].contains(&path);
    settings.serves_ui() && (is_entrance || path.starts_with(content_path)) && !path.starts_with("/v1/")
}

pub(super) async fn respond(request: &Request, method: &Method) -> Result<Response> {
    let (settings, path) = (request.settings(), request.path.to_str_lossy());
    if path == ROBOTS_PATH {
        return Ok(Response::text("User-agent: *\nDisallow: /\n"));
    }
    let Some(name) = path.strip_prefix(&settings.ui_content_path) else {
        request.set_header("location", &settings.ui_content_path);
        return Ok(Response::status(StatusCode::MOVED_PERMANENTLY));
    };
    if method != Method::GET && method != Method::HEAD {
        request.set_header("allow", "GET,HEAD");
        return Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, format!("method {method} not allowed")));
    }
    let (name, mut content) = if let Some(directory) = &settings.ui_dir {
        directory::find(directory.clone(), name.to_owned()).await?
    } else {
        // `http_config.response_headers` takes precedence, for an operator who embeds the UI in another page.
        let mut headers = request.response_headers.lock();
        for (name, value) in SECURITY_HEADERS {
            headers.entry(HeaderName::from_static(name)).or_insert(HeaderValue::from_static(value));
        }
        let (name, text) = built_in::find(name);
        (name.to_owned(), Bytes::from_static(text.as_bytes()))
    };
    if name == INDEX {
        content = fill_in(request, content);
    }
    // The tag is weak, because the body may be compressed. Browsers revalidate each time, so an upgrade never mixes old and new modules.
    let tag = format!("W/\"{:x}\"", BuildHasherDefault::<DefaultHasher>::default().hash_one(&content));
    request.set_header("etag", &tag);
    request.set_header("cache-control", "no-cache");
    if request.header("if-none-match") == Some(tag.as_bytes()) {
        return Ok(Response::status(StatusCode::NOT_MODIFIED));
    }
    Ok(Response::bytes(content_type(&name), content))
}

/// Replaces the placeholders of `index.html`. Every client may know these facts: Consul's page has them too.
fn fill_in(request: &Request, page: Bytes) -> Bytes {
    let Ok(text) = str::from_utf8(&page) else { return page };
    let (settings, acl) = (request.settings(), request.host().acl());
    let dashboard = settings.ui_dashboard_url_templates.get("service").map_or("", String::as_str);
    let facts = [
        ("{{.ContentPath}}", settings.ui_content_path.as_str()),
        ("{{.LocalDatacenter}}", &request.local_datacenter().to_str_lossy()),
        ("{{.ACLsEnabled}}", if acl.enabled { "true" } else { "false" }),
        ("{{.ServiceDashboardURL}}", dashboard),
    ];
    facts.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, &escape_html(value))).into()
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).as_deref() {
        Some("html" | "htm") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("txt") => "text/plain; charset=utf-8",
        Some("json" | "map") => "application/json",
        Some("wasm") => "application/wasm",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("jpg" | "jpeg") => "image/jpeg",
        Some("gif") => "image/gif",
        Some("webp") => "image/webp",
        Some("ico") => "image/x-icon",
        Some("woff") => "font/woff",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}
