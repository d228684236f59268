//! Tasks that only the leader runs. A task that belongs to one service, such as ACL replication or the CA's rotation, is beside that
//! service's methods. [`Services::leader_tasks`](crate::Services::leader_tasks) lists these leader tasks.
pub(crate) mod api_gateways; // leader task that binds routes to API gateways
pub mod autopilot; // health of servers, and the changes of membership that follow
pub mod duties; // leader tasks that this server lacks
pub mod members; // converts the members of the LAN pool to catalog entries
pub(crate) mod replication; // rounds that copy records from the primary datacenter
pub(crate) mod session_clock; // session expiry and lock delays
