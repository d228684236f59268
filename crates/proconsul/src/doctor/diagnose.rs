//! Turns facts into findings by a pure function, [`diagnose`].
mod certificates; // the server's certificates
mod gossip; // the gossip ports
mod grpc; // the gRPC ports
mod local; // files of the command line
mod reach; // connection to a server port
mod routes; // open and closed routes
mod tls; // handshakes and the client's certificate

pub(super) use {certificates::presented, tls::alert_name};

use super::{
    facts::{Expected, Facts, Outcome, Port, Probe, Way},
    finding::{Finding, Severity},
    reading::{Reading, read_all},
};

/// Input of every part of the diagnosis.
struct View<'f> {
    facts: &'f Facts,
    expected: &'f Expected,
    readings: Vec<(Probe, Reading)>,
}

impl View<'_> {
    /// Readings of the server port.
    fn server(&self) -> impl Iterator<Item = &(Probe, Reading)> {
        self.readings.iter().filter(|(probe, _)| probe.port == Port::Server)
    }

    /// Readings of the server port by this transport, with or without the client's certificate.
    fn by(&self, way: Way, certificate: bool) -> impl Iterator<Item = &(Probe, Reading)> {
        self.server().filter(move |(probe, _)| probe.way == way && probe.certificate == certificate)
    }

    /// Readings of the server port in native TLS with an ALPN name of Consul's, so not `h2`.
    fn native(&self, certificate: bool) -> impl Iterator<Item = &(Probe, Reading)> {
        self.server().filter(move |(probe, _)| {
            matches!(probe.way, Way::Native(name) if name != proconsul_mux::internal::H2)
                && probe.certificate == certificate
        })
    }

    /// Outcomes of the server port by this transport.
    fn outcomes(&self, way: Way) -> impl Iterator<Item = (&Probe, &Outcome)> {
        let mine = move |probe: &Probe| probe.port == Port::Server && probe.way == way;
        self.facts.probed.iter().filter(move |(probe, _)| mine(probe)).map(|(probe, outcome)| (probe, outcome))
    }

    /// The operator expects TLS: certificates were given, or `verify_incoming` is on.
    fn tls_wanted(&self) -> bool {
        let credentials = &self.facts.credentials;
        credentials.ca_given || credentials.client_given || self.expected.verify_incoming == Some(true)
    }

    /// The client's certificate was presented to the server.
    fn certificate_shown(&self) -> bool {
        self.readings.iter().any(|(probe, _)| probe.certificate)
    }
}

/// Derives findings from facts, the worst first.
pub(super) fn diagnose(facts: &Facts, expected: &Expected) -> Vec<Finding> {
    let view = View { facts, expected, readings: read_all(facts) };
    let mut findings = local::findings(&view);
    if let Some(finding) = reach::finding(&view) {
        findings.insert(0, finding);
        return findings;
    }
    findings.extend(tls::findings(&view));
    findings.extend(certificates::findings(&view));
    findings.extend(routes::findings(&view));
    findings.extend(grpc::findings(&view));
    findings.extend(gossip::findings(&view));
    // A finding about the local files is not repeated when the server complains of the same.
    let mut told: Vec<Finding> = Vec::new();
    for finding in findings {
        let repeated = told.iter().any(|before| before.cause == finding.cause && before.what == finding.what);
        let client = finding.severity == Severity::Problem && told.iter().any(|before| explains(before, &finding));
        if !repeated && !client {
            told.push(finding);
        }
    }
    told.sort_by_key(|finding| finding.severity);
    told
}

/// Tells whether `before`, about the client's certificate, is the cause of `finding`. TLS has one alert for both dates.
fn explains(before: &Finding, finding: &Finding) -> bool {
    use super::finding::Cause::{ClientExpired, ClientNotYetValid, ClientPurpose, ClientRefused, ClientWrongCa};
    before.severity == Severity::Problem
        && match finding.cause {
            ClientRefused => [ClientExpired, ClientNotYetValid, ClientPurpose, ClientWrongCa].contains(&before.cause),
            ClientExpired => [ClientExpired, ClientNotYetValid].contains(&before.cause),
            other => other == before.cause && [ClientPurpose, ClientWrongCa].contains(&other),
        }
}

#[cfg(test)]
mod tests;
