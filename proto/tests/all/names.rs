//! Messages know their type URLs.
use proconsul_proto::pbdemo::v2::Artist;
use proconsul_proto_public::{
    pbmulticluster::v2::ExportedServices,
    pbresource::{Resource, Type},
    prost::Name,
    prost_types::Any,
};

#[test]
fn a_resource_can_be_packed_into_any() {
    let data = ExportedServices { services: vec!["web".into()], consumers: Vec::new() };
    let packed = Any::from_msg(&data).unwrap();
    assert_eq!(packed.type_url, "type.googleapis.com/hashicorp.consul.multicluster.v2.ExportedServices");
    assert_eq!(packed.to_msg::<ExportedServices>().unwrap(), data);
    assert!(packed.to_msg::<Artist>().is_err());
    assert_eq!(Resource::new("web", &data).data, Some(packed));
}

#[test]
fn a_private_message_has_a_type_url_and_a_resource_type() {
    assert_eq!(Artist::type_url(), "type.googleapis.com/hashicorp.consul.internal.demo.v2.Artist");
    assert_eq!(Type::of::<Artist>(), Type { group: "demo".into(), group_version: "v2".into(), kind: "Artist".into() });
}
