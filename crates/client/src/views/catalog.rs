//! Defines two kinds of materialized view (a local copy of server state that streamed events keep current): the names of all services, and
//! the config entries of one kind.
use std::collections::BTreeMap;

use proconsul_bexpr::FilterError;
use proconsul_msgpack::GoStr;
use proconsul_proto::pbsubscribe::{self, SubscribeRequest};
use proconsul_stream::Fold;
use proconsul_structs::{Token, catalog::ServiceName, config_entry::ConfigEntry};

use super::{
    THINGS_MAX,
    request::{folded, subscription},
    update::{Update, UpdateError},
    view::Topic,
};

/// A [`Topic`] for the sorted names of all services. It subscribes to Consul's topic `ServiceList`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceNames {
    /// The peered cluster from which the services were imported. If it is empty, the view has the local services.
    pub peer: GoStr,
    /// The datacenter whose services are listed. If it is empty, the datacenter of the connected server is used.
    pub datacenter: GoStr,
    /// The ACL token for the subscription to the list of services.
    pub token: Token,
}

/// A [`Topic`] for the config entries of one kind, sorted by name. It selects either one entry or all of them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entries {
    /// The event stream topic to subscribe to, which selects the kind of config entry.
    pub topic: pbsubscribe::Topic,
    /// The name of the entry, or `None` for all entries of the kind.
    pub name: Option<GoStr>,
    /// The datacenter whose config entries are read. If it is empty, the datacenter of the connected server is used.
    pub datacenter: GoStr,
    /// The ACL token with which the view subscribes.
    pub token: Token,
}

impl Topic for ServiceNames {
    type Fold = Names;

    fn request(&self) -> SubscribeRequest {
        subscription(pbsubscribe::Topic::ServiceList, None, &self.datacenter, &self.token)
    }

    fn fold(&self) -> Result<Names, FilterError> {
        Ok(Names { peer: self.peer.clone(), names: BTreeMap::new() })
    }
}

impl Topic for Entries {
    type Fold = EntriesByName;

    fn request(&self) -> SubscribeRequest {
        let none = GoStr::EMPTY;
        subscription(self.topic, self.name.as_ref().map(|name| (name, &none)), &self.datacenter, &self.token)
    }

    fn fold(&self) -> Result<EntriesByName, FilterError> {
        Ok(EntriesByName::default())
    }
}

/// The current set of service names in a [`ServiceNames`] view. Each streamed event adds or removes a name.
#[derive(Debug)]
pub struct Names {
    peer: GoStr,
    /// The services, keyed by their case-folded names.
    names: BTreeMap<GoStr, ServiceName>,
}

/// The local copy of the config entries that an [`Entries`] subscription selects, keyed by name. Each streamed event adds, replaces or
/// removes an entry.
#[derive(Debug, Default)]
pub struct EntriesByName(BTreeMap<GoStr, ConfigEntry>);

/// Inserts an item, or removes it if `now` is `None`. Fails if the map then exceeds `THINGS_MAX`.
fn put<T>(things: &mut BTreeMap<GoStr, T>, name: &GoStr, now: Option<T>) -> Result<(), UpdateError> {
    match now {
        Some(now) => things.insert(folded(name), now),
        None => things.remove(&folded(name)),
    };
    if things.len() > THINGS_MAX { Err(UpdateError::TooMany(THINGS_MAX)) } else { Ok(()) }
}

impl Fold for Names {
    type Event = Update;
    type Output = Vec<ServiceName>;
    type Error = UpdateError;

    fn apply(&mut self, update: &Update) -> Result<(), UpdateError> {
        match update {
            // The topic has the events of local and imported services alike, so this view skips the events of
            // other clusters.
            Update::Service { peer, .. } if *peer != self.peer => Ok(()),
            Update::Service { name, exists, .. } => {
                put(&mut self.names, name, exists.then(|| ServiceName { name: name.clone() }))
            }
            Update::Unusable(error) => Err(error.clone()),
            _ => Err(UpdateError::OtherTopic),
        }
    }

    fn clear(&mut self) {
        self.names.clear();
    }

    fn output(&self) -> Vec<ServiceName> {
        self.names.values().cloned().collect()
    }
}

impl Fold for EntriesByName {
    type Event = Update;
    type Output = Vec<ConfigEntry>;
    type Error = UpdateError;

    fn apply(&mut self, update: &Update) -> Result<(), UpdateError> {
        match update {
            Update::Entry { name, now } => put(&mut self.0, name, now.clone()),
            Update::Unusable(error) => Err(error.clone()),
            _ => Err(UpdateError::OtherTopic),
        }
    }

    fn clear(&mut self) {
        self.0.clear();
    }

    fn output(&self) -> Vec<ConfigEntry> {
        self.0.values().cloned().collect()
    }
}
