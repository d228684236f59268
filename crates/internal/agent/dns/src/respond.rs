//! Answers to requests.
mod domain; // answers for names in Consul's domain
mod nodes; // records of nodes
mod reverse; // reverse lookups
mod services; // records of instances

use std::{collections::HashMap, net::IpAddr, rc::Rc};

use crate::{
    Catalog, LookupError, Request, Settings, name,
    record::{Code, Data, Message, Record, SoaData, bits, record_type},
    trim::trim,
    write::write,
};

/// Number of aliases that one response resolves. Further aliases are returned without their addresses.
pub(crate) const ALIAS_LOOKUPS_MAX: usize = 128;

/// Number of records of aliases after which one response resolves no further alias.
pub(crate) const ALIAS_RECORDS_MAX: usize = 16_384;

/// Size of the largest message.
const MESSAGE_BYTES_MAX: usize = 65_535;

/// Size of a record with a compressed name and no data.
const RECORD_BYTES_MIN: usize = 12;

/// Length of `\DDD`, the longest text for one byte.
const ESCAPE_BYTES: usize = 4;

/// Length above which a text cannot be a name, even if it consists of escapes.
const NAME_TEXT_BYTES_MAX: usize = 255 * ESCAPE_BYTES;

/// Transport of a request, which decides on the longest answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// In a datagram.
    Udp,
    /// In a stream.
    Tcp,
}

/// Time and randomness that an answer depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Seconds since 1970: the serial number of the zone.
    pub unix_seconds: u32,
    /// Seed of the order of answers. The same seed gives the same order.
    pub seed: u64,
}

/// Result of [`respond_or_recurse`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// The response; see [`respond`].
    Message(Vec<u8>),
    /// A recursor must answer: the name is outside Consul's domains, or is the reverse name of an unknown address.
    Recurse,
}

/// Answers a request. A name outside of the settings' domains and `arpa.` is refused: there is no recursion.
///
/// The answer is empty if it has no wire form, for example where a node's name is too long for a label: Consul's gRPC
/// service does the same.
pub fn respond<C: Catalog>(
    settings: &Settings,
    catalog: &C,
    transport: Transport,
    request: &Request,
    now: Moment,
) -> Vec<u8> {
    write(&answer(settings, catalog, transport, request, now).1).unwrap_or_default()
}

/// Does the same as [`respond`], for a server that has recursors.
pub fn respond_or_recurse<C: Catalog>(
    settings: &Settings,
    catalog: &C,
    transport: Transport,
    request: &Request,
    now: Moment,
) -> Response {
    let (zone, mut response) = answer(settings, catalog, transport, request, now);
    match zone {
        None if request.question.is_some() => return Response::Recurse,
        Some(Zone::Reverse) if response.answer.is_empty() => return Response::Recurse,
        None => {}
        Some(_) => response.bits |= bits::RECURSION_AVAILABLE,
    }
    Response::Message(write(&response).unwrap_or_default())
}

fn answer<C: Catalog>(
    settings: &Settings,
    catalog: &C,
    transport: Transport,
    request: &Request,
    now: Moment,
) -> (Option<Zone>, Message) {
    let mut responder = Responder::new(settings, catalog, request, now);
    let mut response = reply(request, !settings.disable_compression);
    let zone = zone_of(settings, request);
    match zone {
        Some(Zone::Reverse) => responder.reverse(request, &mut response),
        Some(Zone::Own) => {
            responder.own(request, &mut response);
            if trim(transport, request, settings.udp_answer_limit, &mut response) && settings.enable_truncate {
                response.bits |= bits::TRUNCATED;
            }
        }
        None => {
            response.set_code(Code::Refused);
            response.compress = false;
        }
    }
    (zone, response)
}

/// Zone that a name is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Zone {
    /// `arpa.`
    Reverse,
    /// One of Consul's domains.
    Own,
}

/// Returns the longest zone that a name is in; for a type that the parent zone answers for, the shortest.
fn zone_of(settings: &Settings, request: &Request) -> Option<Zone> {
    let question = request.question.as_ref()?;
    let name = question.name.to_lowercase();
    let mut found = name::starts(&name).filter_map(|start| {
        let end = name.get(start..)?;
        if end == settings.domain() || Some(end) == settings.alt_domain() {
            Some(Zone::Own)
        } else {
            (end == "arpa.").then_some(Zone::Reverse)
        }
    });
    if question.record_type == record_type::DS { found.last() } else { found.next() }
}

