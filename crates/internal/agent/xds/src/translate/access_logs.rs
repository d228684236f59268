//! Access logs of listeners and of their filters, from `AccessLogs` in `proxy-defaults`.
use proconsul_envoy::{
    access_loggers::{
        file::v3::{FileAccessLog, file_access_log},
        stream::v3::{StderrAccessLog, StdoutAccessLog, stderr_access_log, stdout_access_log},
    },
    accesslog::{AccessLog, AccessLogFilter, ResponseFlagFilter, access_log, access_log_filter::FilterSpecifier},
    core::{SubstitutionFormatString, substitution_format_string::Format},
    json, pack,
};
use proconsul_structs::{
    __private::ACCESS_LOG_FIELDS,
    proxy::{AccessLogsConfig, LogSink},
};
use prost_types::Any;

use super::{TranslateError, validation::syntax::is_format, values::inline};

/// Returns the loggers of a listener if `is_listener`, and otherwise the loggers of a TCP proxy or an HTTP connection manager. A
/// listener logs only the connections that match no filter chain.
pub(crate) fn access_logs(logs: &AccessLogsConfig, is_listener: bool) -> Result<Vec<AccessLog>, TranslateError> {
    if !logs.enabled || (is_listener && logs.disable_listener_logs) {
        return Ok(Vec::new());
    }
    let invalid = || {
        TranslateError::new(
            "AccessLogs has an unknown Type, a JSONFormat that is not a JSON object, or an invalid % command",
        )
    };
    let no_route = || FilterSpecifier::ResponseFlagFilter(ResponseFlagFilter { flags: vec!["NR".into()] });
    Ok(vec![AccessLog {
        name: if is_listener { "Consul Listener Log" } else { "Consul Listener Filter Log" }.into(),
        filter: is_listener.then(|| AccessLogFilter { filter_specifier: Some(no_route()) }),
        config_type: Some(access_log::ConfigType::TypedConfig(sink(logs).ok_or_else(invalid)?)),
    }])
}

fn sink(logs: &AccessLogsConfig) -> Option<Any> {
    let format = SubstitutionFormatString { format: Some(format(logs)?), ..Default::default() };
    Some(match logs.sink {
        LogSink::Unset | LogSink::StdOut => {
            pack(&StdoutAccessLog { access_log_format: Some(stdout_access_log::AccessLogFormat::LogFormat(format)) })
        }
        LogSink::StdErr => {
            pack(&StderrAccessLog { access_log_format: Some(stderr_access_log::AccessLogFormat::LogFormat(format)) })
        }
        LogSink::File => pack(&FileAccessLog {
            path: logs.path.to_string(),
            access_log_format: Some(file_access_log::AccessLogFormat::LogFormat(format)),
        }),
        _ => return None,
    })
}

fn format(logs: &AccessLogsConfig) -> Option<Format> {
    if logs.json_format.is_empty() && !logs.text_format.is_empty() {
        let mut line = logs.text_format.to_string();
        if !line.ends_with('\n') {
            line.push('\n');
        }
        return is_format(&line).then(|| Format::TextFormatSource(inline(line)));
    }
    let fields: serde_json::Map<String, serde_json::Value> = match logs.json_format.is_empty() {
        true => ACCESS_LOG_FIELDS.iter().map(|&(name, command)| (name.to_owned(), command.into())).collect(),
        false => serde_json::from_slice(&logs.json_format).ok()?,
    };
    fields.values().all(has_valid_commands).then(|| Format::JsonFormat(json::to_struct(&fields)))
}

fn has_valid_commands(value: &serde_json::Value) -> bool {
    match value {
        serde_json::Value::String(text) => is_format(text),
        serde_json::Value::Array(items) => items.iter().all(has_valid_commands),
        serde_json::Value::Object(fields) => fields.values().all(has_valid_commands),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_exist_where_they_are_enabled_and_valid() {
        let on = AccessLogsConfig { enabled: true, ..Default::default() };
        for (logs, expected) in [
            (AccessLogsConfig::default(), [Some(0), Some(0)]),
            (on.clone(), [Some(1), Some(1)]),
            (AccessLogsConfig { disable_listener_logs: true, ..on.clone() }, [Some(0), Some(1)]),
            (AccessLogsConfig { json_format: "[]".into(), ..on.clone() }, [None, None]),
            (AccessLogsConfig { sink: LogSink::Unknown("syslog".into()), ..on }, [None, None]),
        ] {
            let counts = [true, false].map(|is_listener| access_logs(&logs, is_listener).ok().map(|logs| logs.len()));
            assert_eq!(counts, expected, "{logs:?}");
        }
    }
}
