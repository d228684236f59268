//! Handlers of `ConnectCA`'s methods.
use std::sync::Arc;

use proconsul_netrpc::{Fault, Registry, answering};
use proconsul_state::WatchSet;
use proconsul_structs::{
    Method, RpcInfo,
    connect_ca::{CaConfiguration, CaSignRequest, IndexedCaRoots, IssuedCert},
    methods::{
        auto_encrypt,
        connect_ca::{ConfigurationGet, ConfigurationSet, Roots, Sign, SignIntermediate},
    },
    query::DcSpecificRequest,
};
use proconsul_types::CallInfo;
use serde::de::DeserializeOwned;

use super::{NOT_ENABLED, StoredCa, fault, reconfigure, roots, sign};
use crate::{
    Access, Services, View,
    auto_encrypt::AutoEncrypt,
    awaiting::awaiting,
    blocking::{Found, Query, query},
};

pub(crate) fn register(rpc: &mut Registry, insecure: &mut Registry, services: &Arc<Services>) {
    let is_enabled = !services.features.connect_disabled;
    rpc.insert(Roots::INDEX, query(&services.context, ListRoots { is_enabled }));
    if !is_enabled {
        refuse::<ConfigurationGet>(rpc);
        refuse::<ConfigurationSet>(rpc);
        refuse::<Sign>(rpc);
        refuse::<SignIntermediate>(rpc);
        refuse::<auto_encrypt::Sign>(insecure);
        return;
    }
    rpc.insert(ConfigurationGet::INDEX, awaiting::<ConfigurationGet, _>(services, configuration));
    rpc.insert(ConfigurationSet::INDEX, awaiting::<ConfigurationSet, _>(services, reconfigure::set));
    rpc.insert(Sign::INDEX, awaiting::<Sign, _>(services, leaf));
    rpc.insert(SignIntermediate::INDEX, awaiting::<SignIntermediate, _>(services, sign::intermediate));
    if services.features.connect.auto_encrypt {
        insecure.insert(auto_encrypt::Sign::INDEX, AutoEncrypt(Arc::clone(services)));
    }
}

/// Refuses a method, whichever server the request is for.
fn refuse<M: Method<Request: DeserializeOwned + 'static> + 'static>(registry: &mut Registry) {
    registry.insert(M::INDEX, answering(|_: &CallInfo, _: M::Request, _: &[u8]| Err(fault(NOT_ENABLED))));
}

struct ListRoots {
    is_enabled: bool,
}

impl Query for ListRoots {
    type Method = Roots;

    fn needs_rights(&self, _: &DcSpecificRequest) -> bool {
        false
    }

    fn evaluate(
        &self,
        view: View<'_>,
        _: &DcSpecificRequest,
        watches: &mut WatchSet,
    ) -> Result<Found<IndexedCaRoots>, Fault> {
        if !self.is_enabled {
            return Err(fault(NOT_ENABLED));
        }
        Ok(Found { reply: roots(view.at, watches)?, something: true, also: None })
    }
}

async fn configuration(services: Arc<Services>, request: DcSpecificRequest) -> Result<CaConfiguration, Fault> {
    // Reading takes the right to write, as the configuration may hold the root's key.
    services.context.rights(request.token()).await?.demand(Access::OperatorWrite)?;
    StoredCa::current(&services).config().cloned()
}

async fn leaf(services: Arc<Services>, request: CaSignRequest) -> Result<IssuedCert, Fault> {
    Ok(sign(&services, &request.csr, request.token()).await?)
}
