//! Methods of the `Operator` RPC service, which manages the Raft peer set and autopilot, and reports how many services and nodes there are.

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
    /// Lists the servers in the Raft configuration.
    RaftGetConfiguration(DcSpecificRequest) -> RaftConfigurationResponse;
    /// Removes a server from the Raft configuration, by its address.
    RaftRemovePeerByAddress(RaftRemovePeerRequest) -> Empty;
    /// Removes a server from the Raft configuration, by its ID.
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
