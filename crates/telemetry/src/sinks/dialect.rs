//! The lines of statsd and DogStatsD, with the names that go-metrics' sinks send.
use super::{Change, Update};

/// Protocol of a sink.
pub(super) enum Dialect {
    /// statsd and statsite: the values of labels are appended to the name.
    Statsd,
    /// Labels are tags, after the tags from `dogstatsd_tags`. The name has no host name: Datadog's agent adds the host.
    DogStatsd { tags: Vec<String> },
}

impl Dialect {
    /// Formats one line for each value, without line ends.
    pub(super) fn lines(&self, update: &Update) -> Vec<String> {
        let labels = update.key.labels();
        let (name, tags) = match self {
            Self::Statsd => {
                let name = labels.fold(update.name.clone(), |name, label| format!("{name}.{}", label.value()));
                (word(&name), String::new())
            }
            Self::DogStatsd { tags } => {
                let own = labels.map(|label| match label.value() {
                    "" => word(label.key()),
                    value => format!("{}:{}", word(label.key()), word(value)),
                });
                let tags: Vec<_> = tags.iter().map(|tag| tag.replace(['|', '\n'], "_")).chain(own).collect();
                let tags = if tags.is_empty() { String::new() } else { format!("|#{}", tags.join(",")) };
                (word(&update.name_without_host), tags)
            }
        };
        match &update.change {
            Change::Counter(added) => vec![format!("{name}:{added}|c{tags}")],
            // statsd takes a gauge with a sign for a change of the previous value.
            Change::Gauge(value) if *value < 0.0 && matches!(self, Self::Statsd) => {
                vec![format!("{name}:0|g"), format!("{name}:{value}|g")]
            }
            Change::Gauge(value) => vec![format!("{name}:{value}|g{tags}")],
            Change::Samples(values, rate) => {
                let rate = if *rate < 1.0 { format!("|@{rate:.6}") } else { String::new() };
                values.iter().map(|value| format!("{name}:{value:.6}|ms{rate}{tags}")).collect()
            }
        }
    }
}

/// Replaces the characters that separate the parts of a line.
fn word(text: &str) -> String {
    text.replace(|it: char| it.is_control() || matches!(it, ':' | ' ' | '|' | ','), "_")
}
