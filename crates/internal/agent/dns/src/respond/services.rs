//! Records of instances.
use std::{collections::HashSet, net::IpAddr};

use proconsul_structs::{GoDuration, health::CheckServiceNode, node::Node, service::NodeService};

use super::{
    ESCAPE_BYTES, Failure, MESSAGE_BYTES_MAX, NAME_TEXT_BYTES_MAX, Query, RECORD_BYTES_MIN, Responder, Sections,
    nodes::{canonical_name, metadata},
};
use crate::{
    Catalog, QueryLookup, ServiceLookup,
    addresses::{self, address, address_data, to_hex, weight},
    name,
    record::{Data, Record, record_type},
};

/// Largest number of records of another name in an answer to a request without options.
const OTHER_RECORDS_MAX: usize = 5;

/// An instance with its node and service, which every lookup returns.
struct Instance<'a> {
    node: &'a Node,
    service: &'a NodeService,
    weight: u16,
    /// The port that the query asks for.
    port: i64,
}

impl<'a> Instance<'a> {
    /// Returns `None` for an instance without a port of this name, or on a node whose name or address no record can hold.
    fn of(one: &'a CheckServiceNode, port_name: Option<&str>) -> Option<Self> {
        let service = one.service.as_deref()?;
        let port = match port_name {
            Some(name) => service.ports().iter().find(|port| port.name.eq_ignore_ascii_case(name.as_bytes()))?.port,
            None => service.default_port(),
        };
        let node = one.node.as_deref()?;
        let tagged = addresses::LAN_TAGS.iter().filter_map(|tag| node.tagged_addresses.as_ref()?.get(*tag));
        let fits = [&node.node, &node.address].into_iter().chain(tagged).all(|text| text.len() <= NAME_TEXT_BYTES_MAX);
        fits.then(|| Self { node, service, weight: weight(one), port })
    }

    /// Returns its SRV record.
    fn srv(&self, query: Query<'_>, ttl: u32, target: String) -> Record {
        let port = self.port as u16;
        let data = Data::Srv { priority: 1, weight: self.weight, port, target };
        Record { name: query.name.to_owned(), ttl, data }
    }
}

