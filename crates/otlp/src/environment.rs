//! Parses the `OTEL_*` environment variables that configure trace export, where `opentelemetry-otlp` does not handle them itself. It
//! follows OpenTelemetry's specification of SDK variables.
use std::{path::PathBuf, time::Duration};

use opentelemetry::KeyValue;
use percent_encoding::percent_decode_str;
use proconsul_trace::Sampler;

use crate::{Error, queue::Batches};

/// A function that returns the value of an environment variable, or `None` if it is unset.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The OTLP transport and encoding with which spans are exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    HttpProtobuf,
    HttpJson,
    Grpc,
}

#[derive(Debug)]
pub(crate) struct Environment {
    pub(crate) sampler: Sampler,
    pub(crate) batches: Batches,
    pub(crate) protocol: Protocol,
    /// The URL of the OpenTelemetry collector, including its scheme. It is used only with [`Protocol::Grpc`].
    pub(crate) grpc_endpoint: String,
    /// The timeout of one export request. `Duration::MAX` means that there is no limit.
    pub(crate) timeout: Duration,
    /// The PEM file with the CA certificates that verify the OpenTelemetry collector. With `None`, the system's roots are used.
    pub(crate) ca_file: Option<PathBuf>,
    /// The PEM files with this client's certificate and private key, for mutual TLS.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// The OpenTelemetry resource attributes, which describe this process. The value of `OTEL_SERVICE_NAME` comes last, so that it
    /// overrides any other `service.name`.
    pub(crate) resource: Vec<KeyValue>,
    /// One error for each environment variable with an unknown or malformed value. Such a variable is treated as unset.
    pub(crate) ignored: Vec<Error>,
}

