//! A client API for Consul's key/value store, with operations to read, list, write, check-and-set and delete keys.
use bytes::Bytes;
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    kvs::{DirEntry, KeyRequest, KvOp, KvsRequest},
    methods::kvs::{Apply, Get, List},
};

use crate::{Ask, AskQuery, CallError, Client};

/// The default size limit of a value in the key/value store, which is Consul's `kv_max_value_size`. Consul enforces it only in the HTTP
/// API, and not for RPC calls, so this client checks it itself.
pub const KV_VALUE_BYTES_MAX: usize = 512 * 1024;

/// The key/value store of a cluster, from [`Client::kv`]. Keys and values are text or bytes.
///
/// Do not begin a key with a slash. It stays a part of the key, which Consul's other clients then cannot reach.
///
/// ```
/// # async fn example(client: proconsul_client::Client) -> Result<(), proconsul_client::KvError> {
/// let kv = client.kv();
/// kv.put("config/port", "8080").await?;
/// assert_eq!(kv.get("config/port").await?.unwrap(), "8080");
/// for entry in kv.list("config/").await? {
///     let is_written = kv.cas(&entry.key, "9090", entry.modify_index).await?;
/// }
/// kv.delete("config/port").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Kv {
    client: Client,
    /// A request whose datacenter, ACL token and consistency mode are copied into the requests that this handle sends.
    template: KeyRequest,
    value_bytes_max: usize,
}

/// An entry of the key/value store: a key with its value, and the Raft indexes of its creation and its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KvEntry {
    /// The full key, including any prefix by which it was listed.
    pub key: GoStr,
    /// The value, which may be empty.
    pub value: Bytes,
    /// A number that the writer has stored with the key.
    pub flags: u64,
    /// The ID of the session that holds the key as a lock.
    pub session: Option<GoStr>,
    /// The Raft index at which the key was created.
    pub create_index: u64,
    /// The Raft index of the key's last change, for [`Kv::cas`].
    pub modify_index: u64,
}

/// The error of an operation on the key/value store.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KvError {
    /// The call has failed. A write whose connection was lost may have been applied.
    #[error("{}", .0.in_full())]
    Call(CallError),
    /// The value exceeds the client's size limit, so no request was sent.
    #[error("the value has {bytes} bytes, and the limit is {limit}: split it, or raise `Kv::value_bytes_max`")]
    TooLarge {
        /// The size of the value.
        bytes: usize,
        /// The limit, in bytes.
        limit: usize,
    },
}

impl KvError {
    /// Returns false only if no server can have applied the operation, so that a write is safe to send again.
    pub fn may_have_run(&self) -> bool {
        matches!(self, Self::Call(error) if error.may_have_run())
    }
}

impl From<CallError> for KvError {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl Client {
    /// Returns the key/value store of the servers' datacenter, with the client's token. The leader handles its reads.
    pub fn kv(&self) -> Kv {
        Kv { client: self.clone(), template: KeyRequest::default(), value_bytes_max: KV_VALUE_BYTES_MAX }
    }
}

impl Kv {
    /// Returns a key's value, or `None` if the key does not exist.
    ///
    /// # Errors
    /// The call has failed, or the token may not read the key.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, KvError> {
        Ok(self.entry(key).await?.map(|entry| entry.value))
    }

    /// Returns a key's value with its indexes, or `None` if the key does not exist.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<KvEntry>, KvError> {
        let request = self.query(key.as_ref());
        Ok(Box::pin(self.client.call::<Get>(&request)).await?.entries.into_iter().flatten().next().map(KvEntry::from))
    }

    /// Returns the entries whose keys begin with `prefix`, sorted by key. Keys that the token may not read are left out.
    ///
    /// # Errors
    /// The call has failed.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<KvEntry>, KvError> {
        let request = self.query(prefix.as_ref());
        Ok(Box::pin(self.client.call::<List>(&request))
            .await?
            .entries
            .into_iter()
            .flatten()
            .map(KvEntry::from)
            .collect())
    }

    /// Writes a key. As in the HTTP API, this clears the key's flags, so do not write the key of a [`Lock`](crate::Lock).
    ///
    /// # Errors
    /// The value is too large, the call has failed, or the token may not write the key.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), KvError> {
        self.apply(KvOp::Set, key.as_ref(), value.as_ref(), 0).await.map(drop)
    }

    /// Check-and-set: writes a key only if its [`modify_index`](KvEntry::modify_index) is still `index`, and returns whether
    /// it was written. The index 0 writes the key only if it does not exist.
    ///
    /// # Errors
    /// As for [`put`](Self::put).
    pub async fn cas(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, index: u64) -> Result<bool, KvError> {
        self.apply(KvOp::Cas, key.as_ref(), value.as_ref(), index).await
    }

    /// Deletes a key. A key that does not exist is no error.
    ///
    /// # Errors
    /// The call has failed, or the token may not write the key.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<(), KvError> {
        self.apply(KvOp::Delete, key.as_ref(), &[], 0).await.map(drop)
    }

    /// Uses this ACL token instead of the client's. An empty token is anonymous.
    #[must_use]
    pub fn with_token(self, secret: impl Into<GoStr>) -> Self {
        Self { template: self.template.with_token(secret), ..self }
    }

    /// Uses the store of another datacenter. The servers forward the calls.
    #[must_use]
    pub fn in_datacenter(self, name: impl Into<GoStr>) -> Self {
        Self { template: self.template.in_datacenter(name), ..self }
    }

    /// Lets any server handle reads, even without a leader. The results may be out of date.
    #[must_use]
    pub fn stale(self) -> Self {
        Self { template: self.template.stale(), ..self }
    }

    /// Makes the leader confirm its leadership with a quorum before each read.
    #[must_use]
    pub fn consistent(self) -> Self {
        Self { template: self.template.consistent(), ..self }
    }

    /// Sets the maximum size in bytes of a value that this handle writes. The default is [`KV_VALUE_BYTES_MAX`]. Large values delay Raft's
    /// replication.
    #[must_use]
    pub fn value_bytes_max(self, value_bytes_max: usize) -> Self {
        Self { value_bytes_max, ..self }
    }

    fn query(&self, key: &[u8]) -> KeyRequest {
        self.client.check_key(key);
        KeyRequest { key: key.into(), ..self.template.clone() }
    }

    async fn apply(&self, op: KvOp, key: &[u8], value: &[u8], index: u64) -> Result<bool, KvError> {
        if value.len() > self.value_bytes_max {
            return Err(KvError::TooLarge { bytes: value.len(), limit: self.value_bytes_max });
        }
        self.client.check_key(key);
        let mut request = KvsRequest { op, datacenter: self.template.datacenter.clone(), ..KvsRequest::default() };
        request.write_request.token = self.template.query_options.token.clone();
        request.dir_ent.key = key.into();
        request.dir_ent.value = (!value.is_empty()).then(|| Bytes::copy_from_slice(value));
        request.dir_ent.raft_index.modify_index = index;
        Ok(Box::pin(self.client.call::<Apply>(&request)).await?)
    }
}

impl From<DirEntry> for KvEntry {
    fn from(DirEntry { key, flags, value, session, raft_index, .. }: DirEntry) -> Self {
        Self {
            key,
            value: value.unwrap_or_default(),
            flags,
            session: Some(session).filter(|session| !session.is_empty()),
            create_index: raft_index.create_index,
            modify_index: raft_index.modify_index,
        }
    }
}
