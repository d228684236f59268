//! Answers for names in Consul's domain.
use std::{net::IpAddr, rc::Rc};

use super::{ALIAS_LOOKUPS_MAX, ALIAS_RECORDS_MAX, DEPTH_MAX, Failure, Query, Responder, Sections};
use crate::{
    Catalog, NodeLookup, Place, QueryLookup, Request, ServiceLookup, Target, name,
    record::{Code, Data, Message, Record, bits, record_type},
    target,
};

impl<C: Catalog> Responder<'_, C> {
    /// Answers a request for a name in Consul's domain.
    pub(super) fn own(&mut self, request: &Request, response: &mut Message) {
        let Some(question) = &request.question else { return };
        response.bits |= bits::AUTHORITATIVE;
        match question.record_type {
            record_type::SOA => {
                response.answer.push(self.soa(&question.name));
                (response.authority, response.additional) = self.name_servers(&question.name);
            }
            record_type::NS => (response.answer, response.additional) = self.name_servers(&question.name),
            record_type::AXFR => response.set_code(Code::NotImplemented),
            record_type => {
                let name = &*question.name;
                let query = Query { name, record_type, has_edns: self.has_edns, depth: DEPTH_MAX, port_name: None };
                let mut sections = Sections::default();
                let found = self.find(query, &mut sections);
                response.answer = sections.answer;
                response.additional = sections.additional;
                if matches!(found, Err(Failure::NotFound | Failure::NoData)) {
                    response.authority.push(self.soa(name));
                }
                response.set_code(match found {
                    Ok(()) | Err(Failure::NoData) => Code::Success,
                    Err(Failure::NotFound) => Code::NoSuchName,
                    Err(Failure::Failed) => Code::ServerFailure,
                });
            }
        }
        self.add_options(request, response);
    }

    /// Looks up the object that a name refers to, and adds its records.
    pub(super) fn find(&mut self, query: Query<'_>, to: &mut Sections) -> Result<(), Failure> {
        let name = query.name.to_lowercase();
        let before = self.before_domain(&name);
        let mut labels = name::labels(before);
        let port_name = target::take_port_name(&mut labels, query.record_type);
        let only_passing = self.settings.only_passing;
        let Some(target) = target::parse(&labels, query.record_type) else {
            let (service, place) = target::parse_api_gateway(&labels).ok_or(Failure::NotFound)?;
            let datacenter = self.datacenter(place);
            return self.api_gateways(
                query,
                &ServiceLookup { service, datacenter, only_passing, ..ServiceLookup::default() },
                to,
            );
        };
        match target {
            Target::Service { name: service, tag, place } => {
                let (datacenter, peer) = self.datacenter_and_peer(place);
                let lookup = ServiceLookup { service, tag, datacenter, peer, only_passing, ..ServiceLookup::default() };
                self.instances(Query { port_name, ..query }, &lookup, to)
            }
            Target::Connect { name: service, place } => {
                let datacenter = self.datacenter(place);
                let lookup =
                    ServiceLookup { service, datacenter, only_passing, connect: true, ..ServiceLookup::default() };
                self.instances(query, &lookup, to)
            }
            Target::Ingress { name: service, place } => {
                let datacenter = self.datacenter(place);
                let lookup =
                    ServiceLookup { service, datacenter, only_passing, ingress: true, ..ServiceLookup::default() };
                self.instances(query, &lookup, to)
            }
            Target::Virtual { name: service, peer } => {
                let found = self.catalog.virtual_address(&service, peer.as_deref().unwrap_or_default())?;
                let name = self.name_in_lowercase(before, query);
                to.answer.extend(found.map(|address| self.address_record(name, Data::A(address))));
                Ok(())
            }
            Target::Node { name: node, place } => {
                let (datacenter, peer) = self.datacenter_and_peer(place);
                self.node(query, &NodeLookup { node, datacenter, peer }, to)
            }
            Target::Query { name, datacenter } => {
                let (datacenter, is_alias) =
                    (self.datacenter(Place { datacenter, peer: None }), query.depth < DEPTH_MAX);
                self.prepared(query, &QueryLookup { query: name, datacenter, subnet: self.subnet, is_alias }, to)
            }
            Target::Address(address) => {
                let (data, its_type) = match address {
                    IpAddr::V4(address) => (Data::A(address), record_type::A),
                    IpAddr::V6(address) => (Data::Aaaa(address), record_type::AAAA),
                };
                let record = self.address_record(self.name_in_lowercase(before, query), data);
                let fits = query.record_type == its_type || query.record_type == record_type::ANY;
                let section = if fits { &mut to.answer } else { &mut to.additional };
                section.push(record);
                Ok(())
            }
        }
    }

    /// Returns the part of a lowercase name before the domain.
    fn before_domain<'n>(&self, name: &'n str) -> &'n str {
        let domains = [Some(self.settings.domain()), self.settings.alt_domain()].into_iter().flatten();
        let before = |domain: &str| name.strip_suffix(domain).filter(|rest| rest.ends_with('.'));
        domains.filter_map(before).min_by_key(|rest| rest.len()).unwrap_or_default()
    }

    /// Returns the name in question, in lowercase except for its domain.
    fn name_in_lowercase(&self, before: &str, query: Query<'_>) -> String {
        format!("{before}{}", self.domain_of(query.name))
    }

    fn address_record(&self, name: String, data: Data) -> Record {
        Record { name, ttl: self.settings.node_ttl(), data }
    }

    fn datacenter(&self, place: Place) -> String {
        place.datacenter.unwrap_or_else(|| self.settings.datacenter.clone())
    }

    /// Returns the datacenter and the peer of a lookup. Either the datacenter or the peer is empty.
    fn datacenter_and_peer(&self, place: Place) -> (String, String) {
        match place.peer {
            Some(peer) => (String::new(), peer),
            None => (self.datacenter(place), String::new()),
        }
    }

    /// Returns the records of another name. A name outside Consul's domains is resolved by the recursors, if there are any.
    pub(super) fn resolve(&mut self, name: &str, depth: u8) -> Rc<[Record]> {
        let key = (name.to_owned(), depth);
        if let Some(records) = self.resolved.get(&key) {
            return Rc::clone(records);
        }
        if self.alias_lookups >= ALIAS_LOOKUPS_MAX || self.alias_records >= ALIAS_RECORDS_MAX {
            return Rc::default();
        }
        self.alias_lookups += 1;
        let records: Rc<[Record]> = self.look_up_alias(name, depth).into();
        self.alias_records += records.len();
        self.resolved.insert(key, Rc::clone(&records));
        records
    }

    fn look_up_alias(&mut self, name: &str, depth: u8) -> Vec<Record> {
        if self.before_domain(&name.to_lowercase()).is_empty() {
            return self.catalog.external(name).into_iter().map(|external| external.0).collect();
        }
        let Some(depth) = depth.checked_sub(1) else { return Vec::new() };
        let mut sections = Sections::default();
        let query = Query { name, record_type: record_type::ANY, has_edns: false, depth, port_name: None };
        // A name without an answer has no records.
        let _ = self.find(query, &mut sections);
        sections.answer
    }
}
