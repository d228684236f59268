//! Truncation of answers that are too long for their transport.
use std::collections::{HashMap, HashSet};

use crate::{
    Request, Transport,
    length::length,
    record::{Data, Message, Record, record_type},
};

/// Largest number of records in an answer over UDP to a request without options, whatever the settings say.
const UDP_ANSWERS_MAX: usize = 8;
/// Longest answer over UDP to a request without options.
const UDP_BYTES_DEFAULT: usize = 512;
/// Longest answer over UDP: a datagram without the headers of IP and UDP.
const UDP_BYTES_MAX: usize = 65535 - 68;
const UDP_HEADER_BYTES: usize = 8;
/// Longest answer over TCP.
const TCP_BYTES_MAX: usize = 65523;
/// Largest number of records that fit into an answer over TCP.
const TCP_ANSWERS_MAX: usize = 4096;
const TCP_SRV_MAX: usize = 1024;
/// Excess over the limit above which records are dropped by bisection, not one by one.
const MANY_BYTES: usize = 100;
/// Distance from the limit at which the bisection stops.
const FEW_BYTES: usize = 10;

/// Drops records of an answer that exceed the limits of its transport. Returns true if any was dropped.
pub(crate) fn trim(transport: Transport, request: &Request, answers_max: usize, response: &mut Message) -> bool {
    let trimming = Trimming::new(response);
    match transport {
        Transport::Udp => trimming.udp(request, answers_max, response),
        Transport::Tcp => trimming.tcp(request, response),
    }
}

/// Additional records before the truncation, to pick again those that the remaining answers refer to.
struct Trimming {
    /// The first record of each name, by the name in lowercase; `None`: there are none, and nothing to pick.
    additional: Option<HashMap<String, Record>>,
}

impl Trimming {
    fn new(response: &Message) -> Self {
        let mut by_name = HashMap::new();
        for record in response.additional.iter().filter(|record| !is_options(record)) {
            by_name.entry(record.name.to_lowercase()).or_insert_with(|| record.clone());
        }
        Self { additional: (!by_name.is_empty()).then_some(by_name) }
    }

    fn udp(&self, request: &Request, answers_max: usize, response: &mut Message) -> bool {
        let before = response.answer.len();
        let asked = request.edns.as_ref().map_or(0, |edns| edns.udp_size.into());
        let limit = UDP_BYTES_DEFAULT.max(asked).min(UDP_BYTES_MAX);
        let answers_max = answers_max.min(UDP_ANSWERS_MAX);
        let compress = response.compress;
        if limit == UDP_BYTES_DEFAULT && before > answers_max {
            // The length is computed without pointers here, though the answer is written with them.
            response.compress = false;
            self.keep(response, answers_max);
        }
        self.shorten(response, limit, UDP_HEADER_BYTES);
        response.compress = compress;
        response.answer.len() < before
    }

    fn tcp(&self, request: &Request, response: &mut Message) -> bool {
        let is_srv = request.question.as_ref().is_some_and(|question| question.record_type == record_type::SRV);
        response.answer.truncate(if is_srv { TCP_SRV_MAX } else { TCP_ANSWERS_MAX });
        self.shorten(response, TCP_BYTES_MAX, 0)
    }

    /// Drops records until the answer is short enough or only one is left. Returns true if it was too long.
    fn shorten(&self, response: &mut Message, limit: usize, margin: usize) -> bool {
        let mut was_long = false;
        while response.answer.len() > 1 && length(response) > limit - margin {
            was_long = true;
            response.authority.clear();
            let last = response.answer.len() - 1;
            let left = if length(response) > limit + MANY_BYTES { self.fitting(response, limit) } else { last };
            self.keep(response, left);
        }
        was_long
    }

    /// Finds the number of records that fit, by bisection.
    fn fitting(&self, response: &Message, limit: usize) -> usize {
        let (mut fits, mut too_many) = (0, response.answer.len() + 1);
        while too_many - fits > 1 {
            let middle = fits + (too_many - fits) / 2;
            let mut shorter = response.clone();
            self.keep(&mut shorter, middle);
            let len = length(&shorter);
            if len > limit {
                too_many = middle;
            } else if limit - len < FEW_BYTES {
                return middle;
            } else {
                fits = middle;
            }
        }
        fits
    }

    /// Keeps the first `answers` answers, and the additional records that the SRV records among them refer to. The options stay too, or
    /// a resolver would turn EDNS off for this server (RFC 6891, section 7).
    fn keep(&self, response: &mut Message, answers: usize) {
        response.answer.truncate(answers);
        let Some(additional) = &self.additional else { return };
        let mut seen = HashSet::new();
        let mut kept = Vec::new();
        for record in &response.answer {
            let Data::Srv { target, .. } = &record.data else { continue };
            let mut next = Some(target.to_lowercase());
            while let Some(name) = next.take().filter(|name| seen.insert(name.clone())) {
                let Some(found) = additional.get(&name) else { break };
                kept.push(found.clone());
                if let Data::Cname(target) = &found.data {
                    next = Some(target.to_lowercase());
                }
            }
        }
        kept.extend(response.additional.drain(..).filter(is_options));
        response.additional = kept;
    }
}

fn is_options(record: &Record) -> bool {
    matches!(record.data, Data::Opt { .. })
}
