//! Catalog reads for other parts of this process, with the permissions of a caller and from one snapshot of the store.
use std::{net::Ipv4Addr, sync::Arc};

use proconsul_msgpack::GoStr;
use proconsul_netrpc::Fault;
use proconsul_state::{Peer, Snapshot, WatchSet};
use proconsul_structs::{
    Method, RpcInfo, Shared,
    catalog::{NodeSpecificRequest, ServiceSpecificRequest},
    health::CheckServiceNode,
    node::Node,
    query::DcSpecificRequest,
    service::ServiceNode,
};

use crate::{
    Context, Rights, View,
    acl::{spellings, visible},
    blocking::Query,
    methods::{catalog, health},
};

/// Creates [`Reads`], and holds what they share: counters are looked up once.
#[deprecated(note = "use `Backend::call` of `ServerBackend::of(services)`")]
pub struct Reader {
    context: Arc<Context>,
    healthy_instances: health::services::Instances,
    instances: catalog::services::Instances,
}

impl Reader {
    /// Creates a reader for this server.
    pub fn new(context: &Arc<Context>) -> Self {
        Self {
            context: Arc::clone(context),
            healthy_instances: health::services::Instances::new(),
            instances: catalog::services::Instances::new(),
        }
    }

    /// Starts reads with these permissions. If they are a fault, since there is no such token, every read returns it.
    pub fn of(&self, rights: Result<Rights, Fault>) -> Reads<'_> {
        Reads { reader: self, at: self.context.store.snapshot(), rights }
    }
}

/// Reads of one caller, all from the same snapshot. They leave out what the caller may not see.
#[deprecated(note = "use `Backend::call` of `ServerBackend::of(services)`")]
pub struct Reads<'a> {
    reader: &'a Reader,
    at: Arc<Snapshot>,
    rights: Result<Rights, Fault>,
}

impl Reads<'_> {
    /// Answers as `Health.ServiceNodes` does.
    ///
    /// # Errors
    /// The method's errors.
    pub fn healthy_instances(&self, request: &ServiceSpecificRequest) -> Result<Vec<CheckServiceNode>, Fault> {
        Ok(self.ask(&self.reader.healthy_instances, request)?.nodes.unwrap_or_default())
    }

    /// Finds the node that `Catalog.NodeServices` answers with.
    ///
    /// # Errors
    /// The method's errors.
    pub fn node(&self, request: &NodeSpecificRequest) -> Result<Option<Shared<Node>>, Fault> {
        Ok(self.ask(&catalog::node::Services, request)?.node_services.and_then(|found| found.node))
    }

    /// Answers as `Catalog.ListNodes` does.
    ///
    /// # Errors
    /// The method's errors.
    pub fn nodes(&self, request: &DcSpecificRequest) -> Result<Vec<Shared<Node>>, Fault> {
        Ok(self.ask(&catalog::nodes::Nodes, request)?.nodes.unwrap_or_default())
    }

    /// Answers as `Catalog.ServiceNodes` does.
    ///
    /// # Errors
    /// The method's errors.
    pub fn instances(&self, request: &ServiceSpecificRequest) -> Result<Vec<Shared<ServiceNode>>, Fault> {
        Ok(self.ask(&self.reader.instances, request)?.service_nodes.unwrap_or_default())
    }

    /// Answers as `Catalog.VirtualIPForService` does.
    ///
    /// # Errors
    /// The method's errors.
    pub fn virtual_address(&self, service: &GoStr, peer: &GoStr) -> Result<Option<Ipv4Addr>, Fault> {
        visible::demand_service(self.rights()?, peer, service)?;
        spellings::demand_stored_service(self.rights()?, &self.at, peer, service)?;
        Ok(self.at.virtual_ip(Peer::named(peer), service))
    }

    fn rights(&self) -> Result<&Rights, Fault> {
        self.rights.as_ref().map_err(Clone::clone)
    }

    fn ask<Q: Query>(
        &self,
        query: &Q,
        request: &<Q::Method as Method>::Request,
    ) -> Result<<Q::Method as Method>::Reply, Fault>
    where
        <Q::Method as Method>::Request: RpcInfo,
    {
        let context = &*self.reader.context;
        context.check_datacenter(request)?;
        let view = View { context, at: &self.at, rights: self.rights()? };
        let found = query.evaluate(view, request, &mut WatchSet::off())?;
        query.count(request);
        Ok(found.reply)
    }
}
