//! Keys of the block `ui_config`.
use super::{
    Keys,
    Kind::{Bool, Table, Tables, Text, TextMap, Texts},
    key,
};
use crate::{fields::path, http};

const NO_CHARTS: &str = "the web UI draws no metrics; link to a dashboard with ui_config.dashboard_url_templates";

pub(super) static UI_CONFIG: Keys = Keys(&[
    key("enabled", Bool).default("true").sets(http::ui_enabled, "serve the web UI. Default without `--dev`: false"),
    key("dir", Text).sets(
        |to, value| path(to, value, |all| &mut all.http.ui_dir),
        "directory whose files are served in place of the built-in web UI",
    ),
    key("content_path", Text).default("/ui/").sets(http::ui_content_path, "path of the web UI on the HTTP port"),
    key("metrics_provider", Text).harmful(NO_CHARTS),
    key("metrics_provider_files", Texts).harmful(NO_CHARTS),
    key("metrics_provider_options_json", Text).harmful(NO_CHARTS),
    key("metrics_proxy", Table(&METRICS_PROXY)).harmful(NO_CHARTS),
    key("dashboard_url_templates", TextMap).sets(
        http::ui_dashboard_url_templates,
        "`service`: URL that the page of a service links to, with `{{Service.Name}}` and `{{Datacenter}}` replaced",
    ),
]);

static METRICS_PROXY: Keys =
    Keys(&[key("base_url", Text), key("add_headers", Tables(&HEADER)), key("path_allowlist", Texts)]);

static HEADER: Keys = Keys(&[key("name", Text), key("value", Text)]);
