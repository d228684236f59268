//! Setters for the keys of the log and of the `telemetry` block that need more than a copy.
use super::{
    fields::texts,
    settings::{Settings, text},
    tree::Value,
};

/// Names of syslog's facilities.
const FACILITIES: &[&str] = &[
    "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP", "LOCAL0",
    "LOCAL1", "LOCAL2", "LOCAL3", "LOCAL4", "LOCAL5", "LOCAL6", "LOCAL7",
];

/// Setter of `syslog_facility`. Consul looks at the name only if syslog is on, so an unknown one is no error here.
pub(super) fn syslog_facility(to: &mut Settings, value: &Value) -> Result<(), String> {
    to.log.syslog_facility = text(value).to_ascii_uppercase();
    if !FACILITIES.contains(&to.log.syslog_facility.as_str()) {
        to.note("is not a facility of syslog: use DAEMON, USER, or one of LOCAL0 to LOCAL7".to_owned());
    }
    Ok(())
}

/// Setter of `telemetry.prefix_filter`. The rules of all files are joined.
pub(super) fn prefix_filter(to: &mut Settings, value: &Value) -> Result<(), String> {
    for rule in texts(value) {
        match (rule.strip_prefix('+'), rule.strip_prefix('-')) {
            (Some(prefix), _) => to.metrics.allowed_prefixes.push(prefix.to_owned()),
            (_, Some(prefix)) => to.metrics.blocked_prefixes.push(prefix.to_owned()),
            (None, None) => to.note(format!("has {rule:?}, which is skipped: a rule begins with + or -")),
        }
    }
    Ok(())
}
