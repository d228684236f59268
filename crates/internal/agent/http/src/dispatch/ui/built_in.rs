//! The files of the web UI that are in the binary. Their sources are in the crate's folder `ui`, from which `build.rs` copies them.
use super::INDEX;

const PAGE: &str = include_str!("../../../ui/index.html");

macro_rules! assets {
    ($($name:literal),* $(,)?) => {
        &[$((concat!("assets/", $name), include_str!(concat!(env!("OUT_DIR"), "/assets/", $name)))),*]
    };
}

/// Names below the content path, with their contents.
static ASSETS: &[(&str, &str)] = assets![
    "address.js",
    "api.js",
    "app.css",
    "app.js",
    "base.css",
    "dom.js",
    "doubts.js",
    "errors.js",
    "forms.js",
    "health.js",
    "icon.svg",
    "list.js",
    "live.js",
    "login.js",
    "pages/access-record.js",
    "pages/access.js",
    "pages/instance.js",
    "pages/intention-entry.js",
    "pages/intention-rules.js",
    "pages/intention.js",
    "pages/intentions.js",
    "pages/key.js",
    "pages/keys.js",
    "pages/node.js",
    "pages/nodes.js",
    "pages/overview.js",
    "pages/peers.js",
    "pages/rpc.js",
    "pages/search.js",
    "pages/service-map.js",
    "pages/service-routing.js",
    "pages/service.js",
    "pages/services.js",
    "pages/token-usage.js",
    "service-health.js",
    "tables.js",
    "token.js",
    "widgets.js",
    "words.js",
    "writes.js",
];

/// Returns the name and the content of the file with this name, or else of the index page.
pub(super) fn find(name: &str) -> (&'static str, &'static str) {
    ASSETS.iter().copied().find(|(known, _)| *known == name).unwrap_or((INDEX, PAGE))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, env, fs, path::Path};

    use super::*;

    #[test]
    fn every_asset_is_in_the_binary_and_all_take_less_than_200_kb() {
        let root = Path::new(&env::var("CARGO_MANIFEST_DIR").unwrap()).join("ui");
        let entries = ["assets", "assets/pages"].iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap());
        let files = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        let on_disk: BTreeSet<_> = files.map(|path| path.strip_prefix(&root).unwrap().display().to_string()).collect();
        assert_eq!(on_disk, ASSETS.iter().map(|(name, _)| (*name).to_owned()).collect());
        let bytes = PAGE.len() + ASSETS.iter().map(|(_, text)| text.len()).sum::<usize>();
        assert!(bytes < 200_000, "{bytes} bytes");
    }
}
