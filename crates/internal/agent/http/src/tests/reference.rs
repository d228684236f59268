//! Compares `docs/discovery/http-routes.md` and `docs/openapi.json` with the route table, and writes them with `UPDATE=1`.
use std::{collections::HashSet, env, fmt::Write, fs, path::Path};

use proconsul_backend::token_usage::TokenUsage;
use proconsul_structs::Method;
use proconsul_structs::methods;
use serde_json::{Map, Value, json};

use crate::{Param, Permission, Route, Verb, routes, routes::AREAS};

const INTRODUCTION: &str = "# HTTP routes

Parameters, bodies and responses are the same as in Consul 1.21. [openapi.json](../openapi.json) also has each route's parameters and RPC
methods. Both files are generated from the route table: `UPDATE=1 cargo test -p proconsul-http reference`.

A caller without the permission gets status 403. Where the permission *filters*, the response leaves out what the caller may not read.

| route | purpose | permission |
|---|---|---|
";

#[test]
fn the_reference_is_that_of_the_route_table() {
    let docs = Path::new(&env::var("CARGO_MANIFEST_DIR").unwrap()).join("../../../../docs");
    for (file, text) in [("discovery/http-routes.md", page()), ("openapi.json", format!("{:#}\n", openapi()))] {
        if env::var_os("UPDATE").is_some() {
            fs::write(docs.join(file), text).unwrap();
        } else {
            let stored = fs::read_to_string(docs.join(file)).unwrap_or_default();
            assert!(stored == text, "docs/{file} differs from the route table: run this test with UPDATE=1");
        }
    }
}

#[test]
fn the_table_has_the_127_paths_of_consul_1_21_and_3_newer_ones_and_each_row_once() {
    let is_consuls = |pattern: &&str| pattern.starts_with("/v1/") && !pattern.starts_with("/v1/proconsul/");
    let patterns: HashSet<_> = routes().map(Route::pattern).filter(is_consuls).collect();
    assert_eq!(patterns.len(), 127 + 3);
    let mut seen = HashSet::new();
    for route in routes() {
        assert!(seen.insert((route.verb, route.pattern(), route.suffix())), "{route:?} is there twice");
        assert!(route.summary.ends_with('.'), "{route:?} has no summary");
        for method in route.method.split(", ").filter(|method| method.contains('.') && !method.contains('/')) {
            assert!(
                methods::find(method).is_some() || method == TokenUsage::ROW.name,
                "{route:?} names the unknown method {method}"
            );
        }
    }
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (area, routes) in AREAS {
        writeln!(page, "| **{area}** | | |").unwrap();
        for route in *routes {
            let cells = [&format!("`{route:?}`"), route.summary, &permission(route)];
            writeln!(page, "| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | ")).unwrap();
        }
    }
    page
}

fn permission(route: &Route) -> String {
    match route.permission {
        Permission::None => "none".into(),
        Permission::Required(permission) => permission.into(),
        Permission::Filtered(permission) => format!("filters by {permission}"),
    }
}

fn openapi() -> Value {
    let mut paths = Map::new();
    for (area, route) in AREAS.iter().flat_map(|(area, routes)| routes.iter().map(move |route| (area, route))) {
        paths.entry(route.path).or_insert(json!({}))[route.verb.as_str().to_lowercase()] = operation(area, route);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "proconsul's HTTP API",
            "description": "The routes of Consul 1.21. A path parameter may contain slashes. Bodies are not described.",
            "version": "1.21",
        },
        "servers": [{ "url": "http://127.0.0.1:8500" }],
        "security": [{}, { "token": [] }, { "bearer": [] }],
        "tags": AREAS.iter().map(|(area, _)| json!({ "name": area })).collect::<Value>(),
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": { "type": "apiKey", "in": "header", "name": "X-Consul-Token" },
                "bearer": { "type": "http", "scheme": "bearer" },
            },
            "responses": { "error": { "description": "The reason, as plain text." } },
        },
    })
}

fn operation(area: &str, route: &Route) -> Value {
    let text = json!({ "type": "string" });
    let in_path = route.path.split('{').skip(1).filter_map(|rest| rest.split_once('}'));
    let in_path = in_path.map(|(name, _)| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let in_query =
        |param: Param| json!({ "name": param.name, "in": "query", "description": param.help, "schema": text });
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty() && *word != "v1");
    let mut operation = json!({
        "operationId": words.fold(route.verb.as_str().to_lowercase(), |id, word| id + "_" + word),
        "tags": [area],
        "summary": route.summary,
        "x-permission": permission(route),
        "x-calls": route.method,
        "parameters": in_path.chain(route.query_params().into_iter().map(in_query)).collect::<Value>(),
        "responses": { "200": { "description": "Success." }, "default": { "$ref": "#/components/responses/error" } },
    });
    if matches!(route.verb, Verb::Put | Verb::Post) {
        operation["requestBody"] = json!({ "content": { "*/*": {} } });
    }
    operation
}
