//! Names of services, and config entries.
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

/// Names of all services, in their order. Consul's topic `ServiceList`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceNames {
    /// Peered cluster that the services were imported from. Empty: our own services.
    pub peer: GoStr,
    /// Datacenter. Empty: the server's datacenter.
    pub datacenter: GoStr,
    /// Token of the subscription.
    pub token: Token,
}

/// Config entries of one kind, in order of their names: that with one name, or all.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entries {
    /// Consul's topic: the kind.
    pub topic: pbsubscribe::Topic,
    /// Name of the entry; `None`: all of the kind.
    pub name: Option<GoStr>,
    /// Datacenter. Empty: the server's datacenter.
    pub datacenter: GoStr,
    /// Token of the subscription.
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

/// Fold of [`ServiceNames`].
#[derive(Debug)]
pub struct Names {
    peer: GoStr,
    /// By folded names.
    names: BTreeMap<GoStr, ServiceName>,
}

/// Fold of [`Entries`].
#[derive(Debug, Default)]
pub struct EntriesByName(BTreeMap<GoStr, ConfigEntry>);

/// Sets or removes a thing, unless there are too many.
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
            // The topic has the services of all clusters.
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
