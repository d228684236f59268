//! Keys and intentions.
use serde_json::json;

use super::{Setting, agent::MANAGEMENT, user::User};

pub(super) fn keys_are_edited_with_check_and_set(user: &mut User<'_>, Setting { server, .. }: &Setting) {
    const KEY: &str = "/v1/kv/app/a%20b%3F";
    let stored = || server.send(MANAGEMENT, &format!("GET {KEY}?raw"), b"").1;
    user.click("Keys");
    user.see("No keys yet");
    user.click("New key");
    user.fill("key", "app/a b?");
    user.fill("value", "first");
    user.click("Create");
    user.see("5 B · index");
    assert_eq!((user.address(), stored()), (json!("/ui/dc1/kv/app/a%20b%3F/edit"), b"first".into()));

    // An untouched editor follows the key. An edited one keeps its text, and shows the conflict.
    server.bytes(&format!("PUT {KEY}"), b"second");
    user.see_value("value", "second");
    user.fill("value", "mine");
    server.bytes(&format!("PUT {KEY}"), b"theirs");
    user.see(
        "Conflict: someone else has changed this key. Your changes are not saved. The stored value is now: theirs",
    );
    user.click("Save");
    user.page.until("document.querySelector('main [type=submit]').ariaBusy === 'false'");
    assert_eq!(stored(), b"theirs");
    user.click("Overwrite");
    user.see("4 B · index");
    assert_eq!(stored(), b"mine");

    user.visit("kv/app/create");
    user.fill("key", "app/a b?");
    user.click("Create");
    user.see("This key exists already");
    user.fill("key", "app/other");
    user.click("Create");
    user.see("0 B · index");

    user.visit("kv");
    user.click("Include subfolders");
    user.see("2 entries Name app/a b? app/other");
    user.fill_in("main [type=search]", "b?");
    user.see("1 entry");
    user.click("app/a b?");
    user.click("Delete key");
    user.click("Cancel");
    assert_eq!(stored(), b"mine");
    user.click("Delete key");
    user.click("Delete");
    user.see("1 entry Name other");
    user.click("Delete folder");
    user.click("Delete");
    user.see("No keys yet");
}

pub(super) fn binary_values_and_flags_survive(user: &mut User<'_>, Setting { server, .. }: &Setting) {
    let every_byte: Vec<u8> = (0..=255).collect();
    let values: [&[u8]; 4] = [&every_byte, b"one\r\ntwo\r\n", b"mixed\r\nends\n", "\u{feff}\nmark".as_bytes()];
    for (number, value) in values.into_iter().enumerate() {
        let path = format!("/v1/kv/raw/{number}");
        server.bytes(&format!("PUT {path}?flags={}", u64::MAX), value);
        let before = server.get(&path)[0].clone();
        user.visit(&format!("kv/raw/{number}/edit"));
        user.page.eval("document.getElementById('toasts').replaceChildren()");
        user.click("Save");
        user.see("The key is saved");
        let after = server.get(&path)[0].clone();
        assert_eq!((&after["Value"], &after["Flags"]), (&before["Value"], &json!(u64::MAX)), "{value:?}");
    }
}

pub(super) fn intentions_are_edited_and_checked(user: &mut User<'_>, Setting { server, has_acls, .. }: &Setting) {
    user.visit("intentions?source=api&destination=db");
    user.see("No, api may not call db. The intention * → db denies it");
    user.see("web allow api");
    user.click("Create an intention for this pair");
    user.fill("description", "queries");
    user.click("Create");
    user.see("api allow db queries 9");

    user.visit("intentions?source=api&destination=db");
    user.see("Yes, api may call db. The intention api → db allows it");
    user.click("api → db");
    user.fill("action", "http");
    user.fill("rule-path", "/read");
    user.fill("rule-methods", "get");
    user.click("Save");
    user.see("api per request db");
    user.fill("source", "api");
    user.fill("destination", "db");
    user.click("Check");
    user.see("It depends on the request. The intention api → db applies the first of these rules that matches: allow if path \
              begins /read and method is GET");
    user.click("api → db");
    user.click("Delete intention");
    user.click("Delete");
    user.see("2 intentions");
    assert_eq!(server.get("/v1/config/service-intentions/db")["Sources"][0]["Name"], "*");

    user.visit("intentions?source=db&destination=web");
    user.see(if *has_acls { "so the default policy denies it" } else { "so the default policy allows it" });
}
