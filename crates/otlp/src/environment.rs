//! The `OTEL_*` variables that `opentelemetry-otlp` does not read itself. Source: OpenTelemetry's specification of SDK variables.
use std::{path::PathBuf, time::Duration};

use proconsul_trace::Sampler;

use crate::{Error, queue::Batches};

/// Returns the value of a variable.
pub(crate) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Encoding and transport of spans.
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
    /// The collector for [`Protocol::Grpc`], with a scheme.
    pub(crate) grpc_endpoint: String,
    pub(crate) timeout: Duration,
    /// PEM files: the CAs of the collector, and this client's certificate and key.
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

impl Environment {
    /// Returns `None` if the variables ask for no export.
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
        let protocol = match of_exporter("PROTOCOL").map(|name| name.to_ascii_lowercase()).as_deref() {
            None | Some("http/protobuf") => Protocol::HttpProtobuf,
            Some("http/json") => Protocol::HttpJson,
            Some("grpc") => Protocol::Grpc,
            Some(_) => return Err(invalid("OTEL_EXPORTER_OTLP_PROTOCOL", "use http/protobuf, http/json or grpc")),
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
        let number = |name: &str, value: Option<String>, default: u32| match value.map(|text| text.parse()) {
            None => Ok(default),
            Some(Ok(number @ 1..)) => Ok(number),
            Some(_) => Err(invalid(name, "write a whole number above 0")),
        };
        let of_batches = |name: &str, default| number(name, get(name), default);
        let queue_max = of_batches("OTEL_BSP_MAX_QUEUE_SIZE", 8192)? as usize;
        let batches = Batches {
            queue_max,
            size_max: queue_max.min(of_batches("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512)? as usize),
            delay: Duration::from_millis(of_batches("OTEL_BSP_SCHEDULE_DELAY", 5000)?.into()),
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
        Ok(Some(Self {
            sampler: sampler(word("OTEL_TRACES_SAMPLER").as_deref(), get("OTEL_TRACES_SAMPLER_ARG").as_deref())?,
            batches,
            protocol,
            grpc_endpoint,
            timeout: Duration::from_millis(
                number("OTEL_EXPORTER_OTLP_TIMEOUT", of_exporter("TIMEOUT"), 10_000)?.into(),
            ),
            ca_file: of_exporter("CERTIFICATE").map(PathBuf::from),
            identity,
        }))
    }
}

fn sampler(name: Option<&str>, argument: Option<&str>) -> Result<Sampler, Error> {
    let name = name.unwrap_or("parentbased_always_on");
    let root = name.strip_prefix("parentbased_");
    let ratio = match root.unwrap_or(name) {
        "always_on" => 1.0,
        "always_off" => 0.0,
        "traceidratio" => (argument.unwrap_or("1").parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)))
            .ok_or_else(|| invalid("OTEL_TRACES_SAMPLER_ARG", "write a number from 0 to 1"))?,
        _ => {
            let remedy = "use always_on, always_off or traceidratio, each with or without parentbased_ in front";
            return Err(invalid("OTEL_TRACES_SAMPLER", remedy));
        }
    };
    Ok(if root.is_some() { Sampler::ratio(ratio).parent_based() } else { Sampler::ratio(ratio) })
}

pub(crate) fn invalid(name: &str, remedy: impl ToString) -> Error {
    Error::Variable { name: name.to_owned(), remedy: remedy.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `NAME=VALUE` words, whose names lack `OTEL_`.
    fn read(words: &str) -> Result<Option<Environment>, Error> {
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
    fn an_invalid_value_is_reported_by_its_variable() {
        for words in [
            "TRACES_SAMPLER=xray",
            "TRACES_SAMPLER_ARG=2 TRACES_SAMPLER=traceidratio",
            "EXPORTER_OTLP_PROTOCOL=udp",
            "EXPORTER_OTLP_ENDPOINT=a:4318",
            "BSP_SCHEDULE_DELAY=5s",
            "EXPORTER_OTLP_CLIENT_CERTIFICATE=a.pem",
        ] {
            let error = read(&format!("{words} TRACES_EXPORTER=otlp")).unwrap_err().to_string();
            assert!(error.starts_with(&format!("OTEL_{} ", words.split('=').next().unwrap())), "{error}");
        }
    }
}
