//! Derives a metric's published name as go-metrics does: it adds the prefix and the host name, and applies the prefix filter.
use crate::MetricsSettings;

/// Metric that Consul blocks unless the filter allows it by name, because it has a series for every method.
const BLOCKED_BY_DEFAULT: &str = "rpc.server.call";

/// Rules that turn a metric's own name into the published one.
#[derive(Clone, Debug)]
pub(crate) struct Names {
    /// `metrics_prefix` with its dot; empty if it is.
    prefix: String,
    /// Host name with its dot, for gauges; empty with `disable_hostname`.
    host: String,
    /// Prefixes, each with whether it allows.
    rules: Vec<(String, bool)>,
    allows_by_default: bool,
}

impl Names {
    pub(crate) fn new(settings: &MetricsSettings, hostname: &str) -> Self {
        let dotted = |word: &str| if word.is_empty() { String::new() } else { format!("{word}.") };
        let mut names = Self {
            prefix: dotted(&settings.metrics_prefix),
            host: dotted(if settings.disable_hostname { "" } else { hostname }),
            rules: Vec::new(),
            allows_by_default: true,
        };
        names.set_filter(settings);
        names
    }

    pub(crate) fn set_filter(&mut self, settings: &MetricsSettings) {
        let MetricsSettings { allowed_prefixes: allowed, blocked_prefixes: blocked, .. } = settings;
        let by_default = Some(format!("{}{BLOCKED_BY_DEFAULT}", self.prefix)).filter(|name| !allowed.contains(name));
        // Of two equal prefixes the later one counts, so a block wins.
        let blocked = blocked.iter().cloned().chain(by_default).map(|prefix| (prefix, false));
        self.rules = allowed.iter().map(|prefix| (prefix.clone(), true)).chain(blocked).collect();
        self.allows_by_default = settings.filter_default;
    }

    /// Returns the published name; `None`: the filter blocks it. As in Consul, the filter sees a gauge's name with the host name in it.
    pub(crate) fn publish(&self, name: &str, is_gauge: bool) -> Option<String> {
        let name = format!("{}{}{name}", self.prefix, if is_gauge { self.host.as_str() } else { "" });
        let rule =
            self.rules.iter().filter(|(prefix, _)| name.starts_with(prefix)).max_by_key(|(prefix, _)| prefix.len());
        rule.map_or(self.allows_by_default, |(_, allows)| *allows).then_some(name)
    }

    /// Returns the name with the prefix only.
    pub(crate) fn without_host(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_decides_and_only_gauges_have_the_host_name() {
        let list = |prefixes: &[&str]| prefixes.iter().map(|it| (*it).to_owned()).collect();
        for (allowed, blocked, filter_default, name, is_gauge, expected) in [
            (&[][..], &[][..], true, "kvs.apply", false, Some("consul.kvs.apply")),
            (&[], &[], true, "raft.last_index", true, Some("consul.h.raft.last_index")),
            (&[], &[], false, "kvs.apply", false, None),
            (&["consul.kvs"], &[], false, "kvs.apply", false, Some("consul.kvs.apply")),
            (&["consul.kvs"], &["consul.kvs"], true, "kvs.apply", false, None),
            (&["consul.kvs.a"], &["consul.kvs"], true, "kvs.apply", false, Some("consul.kvs.apply")),
            (&["consul.kvs"], &["consul.kvs.a"], true, "kvs.apply", false, None),
            (&["consul.rpc"], &[], true, "rpc.server.call", false, None),
            (&["consul.rpc.server.call"], &[], true, "rpc.server.call", false, Some("consul.rpc.server.call")),
        ] {
            let (allowed_prefixes, blocked_prefixes) = (list(allowed), list(blocked));
            let settings = MetricsSettings { allowed_prefixes, blocked_prefixes, filter_default, ..Default::default() };
            assert_eq!(Names::new(&settings, "h").publish(name, is_gauge).as_deref(), expected, "{settings:?}");
        }
        let settings = MetricsSettings { metrics_prefix: String::new(), disable_hostname: true, ..Default::default() };
        assert_eq!(Names::new(&settings, "h").publish("a", true).as_deref(), Some("a"));
    }
}