impl Environment {
    /// Parses the `OTEL_*` environment variables. Returns `None` if they do not enable the export of traces.
    pub(crate) fn read(variables: Variables<'_>) -> Result<Option<Self>, Error> {
        let get = |name: &str| variables(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let word = |name: &str| get(name).map(|value| value.to_ascii_lowercase());
        let of_exporter = |name: &str| {
            get(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}")).or_else(|| get(&format!("OTEL_EXPORTER_OTLP_{name}")))
        };
        let endpoint = of_exporter("ENDPOINT");
        let is_on = match word("OTEL_TRACES_EXPORTER").as_deref() {
            _ if word("OTEL_SDK_DISABLED").as_deref() == Some("true") => false,
            None => endpoint.is_some(),
            Some("none") => false,
            Some(names) if names.split(',').any(|name| name.trim() == "otlp") => true,
            Some(_) => return Err(invalid("OTEL_TRACES_EXPORTER", "use otlp or none")),
        };
        if !is_on {
            return Ok(None);
        }
        let mut ignored = Vec::new();
        let protocol = match of_exporter("PROTOCOL").map(|name| name.to_ascii_lowercase()).as_deref() {
            None | Some("http/protobuf") => Protocol::HttpProtobuf,
            Some("http/json") => Protocol::HttpJson,
            Some("grpc") => Protocol::Grpc,
            Some(_) => {
                ignored.push(invalid("OTEL_EXPORTER_OTLP_PROTOCOL", "use http/protobuf, http/json or grpc"));
                Protocol::HttpProtobuf
            }
        };
        let grpc_endpoint = match endpoint {
            None => "http://localhost:4317".to_owned(),
            Some(url) if url.starts_with("http://") || url.starts_with("https://") => url,
            Some(address) if protocol == Protocol::Grpc && !address.contains("://") => {
                let is_plain = of_exporter("INSECURE").is_some_and(|value| value.eq_ignore_ascii_case("true"));
                format!("{}://{address}", if is_plain { "http" } else { "https" })
            }
            Some(_) => return Err(invalid("OTEL_EXPORTER_OTLP_ENDPOINT", "write a URL such as http://127.0.0.1:4318")),
        };
        let mut number = |name: &str, value: Option<String>, least: u32, default: u32| {
            let Some(text) = value else { return default };
            text.parse().ok().filter(|number| *number >= least).unwrap_or_else(|| {
                ignored.push(invalid(name, format!("write a whole number from {least} on")));
                default
            })
        };
        let timeout = match number("OTEL_EXPORTER_OTLP_TIMEOUT", of_exporter("TIMEOUT"), 0, 10_000) {
            0 => Duration::MAX,
            millis => Duration::from_millis(millis.into()),
        };
        let mut of_batches = |name: &str, least, default| number(name, get(name), least, default);
        let queue_max = of_batches("OTEL_BSP_MAX_QUEUE_SIZE", 1, 8192) as usize;
        let batches = Batches {
            queue_max,
            size_max: queue_max.min(of_batches("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1, 512) as usize),
            delay: Duration::from_millis(of_batches("OTEL_BSP_SCHEDULE_DELAY", 0, 5000).into()),
        };
        let identity = match (of_exporter("CLIENT_CERTIFICATE"), of_exporter("CLIENT_KEY")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => {
                return Err(invalid(
                    "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE",
                    "set it together with OTEL_EXPORTER_OTLP_CLIENT_KEY",
                ));
            }
        };
        let mut resource = resource_attributes(&get("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default());
        resource.extend(get("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name)));
        Ok(Some(Self {
            sampler: sampler(word("OTEL_TRACES_SAMPLER"), get("OTEL_TRACES_SAMPLER_ARG"), &mut ignored),
            batches,
            protocol,
            grpc_endpoint,
            timeout,
            ca_file: of_exporter("CERTIFICATE").map(PathBuf::from),
            identity,
            resource,
            ignored,
        }))
    }
}

/// Parses a list of the form `key=value,key=value`, and percent-decodes its keys and values. The OpenTelemetry SDK's own parser does not
/// decode them.
fn resource_attributes(list: &str) -> Vec<KeyValue> {
    let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
    let pairs = list.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| KeyValue::new(decode(key), decode(value))).collect()
}

fn sampler(name: Option<String>, argument: Option<String>, ignored: &mut Vec<Error>) -> Sampler {
    let default = Sampler::ratio(1.0).parent_based();
    let Some(name) = name else { return default };
    let root = name.strip_prefix("parentbased_");
    let ratio = match (root.unwrap_or(&name), argument) {
        ("always_on", _) | ("traceidratio", None) => 1.0,
        ("always_off", _) => 0.0,
        ("traceidratio", Some(text)) => {
            text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).unwrap_or_else(|| {
                ignored.push(invalid("OTEL_TRACES_SAMPLER_ARG", "write a number from 0 to 1"));
                1.0
            })
        }
        _ => {
            let remedy = "use always_on, always_off or traceidratio, each with or without parentbased_ in front";
            ignored.push(invalid("OTEL_TRACES_SAMPLER", remedy));
            return default;
        }
    };
    if root.is_some() { Sampler::ratio(ratio).parent_based() } else { Sampler::ratio(ratio) }
}

pub(crate) fn invalid(name: &str, remedy: impl ToString) -> Error {
    Error::Variable { name: name.to_owned(), remedy: remedy.to_string() }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses an environment that is given as `NAME=VALUE` pairs separated by spaces. The names are written without their prefix `OTEL_`.
    pub(crate) fn read(words: &str) -> Result<Option<Environment>, Error> {
        let pairs: Vec<_> = words.split_whitespace().filter_map(|word| word.split_once('=')).collect();
        Environment::read(&|name| Some(pairs.iter().find(|pair| format!("OTEL_{}", pair.0) == name)?.1.to_owned()))
    }

    #[test]
    fn export_is_off_until_a_variable_asks_for_it() {
        for (words, is_on) in [
            ("", false),
            ("SERVICE_NAME=a TRACES_SAMPLER=nonsense EXPORTER_OTLP_ENDPOINT=", false),
            ("EXPORTER_OTLP_ENDPOINT=http://a", true),
            ("EXPORTER_OTLP_TRACES_ENDPOINT=http://a", true),
            ("TRACES_EXPORTER=console,OTLP", true),
            ("EXPORTER_OTLP_ENDPOINT=http://a TRACES_EXPORTER=none", false),
            ("EXPORTER_OTLP_ENDPOINT=http://a SDK_DISABLED=TRUE", false),
        ] {
            assert_eq!(read(words).unwrap().is_some(), is_on, "{words}");
        }
    }

    #[test]
    fn the_variables_of_traces_win_over_the_general_ones() {
        let words = "EXPORTER_OTLP_PROTOCOL=http/json EXPORTER_OTLP_TRACES_PROTOCOL=grpc EXPORTER_OTLP_ENDPOINT=a:1 \
                     TRACES_SAMPLER=parentbased_traceidratio TRACES_SAMPLER_ARG=0.01 BSP_MAX_QUEUE_SIZE=9";
        let read = read(words).unwrap().unwrap();
        assert_eq!((read.protocol, &*read.grpc_endpoint, read.batches.size_max), (Protocol::Grpc, "https://a:1", 9));
        assert_eq!(read.sampler, Sampler::ratio(0.01).parent_based());
    }

    #[test]
    fn a_zero_is_no_timeout_and_no_delay() {
        let read = read("TRACES_EXPORTER=otlp EXPORTER_OTLP_TIMEOUT=0 BSP_SCHEDULE_DELAY=0").unwrap().unwrap();
        assert_eq!((read.timeout, read.batches.delay, read.ignored.len()), (Duration::MAX, Duration::ZERO, 0));
    }

    fn assert_names_the_first_variable(error: &Error, words: &str) {
        assert!(error.to_string().starts_with(&format!("OTEL_{} ", words.split('=').next().unwrap())), "{error}");
    }

    #[test]
    fn an_unknown_or_malformed_value_is_reported_and_ignored() {
        let defaults = format!("{:?}", read("TRACES_EXPORTER=otlp").unwrap().unwrap());
        for words in [
            "TRACES_SAMPLER=parentbased_jaeger_remote",
            "TRACES_SAMPLER_ARG=2 TRACES_SAMPLER=parentbased_traceidratio",
            "EXPORTER_OTLP_PROTOCOL=udp",
            "EXPORTER_OTLP_TIMEOUT=-1",
            "BSP_SCHEDULE_DELAY=5s",
            "BSP_MAX_QUEUE_SIZE=0",
        ] {
            let mut read = read(&format!("{words} TRACES_EXPORTER=otlp")).unwrap().unwrap();
            assert_names_the_first_variable(&read.ignored.pop().unwrap(), words);
            assert_eq!(format!("{read:?}"), defaults);
        }
    }

    #[test]
    fn a_collector_that_cannot_be_used_is_reported_by_its_variable() {
        for words in
            ["TRACES_EXPORTER=zipkin", "EXPORTER_OTLP_ENDPOINT=a:4318", "EXPORTER_OTLP_CLIENT_CERTIFICATE=a.pem"]
        {
            assert_names_the_first_variable(&read(&format!("{words} TRACES_EXPORTER=otlp")).unwrap_err(), words);
        }
    }
}