impl<C: Catalog> Responder<'_, C> {
    /// Answers with the instances of a service, in random order.
    pub(super) fn instances(
        &mut self,
        query: Query<'_>,
        lookup: &ServiceLookup,
        to: &mut Sections,
    ) -> Result<(), Failure> {
        let mut found = self.catalog.instances(lookup)?;
        self.random.shuffle(&mut found);
        self.add_instances(query, &found, self.settings.ttl_of(&lookup.service), to)
    }

    /// Answers with the instances of the API gateways in front of a service, in random order.
    pub(super) fn api_gateways(
        &mut self,
        query: Query<'_>,
        lookup: &ServiceLookup,
        to: &mut Sections,
    ) -> Result<(), Failure> {
        let mut found = self.catalog.api_gateways(lookup)?;
        self.random.shuffle(&mut found);
        self.add_instances(query, &found, self.settings.ttl_of(&lookup.service), to)
    }

    /// Answers with the instances that a prepared query finds, in its order. Its time to live goes before the service's.
    pub(super) fn prepared(
        &mut self,
        query: Query<'_>,
        lookup: &QueryLookup,
        to: &mut Sections,
    ) -> Result<(), Failure> {
        let result = self.catalog.prepared_query(lookup)?.ok_or(Failure::NotFound)?;
        let ttl = match GoDuration::parse_as_go(&result.dns.ttl) {
            Ok(GoDuration(nanoseconds)) => (nanoseconds / 1_000_000_000) as u32,
            Err(_) => self.settings.ttl_of(&result.service.to_str_lossy()),
        };
        let found = result.nodes.unwrap_or_default();
        self.is_specific |= !lookup.is_alias && !found.is_empty();
        self.add_instances(query, &found, ttl, to)
    }

    fn add_instances(
        &mut self,
        query: Query<'_>,
        found: &[CheckServiceNode],
        ttl: u32,
        to: &mut Sections,
    ) -> Result<(), Failure> {
        let mut instances = found.iter().filter_map(|one| Instance::of(one, query.port_name)).peekable();
        if instances.peek().is_none() {
            return Err(Failure::NotFound);
        }
        if query.record_type == record_type::SRV {
            self.add_srv_records(query, instances, ttl, to);
        } else {
            self.add_addresses(query, instances, ttl, to);
        }
        if to.answer.is_empty() { Err(Failure::NoData) } else { Ok(()) }
    }

    /// Adds SRV records, one for each node, address and port, with addresses and metadata besides.
    ///
    /// Each instance repeats the records of its alias and the metadata of its node. Once these exceed any message, the response will be
    /// trimmed to the first additional record of each name, so the remaining instances get only a few.
    fn add_srv_records<'i>(
        &mut self,
        query: Query<'_>,
        instances: impl Iterator<Item = Instance<'i>>,
        ttl: u32,
        to: &mut Sections,
    ) {
        let mut seen = HashSet::new();
        let mut additional_bytes = 0;
        for one in instances {
            if to.answer.len() * RECORD_BYTES_MIN > MESSAGE_BYTES_MAX {
                break;
            }
            let place = (&one.node.node, addresses::of_service(one.service, record_type::SRV), one.port);
            if !seen.insert(place) {
                continue;
            }
            let has_room = additional_bytes <= MESSAGE_BYTES_MAX;
            let query = Query { has_edns: query.has_edns && has_room, ..query };
            let Sections { answer, mut additional } = self.records_of_instance(query, &one, ttl);
            if self.settings.node_meta_txt && has_room {
                let name = canonical_name(one.node, self.domain_of(query.name));
                additional.extend(metadata(one.node, &name, ttl));
            }
            additional_bytes += additional.iter().map(least_bytes).sum::<usize>();
            to.answer.extend(answer);
            to.additional.extend(additional);
        }
    }

    /// Adds addresses, each once. An alias is added only if there is no address at all, and then only one.
    fn add_addresses<'i>(
        &mut self,
        query: Query<'_>,
        instances: impl Iterator<Item = Instance<'i>>,
        ttl: u32,
        to: &mut Sections,
    ) {
        let mut seen = HashSet::new();
        let mut alias = None;
        let mut count = 0;
        for one in instances {
            let records = self.records_of_instance(query, &one, ttl).answer;
            let Some(first) = records.first() else { continue };
            if !seen.insert(first.clone()) {
                continue;
            }
            if let Data::Cname(target) = &first.data {
                alias.get_or_insert_with(|| (first.clone(), target.clone()));
                continue;
            }
            to.answer.extend(records);
            count += 1;
            if count == self.settings.a_record_limit {
                return;
            }
        }
        if to.answer.is_empty()
            && let Some((record, target)) = alias
        {
            to.answer.push(record);
            to.answer.extend(self.records_of_alias(query, &target, ttl));
        }
    }

    /// Returns the records of one instance: for the instance's address, or else for its node's address.
    fn records_of_instance(&mut self, query: Query<'_>, one: &Instance<'_>, ttl: u32) -> Sections {
        let own = addresses::of_service(one.service, query.record_type);
        let nodes = addresses::of_node(one.node, query.record_type);
        let nodes_ip = address(&nodes);
        if own.is_empty() {
            return match nodes_ip {
                None if nodes.is_empty() => Sections::default(),
                // A node's name stands for its plain address only: a tagged address is written in digits.
                Some(ip) if one.node.address != nodes.as_str() => self.at_address(query, one, ttl, ip),
                Some(ip) => self.at_node(query, one, ttl, ip),
                None => self.at_name(query, one, ttl, &nodes),
            };
        }
        match (address(&own), nodes_ip) {
            (Some(ip), _) => self.at_address(query, one, ttl, ip),
            // The service's address is the name in question, which cannot be its own alias.
            (None, Some(ip)) if name::whole(&own) == query.name => self.at_node(query, one, ttl, ip),
            _ => self.at_name(query, one, ttl, &own),
        }
    }

    /// Returns the records of an instance at its node's address: SRV records name the node.
    fn at_node(&self, query: Query<'_>, one: &Instance<'_>, ttl: u32, ip: IpAddr) -> Sections {
        let name = || canonical_name(one.node, self.domain_of(query.name));
        at(query, one, ttl, ip, name)
    }

    /// Returns the records of an instance at another address: SRV records have it in hexadecimal digits.
    fn at_address(&self, query: Query<'_>, one: &Instance<'_>, ttl: u32, ip: IpAddr) -> Sections {
        let name = || {
            let (hex, domain) = (to_hex(ip), self.domain_of(query.name));
            if one.service.peer_name.is_empty() {
                format!("{hex}.addr.{}.{domain}", one.node.datacenter.to_str_lossy())
            } else {
                format!("{hex}.addr.{domain}")
            }
        };
        at(query, one, ttl, ip, name)
    }

    /// Returns the record of an instance whose address is a name. An SRV record comes with the records of that name.
    fn at_name(&mut self, query: Query<'_>, one: &Instance<'_>, ttl: u32, name: &str) -> Sections {
        if name.len() > NAME_TEXT_BYTES_MAX {
            return Sections::default();
        }
        let target = name::whole(name);
        if query.record_type == record_type::SRV {
            let additional = self.records_of_alias(query, &target, ttl);
            return Sections { answer: vec![one.srv(query, ttl, target)], additional };
        }
        let answer = vec![Record { name: query.name.to_owned(), ttl, data: Data::Cname(target) }];
        Sections { answer, additional: Vec::new() }
    }

    fn records_of_alias(&mut self, query: Query<'_>, target: &str, ttl: u32) -> Vec<Record> {
        let is_of_use = |record: &&Record| matches!(record.data, Data::Cname(_) | Data::A(_) | Data::Aaaa(_));
        let most = if query.has_edns { usize::MAX } else { OTHER_RECORDS_MAX };
        let resolved = self.resolve(target, query.depth);
        let fitting = resolved.iter().take(MESSAGE_BYTES_MAX / RECORD_BYTES_MIN);
        fitting.filter(is_of_use).take(most).map(|record| Record { ttl, ..record.clone() }).collect()
    }
}

/// Returns a lower limit of a record's size in a message.
fn least_bytes(record: &Record) -> usize {
    RECORD_BYTES_MIN + if let Data::Txt(text) = &record.data { text.len() / ESCAPE_BYTES } else { 0 }
}

/// Returns the record of an address, or for a query of SRV records the service's record and the address under `name`.
fn at(query: Query<'_>, one: &Instance<'_>, ttl: u32, ip: IpAddr, name: impl FnOnce() -> String) -> Sections {
    let Some(data) = address_data(query.record_type, ip) else { return Sections::default() };
    if query.record_type != record_type::SRV {
        let record = Record { name: query.name.to_owned(), ttl, data };
        return Sections { answer: vec![record], additional: Vec::new() };
    }
    let name = name();
    let additional = vec![Record { name: name.clone(), ttl, data }];
    Sections { answer: vec![one.srv(query, ttl, name)], additional }
}
