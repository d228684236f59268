//! The files of the web UI, built in and from a directory.
use std::{fs, sync::Arc};

use super::fixture::{Client, FakeServer};
use crate::{Settings, clients::Clients, connection, state::State};

async fn connect(settings: Settings) -> Client {
    let (_, agent) = FakeServer::start().await;
    let (client, server) = tokio::io::duplex(1 << 20);
    let admission = Clients::new(0, 0).admit(None).unwrap();
    let state = Arc::new(State::new(agent, settings));
    tokio::spawn(connection::serve(state, admission, connection::Stream::new(server), None));
    Client::new(client)
}

async fn get(client: &mut Client, path: &str) -> String {
    client.send(&format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n")).await;
    client.response().await
}

/// Returns the head of the response to a `HEAD` request, in lower case.
async fn head(client: &mut Client, path: &str, headers: &str) -> String {
    client.send(&format!("HEAD {path} HTTP/1.1\r\nHost: a\r\n{headers}\r\n")).await;
    client.head().await.to_lowercase()
}

#[tokio::test]
async fn every_address_under_the_content_path_gets_the_page_with_its_policy() {
    let mut settings = Settings { ui_enabled: true, ui_content_path: "/a/b/".into(), ..Settings::default() };
    settings.ui_dashboard_url_templates.insert("service".into(), "https://a/\"><script>".into());
    let client = &mut connect(settings).await;
    for path in ["/", "/a/b"] {
        let head = head(client, path, "").await;
        assert!(head.contains(" 301 ") && head.contains("location: /a/b/\r\n"), "{head}");
    }
    let page = get(client, "/a/b/dc1/kv/app.js/edit").await;
    assert!(page.starts_with("200 <!doctype html>") && page.contains("\"/a/b/assets/app.js\""), "{page}");
    assert!(!page.contains("{{.") && !page.contains("<script>"), "{page}");
    assert!(get(client, "/ui/").await.starts_with("404 "));

    let first = head(client, "/a/b/assets/app.js", "").await;
    assert!(first.contains("text/javascript") && first.contains("policy: default-src 'none'"), "{first}");
    let tag = first.lines().find_map(|line| line.strip_prefix("etag: w/")).unwrap();
    assert!(head(client, "/a/b/assets/app.js", &format!("If-None-Match: W/{tag}\r\n")).await.contains(" 304 "));
}

#[tokio::test]
async fn a_directory_is_served_without_its_hidden_files_and_without_its_surroundings() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("ui");
    fs::create_dir_all(directory.join("help")).unwrap();
    for (name, text) in [("a.css", "style"), ("help/index.html", "help"), (".env", "hidden"), ("../outside", "outside")]
    {
        fs::write(directory.join(name), text).unwrap();
    }
    let settings = Settings { ui_dir: Some(directory.clone()), ui_content_path: "/".into(), ..Settings::default() };
    let client = &mut connect(settings).await;
    assert!(get(client, "/").await.starts_with("404 ui_config.dir has no such file"));
    fs::write(directory.join("index.html"), "{{.LocalDatacenter}}").unwrap();
    let absolute = format!("/{}", root.path().join("outside").display().to_string().replace('/', "%2F"));
    for (path, expected) in [
        ("/a.css", "200 style"),
        ("/help/", "200 help"),
        ("/", "200 dc1"),
        ("/missing", "200 dc1"),
        ("/.env", "200 dc1"),
        ("/%2e%2e/outside", "200 dc1"),
        ("/help%2F..%2F..%2Foutside", "200 dc1"),
        (&absolute, "200 dc1"),
        ("/v1/nothing", "404 Invalid URL path: not a recognized HTTP API endpoint\n"),
    ] {
        assert_eq!(get(client, path).await, expected, "{path}");
    }
}
