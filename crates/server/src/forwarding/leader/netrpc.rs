//! The attempts of a net/rpc call for the leader.
use std::net::SocketAddr;

use proconsul_client::{Cause, internal::persistence_of};
use proconsul_netrpc::{Answer, Call};
use proconsul_router::Destination;
use proconsul_services::{Failure, ForwardTarget, call::Methods};
use proconsul_types::WireText;

use super::{CallProperties, LeaderTransport, UNSENT};
use crate::{
    cluster::LeaderLoss,
    forwarding::{ForwardError, ForwardedCall, Forwarder, reply},
};

struct NetRpcCall<'a> {
    forwarder: &'a Forwarder,
    methods: &'a Methods,
    call: &'a ForwardedCall,
}

impl Forwarder {
    pub(crate) async fn send_to_leader(&self, methods: &Methods, call: &ForwardedCall) -> Result<Answer, Failure> {
        // A blocking query may have moved here from the lost leader, where it would have gone on waiting with Consul.
        if !call.waits && self.leader_loss() == Some(LeaderLoss::FailsNewCalls) {
            return Err(WireText::LEADER_NOT_TRACKED.into());
        }
        let properties = CallProperties {
            is_repeatable: call.is_read(),
            is_write: call.is_sent_as_write(),
            waits: call.waits,
            persistence: persistence_of(call.info.method),
            timeout: call.timeout,
        };
        self.call_leader(&NetRpcCall { forwarder: self, methods, call }, properties).await
    }
}

impl LeaderTransport for NetRpcCall<'_> {
    type Outcome = Result<Answer, Failure>;

    fn without_leader(failure: Failure) -> Self::Outcome {
        Err(failure)
    }

    async fn handle_here(&self) -> Option<Self::Outcome> {
        match self.methods.attempt(Call::new(self.call.info, &self.call.body)).outcome().await {
            Err(Failure::Forward(ForwardTarget::Leader)) => None,
            handled => Some(handled),
        }
    }

    async fn send(&self, address: SocketAddr) -> (Self::Outcome, Option<Cause>) {
        let datacenter = self.forwarder.datacenter.to_str_lossy();
        let sent =
            self.forwarder.servers.send(Destination::Server { datacenter: &datacenter, address }, self.call).await;
        let cause = sent.as_ref().err().map(|error| match error {
            ForwardError::NotSent(_) => UNSENT,
            ForwardError::Failed(fault) => Cause::from(WireText::other(fault.text.to_string())),
            ForwardError::UnknownDatacenter => Cause::Closed,
        });
        (sent.map(reply).map_err(Failure::from), cause)
    }
}
