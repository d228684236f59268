//! The trait that ties a net/rpc method's name to the types of its request and its reply.

/// A marker type that ties the name of a net/rpc method to its request and reply, so that the compiler checks handlers
/// and calls. `proconsul-structs` has one for each of Consul's methods, such as `methods::kvs::Get`.
///
/// ```
/// use proconsul_types::RpcMethod;
///
/// struct Add;
///
/// impl RpcMethod for Add {
///     type Request = (u32, u32);
///     type Reply = u64;
///     const NAME: &str = "Arith.Add";
/// }
/// ```
pub trait RpcMethod {
    /// The argument that a client sends.
    type Request;
    /// The reply to a successful call.
    type Reply;
    /// The name on the wire, as in `KVS.Get`.
    const NAME: &'static str;
    /// True if a call changes nothing, so that a client may repeat it.
    const IS_READ_ONLY: bool = false;
}