/// Makes an answer without records.
pub(crate) fn reply(request: &Request, compress: bool) -> Message {
    let opcode = request.bits & bits::OPCODE;
    let repeated = if opcode == 0 { bits::RECURSION_DESIRED | bits::CHECKING_DISABLED } else { 0 };
    Message {
        id: request.id,
        bits: bits::RESPONSE | opcode | (request.bits & repeated),
        question: request.question.clone(),
        answer: Vec::new(),
        authority: Vec::new(),
        additional: Vec::new(),
        compress,
    }
}

/// A question of a client, or one that came up while answering it.
#[derive(Clone, Copy)]
struct Query<'a> {
    name: &'a str,
    record_type: u16,
    /// True if the client sent options, which allow more than a few records of another name.
    has_edns: bool,
    /// Number of aliases that may still be followed.
    depth: u8,
    /// Name of the port that the name asks for; `None`: the default port.
    port_name: Option<&'a str>,
}

/// Number of aliases that are followed one after another.
const DEPTH_MAX: u8 = 3;

/// Reason why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// There is no such name.
    NotFound,
    /// The name exists, but has no record of the type in question.
    NoData,
    /// The lookup failed.
    Failed,
}

impl From<LookupError> for Failure {
    fn from(error: LookupError) -> Self {
        match error {
            LookupError::NoDatacenter => Self::NotFound,
            LookupError::Failed => Self::Failed,
        }
    }
}

/// Records of an answer, while it is made.
#[derive(Default)]
struct Sections {
    answer: Vec<Record>,
    additional: Vec<Record>,
}

struct Responder<'a, C> {
    settings: &'a Settings,
    catalog: &'a C,
    now: Moment,
    random: fastrand::Rng,
    /// Records of names that were resolved, by name and depth: many instances may share one name.
    resolved: HashMap<(String, u8), Rc<[Record]>>,
    /// Counts towards [`ALIAS_LOOKUPS_MAX`].
    alias_lookups: usize,
    /// Counts towards [`ALIAS_RECORDS_MAX`].
    alias_records: usize,
    has_edns: bool,
    /// The client's network, from the request's options.
    subnet: Option<IpAddr>,
    /// True if the answer holds only for the client's network: a prepared query may sort by it.
    is_specific: bool,
}

impl<'a, C: Catalog> Responder<'a, C> {
    fn new(settings: &'a Settings, catalog: &'a C, request: &Request, now: Moment) -> Self {
        Self {
            settings,
            catalog,
            now,
            random: fastrand::Rng::with_seed(now.seed),
            resolved: HashMap::new(),
            alias_lookups: 0,
            alias_records: 0,
            has_edns: request.edns.is_some(),
            subnet: request.edns.as_ref().and_then(|edns| edns.subnet.as_ref()?.address()),
            is_specific: false,
        }
    }

    /// Returns the domain that a name is in, with the name's own capitals.
    fn domain_of<'n>(&'n self, name: &'n str) -> &'n str {
        let ours = |end: &&str| {
            let end = end.to_lowercase();
            end == self.settings.domain() || Some(&*end) == self.settings.alt_domain()
        };
        name::starts(name).filter_map(|start| name.get(start..)).find(ours).unwrap_or(self.settings.domain())
    }

    /// Returns the SOA record of the zone that a name is in.
    fn soa(&self, name: &str) -> Record {
        let alt = self.settings.alt_domain();
        let is_alt = |alt: &&str| name.strip_suffix(*alt).is_some_and(|rest| rest.ends_with('.'));
        let domain = alt.filter(is_alt).unwrap_or(self.settings.domain());
        let soa = self.settings.soa;
        let data = SoaData {
            ns: format!("ns.{domain}"),
            mailbox: format!("hostmaster.{domain}"),
            serial: self.now.unix_seconds,
            refresh: soa.refresh,
            retry: soa.retry,
            expire: soa.expire,
            min_ttl: soa.min_ttl,
        };
        // Its time to live applies to negative answers.
        Record { name: domain.to_owned(), ttl: soa.min_ttl, data: Data::Soa(Box::new(data)) }
    }

    /// Adds options to the answer if the request has any.
    fn add_options(&self, request: &Request, response: &mut Message) {
        response.additional.extend(options(request, self.is_specific));
    }
}

/// Returns the options of a response; `None` if the request has none. `is_specific`: the response holds only for the client's network.
pub(crate) fn options(request: &Request, is_specific: bool) -> Option<Record> {
    let edns = request.edns.as_ref()?;
    let subnet = edns.subnet.as_ref().map(|subnet| subnet.answered(is_specific));
    Some(Record { name: ".".into(), ttl: 0, data: Data::Opt { udp_size: edns.udp_size, subnet } })
}

#[cfg(test)]
mod tests;
