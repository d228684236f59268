//! Raft's configuration, autopilot, and the cluster's usage counts.

use super::methods;
use crate::{
    operator::{
        AutopilotConfig, AutopilotHealthReply, AutopilotSetConfigRequest, AutopilotState as State,
        OperatorUsageRequest, RaftConfigurationResponse, RaftRemovePeerRequest, Usage as HowMuch,
    },
    query::DcSpecificRequest,
    status::Empty,
};

methods! { "Operator" {
    /// Lists the servers that take part in consensus.
    RaftGetConfiguration(DcSpecificRequest) -> RaftConfigurationResponse;
    /// Takes a server out of consensus, by its address.
    RaftRemovePeerByAddress(RaftRemovePeerRequest) -> Empty;
    /// Takes a server out of consensus, by its id.
    RaftRemovePeerByID(RaftRemovePeerRequest) -> Empty;
    /// Reads the autopilot's configuration.
    AutopilotGetConfiguration(DcSpecificRequest) -> AutopilotConfig;
    /// Changes the autopilot's configuration. The reply shows whether a CAS succeeded.
    AutopilotSetConfiguration(AutopilotSetConfigRequest) -> bool;
    /// Returns autopilot's state of all servers.
    AutopilotState(DcSpecificRequest) -> State;
    /// Reads the health of the servers.
    ServerHealth(DcSpecificRequest) -> AutopilotHealthReply;
    /// Counts services, instances and nodes.
    Usage(OperatorUsageRequest) -> HowMuch;
} }
