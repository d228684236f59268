//! Constructors that derive a resource's type and ID from the Rust type of its data.
use prost::Name;
use prost_types::Any;

use crate::pbresource::{Id, Resource, Type};

impl Type {
    /// Returns the type of the resources whose data is an `M`. Its group and its version are the last two parts of `M`'s
    /// package.
    ///
    /// ```
    /// use proconsul_proto_public::{pbmulticluster::v2::ExportedServices, pbresource::Type};
    ///
    /// let Type { group, group_version, kind } = Type::of::<ExportedServices>();
    /// assert_eq!([group, group_version, kind], ["multicluster", "v2", "ExportedServices"]);
    /// ```
    pub fn of<M: Name>() -> Self {
        let mut parts = M::PACKAGE.rsplit('.').map(str::to_owned);
        let group_version = parts.next().unwrap_or_default();
        Self { group: parts.next().unwrap_or_default(), group_version, kind: M::NAME.to_owned() }
    }
}

impl Id {
    /// Returns the ID of the `M` with this name, in the default partition and namespace.
    pub fn of<M: Name>(name: impl Into<String>) -> Self {
        Self { name: name.into(), r#type: Some(Type::of::<M>()), ..Self::default() }
    }
}

impl Resource {
    /// Returns a resource with this name and data, in the default partition and namespace. It has no `version`, so a write
    /// replaces whichever version is stored.
    pub fn new<M: Name>(name: impl Into<String>, data: &M) -> Self {
        let data = Any { type_url: M::type_url(), value: data.encode_to_vec() };
        Self { id: Some(Id::of::<M>(name)), data: Some(data), ..Self::default() }
    }
}
