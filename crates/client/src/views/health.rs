//! A materialized view of one service's instances with their nodes and health checks: a local copy that events streamed from the servers
//! keep current.
//!
//! It makes no `Health.ServiceNodes` call, but filters and orders the instances so that its result equals the reply of that RPC method.
use std::collections::BTreeMap;

use proconsul_bexpr::{Filter, FilterError};
use proconsul_msgpack::GoStr;
use proconsul_proto::pbsubscribe::{self, SubscribeRequest};
use proconsul_stream::Fold;
use proconsul_structs::{
    Token,
    catalog::{HealthFilterType, ServiceSpecificRequest},
    conditions::{has_tags, remove_unhealthy, satisfies},
    filter::Consul,
    health::CheckServiceNode,
    service::ServiceKind,
};

use super::{
    THINGS_MAX,
    request::{folded, subscription},
    update::{Update, UpdateError},
    view::Topic,
};

/// A [`Topic`] for the instances of a service with their nodes and checks, in the order of `Health.ServiceNodes`.
///
/// It subscribes to Consul's topic `ServiceHealth`, or to `ServiceHealthConnect` if `connect` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceHealth {
    /// The name of the service whose instances the view contains.
    pub service: GoStr,
    /// If true, the view has the service's mesh endpoints instead: its proxies, native instances and terminating
    /// gateways.
    pub connect: bool,
    /// The peered cluster from which the service was imported. It is empty for a local service.
    pub peer: GoStr,
    /// The datacenter whose instances are listed. If it is empty, the datacenter of the connected server is used.
    pub datacenter: GoStr,
    /// The ACL token with which the view subscribes.
    pub token: Token,
    /// A filter expression that instances must match to be included. If it is empty, it excludes no instance.
    pub filter: GoStr,
    /// Only instances that have all of these tags, compared without regard to case.
    pub tags: Vec<GoStr>,
    /// Only instances on nodes with this metadata.
    pub node_meta: BTreeMap<GoStr, GoStr>,
    /// Selects which instances are excluded from the result because of the status of their health checks.
    pub health: HealthFilterType,
}

impl ServiceHealth {
    /// Returns the topic for a view of all instances of `service`, without any filter.
    pub fn new(service: impl Into<GoStr>) -> Self {
        Self { service: service.into(), ..Self::default() }
    }

    /// Converts a `Health.ServiceNodes` request into a subscription whose locally maintained result equals that request's reply.
    ///
    /// Returns `None` if the events lack the necessary data: for ingress gateways, sameness groups, merged central
    /// configuration, and results sorted by distance.
    pub fn of(request: &ServiceSpecificRequest) -> Option<Self> {
        let by_distance = !request.source.node.is_empty();
        if request.ingress || request.merge_central_config || by_distance || !request.sameness_group.is_empty() {
            return None;
        }
        // As in `Health.ServiceNodes`, the single tag that old clients send takes precedence over the list, and tags
        // are ignored for mesh queries.
        let tags = match (request.tag_filter && !request.connect, request.service_tag.is_empty()) {
            (false, _) => Vec::new(),
            (true, false) => vec![request.service_tag.clone()],
            (true, true) => request.service_tags.clone().unwrap_or_default(),
        };
        Some(Self {
            service: request.service_name.clone(),
            connect: request.connect,
            peer: request.peer_name.clone(),
            datacenter: request.datacenter.clone(),
            token: request.query_options.token.clone(),
            filter: request.query_options.filter.clone(),
            tags,
            node_meta: request.node_meta_filters.clone().unwrap_or_default(),
            health: request.health_filter_type,
        })
    }
}

impl Topic for ServiceHealth {
    type Fold = Instances;

    fn request(&self) -> SubscribeRequest {
        let topic =
            if self.connect { pbsubscribe::Topic::ServiceHealthConnect } else { pbsubscribe::Topic::ServiceHealth };
        subscription(topic, Some((&self.service, &self.peer)), &self.datacenter, &self.token)
    }

    fn fold(&self) -> Result<Instances, FilterError> {
        let filter = Filter::for_query(self.filter.as_bytes())?;
        Ok(Instances { topic: self.clone(), filter, instances: BTreeMap::new() })
    }
}

/// The current service instances in a [`ServiceHealth`] view. Each streamed event adds, replaces or removes an instance.
#[derive(Debug)]
pub struct Instances {
    topic: ServiceHealth,
    filter: Option<Filter<CheckServiceNode, Consul>>,
    /// The instances, keyed by the case-folded node name and instance ID. Unhealthy instances are stored too, and are removed only from the
    /// output.
    ///
    /// The server's algorithm for removing them reorders the remaining instances, and the view has to reproduce that order.
    instances: BTreeMap<(GoStr, GoStr), CheckServiceNode>,
}

impl Instances {
    fn keeps(&self, one: &CheckServiceNode) -> Result<bool, UpdateError> {
        let ServiceHealth { tags, node_meta, .. } = &self.topic;
        let is_tagged = one.service.as_ref().is_some_and(|service| has_tags(&service.tags, tags));
        let is_on_node = one.node.as_ref().is_some_and(|node| satisfies(&node.meta, node_meta));
        let Some(filter) = &self.filter else { return Ok(is_tagged && is_on_node) };
        Ok(is_tagged && is_on_node && filter.matches(one)?)
    }
}

impl Fold for Instances {
    type Event = Update;
    type Output = Vec<CheckServiceNode>;
    type Error = UpdateError;

    fn apply(&mut self, update: &Update) -> Result<(), UpdateError> {
        let (node, id, now) = match update {
            Update::Instance { node, id, now } => (node, id, now),
            Update::Unusable(error) => return Err(error.clone()),
            _ => return Err(UpdateError::OtherTopic),
        };
        let key = (folded(node), folded(id));
        match now {
            Some(one) if self.keeps(one)? => {
                self.instances.insert(key, one.clone());
            }
            _ => {
                self.instances.remove(&key);
            }
        }
        if self.instances.len() > THINGS_MAX { Err(UpdateError::TooMany(THINGS_MAX)) } else { Ok(()) }
    }

    fn clear(&mut self) {
        self.instances.clear();
    }

    fn output(&self) -> Vec<CheckServiceNode> {
        let mut all: Vec<_> = self.instances.values().cloned().collect();
        if self.topic.connect {
            // Terminating gateways come after the other endpoints, sorted by their service names.
            all.sort_by_key(gateway);
        }
        let mut all = Some(all);
        remove_unhealthy(&mut all, self.topic.health);
        all.unwrap_or_default()
    }
}

/// Returns the case-folded service name if the instance is a terminating gateway.
fn gateway(one: &CheckServiceNode) -> Option<GoStr> {
    let service = one.service.as_ref().filter(|service| service.kind == ServiceKind::TerminatingGateway)?;
    Some(folded(&service.service))
}
