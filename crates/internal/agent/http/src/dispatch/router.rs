//! Finds the rows of the route table for a path, by the rules of Go's `ServeMux`: the longest pattern wins, and a pattern that ends in a
//! slash matches every path below it.
use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

use http::Method;
use metrics::Histogram;
use proconsul_types::internal::metric;

use super::url;
use crate::{Route, routes};

/// Values of the metric's `method` label. The last one stands for all other methods, so that clients cannot create series.
const METHOD_LABELS: [&str; 7] = ["GET", "PUT", "DELETE", "POST", "OPTIONS", "HEAD", "OTHER"];

pub(crate) struct Router {
    /// The index of each pattern; `None` for a path that lacks only the final slash of one.
    paths: matchit::Router<Option<usize>>,
    patterns: Vec<Pattern>,
}

/// Result of routing a path.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Pattern(usize),
    /// The client is sent to this path, which is percent-encoded as the original was.
    Redirect(String),
    None,
}

/// The rows that share a [pattern](Route::pattern).
pub(super) struct Pattern {
    text: &'static str,
    /// Each row with its suffix. Rows with a suffix come first.
    routes: Vec<(&'static Route, &'static str)>,
    durations: [OnceLock<Histogram>; METHOD_LABELS.len()],
}

impl Router {
    pub(crate) fn new() -> Self {
        let mut by_pattern = BTreeMap::<_, Vec<_>>::new();
        routes().for_each(|route| by_pattern.entry(route.pattern()).or_default().push((route, route.suffix())));
        let mut paths = matchit::Router::new();
        let mut insert = |path: String, index| {
            if let Err(error) = paths.insert(&path, index) {
                tracing::error!(%path, %error, "a path of the route table is not served");
            }
        };
        for (index, text) in by_pattern.keys().enumerate() {
            insert((*text).to_owned(), Some(index));
            if let Some(without_slash) = text.strip_suffix('/') {
                insert(format!("{text}{{*argument}}"), Some(index));
                if !by_pattern.contains_key(without_slash) {
                    insert(without_slash.to_owned(), None);
                }
            }
        }
        let patterns = by_pattern.into_iter().map(|(text, mut routes)| {
            routes.sort_by_key(|(_, suffix)| suffix.is_empty());
            Pattern { text, routes, durations: Default::default() }
        });
        Self { paths, patterns: patterns.collect() }
    }

    /// Routes a path that is still percent-encoded. An encoded slash or dot is part of a name, not of the path's structure.
    pub(super) fn find(&self, path: &str) -> Destination {
        let clean = url::clean_path(path);
        match self.paths.at(&url::decode_segments(&clean)).map(|found| *found.value) {
            Ok(None) => Destination::Redirect(format!("{clean}/")),
            _ if clean != path => Destination::Redirect(clean.into_owned()),
            Ok(Some(index)) => Destination::Pattern(index),
            Err(_) => Destination::None,
        }
    }

    /// The pattern of a [`Destination::Pattern`] that this router returned.
    pub(super) fn pattern(&self, index: usize) -> &Pattern {
        &self.patterns[index]
    }
}

impl Pattern {
    /// Returns the row for a method and a decoded path, with the part of the path that is its argument.
    pub(super) fn route<'a>(&self, method: &Method, path: &'a [u8]) -> Option<(&'static Route, &'a [u8])> {
        self.matches(path).find(|(route, _)| route.verb.as_str() == method.as_str())
    }

    /// The verbs that have a row for a decoded path, in the order of an `Allow` header.
    pub(super) fn verbs(&self, path: &[u8]) -> Vec<&'static str> {
        let mut verbs: Vec<_> = self.matches(path).map(|(route, _)| route.verb).collect();
        verbs.sort();
        verbs.dedup();
        verbs.iter().map(|verb| verb.as_str()).collect()
    }

    /// True for the one pattern whose verbs Consul checks in the handler. There a suffix has verbs of its own; elsewhere, a verb without
    /// a row for the suffix takes it as part of a name.
    pub(super) fn is_prepared_query(&self) -> bool {
        self.text == "/v1/query/"
    }

    fn matches<'a>(&self, path: &'a [u8]) -> impl Iterator<Item = (&'static Route, &'a [u8])> {
        let rest = path.get(self.text.len()..).unwrap_or_default();
        let has_own_verbs = self.is_prepared_query()
            && self.routes.iter().any(|(_, suffix)| !suffix.is_empty() && rest.ends_with(suffix.as_bytes()));
        let candidates = self.routes.iter().filter(move |(_, suffix)| !(has_own_verbs && suffix.is_empty()));
        candidates.filter_map(move |(route, suffix)| Some((*route, rest.strip_suffix(suffix.as_bytes())?)))
    }

    /// Records the duration of a request in the metric `api.http`.
    pub(super) fn record(&self, method: &Method, duration: Duration) {
        let mut series = METHOD_LABELS.into_iter().zip(&self.durations);
        if let Some((label, histogram)) = series.find(|(label, _)| [method.as_str(), "OTHER"].contains(label)) {
            let path = || self.text.trim_start_matches('/').replace('/', "_");
            let histogram = histogram
                .get_or_init(|| metrics::histogram!(metric::API_HTTP.name, "method" => label, "path" => path()));
            histogram.record(duration.as_secs_f64() * 1e3);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_reached_by_its_path_with_its_argument() {
        let router = Router::new();
        for row in routes() {
            let argument = if row.path.contains('{') { "a/b" } else { "" };
            let path = format!("{}{argument}{}", row.pattern(), row.suffix());
            let Destination::Pattern(index) = router.find(&path) else { panic!("{row:?} is not routed") };
            let method = Method::from_bytes(row.verb.as_str().as_bytes()).unwrap();
            let (found, rest) = router.pattern(index).route(&method, path.as_bytes()).unwrap();
            assert_eq!((found.pattern(), found.suffix(), rest), (row.pattern(), row.suffix(), argument.as_bytes()));
        }
    }

    #[test]
    fn paths_are_routed_as_in_go() {
        let router = Router::new();
        for (path, expected) in [
            ("/v1/kv/", "/v1/kv/"),
            ("/v1/%6Bv/a%2F%2e%2e", "/v1/kv/"),
            ("/v1/acl/token/self", "/v1/acl/token/self"),
            ("/v1/acl/token/selfish", "/v1/acl/token/"),
            ("/v1/acl/token/self/clone", "/v1/acl/token/"),
            ("/v1/acl/policy/name%2Fa", "/v1/acl/policy/"),
            ("/v1/acl/policy/names", "/v1/acl/policy/"),
            ("/v1/agent/service/deregisterx", "/v1/agent/service/"),
            ("/v1/kv", "to /v1/kv/"),
            ("/v1//kv", "to /v1/kv/"),
            ("/v1/kv/a/../b%20c/", "to /v1/kv/b%20c/"),
            ("/v1/kv%2Fa", "none"),
            ("/v1/status/leader/", "none"),
            ("/", "none"),
        ] {
            let found = match router.find(path) {
                Destination::Pattern(index) => router.pattern(index).text.to_owned(),
                Destination::Redirect(path) => format!("to {path}"),
                Destination::None => "none".to_owned(),
            };
            assert_eq!(found, expected, "{path}");
        }
    }
}
